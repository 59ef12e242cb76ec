internal import KVBase
internal import KVNodeContract

/// Logs the changes of the members' liveness. A member that changes often gets a limited number of
/// lines in each interval, and then one line with its latest state.
struct LivenessLog: Sendable {
  private static let interval = TimeAmount.seconds(30)
  private static let linesPerInterval = 6

  private struct Member: Sendable {
    let node: NodeID
    let intervalEnd: Instant
    var changes = 0
    var latest = Liveness.unknown
  }

  /// The members whose interval has not ended yet.
  private var members: [Member] = []

  mutating func changed(
    _ node: NodeID, to liveness: Liveness, now: Instant, _ events: inout [NodeEvent]
  ) {
    let at = members.firstIndex { $0.node == node } ?? members.count
    if at == members.count { members.append(Member(node: node, intervalEnd: now + Self.interval)) }
    members[at].changes += 1
    members[at].latest = liveness
    if members[at].changes <= Self.linesPerInterval { events.append(Self.event(members[at])) }
  }

  mutating func tick(now: Instant, _ events: inout [NodeEvent]) {
    while let member = members.first, member.intervalEnd <= now {
      members.removeFirst()
      if member.changes > Self.linesPerInterval { events.append(Self.event(member)) }
    }
  }

  private static func event(_ member: Member) -> NodeEvent {
    let state =
      switch member.latest {
      case .unknown: "in an unknown state"
      case .up: "up"
      case .suspect: "suspect: it did not respond to a gossip probe"
      case .down: "down: it has stopped responding to gossip probes"
      case .stopped: "down: it announced its shutdown"
      }
    let summary =
      member.changes > linesPerInterval ? " (\(member.changes) changes in \(interval))" : ""
    return .note(
      member.latest == .down ? .warning : .info,
      "node \(member.node.rawValue) is \(state)\(summary)")
  }
}
