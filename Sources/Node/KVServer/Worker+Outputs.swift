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
  func execute(_ requested: inout NodeOutputs, now: Now) {
    for persist in requested.persists { logThread?.append(.persist(persist)) }
    if requested.sealsLog, requested.persists.isEmpty { logThread?.append(.seal) }
    sendFrames(&requested)
    if !requested.connections.isEmpty { execute(requested.connections) }
    for datagram in requested.datagrams { send(datagram) }
    // Run removals before creations, so that a group that is removed and added again in one
    // iteration starts empty.
    for group in requested.removals {
      discardLoader(of: group)
      orStop { () throws(StorageError) in try machines.value.remove(group) }
    }
    for creation in requested.creations { create(creation) }
    for step in requested.snapshots { snapshot(step) }
    if !requested.applies.isEmpty { apply(requested.applies) }
    if !requested.apApplies.isEmpty { apply(requested.apApplies) }
    beginHeldReads()
    for read in requested.reads { begin(.group(read)) }
    for read in requested.apReads { begin(.partition(read)) }
    for read in requested.logReads { readLog(read) }
    for (group, through) in requested.compactions {
      logThread?.append(.compact(group, through: through))
    }
    for group in requested.rewrites { logThread?.append(.rewrite(group)) }
    if requested.flushState { flushState() }
    if let id = requested.clusterID { saveClusterID(id) }
    if let number = requested.incarnation { saveGossipNumber(number) }
    if let history = requested.history { save(history) }
    for event in requested.events { logEvent(event, now: now) }
    guard let problem = requested.fatal else { return }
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

  /// Resumes the reads that were deferred to this event loop iteration, until their connection
  /// drained, or by the memory limit for ap reads.
  func beginHeldReads() {
    for read in reads.takeHeld() { begin(read) }
    while core.heldReadBytes < Limits.apReadBytes, let read = reads.apReads.popFirst() {
      begin(read)
    }
  }

  /// Starts a read if there is room for its reply, and defers it otherwise.
  private func begin(_ read: ReadQueue.Read) {
    guard outputs.replyBytes.count < Limits.turnReplyBytes else {
      return reads.holdForNextTurn(read)
    }
    guard !reads.holdIfCongested(read) else { return }
    switch read {
    case .group(let read): self.read(read)
    case .partition(let requested):
      // Apply the memory limit only to reads whose result this node holds while it waits for other
      // replicas. A read on behalf of another node is limited by that node.
      guard requested.client?.isHeld != true || core.heldReadBytes < Limits.apReadBytes else {
        return reads.holdAPRead(read)
      }
      self.read(requested)
    }
  }

  /// Serves the read immediately if the data is in memory, and otherwise on a background thread.
  private func read(_ read: NodeOutputs.Read) {
    orStop { () throws(StorageError) in
      if let found = try machines.value.readInMemory(read.group, read.command) {
        return step(.readDone(read.number, found))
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
    _ files: any WritableKeyPath<ReadQueue, ReadQueue.DiskReads> & Sendable
  ) throws(StorageError) {
    // Copy the command, because a slice would keep the request's whole receive buffer alive.
    let command = read.command.detached()
    // From now on, only the background thread uses the read.
    let started = Unchecked(try machines.value.beginRead(read.group, command))
    inBackground(pool) { () throws(StorageError) in
      try started.value?.finish()
    } then: { worker, found in
      worker.step(.readDone(read.number, found))
      worker.fileReadEnded(files)
    }
  }

  /// Records that a disk read has finished, and starts queued reads in its place.
  func fileReadEnded(_ files: any WritableKeyPath<ReadQueue, ReadQueue.DiskReads> & Sendable) {
    reads[keyPath: files].end()
    while let next = reads[keyPath: files].next() { begin(next) }
  }

  private func flushState() {
    let machines = machines
    // Before the flush, note how much of the log the ap replicas have applied. Only that part may
    // be released afterward, because entries applied during the flush may not be included in it.
    let released = apStates.value.releasePositions()
    inBackground(threads.flushes) { () throws(StorageError) in
      try machines.value.flush()
    } then: { worker, applied in
      worker.orStop { () throws(StorageError) in
        for (partition, position) in released {
          try worker.log.value.release(.ap, partition, before: position)
        }
        worker.step(try worker.configuration.node.flushed(applied, log: worker.log.value))
      }
    }
  }

  // MARK: Log

  func logWritten(_ result: Result<LogThread.Durable, StorageError>) {
    switch result {
    case .success(let durable): step(.persisted(durable.number, end: durable.end))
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
      worker.step(.logRead(read.number, entries))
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
      // Wrapping the result in `Unchecked` is safe, because it is passed to the event loop once and
      // this thread does not use it again.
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

  /// Writes the cluster ID to the identity file. From then on, a restart ignores the bootstrap
  /// flags and relies on the stored cluster map. The map is therefore flushed first, so that it
  /// cannot be missing after a crash.
  private func saveClusterID(_ id: UInt64) {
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

  private func saveGossipNumber(_ number: UInt64) {
    let directory = directory
    inBackground(threads.flushes) { () throws(StorageError) in
      try directory.setIncarnation(number)
    } then: { worker, _ in
      worker.step(.gossipNumberSaved(number))
    }
  }

  private func save(_ history: DirectoryHistory) {
    inBackground(threads.flushes) { [directory] () throws(StorageError) in
      try directory.save(history)
    } then: { worker, _ in
      worker.step(.historySaved)
    }
  }

  private func logEvent(_ event: NodeEvent, now: Now) {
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
