package import KVBase

extension Placement {
  /// Returns the members that have too few replicas: fewer than the smallest target count (quota)
  /// of any node in their failure zone. Use `adding` to assign them more.
  package func underloaded(among members: [PlacementMember], replication: Int) -> [NodeID] {
    let table = MemberTable(members)
    let quotas = PlacementQuotas(table, partitions: replicas.count, replication: replication)
    return table.nodes.indices.filter { at in
      let load = load(of: table.nodes[at])
      return table.nodesOfZone[table.zoneOf[at]].allSatisfy { load < quotas.ofNode[$0] }
    }.map { table.nodes[$0] }
  }

  /// Returns the same replica sets with the preferred leaders spread evenly. Current leaders are
  /// kept if the balance allows it.
  package func balancingLeaders(over nodes: [NodeID]) -> Placement {
    var lists = replicas.map { $0.compactMap { nodes.firstIndex(of: $0) } }
    BalancedAssignment.balance(&lists, loads: nodes.map { _ in 0 })
    return Placement(replicas: lists.map { $0.map { nodes[$0] } })
  }
}
