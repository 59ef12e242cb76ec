package import KVBase

/// All faults of a run. The plan is generated from the seed and can be printed and replayed.
package struct FaultPlan: Hashable, Sendable {
  package var faults: [PlannedFault]

  package init(faults: [PlannedFault]) {
    self.faults = faults
  }

  package static let none = FaultPlan(faults: [])

  /// Generates random faults of the profile's kinds that start within `span`.
  package static func make(
    _ profile: SimulationProfile, in span: Range<UInt64>, random: inout SeededRandom
  ) -> FaultPlan {
    var plan = FaultPlan.none
    if profile.hasSickNodes {
      plan.faults = SickNodes.faults(of: profile, in: span, random: &random)
    }
    let total = profile.faults.reduce(0) { $0 + $1.weight }
    guard total > 0 else { return plan }
    let end = span.upperBound
    var time = span.lowerBound
    while true {
      time += random.below(2 * profile.meanGapNanoseconds) + 1
      guard time < end else { break }
      var draw = random.below(total)
      var kind = profile.faults[0].kind
      for (candidate, weight) in profile.faults {
        kind = candidate
        if draw < weight { break }
        draw -= weight
      }
      let longest = min(profile.longestFaultNanoseconds, end - time)
      var length = 20_000_000 + random.below(max(1, longest))
      if kind == .wipe || kind == .restore { length = min(max(length, shortestWipe), end - time) }
      let hasFewElections =
        !profile.factors.isEmpty || profile.changesMembers && profile.partitions == 1
      if kind == .muteNewLeaders, hasFewElections {
        length = min(max(length, shortestWaitForElection), end - time)
      }
      plan.faults.append(
        PlannedFault(
          startNanoseconds: time, lengthNanoseconds: length,
          fault: fault(kind, profile, random: &random)))
    }
    plan.faults.sort { $0.startNanoseconds < $1.startNanoseconds }
    return plan
  }

  /// Shorter `wipe` and `restore` faults are extended to this duration, in nanoseconds, but never
  /// beyond the end of the plan's time span. The node needs up to 0.64 s to restart and is refused
  /// only once its peers have responded.
  private static let shortestWipe: UInt64 = 1_200_000_000
  /// `muteNewLeaders` needs an election, and the faults that cause one are rare while a profile
  /// changes the replication factor, or moves its only partition.
  private static let shortestWaitForElection: UInt64 = 3_000_000_000

  private static func fault(
    _ kind: FaultKind, _ profile: SimulationProfile, random: inout SeededRandom
  ) -> Fault {
    let nodes = UInt64(profile.nodes)
    let node = Int(random.below(nodes))
    let other = (node + 1 + Int(random.below(nodes - 1))) % profile.nodes
    let group = Int(random.below(UInt64(profile.groups)))
    let coin = random.chance(1, in: 2)
    switch kind {
    case .halves:
      var minority: [Int] = []
      for candidate in 0..<profile.nodes where minority.count < (profile.nodes - 1) / 2 {
        if random.chance(1, in: 2) || candidate == profile.nodes - 1 { minority.append(candidate) }
      }
      let clients = (0..<profile.workload.clients).filter { _ in random.chance(1, in: 3) }
      return .halves(minority: minority, clients: clients, resets: coin)
    case .isolate: return .isolate(node: node, resets: coin)
    case .isolateLeader: return .isolateLeader(group: group, resets: coin)
    case .oneWay: return .oneWay(from: node, to: other)
    case .deafLeader: return .deafLeader(group: group)
    case .muteLeader: return .muteLeader(group: group)
    case .muteNewLeaders: return .muteNewLeaders(longestMilliseconds: 20 + random.below(1_000))
    case .flapping:
      return .flapping(a: node, b: other, periodMilliseconds: 50 + random.below(600))
    case .unruly:
      return .unruly(
        loss: random.below(200), duplicate: random.below(200), reorder: random.below(200))
    case .slowLinks: return .slowLinks(node: node, milliseconds: 5 + Int(random.below(150)))
    case .breakConnections: return .breakConnections(ofThousand: 200 + random.below(801))
    case .halfOpen: return .halfOpen(ofThousand: 200 + random.below(801))
    case .crash: return .crash(node: node, losesPower: coin)
    case .crashLeader: return .crashLeader(group: group, losesPower: coin)
    case .crashMajority: return .crashMajority(losesPower: coin)
    case .crashAll: return .crashAll(losesPower: coin)
    case .shutdown: return .shutdown(node: node)
    case .pause: return .pause(node: node)
    case .pauseLeader: return .pauseLeader(group: group)
    case .slowDisk: return .slowDisk(node: node, factor: 4 + random.below(200))
    case .stuckDisk: return .stuckDisk(node: node)
    case .failedSync: return .failedSync(node: node)
    case .storePressure: return .storePressure(node: node)
    case .fullDisk: return .fullDisk(node: node, completely: coin)
    case .wipe: return .wipe(node: node)
    case .restore: return .restore(node: node)
    case .clockRate:
      let bound = UInt64(profile.clockBoundPartsPerMillion)
      return .clockRate(
        node: node, partsPerMillion: Int64(random.below(2 * bound + 1)) - Int64(bound))
    case .wallJump:
      // A node whose clock is far off refuses to coordinate ap writes. In ap runs, half of the
      // jumps are therefore limited to 240 ms, to test nodes that coordinate with a slightly wrong
      // clock.
      let limit: Int64 = profile.apSettings != nil && coin ? 240 : 10_000
      return .wallJump(
        node: node, milliseconds: Int64(random.below(UInt64(2 * limit))) - limit)
    case .wrongTime: return wrongTime(on: node, of: profile.nodes, &random)
    }
  }

  /// Steps the clock of `node` alone, of all nodes, or of a random subset, by up to a year.
  private static func wrongTime(on node: Int, of count: Int, _ random: inout SeededRandom) -> Fault
  {
    let share = random.below(3)
    let nodes = (0..<count).filter { $0 == node || random.chance(share, in: 2) }
    let limit: UInt64 = [60_000, 86_400_000, 365 * 86_400_000][Int(random.below(3))]
    return .wrongTime(
      nodes: nodes, milliseconds: Int64(random.below(2 * limit + 1)) - Int64(limit),
      restarts: random.chance(1, in: 3))
  }
}
