package import KVBase
package import KVCommand
internal import KVText

/// The members that a command applies to: one node, or all nodes of a zone.
package enum NodeSelection: Sendable, CustomStringConvertible {
  case node(NodeID)
  case zone(String)

  /// Returns the selected nodes. A single node need not be a member.
  package func nodes(in map: ClusterMap) -> [NodeID] {
    switch self {
    case .node(let node): [node]
    case .zone(let zone): map.members.filter { !zone.isEmpty && $0.zone == zone }.map(\.node)
    }
  }

  package var description: String {
    switch self {
    case .node(let node): "\(node)"
    case .zone(let zone): "zone \(zone.escaped)"
    }
  }
}
