internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVNodeCore
internal import KVState

/// Executes the core's cp and ap reads. A read is served on the event loop if its data is in
/// memory, and otherwise by a background job. It waits in a `ReadQueue` while a resource is
/// exhausted. Call `begin` and `resume` only through the `WriteGate`, because a read can take the
/// lock that an ingestion holds.
final class ReadScheduler<IO: WorkerIO> {
  private let runner: CoreRunner<IO>
  private let machines: StateMachines<IO.Store>
  private let apStates: APStates<IO.Store>
  private let gate: WriteGate<IO.Store>
  private let limits: DriverLimits
  var queue: ReadQueue

  init(
    _ runner: CoreRunner<IO>, _ machines: StateMachines<IO.Store>, _ apStates: APStates<IO.Store>,
    _ gate: WriteGate<IO.Store>, limits: DriverLimits
  ) {
    self.runner = runner
    self.machines = machines
    self.apStates = apStates
    self.gate = gate
    self.limits = limits
    queue = ReadQueue(limits)
  }

  /// Resumes the reads that were deferred to this event loop iteration, until their connection
  /// drained, or by the memory limit for ap reads.
  func resume() throws(StorageError) {
    for read in queue.takeHeld() { try begin(read) }
    while !queue.apReads.isEmpty, hasRoomForAPRead, let read = queue.apReads.popFirst() {
      try begin(read)
    }
  }

  private var hasRoomForAPRead: Bool { runner.heldReadBytes < limits.apReadBytes }

  /// Starts a read if there is room for its reply, and defers it otherwise.
  func begin(_ read: ReadQueue.Read) throws(StorageError) {
    guard runner.outputs.replyBytes + runner.unsentBytes < limits.turnReplyBytes else {
      return queue.holdForNextTurn(read)
    }
    guard !queue.holdIfCongested(read) else { return }
    switch read {
    case .group(let read): try serve(read)
    case .groups(let scans): try serve(scans)
    case .partition(let requested):
      // Apply the memory limit only to reads whose result this node holds while it waits for other
      // replicas. A read on behalf of another node is limited by that node.
      guard requested.client?.isHeld != true || hasRoomForAPRead else {
        return queue.holdAPRead(read)
      }
      try serve(requested)
    }
  }

  private func serve(_ read: NodeOutputs.Read) throws(StorageError) {
    if let found = try machines.readInMemory(read.group, read.command) {
      return runner.step(.readDone(read.number, found))
    }
    // A count can scan a whole keyspace. Under overload, the threads would otherwise work only for
    // callers that have already given up.
    if case .history = read.command, runner.io.now.instant > read.deadline {
      return runner.step(.readDone(read.number, nil))
    }
    let kind: JobKind =
      switch read.command {
      case .get: .recordRead
      case .history(_, let request, _) where !request.scans: .recordRead
      default: .pageRead
      }
    guard queue[kind].begin(.group(read)) else { return }
    // Copy the command, because a slice would keep the request's whole receive buffer alive.
    let started = try machines.beginRead(read.group, read.command.detached())
    runner.inBackground(kind) { () throws(StorageError) in
      try started?.finish()
    } then: { [self, number = read.number] (found) throws(StorageError) in
      runner.step(.readDone(number, found))
      try diskReadEnded(kind)
    }
  }

  private func serve(_ scans: [NodeOutputs.Read]) throws(StorageError) {
    guard queue[.pageRead].begin(.groups(scans)) else { return }
    let started = try machines.beginReads(scans.map { ($0.group, $0.command) })
    runner.inBackground(.pageRead) { () throws(StorageError) in
      try PinnedRead.finish(started)
    } then: { [self] (results) throws(StorageError) in
      let now = runner.io.now
      for (scan, found) in zip(scans, results) {
        runner.step(.readDone(scan.number, found), now: now)
      }
      try diskReadEnded(.pageRead)
    }
  }

  private func serve(_ read: NodeOutputs.APRead) throws(StorageError) {
    if let answer = try apStates.read(read.partition, read.query, tier: .memory) {
      return runner.step(.apRead(read.number, answer))
    }
    let isRecord = if case .record = read.query { true } else { false }
    let isForClient = read.connection != nil
    let kind: JobKind =
      isForClient ? (isRecord ? .recordRead : .pageRead) : (isRecord ? .replicaRecordRead : .apScan)
    guard !isForClient || queue[kind].begin(.partition(read)) else { return }
    runner.inBackground(kind) { [apStates] () throws(StorageError) in
      try apStates.read(read.partition, read.query, tier: .all)
    } then: { [self] (answer) throws(StorageError) in
      // The result is never `nil`, because a read with `tier: .all` may use the disk.
      if let answer { runner.step(.apRead(read.number, answer)) }
      if isForClient { try diskReadEnded(kind) }
    }
  }

  /// Starts queued reads in the place of one that has finished.
  private func diskReadEnded(_ kind: JobKind) throws(StorageError) {
    try gate.run { [self] () throws(StorageError) in
      queue[kind].end()
      while let next = queue[kind].next() { try begin(next) }
    }
  }
}
