internal import KVBase
internal import KVWire

/// Nodes that hold replicas of this cluster, and that the map here does not know: after a crash it
/// may be from before they joined, and it may take them to hear of a newer one.
struct Guests: Sendable {
  struct Guest: Sendable {
    var node: NodeID
    var incarnation: UInt64
    var address: String
    var since: Instant
  }

  private(set) var all: [Guest] = []
  private var hasChanged = false

  mutating func admit(_ hello: Hello, now: Instant) {
    all.removeAll { $0.node == hello.node }
    all.append(
      Guest(
        node: hello.node, incarnation: hello.incarnation, address: hello.address, since: now))
    hasChanged = true
  }

  var isFull: Bool { all.count >= Limits.nodes }

  func contains(_ hello: Hello) -> Bool {
    all.contains { $0.node == hello.node && $0.incarnation == hello.incarnation }
  }

  /// Those whom the map here can judge by now leave: each is to say HELLO again. `nil`: nobody came
  /// or left since the last call. `mapAsOf`: the map here lacks nothing that the cluster had agreed
  /// on at this time.
  mutating func takeChange(mapAsOf: Instant?) -> [NodeID]? {
    defer { hasChanged = false }
    guard let mapAsOf, all.contains(where: { $0.since <= mapAsOf }) else {
      return hasChanged ? [] : nil
    }
    let judged = all.filter { $0.since <= mapAsOf }.map(\.node)
    all.removeAll { $0.since <= mapAsOf }
    return judged
  }
}
