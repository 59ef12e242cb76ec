package import KVBase

/// Incremental changes to a placement.
extension Placement {
  /// Returns the placement to which this one converges among `members`, whatever its history. A
  /// second call changes nothing.
  ///
  /// Every partition gets `replication` replicas, or one per member, spread over the failure zones
  /// as evenly as their sizes allow. A replica moves only for one of three reasons: its node is not
  /// among `members`, its zone has too many of the partition's replicas, or another node has less
  /// than its fair share.
  ///
  /// - Parameter absent: Members that get no replicas merely to reach their fair share.
  package func converged(
    among members: [PlacementMember], absent: [NodeID] = [], replication: Int
  ) -> Placement {
    let table = MemberTable(members)
    let quotas = PlacementQuotas(table, partitions: replicas.count, replication: replication)
    let lists = replicas.map { $0.compactMap { table.position(of: $0) } }
    var change = PlacementChange(table, quotas, lists: lists)
    change.repair()
    change.fill(table.nodes.indices.filter { !absent.contains(table.nodes[$0]) })
    return change.placement()
  }

  /// Returns the same replica sets with the preferred leaders spread evenly. Current leaders are
  /// kept if the balance allows it.
  package func balancingLeaders(over nodes: [NodeID]) -> Placement {
    var lists = replicas.map { $0.compactMap { nodes.firstIndex(of: $0) } }
    BalancedAssignment.balance(&lists, loads: nodes.map { _ in 0 })
    return Placement(replicas: lists.map { $0.map { nodes[$0] } })
  }
}
