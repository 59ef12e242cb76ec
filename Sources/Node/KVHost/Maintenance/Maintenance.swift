internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// Schedules the periodic maintenance pass, which balances leaderships, performs the duties of the
/// meta group's leader, and reconciles the node's replicas with the cluster map.
struct Maintenance: Sendable {
  private static let interval = TimeAmount.milliseconds(100)
  /// Maximum number of leaderships transferred to their preferred nodes per pass.
  private static let transfersPerPass = 4

  private let configuration: NodeConfiguration
  private let startedAt: Instant
  private var nextPass: Instant
  private var duties: MetaDuties
  private var pressure = PressureMonitor()
  /// See `WriteLoad`.
  private var grace: TimeAmount = .zero

  init(_ configuration: NodeConfiguration, random: SeededRandom, now: Instant) {
    self.configuration = configuration
    startedAt = now
    nextPass = now
    duties = MetaDuties(random: random)
  }

  mutating func exclude(_ pause: LocalPause) { pressure.exclude(pause) }

  mutating func tick(
    isUnderPressure: Bool, grace: TimeAmount, now: Instant, _ outputs: inout NodeOutputs
  ) {
    self.grace = grace
    pressure.tick(isUnderPressure: isUnderPressure, grace: grace, now: now, &outputs)
  }

  /// Returns true if a pass should run, and schedules the next one.
  mutating func isDue(now: Instant) -> Bool {
    guard now >= nextPass else { return false }
    nextPass = now + Self.interval
    return true
  }

  mutating func run(
    _ meta: MetaStatus, _ membership: borrowing Membership, _ links: borrowing NodeLinks,
    _ readiness: inout Readiness, isShuttingDown: Bool, now: Instant,
    _ workerInputs: inout [WorkerInput]
  ) {
    let map = membership.map
    workerInputs.append(
      isShuttingDown ? .transferAllLeadership : .balance(transfers: Self.transfersPerPass))
    workerInputs.append(.checkProgress(grace: grace))
    if pressure.isSustained, !isShuttingDown { workerInputs.append(.shedLeadership) }
    if !meta.leads { duties.leadershipEnded() }
    if meta.leads, meta.isIdle, !isShuttingDown {
      let command = duties.next(
        map, links, own: configuration, isHeld: membership.upgrade.isHeld, now: now)
      if let command { workerInputs.append(.propose(command)) }
    }
    // Act only on a cluster map that is known to be current since this process started. After a
    // crash, the map on disk may still list replicas that have since left this node.
    let isCurrent = meta.currentAsOf.map { $0 >= startedAt } ?? false
    if isCurrent { readiness.makeReplicas(map, &workerInputs) }
    workerInputs.append(.reconcileWithMap(isCurrent: isCurrent))
    workerInputs.append(.maintainKeyspaces)
  }
}
