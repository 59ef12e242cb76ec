internal import KVBase

/// Faults that are injected concurrently, each at its own start time. The cluster is given time to
/// recover between generated rounds.
struct FaultRound: Hashable, Sendable {
  var plans: [FaultPlan]

  var startMilliseconds: Int { plans.map(\.startMilliseconds).min() ?? 0 }
  var endMilliseconds: Int {
    plans.map { $0.startMilliseconds + $0.lengthMilliseconds }.max() ?? 0
  }
}

/// Generates all faults of a run from its seed. The same arguments always produce the same
/// schedule.
enum FaultSchedule {
  /// Length of the fault-free period at the end of the load. It is capped at a quarter of the run's
  /// duration.
  static let quietEndMilliseconds = 5_000
  /// The run is divided into time slots with one round of faults each. Slots are shortened so that
  /// every nemesis gets one, but not below this length.
  private static let minimumSlotMilliseconds = 8_000

  /// Returns an error message if the run is too short for every nemesis to inject a fault.
  static func problem(_ names: [String], seconds: Double) -> String? {
    let turns = names.count { $0 != "none" }
    let least = (turns * minimumSlotMilliseconds + quietEndMilliseconds) / 1000
    guard turns > 1, seconds < Double(least) else { return nil }
    return "\(turns) nemeses need a run of at least \(least) seconds: use --seconds \(least), "
      + "or fewer nemeses"
  }

  /// - Parameters:
  ///   - names: Nemeses from the catalog, used in rotation.
  ///   - groups: The sides for the `partition` nemesis. If `nil`, they are chosen at random.
  static func make(
    _ names: [String], milliseconds: Int, seed: UInt64, _ abilities: ClusterCapabilities,
    groups: [[Int]]? = nil
  ) -> [FaultRound] {
    var random = SeededRandom(seed: seed)
    let turns = names.compactMap(NemesisCatalog.named).filter { $0.name != "none" }
    guard !turns.isEmpty else { return [] }
    let usable = milliseconds - min(quietEndMilliseconds, milliseconds / 4)
    // Divide the run into time slots. Each slot consists of a fault-free period, a fault, and time
    // to recover.
    let slots = max(
      usable / 17_000, usable >= 45_000 ? 3 : 1, min(turns.count, usable / minimumSlotMilliseconds))
    let slot = usable / slots
    let nodes = Array(1...abilities.nodes)
    var rounds: [FaultRound] = []
    var deck: [Nemesis] = []
    for number in 0..<slots {
      let nemesis = turns[number % turns.count]
      let calm = max(
        min(4_000 + Int(random.below(2_000)), slot * 3 / 10), minimumStartMilliseconds)
      let start = number * slot + calm
      let longest = max(slot - calm - min(2_500, slot / 10), 500)
      var dealt = round(nemesis, from: start, longest: longest, nodes, abilities, &deck, &random)
      if let groups, nemesis.name == NemesisCatalog.partition {
        dealt.plans[0].action = .partition(.groups(groups))
        dealt.plans[0].hasGivenTargets = true
      }
      rounds.append(dealt)
    }
    return rounds
  }

  /// Plans one round of faults for a nemesis. Only the `mix` nemesis plans more than one fault; it
  /// draws them from `deck`, a shuffled queue of the other nemeses.
  static func round(
    _ nemesis: Nemesis, from start: Int, longest: Int, _ nodes: [Int],
    _ abilities: ClusterCapabilities,
    _ deck: inout [Nemesis], _ random: inout SeededRandom
  ) -> FaultRound {
    FaultRound(
      plans: nemesis.name == NemesisCatalog.mix.name
        ? mixture(from: start, longest: longest, nodes, abilities, &deck, &random)
        : plan(nemesis, from: start, longest: longest, nodes, &random).map { [$0] } ?? [])
  }

  private static func plan(
    _ nemesis: Nemesis, from start: Int, longest: Int, _ nodes: [Int], _ random: inout SeededRandom
  ) -> FaultPlan? {
    let span = UInt64(nemesis.length.upperBound - nemesis.length.lowerBound + 1)
    let length = nemesis.length.lowerBound + Int(random.below(span))
    guard let action = nemesis.make(nodes, &random) else { return nil }
    return FaultPlan(
      nemesis: nemesis.name, startMilliseconds: start, lengthMilliseconds: min(length, longest),
      action: action, seed: random.next())
  }

  /// Plans one to three faults of different families (network, process, clock). Their starts are
  /// slightly staggered, so they usually overlap. The nemeses are drawn from `deck`, a shuffled
  /// queue. Every nemesis is therefore used before any repeats, unless it is postponed because its
  /// family is already in the round.
  private static func mixture(
    from start: Int, longest: Int, _ nodes: [Int], _ abilities: ClusterCapabilities,
    _ deck: inout [Nemesis],
    _ random: inout SeededRandom
  ) -> [FaultPlan] {
    let target = [1, 1, 1, 2, 2, 3][Int(random.below(6))]
    // Refill the shuffled queue at the back. Nemeses that are skipped because they conflict with
    // this round's faults stay at the front for the next round.
    if deck.count < target * 4 {
      deck += NemesisCatalog.mixture(abilities).shuffled(using: &random)
    }
    var taken: Set<FaultAction.Family> = []
    var plans: [FaultPlan] = []
    var position = 0
    while plans.count < target, position < deck.count {
      let delay = plans.isEmpty ? 0 : Int(random.below(UInt64(max(longest / 4, 1))))
      guard
        let plan = plan(
          deck[position], from: start + delay, longest: max(longest - delay, 500), nodes,
          &random),
        taken.isDisjoint(with: plan.action.families)
      else {
        position += 1
        continue
      }
      deck.remove(at: position)
      taken.formUnion(plan.action.families)
      plans.append(plan)
    }
    return plans
  }
}
