package import KVBase
package import KVCommand
package import KVNodeContract
package import KVNodeCore
package import KVRedisCommands
internal import KVState
internal import KVWatch
internal import KVWire

/// Runs a `NodeCore`: passes inputs to it and executes its outputs, in the order that `NodeOutputs`
/// specifies. The server, the simulator and the tests all use this driver and differ only in the
/// stores and the `NodeIO` that they supply.
///
/// One event loop owns the driver. In each iteration it reports its events through `step`,
/// `tick`, `drained` and `complete`, and then calls `endTurn`. None of these calls waits for a file
/// or a socket.
///
/// | part | job |
/// | --- | --- |
/// | `ReadScheduler` | admits reads and serves them from memory or in the background |
/// | `ApplyScheduler` | applies entries and looks up the records that they wait for |
/// | `RedisScheduler` | executes Redis calls, on the event loop or in the background |
/// | `SnapshotIO` | reads and installs snapshots |
/// | `DigestIO` | computes the digests with which replicas are compared |
/// | `BackupIO` | keeps and reads the views of backups |
/// | `UsageIO` | reports the load and the sizes of keyspaces |
/// | `WriteGate` | holds back work on the state store while it ingests a snapshot |
/// | `DiskWork` | reads the log, flushes the state and writes the small files |
/// | `CommitMarker` | saves how far each group has been applied |
/// | `RequestTracker` | counts and times client requests |
///
/// After a storage error the memory may be ahead of the disk, so the driver stops at once.
package final class NodeDriver<IO: NodeIO> {
  let runner: CoreRunner<IO>
  private let machines: StateMachines<IO.Store>
  private let reads: ReadScheduler<IO>
  let applies: ApplyScheduler<IO>
  private let redis: RedisScheduler<IO>
  private let snapshots: SnapshotIO<IO>
  private let digests: DigestIO<IO>
  private let backups: BackupIO<IO>
  private let usage: UsageIO<IO>
  private let disk: DiskWork<IO>
  private let gate: WriteGate<IO.Store>
  private let commits: CommitMarker<IO>
  private let turnLength: TimeAmount
  /// No access to the tracker can start another, and the run-time checks for that would add much
  /// to its cost per request.
  @safe @exclusivity(unchecked) private var requests: RequestTracker
  /// The outputs that are being executed. Otherwise empty, and kept so that its capacity is reused.
  private var executing = NodeOutputs()
  package private(set) var hasStopped = false
  /// If it is set after `endTurn`, the node is idle and needs no tick before this time.
  package private(set) var sleepsUntil: Instant?
  private var hasSlept = false
  /// The last time at which the node did more than exchange messages with its peers.
  private var workedAt = Instant.zero

  /// Creates the core from `recovery`. The caller must keep `io` alive.
  package init(
    configuration: NodeConfiguration, recovery: NodeRecovery, stores: NodeStores<IO.Store, IO.Log>,
    files: IO.Files, io: IO, random: SeededRandom,
    limits: DriverLimits = DriverLimits(), reporting: RequestReporting? = nil,
    jobs: JobRunner = JobRunner()
  ) {
    let core = NodeCore(
      configuration: configuration, recovery: recovery, random: random, now: io.now)
    runner = CoreRunner(core, io: io)
    machines = stores.machines
    gate = WriteGate(stores.machines.store)
    reads = ReadScheduler(runner, stores.machines, stores.apStates, gate, limits: limits)
    digests = DigestIO(runner, stores.machines)
    backups = BackupIO(runner, stores.machines, gate, limits: limits)
    applies = ApplyScheduler(
      runner, stores.machines, stores.apStates, gate, digests, backups, limits: limits)
    redis = RedisScheduler(runner, stores.machines, jobs)
    usage = UsageIO(runner, stores.machines)
    snapshots = SnapshotIO(runner, stores.machines, gate)
    disk = DiskWork(runner: runner, configuration: configuration, stores: stores, files: files)
    commits = CommitMarker(
      runner, stores.machines, files: files, configuration, recovery, limits: limits)
    turnLength = limits.turnLength
    requests = RequestTracker(limit: limits.trackedRequests, reporting)
  }

  /// Starts any background work that the ap replicas need after log replay.
  package func start() {
    orStop { () throws(StorageError) in try applies.apply(ap: []) }
  }

  /// Stops all work without calling `NodeIO.stop`. Later calls to the driver have no effect.
  package func halt() {
    hasStopped = true
    snapshots.closeAll()
    digests.closeAll()
    backups.closeAll()
    gate.discard()
  }

  /// Gives access to the core, for its status and for calls other than `step`.
  package func withCore<Value>(_ body: (inout NodeCore, inout NodeOutputs) -> Value) -> Value {
    runner.needsTurn = true
    return body(&runner.core, &runner.outputs)
  }

  /// Whether any read is waiting or running. Simulations use it to find leaks.
  package var hasReads: Bool { !reads.queue.isIdle }

  /// Unlike `withCore`, this does not cause another call of `finishTurn`.
  package var map: ClusterMap { runner.core.map }
  package var mapEpoch: Epoch { runner.core.mapEpoch }

  package var requestMetrics: RequestMetrics { requests.metrics }

  // MARK: Inputs

  package func step(_ input: NodeInput) {
    guard !hasStopped else { return }
    let now = runner.io.now
    runner.step(input, now: now)
    if case .persisted(let last, _) = input {
      requests.writesDurable(through: last, at: now.instant)
    }
    if case .closed(let connection, _, _) = input { drained(connection) }
  }

  /// Must be called every `NodeConfiguration.tickInterval`, except before `sleepsUntil`.
  package func tick(_ gauges: NodeGauges) {
    guard !hasStopped else { return }
    var gauges = gauges
    (gauges.followsSleep, hasSlept) = (hasSlept, false)
    // A client that reads none of its replies would otherwise hold its reads forever.
    let io = runner.io
    for connection in reads.queue.stalled(now: io.now.instant, io.hasProgressed) {
      _ = io.execute(.close(connection))
      step(.closed(connection, isRefused: false))
    }
    // Retry deferred reads on every tick. The reads that blocked them may have ended without
    // triggering a retry.
    orStop(gate.resume)
    orStop(resumeReads)
    backups.expire(now: io.now.instant)
    commits.saveIfDue(now: io.now.instant)
    step(.tick(gauges))
  }

  /// Reports that a connection is no longer congested.
  package func drained(_ connection: ConnectionID) {
    endCongestion(of: connection)
    orStop(resumeReads)
  }

  private func endCongestion(of connection: ConnectionID) {
    reads.queue.release(connection)
    runner.core.watches.setCongested(connection, false)
    if runner.core.hasReadyPolls { runner.needsTurn = true }
  }

  /// During an ingestion the reads stay deferred, and a later tick retries them.
  private func resumeReads() throws(StorageError) { _ = try gate.runNow(reads.resume) }

  package func complete(_ job: BackgroundJob) {
    orStop(gate.resume)
    orStop(job.finish)
  }

  /// Called when the connection limit is reached and another connection arrives. Returns true if an
  /// existing connection was closed to make room.
  package func makeRoom() -> Bool {
    let before = runner.outputs.connections.count
    runner.needsTurn = true
    guard runner.core.makeRoom(now: runner.io.now, into: &runner.outputs) else { return false }
    // Close the old connection now instead of at the end of the event loop iteration, so that the
    // new connection fits within the limit. Earlier connection actions stay queued, because they
    // must run after this iteration's frames are sent.
    let actions = Array(runner.outputs.connections[before...])
    runner.outputs.connections.removeSubrange(before...)
    for action in actions { execute(action) }
    return true
  }

  // MARK: Outputs

  /// Ends an event loop iteration. Calls `finishTurn` and executes the outputs, and repeats while
  /// those outputs immediately produce new inputs. Returns false if that took too long, as after a
  /// stall. The caller must then service its timers and sockets and call this again without delay.
  @discardableResult package func endTurn() -> Bool {
    var began: Instant?
    while runner.needsTurn, !hasStopped {
      let now = runner.io.now
      if let began, now.instant - began >= turnLength { return false }
      began = began ?? now.instant
      runner.core.finishTurn(now: now, into: &runner.outputs)
      runner.needsTurn = runner.core.hasReadyPolls
      // Switch buffers, because the core appends new outputs while these are executed.
      swap(&executing, &runner.outputs)
      noteWork(&executing, now: now.instant)
      requests.observe(&executing, now: now.instant)
      orStop { () throws(StorageError) in try execute(&executing, now: now) }
    }
    return true
  }

  /// The timers of requests and of background work are set while outputs show that work.
  /// `outputs` is `inout` only for speed.
  private func noteWork(_ outputs: inout NodeOutputs, now: Instant) {
    if !outputs.arrivals.isEmpty || !outputs.onlySendsMessages { workedAt = now }
    sleepsUntil = now - workedAt < DriverLimits.sleepDelay ? nil : runner.core.nextTickIfIdle
    if sleepsUntil != nil { hasSlept = true }
  }

  /// Executes and clears `outputs`.
  private func execute(_ outputs: inout NodeOutputs, now: Now) throws(StorageError) {
    guard !outputs.isEmpty else { return }
    defer { outputs.removeAll() }
    try runner.io.willExecute(&outputs, now: now)
    let io = runner.io
    for persist in outputs.persists { io.enqueue(.persist(persist)) }
    if outputs.sealsLog, outputs.persists.isEmpty { io.enqueue(.seal) }
    send(&outputs, through: io, now: now.instant)
    // Log the events before any step that can fail, because they may explain the failure.
    for event in outputs.events { io.log(event, at: now) }
    for record in outputs.audits { io.audit(record, at: now) }
    let isDone = try gate.runNow { () throws(StorageError) in try useState(&outputs) }
    if !isDone, let held = outputs.takeStateWork() {
      try gate.run { [unowned self] () throws(StorageError) in
        var held = held
        try useState(&held)
        if held.flushState { disk.flushState() }
      }
    }
    for read in outputs.logReads { disk.read(read) }
    for operation in outputs.digests { digests.execute(operation) }
    for operation in outputs.backups { try backups.execute(operation) }
    for request in outputs.usage { usage.execute(request, now: now.instant) }
    for (group, through) in outputs.compactions { io.enqueue(.compact(group, through: through)) }
    for group in outputs.rewrites { io.enqueue(.rewrite(group)) }
    if outputs.recyclesLog { io.enqueue(.recycle) }
    if outputs.flushState { disk.flushState() }
    if let identity = outputs.identity { disk.save(identity) }
    if let isHeld = outputs.upgradeHold { disk.save(upgradeHold: isHeld) }
    if let number = outputs.incarnation { disk.save(incarnation: number) }
    if let history = outputs.history { disk.save(history) }
    if let reason = outputs.fatal { stop(.requestedByCore(reason)) }
  }

  /// Reads wait together with the writes, because they may depend on a new or switched replica.
  /// `outputs` is `inout` only for speed, because the calling closure would otherwise copy it.
  private func useState(_ outputs: inout NodeOutputs) throws(StorageError) {
    try changeReplicas(outputs)
    if !outputs.applies.isEmpty { try applies.apply(outputs.applies) }
    if !outputs.apApplies.isEmpty { try applies.apply(ap: outputs.apApplies) }
    try reads.resume()
    for read in outputs.reads { try reads.begin(.group(read)) }
    for scans in outputs.sharedScans { try reads.begin(.groups(scans)) }
    for read in outputs.apReads { try reads.begin(.partition(read)) }
    for job in outputs.redisJobs { try redis.run(job) }
  }

  private func send(_ outputs: inout NodeOutputs, through io: IO, now: Instant) {
    for frame in outputs.frames {
      // The core sends PING when the peer has been silent. The peer may just be busy receiving a
      // large backlog, so count any data that it has consumed as a sign that it is alive. A
      // gossip probe waits behind such a backlog too.
      if frame.type == .ping || frame.type == .gossip, io.hasProgressed(frame.connection) {
        runner.step(.progressed(frame.connection))
      }
      io.send(frame)
    }
    outputs.peerFrames.forEach { connection, writer, range in
      // A peer that consumes nothing for too long is disconnected, like a client.
      if io.send(writer, range, on: connection) { reads.queue.congested(connection, now: now) }
    }
    for at in outputs.replies.indices {
      let caller = outputs.replies[at].caller
      guard Self.send(&outputs.replies[at].reply, to: caller, through: io) else { continue }
      reads.queue.congested(caller.connection, now: now)
      runner.core.watches.setCongested(caller.connection, true)
    }
    for action in outputs.connections { execute(action) }
    for datagram in outputs.datagrams { io.send(datagram) }
  }

  /// `reply` is `inout` only for speed, because the caller would otherwise copy it from its array.
  @inline(never) private static func send(
    _ reply: inout Reply, to caller: Caller, through io: IO
  ) -> Bool {
    io.send(reply, to: caller)
  }

  private func execute(_ action: NodeOutputs.ConnectionAction) {
    let isValid = runner.io.execute(action)
    switch action {
    case .open(let connection, _):
      if !isValid { runner.step(.closed(connection, isRefused: false)) }
    case .close(let connection), .closeWhenSent(let connection): endCongestion(of: connection)
    }
  }

  /// Runs removals before creations, so that a group that is removed and added again in one
  /// iteration starts empty.
  private func changeReplicas(_ outputs: borrowing NodeOutputs) throws(StorageError) {
    for group in outputs.removals {
      snapshots.discardLoader(of: group)
      try machines.remove(group)
    }
    for creation in outputs.creations {
      _ = try machines.create(
        creation.group, generation: creation.generation, configuration: creation.configuration,
        meta: creation.map)
    }
    for operation in outputs.snapshots { try snapshots.execute(operation) }
  }

  private func orStop(_ body: () throws(StorageError) -> Void) {
    guard !hasStopped else { return }
    do throws(StorageError) {
      try body()
    } catch {
      stop(.storage(error))
    }
  }

  private func stop(_ reason: StopReason) {
    guard !hasStopped else { return }
    halt()
    runner.io.stop(reason)
  }
}
