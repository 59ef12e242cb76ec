internal import KVBase

/// Chooses the next member to probe. While the membership is unchanged, each pass visits every
/// member once in random order, which bounds the time until a member is probed (SWIM §4.3). New
/// members are inserted at random positions.
struct ProbeSchedule: Sendable {
  private var order: [NodeID] = []
  private var next = 0

  var count: Int { order.count }

  mutating func set(_ nodes: [NodeID], _ random: inout SeededRandom) {
    order.removeAll { !nodes.contains($0) }
    next = min(next, order.count)
    for node in nodes where !order.contains(node) {
      order.insert(node, at: Int(random.below(UInt64(order.count + 1))))
    }
  }

  mutating func advance(_ random: inout SeededRandom) -> NodeID? {
    guard !order.isEmpty else { return nil }
    if next >= order.count {
      next = 0
      order.shuffle(using: &random)
    }
    next += 1
    return order[next - 1]
  }
}
