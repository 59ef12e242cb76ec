internal import KVBase
internal import KVCommand
internal import KVFiles
internal import KVLog
internal import KVLoop
internal import KVNodeCore
internal import KVRocks
internal import KVState
internal import KVWire

/// Executes the core's outputs.
extension Worker {
  func carryOut(_ asked: inout NodeOutputs, now: Now) {
    for persist in asked.persists { logThread?.append(.persist(persist)) }
    if asked.coversLog, asked.persists.isEmpty { logThread?.append(.cover) }
    sendFrames(&asked)
    if !asked.connections.isEmpty { carryOut(asked.connections) }
    for datagram in asked.datagrams { send(datagram) }
    // Run removals before creations, so that a group that is removed and added again in one
    // iteration starts empty.
    for group in asked.removals {
      discardLoader(of: group)
      orStop { () throws(StorageError) in try machines.value.remove(group) }
    }
    for creation in asked.creations { create(creation) }
    for step in asked.snapshots { snapshot(step) }
    if !asked.applies.isEmpty { apply(asked.applies) }
    if !asked.quorumApplies.isEmpty { apply(asked.quorumApplies) }
    beginHeldReads()
    for read in asked.reads { begin(.group(read)) }
    for read in asked.quorumReads { begin(.partition(read)) }
    for read in asked.logReads { readLog(read) }
    for (group, through) in asked.compactions {
      logThread?.append(.compact(group, through: through))
    }
    for group in asked.rewrites { logThread?.append(.rewrite(group)) }
    if asked.flushState { flushState() }
    if let id = asked.clusterID { name(id) }
    if let number = asked.announcement { announce(number) }
    if let history = asked.history { save(history) }
    for event in asked.events { note(event, now: now) }
    guard let problem = asked.fatal else { return }
    if core.hasLeft { report("this node has left the cluster; its data is on the other nodes") }
    stop(core.hasLeft ? nil : problem)
  }

  /// Runs `body` and stops the node if it throws a storage error.
  func orStop(_ body: () throws(StorageError) -> Void) {
    do throws(StorageError) {
      try body()
    } catch {
      stop(error.description)
    }
  }

  // MARK: State store

  private func create(_ creation: NodeOutputs.Creation) {
    orStop { () throws(StorageError) in
      _ = try machines.value.create(
        creation.group, generation: creation.generation, configuration: creation.configuration,
        meta: creation.map)
    }
  }

  /// Resumes the reads that were deferred to this event loop iteration or until their connection
  /// drained.
  func beginHeldReads() {
    for read in reads.takeHeld() { begin(read) }
    while core.heldReadBytes < Limits.quorumReadBytes, let read = reads.quorums.popFirst() {
      begin(read)
    }
  }

  /// Starts a read if there is room for its reply, and defers it otherwise.
  private func begin(_ read: ReadQueue.Read) {
    guard outputs.replyBytes.count < Limits.turnReplyBytes else {
      return reads.holdForNextTurn(read)
    }
    guard !reads.holds(read) else { return }
    switch read {
    case .group(let read): self.read(read)
    case .partition(let asked):
      // This limit applies only to reads that this node coordinates. Other nodes limit their own
      // reads.
      guard asked.client?.isHeld != true || core.heldReadBytes < Limits.quorumReadBytes else {
        return reads.holdForOthers(read)
      }
      self.read(asked)
    }
  }

  /// Serves the read immediately if the data is in memory, and otherwise on a background thread.
  private func read(_ read: NodeOutputs.Read) {
    orStop { () throws(StorageError) in
      if let found = try machines.value.readInMemory(read.group, read.command) {
        return give(.readDone(read.number, found))
      }
      if case .get = read.command {
        if reads.records.begin(.group(read)) { try self.read(read, on: threads.reads, \.records) }
      } else if reads.pages.begin(.group(read)) {
        try self.read(read, on: threads.scans, \.pages)
      }
    }
  }

  private func read(
    _ read: NodeOutputs.Read, on pool: ThreadPool,
    _ files: any WritableKeyPath<ReadQueue, ReadQueue.Files> & Sendable
  ) throws(StorageError) {
    // Copy the command, because a slice would keep the request's whole receive buffer alive.
    let command = read.command.detached()
    // From now on, only the background thread uses the read.
    let begun = Unchecked(try machines.value.beginRead(read.group, command))
    inBackground(pool) { () throws(StorageError) in
      try begun.value?.finish()
    } then: { worker, found in
      worker.give(.readDone(read.number, found))
      worker.fileReadEnded(files)
    }
  }

  /// Frees the slot of a finished disk read and starts queued reads.
  func fileReadEnded(_ files: any WritableKeyPath<ReadQueue, ReadQueue.Files> & Sendable) {
    reads[keyPath: files].end()
    while let next = reads[keyPath: files].next() { begin(next) }
  }

  private func flushState() {
    let machines = machines
    // Capture the ap log positions before the flush, as for the Raft groups. Entries applied during
    // the flush may or may not be included in it.
    let released = quorums.value.releasePositions()
    inBackground(threads.flushes) { () throws(StorageError) in
      try machines.value.flush()
    } then: { worker, applied in
      worker.orStop { () throws(StorageError) in
        for (partition, position) in released {
          try worker.log.value.release(.ap, partition, before: position)
        }
        worker.give(try worker.configuration.node.flushed(applied, log: worker.log.value))
      }
    }
  }

  // MARK: Log

  func logWritten(_ result: Result<LogThread.Durable, StorageError>) {
    switch result {
    case .success(let durable): give(.persisted(durable.number, end: durable.end))
    case .failure(let error): stop(error.description)
    }
  }

  private func readLog(_ read: NodeOutputs.LogRead) {
    let log = log
    inBackground(threads.lookups) { () throws(StorageError) -> [LogEntry]? in
      do throws(StorageError) {
        return try log.value.read(
          read.group, from: read.from, through: read.through, maxBytes: read.maxBytes)
      } catch .compacted {
        return nil
      }
    } then: { worker, entries in
      worker.give(.logRead(read.number, entries))
    }
  }

  /// Runs the blocking `body` on `pool`, then calls `next` with its result on the event loop. A
  /// storage error stops the node.
  func inBackground<Value>(
    _ pool: ThreadPool,
    _ body: @escaping @Sendable () throws(StorageError) -> Value,
    then next: @escaping @Sendable (isolated Worker, Value) -> Void
  ) {
    pool.run { [weak self] in
      let result: Result<Value, StorageError>
      do throws(StorageError) {
        result = .success(try body())
      } catch {
        result = .failure(error)
      }
      // This is safe because the result is passed to the event loop once and this thread does not
      // use it again.
      let handed = Unchecked(result)
      guard let self else { return }
      let isPosted = self.loop.postBlocking {
        self.assumeIsolated { worker in
          switch handed.value {
          case .success(let value): next(worker, value)
          case .failure(let error): worker.stop(error.description)
          }
        }
      }
      if !isPosted {
        self.report("error: lost a background I/O result: the event loop is blocked or has stopped")
      }
    }
  }

  // MARK: Identity and events

  /// Writes the cluster ID to the identity file, after which the bootstrap flags are ignored. The
  /// cluster map is flushed first. Otherwise the next start could have neither the flags nor the
  /// map.
  private func name(_ id: UInt64) {
    let machines = machines
    let directory = directory
    inBackground(threads.flushes) { () throws(StorageError) in
      try machines.value.store.flush()
      var named = directory
      try named.setClusterID(id)
      return named
    } then: { worker, named in
      worker.directory = named
    }
  }

  private func announce(_ number: UInt64) {
    let directory = directory
    inBackground(threads.flushes) { () throws(StorageError) in
      try directory.setAnnouncement(number)
    } then: { worker, _ in
      worker.give(.announced(number))
    }
  }

  private func save(_ history: DirectoryHistory) {
    inBackground(threads.flushes) { [directory] () throws(StorageError) in
      try directory.save(history)
    } then: { worker, _ in
      worker.give(.historySaved)
    }
  }

  private func note(_ event: NodeEvent, now: Now) {
    events?.append((event, now.wallMilliseconds))
    switch event {
    case .note(let severity, let text):
      report(severity == .info ? text : "\(severity): \(text)")
    case .peer(let node, let connected):
      report("node \(node.rawValue) is \(connected ? "connected" : "disconnected")")
    case .snapshotInstalled(let group, let index, _):
      report("installed a snapshot of group \(group.rawValue) up to entry \(index)")
    case .connectionRefused(let remote, let why):
      reportRefusal(why, from: remote)
    case .role, .committed, .configuration, .round: break
    }
  }
}
