import KVBase

/// Tracks which replica of a group is on each node.
///
/// A replica disappears with its disk or by a move. A new replica must not take over its identity,
/// because it lacks the old one's votes and acknowledgements. A node's next replica must therefore
/// have a higher ID than all earlier ones.
struct ReplicaIdentities: Sendable {
  /// The current replica on each node.
  private(set) var present: [ReplicaID?]
  /// The most recently removed replica of each node.
  private(set) var gone: [ReplicaID?]
  /// The logs of replicas whose disks were lost. These replicas still count toward the majority for
  /// entries that they had stored.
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

  /// Records a log reset on `node`, and returns a description of the violation, if any.
  ///
  /// A reset to index zero creates a replica, whose ID must be higher than the ID of the replica
  /// last removed from that node. Any other reset must name the node's current replica, because a
  /// restart takes the replica's ID from this configuration.
  mutating func reset(to index: LogIndex, _ configuration: GroupConfiguration, on node: Int)
    -> String?
  {
    let id = configuration.members.last { Int($0.node.rawValue) - 1 == node }
    guard index == .zero else {
      guard let own = present[node], id != own else { return nil }
      return "reset its log to a configuration that does not name its replica \(own)"
    }
    present[node] = id
    guard let id, let gone = gone[node], id <= gone else { return nil }
    return "recreated its removed replica \(gone)"
  }
}
