internal import JepsenHistory
internal import KVBase

/// Changes members one at a time, and injects the faults of the other nemeses while replicas move.
///
/// How long a change takes is not known beforehand, so faults at fixed times would mostly miss it.
/// Here the first fault of a change begins after a drawn number of its moves, with victims among
/// the nodes present then, and more follow while the change lasts.
struct MembershipNemesis {
  /// Rounds of faults under one change; then it is left to finish.
  private static let mostRounds = 3
  /// The first round begins after up to so many moves.
  private static let mostMovesBefore: UInt64 = 12
  private static let longestFaultMilliseconds = 5_000
  private static let calmNanoseconds: UInt64 = 2_000_000_000

  private let stage: Stage
  private let clock: RunClock
  private let abilities: StageAbilities
  private let others: [Nemesis]
  private var random: SeededRandom
  private var deck: [Nemesis] = []
  private var turn = 0

  init(_ names: [String], seed: UInt64, on stage: Stage, clock: RunClock) {
    self.stage = stage
    self.clock = clock
    abilities = stage.abilities
    others = names.filter { $0 != "none" }.compactMap(NemesisCatalog.named)
    random = SeededRandom(seed: seed)
  }

  /// The changes are spread evenly over `seconds`; each waits for the one before it. The first
  /// that is not complete is the last.
  mutating func run(_ changes: [MemberChange], seconds: Double) async -> [FaultRecord] {
    let interval = UInt64(seconds * 1e9) / UInt64(changes.count + 1)
    // So that every nemesis has a turn.
    let leastRounds = (others.count + changes.count - 1) / changes.count
    var records: [FaultRecord] = []
    for (at, change) in changes.enumerated() {
      guard await clock.wait(until: interval * UInt64(at + 1)) else { break }
      let done = await carryOut(change, leastRounds: leastRounds)
      for record in done { stage.log(record) }
      records += done
      if done.contains(where: { $0.changesMembers && !$0.didBite }) { break }
      _ = await stage.waitUntilHealthy(within: Stage.recoveryTimeout)
    }
    return records
  }

  private mutating func carryOut(_ change: MemberChange, leastRounds: Int) async -> [FaultRecord] {
    // Its own source: how many rounds a change had does not alter what is drawn for the next.
    var random = random.fork()
    let trigger = await moves() + 1 + Int(random.below(Self.mostMovesBefore))
    let isOver = StopFlag()
    async let changed = { [stage, clock] in
      defer { isOver.set() }
      let plan = FaultPlan(
        nemesis: change.kind.rawValue, startMilliseconds: 0, lengthMilliseconds: 0,
        action: .members(change), seed: 0)
      return await stage.carryOut(FaultRound(plans: [plan]), startingAt: clock.now, clock)
    }()
    guard !others.isEmpty else { return await changed }
    while !isOver.isSet, await moves() < trigger || !stage.node(change.node).isPresent {
      try? await Task.sleep(for: HarnessLimits.poll)
    }
    var records: [FaultRecord] = []
    for number in 0..<max(leastRounds, Self.mostRounds) {
      if number > 0 { _ = await clock.wait(until: clock.now + Self.calmNanoseconds) }
      if number >= leastRounds, await stage.system?.memberControl?.view()?.isSettled ?? true {
        break
      }
      let round = FaultSchedule.round(
        others[turn % others.count], from: 0, longest: Self.longestFaultMilliseconds,
        stage.present, abilities, &deck, &random)
      turn += 1
      records += await stage.carryOut(round, startingAt: clock.now, clock)
    }
    return await changed + records
  }

  private func moves() async -> Int { await stage.system?.memberControl?.view()?.moves ?? 0 }
}
