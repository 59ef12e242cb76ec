import KVBase

/// Plans the long faults that make one node or link sick at a time, and checks that leadership
/// leaves the sick nodes.
enum SickNodes {
  /// The time that a node has to notice its fault and to transfer its leaderships.
  private static let transferLimit: UInt64 = 10_000_000_000

  /// Returns faults of 10 to 12 s, or longer ones on a bad day, which are up to 5 s apart. The end
  /// of `span` shortens the last.
  static func faults(
    of profile: SimulationProfile, in span: Range<UInt64>, random: inout SeededRandom
  ) -> [PlannedFault] {
    let nodes: Int = profile.nodes
    let shortest: UInt64 = profile.isBadDay ? BadDay.faultLength : transferLimit
    var planned: [PlannedFault] = []
    var time: UInt64 = span.lowerBound + random.below(1_000_000_000)
    while time < span.upperBound {
      let node = Int(random.below(UInt64(nodes)))
      let choices: [Fault] = [
        .slowSyncs(node: node, milliseconds: 200, oneIn: 1), .stuckDisk(node: node),
        .slowSyncs(node: node, milliseconds: 200, oneIn: 3),
        .throttle(node: node, milliseconds: 60),
        // Each direction gets 50 to 100% of this delay, so a round trip gains about 200 ms.
        .slowLinks(node: node, milliseconds: 130),
        // The link stays broken, because the fault ends within the first half of this period.
        .flapping(a: node, b: (node + 1) % nodes, periodMilliseconds: 60_000),
      ]
      let fault: Fault = choices[Int(random.below(UInt64(choices.count)))]
      let length: UInt64 = min(shortest + random.below(2_000_000_000), span.upperBound - time)
      planned.append(PlannedFault(startNanoseconds: time, lengthNanoseconds: length, fault: fault))
      time += length + 1 + random.below(5_000_000_000)
    }
    return planned
  }

  /// Reports each group that a target of the fault at `index` leads when that fault ends.
  ///
  /// The check applies only if no other fault was active within `transferLimit`, and if some node
  /// has never been sick. A node that was sick may still count as sick, for a time that grows with
  /// its relapses. Every node must be a voter of every group, so the members must not change.
  static func checkLeaders(after index: Int, of plan: FaultPlan, _ world: World) {
    let profile: SimulationProfile = world.options.profile
    let ending: PlannedFault = plan.faults[index]
    guard profile.hasSickNodes, !profile.changesMembers,
      world.time >= ending.startNanoseconds + transferLimit
    else { return }
    var healthy: [Int] = Array(0..<profile.nodes)
    for (at, other) in plan.faults.enumerated() where other.startNanoseconds <= world.time {
      let end: UInt64 = other.startNanoseconds + other.lengthNanoseconds
      if at != index, end + transferLimit > world.time { return }
      if other.fault.kind != .crash { healthy.removeAll { other.fault.nodes.contains($0) } }
    }
    guard let successor = healthy.first else { return }
    for group in 0..<profile.groups {
      guard let leader = world.leader(of: group)?.node, ending.fault.nodes.contains(leader) else {
        continue
      }
      world.violate(
        .sickLeader,
        "n\(leader + 1) still leads g\(group), although n\(successor + 1) is healthy: \(ending)")
    }
  }
}

extension SimulationProfile {
  /// Crashes are rare, so that many faults of `SickNodes` meet none and are checked.
  func withSickNodes(as name: String) -> SimulationProfile {
    var profile: SimulationProfile = self
    profile.name = name
    profile.hasSickNodes = true
    profile.faults = [(.crash, 3), (.crashLeader, 1)]
    profile.meanGapNanoseconds = 10_000_000_000
    profile.longestFaultNanoseconds = 3_000_000_000
    return profile
  }
}
