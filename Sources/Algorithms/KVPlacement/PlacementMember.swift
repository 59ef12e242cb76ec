package import KVBase

/// A node that can hold replicas, and its zone (failure domain).
package struct PlacementMember: Hashable, Sendable {
  package var node: NodeID
  /// A name chosen by the operator. Nodes without a zone share the zone "".
  package var zone: String

  package init(node: NodeID, zone: String = "") {
    self.node = node
    self.zone = zone
  }
}

/// The members sorted by node ID, with zones numbered from zero. The placement algorithms refer to
/// nodes by their index in this table.
struct MemberTable {
  let nodes: [NodeID]
  /// The zone number of each node.
  let zoneOf: [Int]
  /// The node indexes in each zone.
  let nodesOfZone: [[Int]]

  init(_ members: [PlacementMember]) {
    let sorted = members.sorted { $0.node < $1.node }
    precondition(!sorted.isEmpty, "a placement needs at least 1 member, not 0")
    for (a, b) in zip(sorted, sorted.dropFirst()) {
      precondition(a.node != b.node, "node \(a.node) is listed twice among the placement's members")
    }
    // Sort by UTF-8 bytes, because the order of `String` can depend on the Unicode version.
    var names: [String] = []
    for name in sorted.map(\.zone).sorted(by: { Bytes($0) < Bytes($1) })
    where names.last.map({ Bytes($0) != Bytes(name) }) ?? true {
      names.append(name)
    }
    let zones = sorted.map { member in
      names.firstIndex { Bytes($0) == Bytes(member.zone) } ?? 0
    }
    nodes = sorted.map(\.node)
    zoneOf = zones
    nodesOfZone = names.indices.map { zone in zones.indices.filter { zones[$0] == zone } }
  }

  var count: Int { nodes.count }

  /// Returns the index of `node` in the table.
  func position(of node: NodeID) -> Int? { nodes.firstIndex(of: node) }
}
