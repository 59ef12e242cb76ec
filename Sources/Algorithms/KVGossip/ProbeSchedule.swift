internal import KVBase

/// Whom to probe next: everyone once in a round, in an order by chance, so that the time until a
/// member is probed has a bound (SWIM §4.3). New members come in anywhere.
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
