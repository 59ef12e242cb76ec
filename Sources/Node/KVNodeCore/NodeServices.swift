internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVHost
internal import KVNodeContract
internal import KVState
internal import KVWatch
internal import KVWire

/// The parts that exist once per node, but depend on the state of all its replicas: watches, the
/// polls for tasks, the control of catch-ups, the diagnosis of sickness, and the notices about a
/// full disk.
///
/// Every worker hands over its applied changes and its status. The host's worker does so at once,
/// and the others in their reports.
struct NodeServices: Sendable {
  var watchRouter: WatchRouter
  var tasks = TaskPolls()
  private var catchUps = CatchUpControl()
  private var catchUpAlarms = CatchUpAlarms()
  private(set) var sickness = SicknessMonitor()
  private var diskNotifier = DiskNotifier()

  init(_ configuration: NodeConfiguration, recovery: NodeRecovery) {
    watchRouter = WatchRouter(configuration, recovery: recovery)
  }

  /// Takes a peer's message if it concerns the node as a whole. Returns whether it does.
  @inline(__always) mutating func take(
    _ payload: PeerPayload, now: Instant, _ outputs: inout NodeOutputs
  ) -> Bool {
    switch payload {
    case .catchUp(let notice): catchUps.receive(notice, now: now)
    case .vitals(let notice): sickness.receive(notice, now: now)
    case .port(let message): outputs.portMessages.append(message)
    case .group, .partition, .clock, .saga, .move, .verification, .disk, .heartbeat, .holder:
      return false
    }
    return true
  }

  /// Returns the error for a request that would wait for a sick node, or would outrun a catch-up.
  @inline(__always) mutating func refusal(
    of request: Request, bytes: Int, from caller: Caller, _ worker: inout WorkerCore,
    now: Instant
  ) -> Failure? {
    if request.hasAlternative,
      let failure = sickness.refusal(on: worker.status.node, isStalled: worker.status.isDiskStalled)
    {
      return failure
    }
    if NodeCoreFault.backupsWaitForHealth.isPlanted, case .admin(.backup) = request.body,
      !worker.status.peers.sick.isEmpty
    {
      return worker.status.overloaded("a node is sick")
    }
    guard catchUps.demand.writeRate != nil else { return nil }
    let arrival = RequestArrival(request, from: caller, at: now)
    if catchUps.admits(request, arrival, bytes: bytes) { return nil }
    return worker.status.overloaded("a replica is catching up")
  }

  /// Returns `false` if the request is neither a watch nor a poll for tasks.
  @inline(never) mutating func servePoll(
    _ request: Request, from caller: Caller, _ worker: inout WorkerCore, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    if case .admin(.tasks(let poll)) = request.body {
      if worker.status.isShuttingDown {
        outputs.fail(caller, Refusals.shuttingDown(worker.status.node))
      } else if !tasks.add(poll, from: caller, now: now) {
        outputs.fail(caller, worker.status.overloaded("polls for tasks"))
      }
      return true
    }
    guard case .watch(let watch) = request.body else { return false }
    let failure = watchRouter.poll(
      watch, deadline: request.deadline, caller: caller, now: now, &worker)
    if let failure { outputs.fail(caller, failure) }
    return true
  }

  /// An open poll would keep a client from closing its connection after a GOAWAY.
  @inline(never) mutating func endTaskPollsOfDismissedClients(
    now: Instant, _ outputs: inout NodeOutputs
  ) {
    for at in outputs.frames.indices where outputs.frames[at].type == .goaway {
      let connection: ConnectionID = outputs.frames[at].connection
      tasks.end(now: now, &outputs) { $0.connection == connection }
    }
  }

  // MARK: Ticks

  func isCatchUpDue(now: Instant) -> Bool { now >= catchUps.nextUpdate }

  /// Returns the input for the workers if they must start or stop deferring the balancing.
  @inline(never) mutating func updateCatchUps(
    _ replicas: NodeReplicas, _ host: inout Host, now: Instant, _ outputs: inout NodeOutputs
  ) -> WorkerInput? {
    let own = replicas.catchUps
    catchUpAlarms.update(own.behind, host.gauges.disk, now: now)
    if host.map.hasHadAPKeyspace, now >= catchUpAlarms.nextHintUpdate {
      catchUpAlarms.update(replicas.apReport.hints, replicas.status.peers, now: now)
    }
    catchUps.update(own: own.demand, host.map, replicas.status, now: now, &outputs)
    host.setTransfersUrgent(catchUps.demand.priority != .low)
    let defers = catchUps.demand.priority == .redundancy
    return defers == replicas.status.defersBalancing ? nil : .deferBalancing(defers)
  }

  /// Returns the input for the workers if the set of sick nodes has changed.
  mutating func diagnose(
    _ host: inout Host, _ worker: inout WorkerCore, now: Instant, _ outputs: inout NodeOutputs
  ) -> WorkerInput? {
    guard now >= sickness.nextUpdate, host.isAdmitted else { return nil }
    return sickness.update(host.vitals, worker.status, now: now, &outputs)
  }

  mutating func notifyPeers(_ status: NodeStatus, now: Instant, _ outputs: inout NodeOutputs) {
    diskNotifier.tick(now: now, status, &outputs)
  }

  // MARK: Status

  func alarms(_ status: NodeStatus, _ map: ClusterMap) -> [Alarm] {
    [sickness.alarm(status)].compactMap { $0 }
      + catchUpAlarms.all(catchUps.demand, status.disk, map)
  }
}
