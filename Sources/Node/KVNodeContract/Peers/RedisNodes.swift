package import KVBase
internal import KVCommand
package import KVWire

/// The nodes whose Redis ports serve the same databases as this node's port.
package struct RedisNodes: Sendable {
  package struct Node: Sendable {
    package let id: NodeID
    package private(set) var address: RedisAddress
    /// False if the port has closed, or if a suspect node has no link.
    package var isConnected = true
    /// Whether a majority doubts that the node is up.
    package var isSuspect = false

    package init(_ id: NodeID, at address: RedisAddress) {
      self.id = id
      self.address = address
    }

    /// A port on all interfaces gets the host at which the other nodes reach its node.
    fileprivate func withHost(from map: ClusterMap) -> Node {
      guard address.host.isEmpty, let text = map.member(id)?.address,
        let colon = text.lastIndex(of: ":"), map.members.count > 1 || !text.hasPrefix("127.")
      else { return self }
      var node = self
      node.address.host = text[..<colon].filter { $0 != "[" && $0 != "]" }
      return node
    }
  }

  /// The node to which Sentinel clients are sent. Only this node can lack a host.
  package let chosen: Node
  /// All nodes but this one.
  package let peers: [Node]
  private let own: Node

  /// A node never favors itself. If only it had chosen itself, no other node would announce a new
  /// choice after its death.
  package init(own: Node, peers: [Node], view: ClusterView) {
    let map = view.map
    let own = own.withHost(from: map)
    self.own = own
    self.peers = peers.map { $0.withHost(from: map) }
      .filter { $0.address.keyspace == own.address.keyspace && !$0.address.host.isEmpty }
    let partition = map.keyspace(named: own.address.keyspace)?.pinnedPartition
    let group = partition.map(GroupID.init(partition:)) ?? .meta
    let leader = view.leaders.dropFirst(Int(group.rawValue)).first
    // A node without a replica does not know the leader, which is usually the preferred one.
    let voters = map.replicaSet(of: group)?.voters.map(\.node) ?? []
    let order = [leader, map.preferredLeader(of: group)].compactMap(\.self) + voters
    func rank(_ node: Node) -> (Int, Int, NodeID) {
      // Raft replaces a failed leader sooner than gossip suspects it.
      let isSuspect = node.isSuspect && node.id != leader
      let penalty = isSuspect ? 2 : map.member(node.id)?.state == .active ? 0 : 1
      return (penalty, order.firstIndex(of: node.id) ?? order.count, node.id)
    }
    chosen = self.peers.filter(\.isConnected).reduce(own) { rank($1) < rank($0) ? $1 : $0 }
  }

  /// Returns the node with this address, unless it has failed or is stopping.
  package func serving(at address: RedisAddress) -> Node? {
    ([chosen, own] + peers.filter { $0.isConnected && !$0.isSuspect })
      .first { $0.address == address }
  }
}
