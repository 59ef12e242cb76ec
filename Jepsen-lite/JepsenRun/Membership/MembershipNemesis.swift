internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport
internal import KVBase

/// Performs membership changes one at a time, and injects the other nemeses' faults while replicas
/// move.
///
/// The duration of a change is not known in advance, so faults at fixed times would usually miss
/// it. The first fault therefore starts after a random number of replica moves and targets the
/// nodes present at that time. More faults follow while the change is in progress.
struct MembershipNemesis {
  /// Maximum number of rounds of faults during one membership change, after which the change
  /// finishes undisturbed. A round injects the faults of one nemesis. The limit is exceeded if more
  /// rounds are needed to use every nemesis.
  private static let maximumRounds = 3
  /// The first fault of a membership change waits for a random number of replica moves, up to this
  /// limit, or for the end of the change.
  private static let maximumMovesBeforeFault: UInt64 = 12
  private static let longestFaultMilliseconds = 5_000
  private static let roundGapNanoseconds: UInt64 = 2_000_000_000

  private let cluster: LocalCluster
  private let clock: RunClock
  private let abilities: ClusterCapabilities
  private let others: [Nemesis]
  private var random: SeededRandom
  private var deck: [Nemesis] = []
  private var nextNemesis = 0

  init(_ names: [String], seed: UInt64, on cluster: LocalCluster, clock: RunClock) {
    self.cluster = cluster
    self.clock = clock
    abilities = cluster.capabilities
    others = names.filter { $0 != "none" }.compactMap(NemesisCatalog.named)
    random = SeededRandom(seed: seed)
  }

  /// Performs the membership changes, spread evenly over `seconds`. Each change waits for the
  /// previous one. Stops after the first change that does not complete.
  mutating func run(_ changes: [MemberChange], seconds: Double) async -> [FaultRecord] {
    let interval = UInt64(seconds * 1e9) / UInt64(changes.count + 1)
    // Run enough fault rounds per change for every nemesis to be used at least once.
    let leastRounds = (others.count + changes.count - 1) / changes.count
    var records: [FaultRecord] = []
    for (at, change) in changes.enumerated() {
      guard await clock.wait(until: interval * UInt64(at + 1)) else { break }
      let done = await execute(change, leastRounds: leastRounds)
      for record in done { cluster.log(record) }
      records += done
      if done.contains(where: { $0.changesMembers && !$0.tookEffect }) { break }
      _ = await cluster.waitUntilHealthy(within: LocalCluster.recoveryTimeout)
    }
    return records
  }

  private mutating func execute(_ change: MemberChange, leastRounds: Int) async -> [FaultRecord] {
    // Fork the random source, so that the number of faults during this membership change does not
    // affect the random choices for the next one.
    var random = random.fork()
    let trigger = await moves() + 1 + Int(random.below(Self.maximumMovesBeforeFault))
    let isOver = StopFlag()
    async let changed = { [cluster, clock] in
      defer { isOver.set() }
      let plan = FaultPlan(
        nemesis: change.kind.rawValue, startMilliseconds: 0, lengthMilliseconds: 0,
        action: .members(change), seed: 0)
      return await cluster.inject(FaultRound(plans: [plan]), startingAt: clock.now, clock)
    }()
    guard !others.isEmpty else { return await changed }
    let subject = change.kind == .replicate ? nil : cluster.node(change.node)
    while !isOver.isSet, await moves() < trigger || subject?.isPresent == false {
      try? await Task.sleep(for: HarnessLimits.poll)
    }
    var records: [FaultRecord] = []
    for number in 0..<max(leastRounds, Self.maximumRounds) {
      if number > 0 { _ = await clock.wait(until: clock.now + Self.roundGapNanoseconds) }
      if number >= leastRounds, await cluster.system?.memberControl?.view()?.isStable ?? true {
        break
      }
      let round = FaultSchedule.round(
        others[nextNemesis % others.count], from: 0, longest: Self.longestFaultMilliseconds,
        cluster.present, abilities, &deck, &random)
      nextNemesis += 1
      records += await cluster.inject(round, startingAt: clock.now, clock)
    }
    return await changed + records
  }

  private func moves() async -> Int { await cluster.system?.memberControl?.view()?.moves ?? 0 }
}
