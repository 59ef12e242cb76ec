internal import JepsenHistory
internal import KVBase

/// What came of a fault.
struct FaultEffect: Sendable {
  var what: String
  var nodes: [Int]
  var proof: String
  var didBite: Bool
}

/// Who led when a fault began, and what shows it.
struct LeaderSighting: Hashable, Sendable {
  var leader: Int
  var text: String
}

/// Carries out one planned fault: begins it, holds it, ends it, and measures what it did.
struct FaultInjection: Sendable {
  let stage: Stage
  let plan: FaultPlan
  let clock: RunClock
  var random: SeededRandom
  /// When it is to begin, where that is planned to the moment.
  var plannedNanoseconds: UInt64?
  /// Who was cut off while clocks ran apart.
  var victimOfDrift: Int?
  /// The nodes that were part of the cluster when it began.
  private(set) var present: [Int] = []
  private(set) var startNanoseconds: UInt64 = 0
  private var endNanoseconds: UInt64 = 0

  init(stage: Stage, plan: FaultPlan, clock: RunClock) {
    self.stage = stage
    self.plan = plan
    self.clock = clock
    random = SeededRandom(seed: plan.seed)
  }

  mutating func carryOut() async -> FaultRecord {
    let sighting = await sighting()
    switch plan.action {
    // These prepare themselves until then.
    case .partition, .powerLoss: break
    default: await reachStart()
    }
    begin()
    let choice = plan.action.choice
    let leader = sighting?.leader
    present = stage.present
    if let obstacle = obstacle(leader) {
      return FaultRecord(
        nemesis: plan.nemesis, what: "not done: \(plan.action)", nodes: [], reason: obstacle,
        startNanoseconds: startNanoseconds, endNanoseconds: clock.now,
        proof: "nothing was done", didBite: false)
    }
    let effect: FaultEffect
    switch plan.action {
    case .members(let change): effect = await MemberOperation(change, on: stage).carryOut()
    case .partition(let partition):
      effect = await cut(partition.naming(among: present, leader: leader), leader)
    case .swizzle(let order, let heal): effect = await swizzle(order, heal)
    case .flapping(let partition, let period):
      effect = await flap(partition.naming(among: present, leader: leader), leader, period)
    case .traffic(let fault): effect = await disturb(fault)
    case .kill(let choice): effect = await kill(nodes(choice, leader))
    case .pause(let choice): effect = await pause(nodes(choice, leader))
    case .clock(let choice, let fault): effect = await turnClocks(nodes(choice, leader), fault)
    case .rates(let rates, let choice): effect = await driftApart(rates, choice, leader)
    case .slowClocks(let choice, let rate): effect = await slowClocks(nodes(choice, leader), rate)
    case .powerLoss(let choice): effect = await losePower(nodes(choice, leader))
    case .disk(let choice, let fault): effect = await spoilDisk(nodes(choice, leader), fault)
    case .flipBits(let choice, let bits): effect = await flipBits(nodes(choice, leader), bits)
    }
    if endNanoseconds == 0 { finish() }
    var record = FaultRecord(
      nemesis: plan.nemesis, what: effect.what, nodes: effect.nodes,
      reason: plan.isOrdered && !(choice?.needsLeader ?? false)
        ? "named by the schedule" : choice?.reason(sighting?.text ?? "") ?? "drawn from the seed",
      startNanoseconds: startNanoseconds, endNanoseconds: endNanoseconds, proof: effect.proof,
      didBite: effect.didBite)
    record.changesMembers = plan.action.change != nil
    let lasted = 1 + Int((endNanoseconds - startNanoseconds) / 1_000_000)
    record.order =
      ScheduledFault(
        startMilliseconds: Int((startNanoseconds + 500_000) / 1_000_000),
        lengthMilliseconds: record.changesMembers ? lasted : plan.lengthMilliseconds,
        action: plan.action.resolved(
          of: stage.layout.nodes, among: present, leader: victimOfDrift ?? leader),
        seed: plan.seed
      ).description
    return record
  }

  /// Why the fault can't be done now.
  private func obstacle(_ leader: Int?) -> String? {
    guard let choice = plan.action.choice else { return nil }
    if choice.needsLeader, leader == nil {
      return "it is about the leader, and nobody was known to lead"
    }
    return nodes(choice, leader).first { !present.contains($0) }.map { "n\($0) was no member" }
  }

  /// Waits for the planned moment, or until so long before it.
  func reachStart(before milliseconds: Int = 0) async {
    guard let planned = plannedNanoseconds else { return }
    _ = await clock.wait(until: planned - min(planned, UInt64(milliseconds) * 1_000_000))
  }

  /// The fault begins now: called again where it takes preparation.
  mutating func begin() { startNanoseconds = clock.now }

  /// The fault is over now.
  mutating func finish() { endNanoseconds = clock.now }

  /// Waits until the fault has lasted as long as planned.
  func hold(forThousandths share: Int = 1000) async {
    _ = await clock.wait(until: startNanoseconds + nanoseconds(share))
  }

  /// So many thousandths of the fault's length.
  func nanoseconds(_ thousandths: Int) -> UInt64 {
    UInt64(plan.lengthMilliseconds) * UInt64(thousandths) * 1000
  }

  var heldSeconds: Double { Double(clock.now - startNanoseconds) / 1e9 }

  private func nodes(_ choice: NodeChoice, _ leader: Int?) -> [Int] {
    choice.nodes(among: present, leader: leader)
  }

  /// Who leads now, by the system's own word; asks again for a while where nobody is known to.
  private mutating func sighting() async -> LeaderSighting? {
    guard stage.system?.hasLeaders ?? true else {
      let nodes = stage.present
      let drawn = nodes[Int(random.below(UInt64(nodes.count)))]
      return LeaderSighting(leader: drawn, text: "nobody leads, and n\(drawn) was drawn")
    }
    guard plan.action.choice?.needsLeader ?? false else { return nil }
    for _ in 0..<30 {
      let asked = clock.now
      if let sighting = await stage.askForLeader() {
        return LeaderSighting(
          leader: sighting.leader,
          text: "n\(sighting.leader) led the group of \(sighting.key), as the system said within "
            + "\((clock.now - asked) / 1_000_000) ms before")
      }
      try? await Task.sleep(for: .milliseconds(100))
    }
    return nil
  }
}
