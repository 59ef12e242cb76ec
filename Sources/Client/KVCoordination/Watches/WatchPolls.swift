internal import KVBase
internal import KVClientCore

/// The polls of a watch, grouped by node.
///
/// A node has at most one long poll of a watch. If a further partition moves to the node, a new
/// poll replaces that one. A partition that is looking for a replica is polled separately and
/// without waiting, so that it does not disturb the others.
struct WatchPolls: Sendable {
  struct Poll: Sendable {
    var id = CallID(0)
    var node: NodeID
    var isLong: Bool
    /// Indexes into `routes`, in ascending order.
    var slots: [Int]
  }

  var routes: [WatchRoute] = []
  private var inFlight: [Poll] = []
  /// The time at which the first back-off ends.
  private(set) var nextDeadline: Instant?

  /// Returns the polls to send for the partitions that have none in flight.
  mutating func due(mayWait: Bool, now: Instant, isReady: (Int) -> Bool) -> [Poll] {
    var isBusy = [Bool](repeating: false, count: routes.count)
    for poll in inFlight { for slot in poll.slots { isBusy[slot] = true } }
    var polls: [Poll] = []
    nextDeadline = nil
    for (slot, route) in routes.enumerated() where !isBusy[slot] && isReady(slot) {
      guard now >= route.notBefore else {
        nextDeadline = earliest(nextDeadline, route.notBefore)
        continue
      }
      let isLong = mayWait && !route.isProbing
      if let at = polls.firstIndex(where: { $0.node == route.node && $0.isLong == isLong }) {
        polls[at].slots.append(slot)
      } else {
        polls.append(Poll(node: route.node, isLong: isLong, slots: [slot]))
      }
    }
    for at in polls.indices where polls[at].isLong {
      guard let old = inFlight.firstIndex(where: { $0.isLong && $0.node == polls[at].node })
      else { continue }
      polls[at].slots = (polls[at].slots + inFlight.remove(at: old).slots).sorted()
    }
    return polls
  }

  mutating func sent(_ poll: Poll) { inFlight.append(poll) }

  /// Returns `nil` if the call is not a poll, or the poll was replaced.
  mutating func finish(_ id: CallID) -> Poll? {
    inFlight.firstIndex { $0.id == id }.map { inFlight.remove(at: $0) }
  }
}
