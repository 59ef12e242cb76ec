internal import JepsenHistory
import KVBase
import KVNodeCore
import KVState
import KVWire

/// One deterministic run of a whole cluster and its clients, in simulated time, from one seed.
///
/// `run` has three phases: client load with faults, recovery after all faults are healed, and final
/// checks of the replicas' state and the client history. The simulation owns the components below
/// and dispatches each scheduled event to one of them.
///
/// | component | responsibility | acts on |
/// | --- | --- | --- |
/// | `World` | time, event queue, network, checks and their violations | – |
/// | `SimulatedNode` | a node's core, event loop, log, state, crashes and restarts | `World` |
/// | `ClientRunner` | runs the clients and checks their responses | `World` |
/// | `TransactionRunner` | runs the clients of transactions, watches and locks | `World`, nodes |
/// | `HistoryRunner` | runs the clients of a history keyspace | `World`, nodes |
/// | `RedisRunner` | runs the clients of a Redis database | `World`, nodes |
/// | `FaultInjector` | executes the fault plan | `World`, nodes |
/// | `MemberOperator`, `AddressOperator` | membership and address changes | `World`, nodes |
/// | `UpgradeOperator` | releases upgrade holds | `World`, nodes |
/// | `BackupOperator` | takes backups and checks them | `World` |
/// | `BadDay` | overloads the cluster and checks its progress | `World`, nodes |
/// | `RestoreOperator` | restores the cluster under its own clients | `World`, nodes |
/// | `AccessOperator`, `GuestClient` | change permissions and test them | `World`, nodes |
/// | `Recovery` | conditions that must hold after healing | reads all |
///
/// Nodes and clients communicate only through the simulated network.
///
/// Nothing depends on real time, memory addresses, or the iteration order of a dictionary or set,
/// so the same seed always produces the same run.
package final class Simulation {
  private static let recoveryPoll: UInt64 = 50_000_000

  let world: World
  let nodes: [SimulatedNode]
  private var clients: ClientRunner
  private var faults: FaultInjector
  private var members: MemberOperator
  private var addresses: AddressOperator?
  private var backups: BackupOperator?
  private var badDay: BadDay?
  private var restores: RestoreOperator?
  private var access: AccessOperator?
  private var guests: GuestClient?
  private var transactions: TransactionRunner?
  private var history: HistoryRunner?
  private var redis: RedisRunner?
  /// When a node last lost power during a log write. That can be long after the fault has ended,
  /// because the power loss waits for the node's next write.
  private var lastPowerLoss: UInt64 = 0

  package init(_ options: SimulationOptions) throws {
    let profile = options.profile
    var random = SeededRandom(seed: options.seed &* 0x9E37_79B9_7F4A_7C15 &+ 0x1234_5678)
    let loadEnds = options.seconds * 1_000_000_000
    var planRandom = random.fork()
    let plan =
      options.plan
      ?? FaultPlan.make(
        profile, in: profile.faultSpan ?? min(2_000_000_000, loadEnds / 4)..<loadEnds,
        random: &planRandom)
    if options.variant > 0 {
      random = SeededRandom(seed: random.next() &+ options.variant &* 0x9E37_79B9_7F4A_7C15)
    }
    var faultRandom = random.fork()
    let muting = LeaderMuting(nodes: profile.nodes, random: faultRandom.fork())
    let transports = Transports(
      nodes: profile.nodes,
      clients: profile.workload.clients + profile.operatorClients
        + (profile.workload.hasTransactions ? TransactionRunner.clients : 0),
      latenessNanoseconds: profile.latenessNanoseconds, random: random.fork())
    world = World(options, transports: transports, muting: muting)
    if let paths = profile.paths {
      // A flood must reach the nodes, instead of waiting on its own links.
      let distant: Int = transports.network.endpoints - (profile.isBadDay ? Flood.clientCount : 0)
      world.transports.network.drawPaths(paths, nodes: profile.nodes, endpoints: distant)
    }
    nodes = try Self.makeNodes(world, &random)
    clients = Self.makeClients(world, &random)
    members = MemberOperator(
      nodes, options)
    if profile.changesAddresses { addresses = try AddressOperator(nodes, options) }
    if profile.takesBackups {
      backups = BackupOperator(Self.makeExtraClient(0, profile, &random), nodes: nodes)
    }
    if profile.isBadDay { badDay = BadDay(Self.makeFlood(profile, &random), nodes: nodes) }
    if let method = profile.restore {
      restores = RestoreOperator(method, nodes: nodes, random: random.fork(), world)
    }
    if profile.controlsAccess {
      access = AccessOperator(nodes: nodes, random: random.fork())
      guests = GuestClient(index: profile.workload.clients, random: random.fork())
    }
    if profile.workload.hasTransactions {
      let clients = (0..<TransactionRunner.clients).map {
        Self.makeExtraClient(profile.operatorClients + $0, profile, &random)
      }
      transactions = TransactionRunner(clients, nodes: nodes)
    }
    if profile.hasHistory { history = HistoryRunner(profile, nodes: nodes, &random) }
    if profile.redis != nil { redis = RedisRunner(profile, nodes: nodes, &random) }
    faults = FaultInjector(plan, nodes: nodes, random: faultRandom)
  }

  package var plan: FaultPlan { faults.plan }

  // MARK: Running

  /// Runs the simulation to its end, or to the first violation if `stopsAtViolation` is set.
  package func run() -> SimulationReport {
    faults.schedule(world)
    let profile = world.options.profile
    if let span = profile.faultSpan, let limit = profile.bootstrapLimitNanoseconds {
      world.schedule(.bootstrapDeadline, at: span.upperBound + limit)
    }
    if profile.changesMembers { world.schedule(.memberOperatorStep, at: 1_000_000_000) }
    if profile.changesAddresses { world.schedule(.addressOperatorStep, at: 1_000_000_000) }
    if profile.upgrades { world.schedule(.upgradeOperatorStep, at: UpgradeOperator.stepInterval) }
    if profile.takesBackups { world.schedule(.backupOperatorStep, at: 500_000_000) }
    if profile.isBadDay { world.schedule(.badDayStep, at: 2_000_000_000) }
    if profile.restoresCluster { world.schedule(.restoreOperatorStep, at: 500_000_000) }
    if profile.controlsAccess {
      world.schedule(.accessOperatorStep, at: 0)
      world.schedule(.guestStep, at: 0)
    }
    if transactions != nil { world.schedule(.transactionSetup, at: 0) }
    if profile.hasHistory { world.schedule(.historyStep, at: 0) }
    if redis != nil { world.schedule(.redisStep, at: 0) }
    if let (node, time) = world.options.powerLoss {
      runUntil(time)
      nodes[node].stop(losesPower: true)
    }
    runUntil(world.loadEnds)
    if !world.isOver {
      faults.heal(world)
      clients.beginFinalReads(world)
    }
    let recovered = awaitRecovery()
    if !world.isOver {
      for node in nodes {
        node.checkStates()
        if profile.apSettings != nil { node.checkAPReplicas() }
        if profile.workload.hasSagas, !profile.changesMembers { node.checkSagas() }
      }
      if profile.workload.hasSagas, profile.changesMembers {
        SimulatedNode.checkSagas(of: nodes, world)
      }
    }
    return report(undecided: checkHistory(), recoveredAt: recovered)
  }

  private func runUntil(_ end: UInt64) {
    while !world.isOver, let event = world.nextEvent(until: end) { dispatch(event) }
    if !world.isOver { world.advance(to: end) }
  }

  /// Runs until the cluster has recovered or the recovery time limit has passed. Returns the
  /// simulated time at that point, or 0 if a violation ended the run earlier.
  private func awaitRecovery() -> UInt64 {
    let recovery = Recovery(nodes)
    let reconnected = world.loadEnds + Recovery.reconnectionLimit
    let limit = world.loadEnds + Recovery.limit(world.options.profile)
    var deadline = limit
    while !world.isOver, world.time < deadline,
      !recovery.isComplete(clients, world) || !isMembershipStable || !isUpgraded
        || transactions?.unfinished(world).isEmpty == false || restores?.unfinished != nil
        || history?.unfinished(world) != nil || redis?.unfinished(world) != nil || hasLargeWrite
    {
      let before = world.time
      clients.retryUnclearSaga(world)
      runUntil(before + Self.recoveryPoll)
      if world.options.profile.apSettings != nil,
        nodes.contains(where: { $0.sagaInProgress != nil })
      {
        deadline = world.time < limit ? max(limit, world.time + Recovery.sagaWritesLimit) : limit
      }
      if before < reconnected, world.time >= reconnected, !world.options.profile.changesMembers,
        addresses == nil
      {
        recovery.checkConnections(world)
      }
    }
    guard !world.isOver else { return 0 }
    if !recovery.isComplete(clients, world) { recovery.reportMissing(clients, world) }
    if !isMembershipStable {
      world.violate(
        .liveness,
        "replica moves or joins are still incomplete after all faults were healed: "
          + members.pendingChanges)
    }
    for (check, what) in transactions?.unfinished(world) ?? [] { world.violate(check, what) }
    if let (check, what) = restores?.unfinished { world.violate(check, what) }
    if let (check, what) = history?.unfinished(world) { world.violate(check, what) }
    if let (check, what) = redis?.unfinished(world) { world.violate(check, what) }
    if hasLargeWrite { world.violate(.leftOver, "the rows of a large write remain") }
    if !isUpgraded { world.violate(.upgrade, "the cluster version did not rise on every node") }
    return world.time
  }

  private var hasLargeWrite: Bool { nodes.contains { $0.state.machines.largeWriteRows > 0 } }

  private var isUpgraded: Bool {
    !world.options.profile.upgrades || UpgradeOperator(nodes: nodes).isComplete
  }

  private var isMembershipStable: Bool {
    !world.options.profile.changesMembers || members.isComplete
  }

  private func dispatch(_ event: SimulationEvent) {
    switch event {
    case .network(let event):
      if let arrival = world.arrival(of: event) { receive(arrival) }
    case .turn(let life): running(life)?.scheduledTurn()
    case .workerTurn(let life, let index): running(life)?.process.workers[index - 1].runTurn()
    case .tick(let life): running(life)?.tick()
    case .syncDone(let life): running(life)?.syncDone()
    case .jobRuns(let life, let job, let end): running(life)?.run(job, endsAt: end)
    case .input(let life, let input): running(life)?.receive(input)
    case .start(let index): nodes[index].start()
    case .powerLoss(let life):
      lastPowerLoss = world.time
      running(life)?.stop(losesPower: true)
    case .drainCheck(let life, let giveUpAt):
      running(life)?.stopWhenDrained(giveUpAt: giveUpAt)
    case .clientWake(let index) where index == backups?.client.index: backups?.wake(world)
    case .clientWake(let index) where badDay?.flood.client(index) != nil:
      badDay?.flood.client(index)?.wake(world)
    case .clientWake(let index) where restores != nil: restores?.clients[index].wake(world)
    case .clientWake(let index) where transactions?.owns(index) == true:
      transactions?.wake(client: index, world)
    case .clientWake(let index) where history?.client(index) != nil:
      history?.client(index)?.wake(world)
    case .clientWake(let index) where redis?.client(index) != nil: redis?.client(index)?.wake(world)
    case .clientWake(let index): clients.wake(index, world)
    case .clientNextOperation(let index, let lane):
      clients.startNextOperation(index, lane: lane, world)
    case .faultBegins(let index): faults.begin(index, world)
    case .faultEnds(let index): faults.end(index, world)
    case .unmute(let node): world.unmute(node)
    case .bootstrapDeadline: checkBootstrap()
    case .memberOperatorStep: members.act(world)
    case .addressOperatorStep: addresses?.act(world)
    case .upgradeOperatorStep: UpgradeOperator(nodes: nodes).act(world)
    case .backupOperatorStep: backups?.act(world)
    case .badDayStep: badDay?.act(faults.plan, world)
    case .restoreOperatorStep: restores?.act(world)
    case .accessOperatorStep: access?.act(world)
    case .historyStep: history?.act(world)
    case .redisStep: redis?.act(world)
    case .guestStep: guests?.act(world)
    case .transactionSetup: transactions?.setUp(world)
    case .threadWake(let thread): transactions?.wake(thread: thread, world)
    case .datagram(let node, let payload): receive(.node(node, .datagram(payload)))
    case .flap(let index, let isBlocked): faults.flap(index, isBlocked: isBlocked, world)
    }
  }

  private func receive(_ arrival: Arrival) {
    if addresses?.intercept(arrival, world) ?? false { return }
    switch arrival {
    case .client(let index, let arrival) where index == backups?.client.index:
      backups?.receive(arrival, world)
    case .client(let index, let arrival) where badDay?.flood.client(index) != nil:
      badDay?.flood.client(index)?.receive(arrival, world)
    case .client(let index, let arrival) where restores != nil:
      restores?.clients[index].receive(arrival, world)
    case .client(let index, let arrival) where index == guests?.index:
      guests?.receive(arrival, world)
    case .client(let index, let arrival) where transactions?.owns(index) == true:
      transactions?.receive(arrival, at: index, world)
    case .client(let index, let arrival) where history?.client(index) != nil:
      history?.client(index)?.receive(arrival, world)
    case .client(let index, let arrival) where redis?.client(index) != nil:
      redis?.client(index)?.receive(arrival, world)
    case .client(let index, let arrival): clients.receive(arrival, at: index, world)
    case .node(let index, .closed(let connection, let isRefused, _)):
      nodes[index].enqueue(.core(.closed(connection, isRefused: isRefused)))
    case .node(let index, let input): nodes[index].receive(.core(input))
    }
  }

  /// Returns the node if the process identified by `life` is still running, otherwise `nil`.
  private func running(_ life: SimulatedNode.Life) -> SimulatedNode? {
    let node = nodes[life.index]
    return node.isRunning && node.life == life ? node : nil
  }

  /// Reports a violation for each node that has not bootstrapped. Runs a fixed time after the
  /// faults at the beginning of the run have ended, and after their last power loss.
  private func checkBootstrap() {
    let deadline = lastPowerLoss + (world.options.profile.bootstrapLimitNanoseconds ?? 0)
    guard world.time >= deadline else { return world.schedule(.bootstrapDeadline, at: deadline) }
    for node in nodes where !node.knowsCluster {
      world.violate(
        .liveness, "\(node.id) did not bootstrap within the time limit after the faults ended")
    }
  }

  // MARK: Final checks and report

  /// Checks the client history for linearizability. Returns the keys for which the checker reached
  /// no verdict.
  private func checkHistory() -> [String] {
    guard !world.isOver else { return [] }
    var undecided: [String] = []
    for finding in clients.responses.checkHistory() {
      switch finding {
      case .violated(let what, let witness):
        world.observer.violate(.linearizability, what, witness: witness, at: world.time)
      case .undecided(let key): undecided.append(key)
      }
    }
    return undecided
  }

  private func report(undecided: [String], recoveredAt: UInt64) -> SimulationReport {
    let observer = world.observer
    var counts = observer.counts
    counts.network = world.transports.network.counts
    counts.framesWithoutConnection = world.transports.framesWithoutConnection
    for node in nodes { counts.disk.add(node.machine.disk.counts) }
    counts.access = observer.access.counts
    counts.transactions = observer.transactions.counts
    counts.twoPhase = observer.transactions.twoPhase.counts
    counts.holders = observer.holders.counts
    counts.mergeable = observer.mergeable.counts.merging(world.lateRecords.counts) { $0 + $1 }
    counts.redis = observer.redis.counts
    counts.elections = observer.raft.elections
    counts.entriesChecked = observer.raft.entriesChecked
    counts.readsChecked = observer.effects.readsChecked
    counts.duplicatesSuppressed = observer.effects.duplicatesSuppressed
    counts.statesCompared =
      observer.states.statesCompared + observer.ap.statesCompared
    counts.leaseReads = clients.responses.count(of: .lease)
    var report = SimulationReport(
      seed: world.options.seed, profile: world.options.profile.name,
      simulatedNanoseconds: world.time, violations: observer.violations, undecided: undecided,
      counts: counts, faults: faults.counts, injected: faults.injected,
      traceHash: observer.trace.hash,
      traceLines: observer.trace.lines, history: clients.responses.history, plan: faults.plan,
      recoveryNanoseconds: recoveredAt > world.loadEnds ? recoveredAt - world.loadEnds : 0)
    report.records = observer.sagaRecords
    report.limits = [world.limits.draws.text]
    return report
  }
}
