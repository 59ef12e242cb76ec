internal import KVAPEngine
internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Starts a worker's client requests where the `RequestRouter` sends them, and keeps those that
/// wait outside an engine: shared scans, reads of running sagas, and views of backups.
struct RequestDispatcher: Sendable {
  var router: RequestRouter
  var load: LoadSampler
  private var waiters = SagaWaiters()
  private var backups = BackupRequests()
  private var sharedScans = SharedScans()
  private var abandoned = AbandonedRequests()

  init(_ router: RequestRouter, load: LoadSampler) {
    self.router = router
    self.load = load
  }

  // MARK: Starting

  /// See `WorkerCore.request`.
  @inline(never) mutating func start(
    _ request: Request, from caller: Caller, arrivedAt: Instant, _ cp: inout CPEngine,
    _ ap: inout APEngine, _ verifier: inout Verifier, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    var arrival = RequestArrival(request, from: caller, at: arrivedAt)
    defer { outputs.arrivals.append(arrival) }
    let replies = outputs.replies.count
    let isHandled = dispatch(request, &arrival, &cp, &ap, &verifier, in: &turn, &outputs)
    RequestLoad.count(request, arrival, into: &load, &outputs, earlierReplies: replies)
    return isHandled
  }

  /// Neither method is inlined, so that a profile shows the cost of recording an arrival.
  @inline(never) private mutating func dispatch(
    _ request: Request, _ arrival: inout RequestArrival, _ cp: inout CPEngine, _ ap: inout APEngine,
    _ verifier: inout Verifier, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Bool {
    let caller = arrival.caller
    // A client may reuse the stream of a request that was answered before its cancellation arrived.
    if !abandoned.cancelled.isEmpty { abandoned.cancelled.remove(caller) }
    let isShuttingDown = turn.status.isShuttingDown
    let isCongested: Bool = !turn.status.peers.network.congestedLinks.isEmpty
    switch router.route(request, now: arrival.time) {
    case .node, .watch: return false
    case .refused(let failure): outputs.fail(caller, failure)
    case .notServing: outputs.fail(caller, router.notServing)
    case .verify(let group):
      cp.catchUp(group)
      let reply =
        router.refusal(of: group, request, isShuttingDown: isShuttingDown).map(Reply.failed)
        ?? verifier.serve(group, after: request.after, now: turn.now.instant, turn.status, cp)
      outputs.reply(caller, reply ?? .failed(router.notReplica(of: group)))
    case .backup(let backup): backups.serve(backup, caller: caller, ap, turn.status, &outputs)
    case .restore(let group, let step):
      if let failure = router.refusal(of: group, request, isShuttingDown: isShuttingDown) {
        outputs.fail(caller, failure)
      } else if !step.start(
        in: group, arrival, timeout: request.deadline, &cp, &ap, in: &turn, &outputs)
      {
        outputs.fail(caller, router.notReplica(of: group))
      }
    case .partition(let partition, let apRequest):
      let group = GroupID(partition: partition)
      arrival.mode = .ap
      arrival.group = group
      arrival.level = apRequest.level
      if let failure = router.refusal(of: group, request, isShuttingDown: isShuttingDown) {
        outputs.fail(caller, failure)
      } else if isCongested, let failure = refusal(request, group, apRequest.level, turn) {
        outputs.fail(caller, failure)
      } else if !ap.request(
        apRequest, as: APCall(from: caller, to: partition), now: turn.now, turn.status, &outputs)
      {
        outputs.fail(caller, router.notReplica(of: group))
      }
    case .hold(let partition, let write):
      let failure = HolderRouter.hold(write, in: partition, &arrival, router, &ap, in: turn)
      if let failure { outputs.fail(caller, failure) }
    case .engine(let group, let cpRequest, let version):
      arrival.mode = .cp
      arrival.group = group
      arrival.level = arrival.level ?? .linearizable
      let successor = isShuttingDown ? cp.leader(of: group) : nil
      if let failure = router.refusal(
        of: group, request, successor: successor, isShuttingDown: isShuttingDown)
      {
        outputs.fail(caller, failure)
      } else if isCongested, cp.leads(group), let failure = refusal(request, group, .quorum, turn) {
        outputs.fail(caller, failure)
      } else if let version, cp.version(of: group) < version, cp.leads(group) {
        outputs.fail(caller, Refusals.notApplied(version, in: group))
      } else if !router.histories.all.isEmpty, !openHistory(for: arrival, &cp, now: turn.now) {
        outputs.fail(caller, Refusals.historyNotOpen)
      } else if waiters.add(cpRequest, of: group, caller: caller, now: turn.now.instant, cp) {
        return true
      } else if arrival.operation == .scan, case .read(.scan(let scan), let limits) = cpRequest {
        start(scan, limits, of: group, from: caller, &cp, in: &turn, &outputs)
      } else if !cp.request(cpRequest, of: group, from: caller, in: &turn, &outputs) {
        outputs.fail(caller, router.notReplica(of: group))
      }
    }
    return true
  }

  @inline(never) private func refusal(
    _ request: Request, _ group: GroupID, _ level: Consistency, _ turn: borrowing CPTurn
  ) -> Failure? {
    LinkAdmission.refusal(
      of: request, in: router.map.replicaSet(of: group), at: level, given: turn.status)
  }

  @inline(never) private mutating func start(
    _ scan: ScanCommand, _ limits: ReadConstraints, of group: GroupID, from caller: Caller,
    _ cp: inout CPEngine, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let hasReplica =
      scan.otherPartitions.isEmpty
      ? cp.request(.read(.scan(scan), limits), of: group, from: caller, in: &turn, &outputs)
      : sharedScans.start((scan, limits), of: group, from: caller, &cp, in: &turn, &outputs)
    if !hasReplica { outputs.fail(caller, router.notReplica(of: group)) }
  }

  @inline(never) private func openHistory(
    for arrival: RequestArrival, _ cp: inout CPEngine, now: Now
  ) -> Bool {
    guard arrival.isWrite, let keyspace = router.histories[arrival.keyspace] else { return true }
    return cp.openHistory(of: keyspace, now: now)
  }

  // MARK: Cancelling

  mutating func cancel(_ caller: Caller) { abandoned.cancelled.insert(caller) }

  mutating func clientDisconnected(_ client: ConnectionID) {
    abandoned.disconnected.insert(client)
    sharedScans.clientDisconnected(client)
    waiters.clientDisconnected(client)
  }

  /// Ends the requests that were cancelled or lost their clients in this event loop iteration.
  @inline(__always) mutating func endAbandoned(
    _ cp: inout CPEngine, _ ap: inout APEngine, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard !abandoned.isEmpty else { return }
    cp.cancel(abandoned, in: &turn, &outputs)
    ap.cancel(abandoned, &outputs)
    outputs.abandoned = exchange(&abandoned, with: AbandonedRequests())
  }

  // MARK: Waiting requests

  @inline(__always) mutating func applied(
    _ result: ApplyResult, _ cp: inout CPEngine, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    waiters.applied(result, &cp, in: &turn, &outputs)
  }

  mutating func tick(_ cp: inout CPEngine, in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    waiters.tick(&cp, in: &turn, &outputs)
  }

  @inline(__always) mutating func finishBackups(
    _ ap: APEngine, _ status: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    backups.finishTurn(ap, status, &outputs)
  }

  @inline(__always) mutating func finishScans(_ outputs: inout NodeOutputs) {
    sharedScans.finishTurn(&outputs)
  }
}
