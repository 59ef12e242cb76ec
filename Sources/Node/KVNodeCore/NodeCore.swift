internal import KVAPEngine
package import KVAccess
package import KVBase
internal import KVCPEngine
package import KVCommand
internal import KVGossip
package import KVHost
package import KVNodeContract
internal import KVRaft
internal import KVSaga
internal import KVState
package import KVWatch
package import KVWire

/// A whole node as a pure state machine that turns inputs into outputs. The server and the
/// simulator run this same code.
///
/// The `Host` owns links, membership, log writes and maintenance. The `WorkerCore` owns the request
/// router and the engines. `NodeServices` has the parts that follow the replicas of all workers,
/// and `OtherWorkers` connects the workers that run on other threads. This type routes each input
/// to the right part, passes the host's decisions to the workers as `WorkerInput`s, and passes
/// their status to the host. Every HELLO and every request first passes the `AccessGate`.
///
/// The driver calls `step` with each input and the current time. At the end of every event loop
/// iteration (a "turn") it calls `finishTurn`, executes the outputs, and clears them. It delivers
/// `tick` every `NodeConfiguration.tickInterval`, unless the node is idle. Anything that depends on
/// a durable write (a vote, an acknowledgement, a reply) is held in the core until the driver
/// reports `persisted`.
package struct NodeCore: Sendable {
  private var host: Host
  private var worker: WorkerCore
  private var others: OtherWorkers
  private var gate: AccessGate
  private var services: NodeServices
  private let process: NodeReports.Process
  /// The host's pending commands for the worker. The buffer is reused and is empty between inputs.
  private var workerInputs: [WorkerInput] = []
  private var queries = NodeQueries()
  private let layout: PassedByAddress = nil

  package init(
    configuration: NodeConfiguration, recovery: NodeRecovery, random: SeededRandom, now: Now
  ) {
    var random = random
    process = NodeReports.Process(
      directoryID: configuration.directoryID, software: configuration.software,
      startedAt: now.instant)
    services = NodeServices(configuration, recovery: recovery)
    let map = recovery.map
    worker = WorkerCore(
      configuration, recovery: recovery, map: map, random: random.fork(), now: now.instant)
    others = OtherWorkers(worker.status, now: now.instant)
    host = Host(configuration, recovery: recovery, map: map, random: random, now: now.instant)
    gate = AccessGate(configuration, map: map, holdsPartitions: host.holdsPartitions)
    host.update(worker.bootstrapState)
  }

  // MARK: Inputs

  package mutating func step(_ input: NodeInput, now: Now, into outputs: inout NodeOutputs) {
    // Refresh the bootstrap state first, because this input may send a HELLO, which reports that
    // state.
    if case .active = host.bootstrapState {} else { host.update(worker.bootstrapState) }
    switch input {
    case .tick(let gauges): tick(gauges, now: now, &outputs)
    case .accepted(let connection, let remote):
      host.accepted(connection, from: remote, now: now.instant)
    case .secured(let connection, let channel): host.secured(connection, channel)
    case .opened(let connection): host.opened(connection, now: now.instant, &outputs)
    case .frame(let connection, let frame):
      receive(frame, on: connection, now: now, &outputs)
    case .request(let request, let caller): serve(request, from: caller, now: now, &outputs)
    case .progressed(let connection): host.progressed(connection, now: now.instant, &workerInputs)
    case .unreadable(let connection, let error):
      host.unreadable(connection, error, now: now.instant, &workerInputs, &outputs)
    case .closed(let connection, let isRefused, let because):
      host.closed(
        connection, isRefused: isRefused, because: because, now: now.instant, &workerInputs,
        &outputs
      )
    case .persisted(let number, let end):
      host.logIsDurable(to: end, now: now.instant, &outputs)
      while let done = host.nextPersisted(through: number, now: now.instant) {
        others.persisted(done.completions, bytes: done.bytes, end: end, &worker, now: now, &outputs)
      }
    case .applied(let results):
      for result in results {
        services.watchRouter.watches.applied(result)
        services.tasks.applied(result, now: now.instant)
        worker.applied(result, now: now, &outputs)
      }
    case .readDone(let number, let result): readDone(number, result, now: now, &outputs)
    case .apApplied, .apRead, .readStopped, .apReadStopped, .executed, .logRead, .snapshot,
      .digested:
      worker.complete(input, now: now, &outputs)
    case .report(let report): receive(report, now: now, &outputs)
    case .stateFlushed(let groups): host.stateFlushed(groups, &workerInputs)
    case .datagram where !gate.acceptsDatagrams: break
    case .datagram(let payload): host.receive(datagram: payload, now: now, &workerInputs, &outputs)
    case .gossipNumberSaved(let number): host.gossipNumberSaved(number)
    case .lineageSaved: host.lineageSaved()
    case .identitySaved(let version): host.identitySaved(version)
    case .upgradeHoldSaved(let isHeld): host.upgradeHoldSaved(isHeld, &outputs)
    case .shutdown: host.beginShutdown(now: now.instant, &workerInputs, &outputs)
    }
    while let client = host.nextEndedClient() {
      worker.clientDisconnected(client)
      services.watchRouter.watches.clientDisconnected(client)
      services.tasks.clientDisconnected(client)
      others.clientDisconnected(client)
      gate.remove(client)
      outputs.endedClients.append(client)
    }
    deliverWorkerInputs(now: now, &outputs)
  }

  private mutating func tick(_ gauges: NodeGauges, now: Now, _ outputs: inout NodeOutputs) {
    // Give the host the latest applied cluster map first. `metaStatus` tells the host how recent
    // the applied map is. The host creates and removes replicas based on its own copy of the map,
    // so that copy must be equally recent.
    updateMap(now: now, &outputs)
    gate.tick(now: now, &outputs)
    if services.isCatchUpDue(now: now.instant) { updateCatchUps(now: now.instant, &outputs) }
    host.tick(
      gauges, meta: worker.metaStatus(now: now.instant), now: now, &workerInputs, &outputs)
    if let sick = services.diagnose(&host, &worker, now: now.instant, &outputs) {
      workerInputs.append(sick)
    }
    if NodeCoreFault.movesWaitForHealth.isPlanted, !worker.status.peers.sick.isEmpty {
      workerInputs.removeAll { if case .propose = $0 { true } else { false } }
    }
    if NodeCoreFault.gossipDecidesOwnership.isPlanted {
      workerInputs.append(
        .map(host.map.withoutVoters(on: members(thatAre: .down, now: now.instant))))
    }
    deliverWorkerInputs(now: now, &outputs)
    others.tick(
      &worker, &services.watchRouter, isRunning: host.isAdmitted, now: now.instant, &outputs)
    guard host.isAdmitted else { return }
    services.notifyPeers(worker.status, now: now.instant, &outputs)
    worker.tick(now: now, &outputs)
    services.watchRouter.tick(now: now.instant, &worker)
  }

  @inline(never) private mutating func updateCatchUps(now: Instant, _ outputs: inout NodeOutputs) {
    guard let input = services.updateCatchUps(replicas, &host, now: now, &outputs) else { return }
    workerInputs.append(input)
  }

  @inline(never) private mutating func receive(
    _ report: WorkerReport, now: Now, _ outputs: inout NodeOutputs
  ) {
    others.receive(report, &worker, &services.watchRouter, &gate, now: now, &outputs)
    for at in report.applied.indices {
      services.tasks.applied(report.applied[at], now: now.instant)
    }
    for (connection, error) in report.violations {
      host.unreadable(connection, error, now: now.instant, &workerInputs, &outputs)
    }
  }

  /// The driver calls this instead of `step` for a client's request that has waited.
  package mutating func receive(
    _ frame: Frame, on connection: ConnectionID, waited: TimeAmount = .zero, now: Now,
    _ outputs: inout NodeOutputs
  ) {
    switch host.receive(frame, on: connection, now: now.instant, &workerInputs, &outputs) {
    case .none, .report: return
    case .validate(let hello):
      // Give the host the latest applied cluster map first. `asOf` tells the host how recent the
      // applied map is. The host validates the HELLO against its own copy of the map, so that copy
      // must be equally recent.
      updateMap(now: now, &outputs)
      let asOf = worker.metaStatus(now: now.instant).currentAsOf
      host.validate(hello, on: connection, &gate, mapAsOf: asOf, now: now, &workerInputs, &outputs)
    case .request:
      let caller = gate.requestArrived(on: connection, stream: frame.stream)
      do throws(Failure) {
        let request = try Request(framePayload: frame.payload, waited: waited)
        switch request.body {
        case .read, .mutate, .redis: host.dataRequested()
        case .admin, .map, .watch: break
        }
        serve(request, bytes: frame.payload.count, from: caller, now: now, &outputs)
      } catch {
        outputs.reject(caller, error, now: now.instant)
      }
    case .cancel:
      let caller = Caller(connection: connection, stream: frame.stream)
      worker.cancel(caller)
      services.watchRouter.watches.cancel(caller, &outputs)
      services.tasks.end(now: now.instant, &outputs) { $0 == caller }
      others.cancel(caller)
    case .gossip:
      do throws(WireError) {
        try host.receive(gossip: frame.payload, by: .link, now: now, &workerInputs, &outputs)
      } catch {
        host.unreadable(connection, error, now: now.instant, &workerInputs, &outputs)
      }
    case .peer(let node):
      guard host.isAdmitted else { return }
      do throws(WireError) {
        guard let payload = try host.join(frame, on: connection, now: now.instant, &workerInputs)
        else { return }
        try PeerFrameRouter(peer: node, connection: connection, now: now)
          .route(payload, &worker, &others, &services, &outputs)
      } catch {
        host.unreadable(connection, error, now: now.instant, &workerInputs, &outputs)
      }
    }
  }

  // MARK: Requests

  /// `bytes` is the size of the encoded request.
  private mutating func serve(
    _ request: Request, bytes: Int = 0, from caller: Caller, now: Now, _ outputs: inout NodeOutputs
  ) {
    guard gate.mustCheck(request, from: caller, now: now) else {
      return route(request, bytes: bytes, from: caller, now: now, &outputs)
    }
    var request = request
    if let failure = gate.authorize(&request, from: caller, now: now, &outputs) {
      outputs.arrivals.append(RequestArrival(request, from: caller, at: now.instant))
      return outputs.fail(caller, failure)
    }
    let replies = outputs.replies.count
    route(request, bytes: bytes, from: caller, now: now, &outputs)
    let isAnswered = outputs.replies.count > replies && outputs.replies.last?.caller == caller
    gate.started(request, from: caller, isAnswered: isAnswered, now: now, &outputs)
  }

  private mutating func route(
    _ request: Request, bytes: Int, from caller: Caller, now: Now, _ outputs: inout NodeOutputs
  ) {
    if let failure = refusal(of: request, bytes: bytes, from: caller, now: now.instant) {
      outputs.arrivals.append(RequestArrival(request, from: caller, at: now.instant))
      outputs.fail(caller, failure)
      guard failure.cause == .slowDisk, NodeCoreFault.refusedWriteStarted.isPlanted else { return }
    }
    guard case .redis(var call) = request.body,
      services.watchRouter.isWatched(call.keyspace, now: now.instant)
    else { return start(request, bytes: bytes, from: caller, now: now, &outputs) }
    var watched = request
    call.isWatchedNatively = true
    watched.body = .redis(call)
    start(watched, bytes: bytes, from: caller, now: now, &outputs)
  }

  @inline(__always) private mutating func start(
    _ request: Request, bytes: Int, from caller: Caller, now: Now, _ outputs: inout NodeOutputs
  ) {
    guard others.exist else { return serveOnHost(request, from: caller, now: now, &outputs) }
    let own = others.forward(
      request, bytes: bytes, from: caller, &worker, now: now.instant, &outputs)
    if let own { serveOnHost(own, from: caller, now: now, &outputs) }
  }

  @inline(__always) private mutating func refusal(
    of request: Request, bytes: Int, from caller: Caller, now: Instant
  ) -> Failure? {
    if let failure = OlderClients.refusal(of: request, from: caller.connection, &host) {
      return failure
    }
    return services.refusal(of: request, bytes: bytes, from: caller, &worker, now: now)
  }

  private mutating func serveOnHost(
    _ request: Request, from caller: Caller, now: Now, _ outputs: inout NodeOutputs
  ) {
    if worker.request(request, caller: caller, now: now, &outputs) { return }
    if services.servePoll(request, from: caller, &worker, now: now.instant, &outputs) { return }
    answer(request, from: caller, now: now.instant, &outputs)
  }

  @inline(never) private mutating func answer(
    _ request: Request, from caller: Caller, now: Instant, _ outputs: inout NodeOutputs
  ) {
    queries.answer(request, from: caller, reports, &host, &gate, now: now, &outputs)
  }

  private mutating func readDone(
    _ number: UInt64, _ found: AppliedRead?, now: Now, _ outputs: inout NodeOutputs
  ) {
    let earlier = outputs.replies.count
    let hasSagas = worker.sagaReader(number) != nil
    worker.readDone(number, found, now: now, &outputs)
    // A read has one reply, unless it has to run again.
    guard hasSagas, outputs.replies.count > earlier else { return }
    var (caller, reply) = outputs.replies.removeLast()
    gate.screen(sagaRecords: &reply, for: caller.connection, now: now, &outputs)
    outputs.replies.append((caller, reply))
  }

  // MARK: Between the host and the worker

  private mutating func deliverWorkerInputs(now: Now, _ outputs: inout NodeOutputs) {
    guard !workerInputs.isEmpty else { return }
    for input in workerInputs where others.forward(input, &worker) {
      worker.step(input, now: now, &outputs)
      if case .shutdown = input { services.watchRouter.tick(now: now.instant, &worker) }
    }
    workerInputs.removeAll(keepingCapacity: true)
  }

  private mutating func updateMap(now: Now, _ outputs: inout NodeOutputs) {
    guard worker.hasAppliedMap, let map = worker.takeAppliedMap() else { return }
    host.mapApplied(map, now: now.instant, &workerInputs, &outputs)
    gate.update(host.map, now: now, &outputs)
    deliverWorkerInputs(now: now, &outputs)
  }

  /// Ends an event loop iteration. The output of all groups is combined into one log write and one
  /// frame per peer, or into several if it exceeds their size limits.
  package mutating func finishTurn(now: Now, into outputs: inout NodeOutputs) {
    worker.finishTurn(now: now, &outputs)
    others.forwardHolderMail(of: &worker)
    services.watchRouter.finishTurn(&worker, now: now.instant, &outputs)
    if services.tasks.needsLeadership(now: now.instant) { updateLeadership(now: now.instant) }
    if now.instant >= services.tasks.nextDeadline {
      services.tasks.serve(now: now.instant, &outputs)
    }
    updateMap(now: now, &outputs)
    others.writeLog(&worker, &host, now: now.instant, &outputs)
    // Check the flag first, because `isDrained` copies the worker.
    let isDrained = worker.status.isShuttingDown && worker.isDrained && others.areDrained
    host.dismissClientsIfDue(&gate, areReplicasDrained: isDrained, now: now.instant, &outputs)
    services.watchRouter.endPollsOfDismissedClients(&outputs)
    if services.tasks.hasPolls {
      services.endTaskPollsOfDismissedClients(now: now.instant, &outputs)
    }
    worker.finishScans(&outputs)
    others.joinOwnReplies(&worker, &outputs)
    gate.finishTurn(now: now.instant, &outputs)
    OlderClients.adaptOutcomes(in: &outputs, &host, now: now)
  }

  @inline(never) private mutating func updateLeadership(now: Instant) {
    services.tasks.setLeadership(replicas.ledGroups, now: now)
  }

  /// The driver passes every PEER frame through this flow control.
  package mutating func withPeerOutputs<Result>(_ body: (inout PeerOutputs) -> Result) -> Result {
    host.withPeerOutputs(body)
  }

  /// Whether a running worker is so far behind that further requests would only wait for it.
  /// Without `mutating`, a caller in another module would copy the whole core.
  package mutating func hasWorkerBacklog(now: Instant) -> Bool { others.haveBacklog(now: now) }

  /// Returns the next message for another worker. The driver must call this for each of them after
  /// it has executed the outputs of `finishTurn`.
  package mutating func takeMessage(for other: Int) -> WorkerMessage? {
    others.takeMessage(for: other)
  }

  /// Passes the changes of a worker to the watches alone, after the node has stopped.
  package mutating func receive(last report: WorkerReport) {
    for result in report.applied { services.watchRouter.watches.applied(result) }
  }

  /// A congested connection gets no results of reads or watches.
  package mutating func setCongested(_ connection: ConnectionID, _ isCongested: Bool) {
    services.watchRouter.watches.setCongested(connection, isCongested)
    others.setCongested(connection, isCongested)
  }

  /// Called when the connection limit is reached and another connection arrives. Returns true if an
  /// existing connection was closed to make room.
  package mutating func makeRoom(now: Now, into outputs: inout NodeOutputs) -> Bool {
    host.makeRoom(now: now.instant, &outputs)
  }

  // MARK: Status

  /// Whether the node has finished all work after `shutdown` and can exit.
  package var isDrained: Bool { worker.isDrained && others.areDrained && host.haveClientsLeft }

  /// Whether the node runs its replicas as a member of a bootstrapped cluster. It may still lack a
  /// quorum.
  package var canServe: Bool {
    host.isAdmitted && host.holdsPartitions && host.map.version.isServed && others.areKnown
  }

  /// The number of groups whose quorums cannot count on this node because its replica is behind.
  package func laggingVoters(now: Instant) -> Int {
    others.summaries.reduce(worker.laggingVoters(now: now)) { $0 + $1.laggingVoters }
  }

  /// The time since which one of the other workers has not responded, if there are any.
  package var workersReportedAt: Instant? { others.reportedAt }

  package var refillingVoters: Int { host.refillingVoters }
  /// See `NodeReport.waitsFor`.
  package var waitsFor: String { host.waitsFor }

  /// The ID of the last compaction that a client requested. The server runs it once, and reports
  /// the result in `NodeGauges.compactions`.
  package var requestedCompaction: UInt64? { queries.compaction }

  package var gauges: NodeGauges { host.gauges }
  /// The size that the driver should give the ballast file, or `nil` to leave it as it is.
  package var ballastBytes: UInt64? { host.ballastBytes }

  /// The rollback detection data, which the driver must save when the process exits.
  package var lineage: DirectoryLineage { host.lineage }

  /// Whether the node has left the cluster after its data moved to other nodes. If so,
  /// `NodeOutputs.fatal` is a normal exit and not an error.
  package var hasLeft: Bool { host.hasLeft }

  private var replicas: NodeReplicas {
    worker.replicas(with: others.summaries, areKnown: others.areKnown)
  }

  var reports: NodeReports {
    NodeReports(process: process, host: host, services: services, replicas: replicas)
  }

  package var health: HealthReport { reports.health }
  package func measurements(now: Now) -> NodeMeasurements { reports.measurements(now: now.instant) }

  /// Bytes of values that ap reads hold while they wait for other replicas. At
  /// `DriverLimits.apReadBytes`, the driver defers the reads that have `ReadingClient.isHeld` set.
  package var heldReadBytes: Int { mutating get { worker.heldReadBytes } }
  package var freeDiskBytes: UInt64 { mutating get { worker.freeDiskBytes } }
  package var network: NetworkTimes { mutating get { worker.status.peers.network } }

  /// The driver saves and loads the feed of the watches.
  package var watches: Watches {
    _read { yield services.watchRouter.watches }
    _modify { yield &services.watchRouter.watches }
  }

  /// The driver adds the operations that jobs have executed.
  package var load: LoadSampler {
    _read { yield worker.load }
    _modify { yield &worker.load }
  }

  /// The node's current cluster map.
  package var map: ClusterMap { host.map }
  package var leadsMeta: Bool { worker.leadsMeta }

  /// These three are read in each iteration. A getter that is not `mutating` would copy the core.
  package var mapEpoch: Epoch { mutating get { gate.mapEpoch } }
  package var nextTickIfIdle: Instant? {
    mutating get { worker.nextTickIfIdle().map { min($0, services.tasks.nextDeadline) } }
  }
  package var hasReadyPolls: Bool { mutating get { services.watchRouter.watches.hasReadyPolls } }

  package mutating func user(of client: ConnectionID) -> UserID? { gate.user(of: client) }

  /// For front ends that authenticate their own clients, such as the HTTP port.
  package var accessPolicy: AccessPolicy { gate.policy }

  /// The etcd ports that each peer last announced to this process.
  package var peerEtcdURLs: [(NodeID, EtcdURL)] { host.etcdURLs }

  /// Returns `nil` unless this node reaches a majority, because its choice could be cut off too.
  package func redisNodes(own: RedisAddress, now: Instant) -> RedisNodes? {
    canServe && host.waitsFor.isEmpty ? reports.redisNodes(own: own, now: now) : nil
  }

  package mutating func redisPortClosed() { host.redisPortClosed() }

  /// The nodes for `PortMessage`s, or `nil` while this node cannot exchange them.
  package var portPeers: PeerTable? { mutating get { host.isAdmitted ? worker.status.peers : nil } }

  /// The alarm about replicas whose state has diverged, if any.
  package var divergenceAlarm: Alarm? { replicas.divergenceAlarm }

  // MARK: Simulations and checks

  /// Returns the other members that gossip reports in the given state. For simulations.
  package func members(thatAre liveness: Liveness, now: Instant) -> [NodeID] {
    host.peerReports(now: now).filter { $0.member.liveness == liveness }.map(\.node)
  }

  /// Proposes a command to the meta group if this node is its leader. For simulations.
  package mutating func propose(_ body: CommandBody, now: Now, into outputs: inout NodeOutputs) {
    worker.step(.propose(body), now: now, &outputs)
  }

  /// Describes memory and counters that ap operations still hold, or `nil` if there are none.
  /// Simulations use it to find leaks: it must be `nil` when no operation is in progress.
  package var heldAPResources: String? { worker.heldAPResources }

  /// The items that count against the node's memory bounds. For simulations. It is `mutating` only
  /// so that the cores are not copied.
  package mutating func heldItems() -> HeldItems { worker.heldItems() }

  /// Traps if any component's invariants are violated. Too expensive to run in every event loop
  /// iteration of a real node.
  package mutating func checkInvariants() {
    host.checkInvariants()
    worker.checkInvariants()
  }

  /// Describes the first violated link invariant, or `nil` if all hold. For simulations.
  package mutating func brokenLinkInvariant(now: Instant, isAfterTick: Bool = false) -> String? {
    host.brokenLinkInvariant(now: now, isAfterTick: isAfterTick)
  }
}
