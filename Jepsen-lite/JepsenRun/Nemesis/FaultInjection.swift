internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport
internal import KVBase

/// The result of injecting a fault: a description, the target nodes, and evidence that it took
/// effect.
struct FaultEffect: Sendable {
  var what: String
  var nodes: [Int]
  var proof: String
  var tookEffect: Bool
  var flood: [FloodSample] = []
}

/// The leader at the start of a fault, with a description of how it was determined.
struct ObservedLeader: Hashable, Sendable {
  var leader: Int
  var text: String
}

/// Injects one planned fault: starts it, keeps it active for the planned time, ends it, and
/// measures its effect.
struct FaultInjection: Sendable {
  let cluster: LocalCluster
  let plan: FaultPlan
  let clock: RunClock
  var random: SeededRandom
  /// The planned start time, if the fault must start at an exact time.
  var plannedNanoseconds: UInt64?
  /// The node that a `rates` fault isolated from the others; `nil` for other faults.
  var isolatedNode: Int?
  /// The cluster members at the start of the fault.
  private(set) var present: [Int] = []
  private(set) var startNanoseconds: UInt64 = 0
  private var endNanoseconds: UInt64 = 0

  init(cluster: LocalCluster, plan: FaultPlan, clock: RunClock) {
    self.cluster = cluster
    self.plan = plan
    self.clock = clock
    random = SeededRandom(seed: plan.seed)
  }

  mutating func execute() async -> FaultRecord {
    let sighting = await findLeader()
    switch plan.action {
    // These faults need preparation and wait for the start time themselves.
    case .partition, .powerLoss: break
    default: await waitForStart()
    }
    begin()
    let leader = sighting?.leader
    present = cluster.present
    if let obstacle = obstacle(leader) {
      return FaultRecord(
        nemesis: plan.nemesis, summary: "skipped: \(plan.action)", nodes: [], reason: obstacle,
        startNanoseconds: startNanoseconds, endNanoseconds: clock.now,
        proof: "the fault was not injected", tookEffect: false)
    }
    let targets = targets(leader)
    let announcement = Task { [self] in
      await waitForStart()
      notify(isStart: true, resolvedText(leader), targets)
    }
    let effect = await inject(leader)
    if endNanoseconds == 0 { finish() }
    announcement.cancel()
    await announcement.value
    notify(isStart: false, effect.what + (effect.tookEffect ? "" : " (had no effect)"), targets)
    return record(effect, sighting)
  }

  private mutating func inject(_ leader: Int?) async -> FaultEffect {
    let effect: FaultEffect
    switch plan.action {
    case .members(let change): effect = await MemberOperation(change, on: cluster).execute()
    case .partition(let partition):
      effect = await cut(partition.resolved(among: present, leader: leader), leader)
    case .swizzle(let order, let heal): effect = await swizzle(order, heal)
    case .flapping(let partition, let period):
      effect = await flap(partition.resolved(among: present, leader: leader), leader, period)
    case .traffic(let fault, let scope):
      effect = await degradeLinks(fault, scope?.resolved(among: present, leader: leader), leader)
    case .flood(let factor):
      let fault = FloodFault(factor: factor, milliseconds: plan.lengthMilliseconds)
      effect = await fault.inject(into: cluster, clock)
    case .kill(let choice): effect = await kill(nodes(choice, leader))
    case .pause(let choice): effect = await pause(nodes(choice, leader))
    case .clock(let choice, let fault): effect = await skewWallClocks(nodes(choice, leader), fault)
    case .rates(let rates, let choice): effect = await driftClocks(rates, choice, leader)
    case .slowClocks(let choice, let rate): effect = await slowClocks(nodes(choice, leader), rate)
    case .powerLoss(let choice): effect = await losePower(nodes(choice, leader))
    case .disk(let choice, let fault): effect = await injectDiskFault(nodes(choice, leader), fault)
    case .flipBits(let choice, let bits): effect = await flipBits(nodes(choice, leader), bits)
    }
    return effect
  }

  private func record(_ effect: FaultEffect, _ sighting: ObservedLeader?) -> FaultRecord {
    var record = FaultRecord(
      nemesis: plan.nemesis, summary: effect.what, nodes: effect.nodes,
      reason: reason(effect, sighting),
      startNanoseconds: startNanoseconds, endNanoseconds: endNanoseconds, proof: effect.proof,
      tookEffect: effect.tookEffect)
    record.flood = effect.flood
    record.changesMembers = plan.action.change != nil
    let lasted = 1 + Int((endNanoseconds - startNanoseconds) / 1_000_000)
    record.scheduleLine =
      ScheduledFault(
        startMilliseconds: max(
          Int((startNanoseconds + 500_000) / 1_000_000), FaultSchedule.minimumStartMilliseconds),
        lengthMilliseconds: record.changesMembers ? lasted : plan.lengthMilliseconds,
        action: plan.action.resolved(
          of: cluster.layout.nodes, among: present, leader: isolatedNode ?? sighting?.leader),
        seed: plan.seed
      ).description
    return record
  }

  /// Explains how the targets were chosen.
  private func reason(_ effect: FaultEffect, _ sighting: ObservedLeader?) -> String {
    guard let choice = plan.action.choice, choice.needsLeader, let sighting else {
      if plan.hasGivenTargets { return "named by the schedule or the command line" }
      return effect.nodes == present ? "the fault has no single target" : "chosen at random"
    }
    let targets = nodes(choice, sighting.leader)
    guard cluster.system?.hasLeaders ?? true else {
      return "this mode has no leader, so \(nodeList(targets)) "
        + "\(targets.count == 1 ? "was" : "were") chosen at random"
    }
    return choice == .leader
      ? sighting.text : "\(nodeList(targets)) as \(choice): \(sighting.text)"
  }

  /// The nodes whose clients are on the affected side. Empty if the fault has no sides.
  private func targets(_ leader: Int?) -> [Int] {
    if let choice = plan.action.choice { return nodes(choice, leader) }
    switch plan.action {
    case .partition(let partition), .flapping(let partition, _):
      return partition.nodes(of: cluster.layout.nodes, leader: leader)
    default: return []
    }
  }

  func resolvedText(_ leader: Int?) -> String {
    // This fault selects its target later.
    if case .rates = plan.action { return "\(plan.action)" }
    return "\(plan.action.resolved(of: cluster.layout.nodes, among: present, leader: leader))"
  }

  private func notify(isStart: Bool, _ text: String, _ nodes: [Int]) {
    cluster.announce(FaultNotice(isStart: isStart, text: text, nodes: nodes))
  }

  /// Returns the reason why the fault cannot be injected now, or `nil` if it can.
  private func obstacle(_ leader: Int?) -> String? {
    guard let choice = plan.action.choice else { return nil }
    if choice.needsLeader, leader == nil {
      return "the fault depends on the leader, but no leader was known"
    }
    return nodes(choice, leader).first { !present.contains($0) }.map { "n\($0) was not a member" }
  }

  /// Waits until `milliseconds` before the planned start time.
  func waitForStart(before milliseconds: Int = 0) async {
    guard let planned = plannedNanoseconds else { return }
    _ = await clock.wait(until: planned - min(planned, UInt64(milliseconds) * 1_000_000))
  }

  /// Records the current time as the fault's start. A fault that needs preparation calls this a
  /// second time, once the preparation is done.
  mutating func begin() { startNanoseconds = clock.now }

  /// Records the current time as the fault's end.
  mutating func finish() { endNanoseconds = clock.now }

  /// Waits until the fault has lasted for `share` thousandths of its planned duration.
  func hold(forThousandths share: Int = 1000) async {
    _ = await clock.wait(until: startNanoseconds + nanoseconds(share))
  }

  /// Returns the given fraction of the fault's duration, in nanoseconds.
  func nanoseconds(_ thousandths: Int) -> UInt64 {
    UInt64(plan.lengthMilliseconds) * UInt64(thousandths) * 1000
  }

  var heldSeconds: Double { Double(clock.now - startNanoseconds) / 1e9 }

  private func nodes(_ choice: NodeChoice, _ leader: Int?) -> [Int] {
    choice.nodes(among: present, leader: leader)
  }

  /// Asks the system for the current leader, retrying for a while if none is known. Picks a random
  /// node if the system has no leaders. Otherwise returns `nil` if the fault does not depend on the
  /// leader or no leader was found.
  private mutating func findLeader() async -> ObservedLeader? {
    guard cluster.system?.hasLeaders ?? true else {
      let nodes = cluster.present
      let drawn = nodes[Int(random.below(UInt64(nodes.count)))]
      return ObservedLeader(leader: drawn, text: "")
    }
    guard plan.action.choice?.needsLeader ?? false else { return nil }
    for _ in 0..<30 {
      let asked = clock.now
      if let sighting = await cluster.queryLeader() {
        return ObservedLeader(
          leader: sighting.leader,
          text: "n\(sighting.leader) was the leader for key \(sighting.key), according to a "
            + "status query that took \((clock.now - asked) / 1_000_000) ms")
      }
      try? await Task.sleep(for: .milliseconds(100))
    }
    return nil
  }
}
