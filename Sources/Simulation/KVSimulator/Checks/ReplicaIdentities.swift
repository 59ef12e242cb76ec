import KVBase

/// Which replica of a group is on which node. What one has promised that is gone, with its disk or
/// by a move, no other may speak for: so a node's next replica has a higher id than those before.
struct ReplicaIdentities: Sendable {
  /// By node: the replica that was made there last.
  private(set) var present: [ReplicaID?]
  /// By node: the last one that is gone.
  private var gone: [ReplicaID?]
  /// On disks that were lost: what they held was held when it was committed.
  private(set) var lost: [ReplicaView] = []

  init(nodes: Int) {
    present = Array(repeating: nil, count: nodes)
    gone = present
  }

  mutating func loseDisk(of node: Int, _ view: ReplicaView) {
    lost.append(view)
    remove(from: node)
  }

  mutating func remove(from node: Int) {
    gone[node] = present[node] ?? gone[node]
    present[node] = nil
  }

  /// A replica is made. The one before it where that speaks for both, else `nil`.
  mutating func make(_ configuration: GroupConfiguration, on node: Int) -> ReplicaID? {
    let id = configuration.members.last { Int($0.node.rawValue) - 1 == node }
    present[node] = id
    guard let id, let gone = gone[node], id <= gone else { return nil }
    return gone
  }
}
