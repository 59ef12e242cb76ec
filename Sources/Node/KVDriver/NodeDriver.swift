package import KVBase
package import KVCommand
internal import KVHost
package import KVNodeContract
package import KVNodeCore
internal import KVState
internal import KVWatch
package import KVWire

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
/// | `StateWork` | executes the outputs for the replicas of the host's worker |
/// | `UsageIO` | reports the load and the sizes of keyspaces |
/// | `DiskWork` | flushes the state and writes the small files |
/// | `CommitMarker` | saves how far each group has been applied |
/// | `AdmissionControl` | queues client requests, and sheds load |
/// | `RequestTracker` | counts and times client requests |
///
/// After a storage error the memory may be ahead of the disk, so the driver stops at once.
package final class NodeDriver<IO: NodeIO> {
  let runner: NodeRunner<IO>
  let state: StateWork<IO>
  private let usage: UsageIO<IO>
  private let disk: DiskWork<IO>
  private let flush: () -> Void
  private let commits: CommitMarker<IO>
  /// For each worker after the host's, a function that passes on its messages in order. They must
  /// be set before the first input.
  package var workers: [(WorkerMessage) -> Void] = []
  package var onPortMessage: (PortMessage) -> Void = { _ in }
  private let turnLength: TimeAmount
  /// No access to the tracker can start another, and the run-time checks for that would add much
  /// to its cost per request.
  @safe @exclusivity(unchecked) private var requests: RequestTracker
  @safe @exclusivity(unchecked) private var admission: AdmissionControl<IO>
  /// The outputs that are being executed. Otherwise empty, and kept so that its capacity is reused.
  private var executing = NodeOutputs()
  @safe @exclusivity(unchecked) package private(set) var hasStopped: Bool = false
  /// If it is set after `endTurn`, the node is idle and needs no tick before this time.
  package private(set) var sleepsUntil: Instant?
  private var hasSlept = false
  /// The last time at which the node did more than exchange messages with its peers.
  private var workedAt = Instant.zero

  /// Creates the core from `recovery`. The caller must keep `io` alive.
  package init(
    configuration: NodeConfiguration, recovery: NodeRecovery, stores: NodeStores<IO.Store, IO.Log>,
    files: IO.Files, io: IO, jobs: some JobRunner, random: SeededRandom,
    limits: DriverLimits = DriverLimits(), reporting: RequestReporting? = nil
  ) {
    let core = NodeCore(
      configuration: configuration, recovery: recovery, random: random, now: io.now)
    runner = NodeRunner(core, io: io)
    state = StateWork(runner, stores, limits: limits.share(for: configuration.workers), jobs: jobs)
    usage = UsageIO(runner, stores.machines)
    disk = DiskWork(runner: runner, configuration: configuration, stores: stores, files: files)
    flush = disk.flushState
    commits = CommitMarker(
      runner, stores.machines, files: files, configuration, recovery, limits: limits)
    turnLength = limits.turnLength
    requests = RequestTracker(limit: limits.trackedRequests, reporting)
    admission = AdmissionControl(runner, configuration)
  }

  /// Starts any background work that the ap replicas need after log replay.
  package func start() {
    orStop { () throws(StorageError) in try state.applies.apply(ap: []) }
  }

  /// Stops all work without calling `NodeIO.stop`. Later calls to the driver have no effect.
  package func halt() {
    hasStopped = true
    state.halt()
  }

  /// Gives access to the core, for its status and for calls other than `step`.
  package func withCore<Value>(_ body: (inout NodeCore, inout NodeOutputs) -> Value) -> Value {
    runner.needsTurn = true
    return body(&runner.core, &runner.outputs)
  }

  /// Whether any read is waiting or running. Simulations use it to find leaks.
  package var hasReads: Bool { !state.reads.queue.isIdle }

  /// Unlike `withCore`, this does not cause another call of `finishTurn`.
  package var map: ClusterMap { runner.core.map }
  package var mapEpoch: Epoch { runner.core.mapEpoch }

  package var requestMetrics: RequestMetrics {
    var metrics: RequestMetrics = requests.metrics
    metrics.waiting = admission.queue.waiting.count
    metrics.shedCount = admission.shedCount
    return metrics
  }

  // MARK: Inputs

  package func step(_ input: NodeInput) {
    guard !hasStopped else {
      // A saved feed is valid only if it ends with the last entry that the workers have applied.
      if case .report(let report) = input { runner.core.receive(last: report) }
      return
    }
    let now = runner.io.now
    runner.step(input, now: now)
    if case .persisted(let last, _) = input {
      requests.writesDurable(through: last, at: now.instant)
    }
    if case .report(let report) = input { requests.add(report.stages) }
    if case .closed(let connection, _, _) = input { drained(connection) }
  }

  /// Handles a frame that reached its socket at `arrival`. Unlike `step`, this may queue a request,
  /// so the caller must also use `startWaitingRequests` and `canStartRequests`.
  package func receive(_ frame: Frame, on connection: ConnectionID, arrival: Instant, now: Now) {
    guard !hasStopped else { return }
    if frame.type == .request {
      let startsNow: Bool =
        arrival == now.instant
        && admission.queue.bypass(frame.payload, inFlight: requests.inFlightCount)
      if !startsNow, admission.enqueue(frame, on: connection, arrival: arrival, now: now.instant) {
        return
      }
    } else if frame.type == .cancel {
      admission.queue.cancel(Caller(connection: connection, stream: frame.stream))
    }
    runner.step(.frame(connection, frame), now: now)
  }

  /// Must be called once after each poll of the sockets, and before `endTurn`.
  package func startWaitingRequests() {
    if admission.queue.waiting.count > 0, !hasStopped { startQueuedRequests() }
    admission.endIteration()
  }

  /// Inlining would make every iteration look up the metadata of a generic type.
  @inline(never) private func startQueuedRequests() {
    admission.startWaiting { state.reads.queue.isCongested($0) }
  }

  package var hasWaitingRequests: Bool { admission.queue.waiting.count > 0 }

  /// If this is true after `endTurn`, the next poll must not block.
  package var canStartRequests: Bool { admission.queue.canStart }

  /// Must be called every `NodeConfiguration.tickInterval`, except before `sleepsUntil`.
  package func tick(_ gauges: NodeGauges) {
    guard !hasStopped else { return }
    var gauges = gauges
    gauges.followsSleep = hasSlept
    hasSlept = false
    // A client that reads none of its replies would otherwise hold its reads forever.
    let io = runner.io
    for connection in state.reads.queue.stalled(now: io.now.instant, io.hasProgressed) {
      _ = io.execute(.close(connection))
      step(.closed(connection, isRefused: false))
    }
    orStop { () throws(StorageError) in try state.tick(now: io.now.instant) }
    commits.saveIfDue(now: io.now.instant)
    admission.queue.tick(now: io.now.instant, runner.core.network) {
      state.reads.queue.isCongested($0)
    }
    step(.tick(gauges))
  }

  /// Drops the message if its recipient is not connected.
  package func send(_ message: PortMessage) {
    guard !hasStopped, let connection = runner.core.portPeers?.connection(to: message.to) else {
      return
    }
    runner.outputs.peerFrames.append(message, on: connection)
    runner.needsTurn = true
  }

  /// Reports that a connection is no longer congested.
  package func drained(_ connection: ConnectionID) {
    endCongestion(of: connection)
    orStop(state.resumeReads)
  }

  private func beginCongestion(of client: ConnectionID, now: Instant) {
    state.reads.queue.congested(client, now: now)
    runner.core.setCongested(client, true)
  }

  private func endCongestion(of connection: ConnectionID) {
    state.reads.queue.release(connection)
    runner.core.setCongested(connection, false)
    if runner.core.hasReadyPolls || !workers.isEmpty { runner.needsTurn = true }
  }

  package func complete(_ job: BackgroundJob) {
    orStop { () throws(StorageError) in try state.complete(job) }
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
    // The refusals come last, because they must not overtake the HELLO of their connection.
    defer { if !admission.queue.refused.isEmpty, !hasStopped { sendRefusals() } }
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
      if !requests.finished.isEmpty { releaseFinishedRequests(now: now.instant) }
      let hasSlices: Bool = state.applies.hasSlices && executing.apApplies.isEmpty
      orStop { () throws(StorageError) in try execute(&executing, now: now) }
      if hasSlices { orStop(state.applyNextSlice) }
      while !hasStopped, let frame = runner.core.withPeerOutputs({ $0.next(now: now.instant) }) {
        runner.io.send(frame)
      }
      for at in workers.indices where !hasStopped {
        if let message = runner.core.takeMessage(for: at + 1) { workers[at](message) }
      }
    }
    return true
  }

  private func sendRefusals() {
    let now: Instant = runner.io.now.instant
    for client in admission.sendRefusals(&requests, now: now) {
      beginCongestion(of: client, now: now)
    }
  }

  private func releaseFinishedRequests(now: Instant) {
    for reply in requests.finished { admission.queue.finish(reply, now: now) }
    requests.finished.empty()
  }

  /// The timers of requests and of background work are set while outputs show that work.
  /// `outputs` is `inout` only for speed.
  private func noteWork(_ outputs: inout NodeOutputs, now: Instant) {
    if !outputs.arrivals.isEmpty || !outputs.onlySendsMessages || state.needsTicks
      || admission.queue.needsTicks
    {
      workedAt = now
    }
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
    for message in outputs.portMessages { onPortMessage(message) }
    try state.execute(&outputs, flush: flush)
    for request in outputs.usage { usage.execute(request, now: now.instant) }
    if outputs.recyclesLog { io.enqueue(.recycle) }
    if outputs.flushState { disk.flushState() }
    if let identity = outputs.identity { disk.save(identity) }
    if let isHeld = outputs.upgradeHold { disk.save(upgradeHold: isHeld) }
    if let number = outputs.incarnation { disk.save(incarnation: number) }
    if let lineage = outputs.lineage { disk.save(lineage) }
    if let reason = outputs.fatal { stop(.requestedByCore(reason)) }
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
    let frames: PeerFrames = outputs.peerFrames
    frames.forEach { connection, writer, range in
      let isAdmitted: Bool = runner.core.withPeerOutputs {
        $0.admit((writer, range), of: frames, on: connection, now: now)
      }
      guard isAdmitted else { return }
      // A peer that consumes nothing for too long is disconnected, like a client.
      if io.send(writer, range, on: connection) {
        state.reads.queue.congested(connection, now: now)
      }
    }
    for at in outputs.replies.indices {
      let caller = outputs.replies[at].caller
      guard Self.send(&outputs.replies[at].reply, to: caller, through: io) else { continue }
      beginCongestion(of: caller.connection, now: now)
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
