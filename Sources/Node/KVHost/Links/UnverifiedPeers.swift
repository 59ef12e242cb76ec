internal import KVBase
internal import KVWire

/// Nodes that hold replicas of this cluster but are missing from the local cluster map. After a
/// crash the local map may predate their joining, and this node may need them in order to obtain a
/// newer map. They are accepted provisionally.
struct UnverifiedPeers: Sendable {
  struct Peer: Sendable {
    var node: NodeID
    var directoryID: UInt64
    var address: String
    var since: Instant
  }

  private(set) var all: [Peer] = []
  private var hasChanged = false

  mutating func admit(_ hello: Hello, now: Instant) {
    all.removeAll { $0.node == hello.node }
    requireInvariant(
      !isFull, "\(all.count) peers are unverified, and the limit is \(Limits.nodes)")
    all.append(
      Peer(
        node: hello.node, directoryID: hello.directoryID, address: hello.address, since: now))
    hasChanged = true
  }

  var isFull: Bool { all.count >= Limits.nodes }

  func contains(_ hello: Hello) -> Bool {
    all.contains { $0.node == hello.node && $0.directoryID == hello.directoryID }
  }

  /// Removes and returns the provisionally accepted peers that can now be checked, because the
  /// local cluster map has caught up with the time at which they connected. Each of them must send
  /// HELLO again. Returns `nil` if no peer was added or removed since the last call.
  ///
  /// - Parameter mapAsOf: The local map includes everything that was committed at this time.
  mutating func takeChange(mapAsOf: Instant?) -> [NodeID]? {
    defer { hasChanged = false }
    guard let mapAsOf, all.contains(where: { $0.since <= mapAsOf }) else {
      return hasChanged ? [] : nil
    }
    let verifiable = all.filter { $0.since <= mapAsOf }.map(\.node)
    all.removeAll { $0.since <= mapAsOf }
    return verifiable
  }
}
