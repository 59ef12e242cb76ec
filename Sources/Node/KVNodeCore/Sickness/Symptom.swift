internal import KVBase
internal import KVNodeContract

/// The reason why a running node serves much worse than its peers.
enum Symptom: Equatable, Sendable {
  case slowDisk(TimeAmount)
  case slowCPU(TimeAmount)
  case brokenLinks(to: [NodeID])
  case slowNetwork(TimeAmount)

  /// A time counts as slow if it reaches `shortestSlowTime`, and `slowFactor` times the time of a
  /// majority of the members. Slow nodes are therefore always a minority.
  private static var shortestSlowTime: TimeAmount { .milliseconds(50) }
  /// This replaces `shortestSlowTime` for pauses, whose mean includes the time between them.
  private static var shortestSlowPause: TimeAmount { .milliseconds(5) }
  private static var slowFactor: UInt64 { 4 }

  /// Whether a peer's diagnosis could differ from the one that it makes without these vitals.
  static func dependsOn(_ vitals: Vitals) -> Bool {
    max(vitals.syncTime, vitals.roundTrip) * slowFactor > shortestSlowTime
      || vitals.pauseTime * slowFactor > shortestSlowPause || !vitals.unreachable.isEmpty
  }

  /// `peers` has the vitals of each reachable member. A `known` slow disk or CPU stays slow if too
  /// few peers remain for a majority.
  static func diagnose(_ own: OwnVitals, peers: [Vitals], known: Alarm.Kind? = nil) -> Symptom? {
    let cutOff: [NodeID] = own.network.unreachable.filter { node in
      // If most peers cannot reach the node either, only that node is sick.
      let reaching: Int = peers.count { !$0.unreachable.contains(node) }
      return reaching > 0 && reaching * 2 >= peers.count
    }
    if !cutOff.isEmpty { return .brokenLinks(to: cutOff) }
    let absent: Int = own.network.unreachable.count - own.absentNonvoters
    let majority: Int = (1 + peers.count + absent) / 2 + 1
    func isSlow(_ time: TimeAmount, _ ofPeer: (Vitals) -> TimeAmount, _ kind: Alarm.Kind) -> Bool {
      let persists: Bool = kind == known && kind != .networkSlow
      let needed: Int = persists ? min(majority, peers.count) : majority
      return time >= (kind == .cpuSlow ? shortestSlowPause : shortestSlowTime)
        && peers.count { ofPeer($0) * slowFactor <= time } >= needed
    }
    // Pauses come first, because they lengthen the other two times.
    if isSlow(own.pauses.lasting, \.pauseTime, .cpuSlow) { return .slowCPU(own.pauses.lasting) }
    if isSlow(own.syncs.lasting, \.syncTime, .diskSlow) { return .slowDisk(own.syncs.lasting) }
    guard isSlow(own.network.roundTrip, \.roundTrip, .networkSlow) else { return nil }
    return .slowNetwork(own.network.roundTrip)
  }

  var kind: Alarm.Kind {
    switch self {
    case .slowDisk: .diskSlow
    case .slowCPU: .cpuSlow
    case .brokenLinks: .linkBroken
    case .slowNetwork: .networkSlow
    }
  }

  var message: String {
    let comparison: String = "at least \(Self.slowFactor) times as long as on most other nodes"
    switch self {
    case .slowDisk(let time):
      return
        "slow disk: log writes take \(time.milliseconds) ms, \(comparison), so leaders and clients "
        + "avoid this node; check the disk"
    case .slowCPU(let time):
      return
        "slow CPU: the event loop pauses for \(time.milliseconds) ms on average, \(comparison), so "
        + "leaders and clients avoid this node; check its CPU quota and the load on its machine"
    case .brokenLinks(let nodes):
      let list: String = nodes.map { "\($0)" }.joined(separator: ", ")
      return
        "broken link: other nodes reach \(list), but this node does not, so leaders avoid both "
        + "ends; check the network between them"
    case .slowNetwork(let time):
      return
        "slow network: a round trip to a majority takes \(time.milliseconds) ms, \(comparison), so "
        + "leaders avoid this node; check its network, unless it is in a distant zone"
    }
  }
}
