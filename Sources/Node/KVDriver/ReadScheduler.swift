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
///
/// A read whose request is abandoned or past its deadline gets no background job. If it already has
/// one that can take long, the job is cancelled.
final class ReadScheduler<IO: WorkerIO> {
  private let runner: CoreRunner<IO>
  private let machines: StateMachines<IO.Store>
  private let apStates: APStates<IO.Store>
  private let gate: WriteGate<IO.Store>
  private let limits: DriverLimits
  var queue: ReadQueue
  private var pageReads = RunningPageReads()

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
    if queue.awaitsParts { queue.releaseBlocked(now: runner.io.now.instant) }
    while !queue.nextTurnReads.isEmpty, hasRoomForReply, let read = queue.nextTurnReads.popFirst() {
      try begin(read)
    }
    while !queue.apReads.isEmpty, hasRoomForAPRead, let read = queue.apReads.popFirst() {
      try begin(read)
    }
  }

  private var hasRoomForAPRead: Bool { runner.heldReadBytes < limits.apReadBytes }
  private var hasRoomForReply: Bool {
    runner.outputs.replyBytes + runner.unsentBytes < limits.turnReplyBytes
  }

  /// An ap scan asks each partition for a short page. Consecutive ones share a background job.
  func begin(_ reads: [NodeOutputs.APRead]) throws(StorageError) {
    var pages: [NodeOutputs.APRead] = []
    for read in reads {
      guard read.query.shortPageLimit != nil else {
        try begin(.partition(read))
        continue
      }
      let caller: Caller? = read.client?.caller
      let earlier: Caller? = pages.first?.client?.caller
      let isSame: Bool = caller?.connection == earlier?.connection && caller?.user == earlier?.user
      if !pages.isEmpty, !isSame || pages.count == DriverLimits.sharedPages {
        try begin(.pages(exchange(&pages, with: [])))
      }
      pages.append(read)
    }
    if !pages.isEmpty { try begin(.pages(pages)) }
  }

  /// Starts a read if there is room for its reply, and defers it otherwise.
  func begin(_ read: ReadQueue.Read) throws(StorageError) {
    guard hasRoomForReply else { return queue.holdForNextTurn(read) }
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
    case .pages(let pages):
      guard !pages.contains(where: { $0.client?.isHeld == true }) || hasRoomForAPRead else {
        return queue.holdAPRead(read)
      }
      try serve(pages: pages)
    }
  }

  private func serve(_ read: NodeOutputs.Read) throws(StorageError) {
    let cut = reader(of: read)
    if let cut, try !needsRecords([read], .group(read), in: cut) { return }
    if let found = try machines.readInMemory(read.group, read.command, by: read.clock, in: cut) {
      return runner.step(.readDone(read.number, found))
    }
    let kind: JobKind =
      switch read.command {
      case .get: .recordRead
      // A transaction can read thousands of large values.
      case .history(_, .operation(.transaction), _): .pageRead
      case .history(_, let request, _) where !request.scans: .recordRead
      default: .pageRead
      }
    guard admit(.group(read), as: kind) else { return }
    let cancellation = track(.group(read), as: kind)
    // Copy the command, because a slice would keep the request's whole receive buffer alive.
    let started = try machines.beginRead(
      read.group, read.command.detached(), by: read.clock, in: cut)
    if let cancellation { started?.observe(cancellation) }
    runner.inBackground(kind) { () throws(StorageError) -> AppliedRead?? in
      try ReadCancellation.attempt { () throws(StorageError) -> AppliedRead? in
        try started?.finish()
      }
    } then: { [self, number = read.number, user = read.caller?.user] (found) throws(StorageError) in
      runner.step(found.map { .readDone(number, $0) } ?? .readStopped(number))
      try diskReadEnded(kind, of: user ?? .anonymous, cancellation)
    }
  }

  private func serve(_ scans: [NodeOutputs.Read]) throws(StorageError) {
    let cut = reader(of: scans[0])
    if let cut, try !needsRecords(scans, .groups(scans), in: cut) { return }
    guard admit(.groups(scans), as: .pageRead) else { return }
    let cancellation = track(.groups(scans), as: .pageRead)
    let started = try machines.beginScans(
      scans.map { ($0.group, $0.command) }, by: scans[0].clock, in: cut)
    if let cancellation { started.observe(cancellation) }
    runner.inBackground(.pageRead) { () throws(StorageError) -> [AppliedRead?]? in
      try ReadCancellation.attempt { () throws(StorageError) in try started.finish() }
    } then: { [self] (results) throws(StorageError) in
      if results == nil { reportStopped(.groups(scans)) }
      let now = runner.io.now
      for (scan, found) in zip(scans, results ?? []) {
        runner.step(.readDone(scan.number, found), now: now)
      }
      try diskReadEnded(.pageRead, of: scans[0].caller?.user ?? .anonymous, cancellation)
    }
  }

  private func reader(of read: NodeOutputs.Read) -> CutReader? {
    guard let cut = read.cut else { return nil }
    let user = read.caller?.user ?? .anonymous
    return CutReader(cut.value, user: user.rawValue, now: runner.io.now)
  }

  /// Returns false if the step of a cut has ended without reading records, or waits for a part.
  private func needsRecords(
    _ reads: [NodeOutputs.Read], _ whole: ReadQueue.Read, in cut: CutReader
  ) throws(StorageError) -> Bool {
    guard cut.request.step.readsRecords else {
      let results = try machines.perform(cut, in: reads[0].command.keyspace, of: reads.map(\.group))
      for (read, found) in zip(reads, results) { runner.step(.readDone(read.number, found)) }
      return false
    }
    guard cut.request.step == .read else { return true }
    for read in reads where read.waitsForParts {
      guard let part = try machines.blocker(of: read.command, in: read.group, cut) else { continue }
      queue.hold(whole, for: part, now: runner.io.now.instant)
      return false
    }
    return true
  }

  private func serve(_ read: NodeOutputs.APRead) throws(StorageError) {
    if let answer = try apStates.read(read.partition, read.query, tier: .memory) {
      return runner.step(.apRead(read.number, answer))
    }
    let isRecord = if case .record = read.query { true } else { false }
    let isForClient = read.client != nil
    let kind: JobKind =
      isForClient ? (isRecord ? .recordRead : .pageRead) : (isRecord ? .replicaRecordRead : .apScan)
    guard !isForClient || admit(.partition(read), as: kind) else { return }
    let cancellation = track(.partition(read), as: kind)
    runner.inBackground(kind) { [apStates] () throws(StorageError) -> APQueryResponse? in
      // A read with `tier: .all` may use the disk, so only a cancellation leaves it without result.
      try ReadCancellation.attempt { () throws(StorageError) -> APQueryResponse? in
        try apStates.read(read.partition, read.query, tier: .all, until: cancellation)
      } ?? nil
    } then: { [self] (answer) throws(StorageError) in
      runner.step(answer.map { .apRead(read.number, $0) } ?? .apReadStopped(read.number))
      if let user = read.client?.caller.user { try diskReadEnded(kind, of: user, cancellation) }
    }
  }

  private func serve(pages: [NodeOutputs.APRead]) throws(StorageError) {
    let user: UserID? = pages[0].client?.caller.user
    let kind: JobKind = user == nil ? .apScan : .pageRead
    guard user == nil || admit(.pages(pages), as: kind) else { return }
    let cancellation = track(.pages(pages), as: kind)
    let short: [ShortPage] = pages.compactMap {
      ShortPage($0.query, of: $0.partition, in: $0.client?.mergedPage)
    }
    runner.inBackground(kind) { [apStates] () throws(StorageError) -> [APQueryResponse]? in
      try ReadCancellation.attempt { () throws(StorageError) in
        try apStates.read(short, until: cancellation)
      }
    } then: { [self] (responses) throws(StorageError) in
      if responses == nil { reportStopped(.pages(pages)) }
      let now: Now = runner.io.now
      for (page, response) in zip(pages, responses ?? []) {
        runner.step(.apRead(page.number, response), now: now)
      }
      if let user { try diskReadEnded(kind, of: user, cancellation) }
      guard let omitted = responses.map({ pages[$0.count...] }), !omitted.isEmpty else { return }
      try gate.run { [self] () throws(StorageError) in
        for page in omitted { try begin(.partition(page)) }
      }
    }
  }

  /// Returns whether a client's read may start its job now. Otherwise it is queued or has ended.
  private func admit(_ read: ReadQueue.Read, as kind: JobKind) -> Bool {
    guard runner.io.now.instant <= read.deadline else {
      reportStopped(read)
      return false
    }
    return queue[kind].begin(read)
  }

  /// Starts queued reads in the place of one that has finished.
  private func diskReadEnded(
    _ kind: JobKind, of user: UserID, _ cancellation: ReadCancellation?
  ) throws(StorageError) {
    if let cancellation { pageReads.end(cancellation) }
    try gate.run { [self] () throws(StorageError) in
      queue[kind].end(for: user)
      while let next = queue[kind].next() { try begin(next) }
    }
  }

  // MARK: Stopping reads

  /// Whether a running read needs `stopExpired`, or a waiting one `resume`.
  var needsTicks: Bool { !pageReads.all.isEmpty || queue.awaitsParts }

  /// Returns `nil` for a job that is too short to be worth cancelling.
  private func track(_ read: ReadQueue.Read, as kind: JobKind) -> ReadCancellation? {
    kind == .pageRead ? pageReads.begin(read) : nil
  }

  func stop(_ abandoned: AbandonedRequests) {
    for job in pageReads.all where job.read.isAmong(abandoned) { job.cancellation.cancel() }
    for read in queue.remove(abandoned) { reportStopped(read) }
  }

  /// An expired read that waits uses no CPU time, so it ends only when its turn comes.
  func stopExpired(now: Instant) {
    for job in pageReads.all where now > job.read.deadline { job.cancellation.cancel() }
  }

  private func reportStopped(_ read: ReadQueue.Read) {
    switch read {
    case .group(let read): runner.step(.readStopped(read.number))
    case .groups(let scans): for scan in scans { runner.step(.readStopped(scan.number)) }
    case .partition(let read): runner.step(.apReadStopped(read.number))
    case .pages(let pages): for page in pages { runner.step(.apReadStopped(page.number)) }
    }
  }
}

/// The running jobs of the kind `pageRead`. In `ReadScheduler`, this code would be unspecialized.
private struct RunningPageReads {
  private(set) var all: [(read: ReadQueue.Read, cancellation: ReadCancellation)] = []

  mutating func begin(_ read: ReadQueue.Read) -> ReadCancellation {
    let cancellation = ReadCancellation()
    all.append((read.detached, cancellation))
    return cancellation
  }

  mutating func end(_ cancellation: ReadCancellation) {
    all.removeAll { $0.cancellation === cancellation }
  }
}
