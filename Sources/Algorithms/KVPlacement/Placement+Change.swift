package import KVBase

/// Incremental changes to a placement. A replica moves only to the joining node or off the leaving
/// node, never between two other nodes.
extension Placement {
  /// Returns the placement after a node joins. The new node takes its fair share of replicas from
  /// the most loaded nodes. It takes at most one replica per partition, and never reduces the
  /// number of failure zones that a partition spans.
  ///
  /// If there were fewer nodes than `replication`, the new node is added to every partition and no
  /// replica moves.
  package func adding(
    _ joiner: PlacementMember, to present: [PlacementMember], replication: Int
  ) -> Placement {
    let table = MemberTable(present + [joiner])
    let quotas = PlacementQuotas(table, partitions: replicas.count, replication: replication)
    guard let position = table.position(of: joiner.node) else { return self }
    var change = PlacementChange(table, quotas, lists: positions(in: table))
    change.join(position)
    return change.placement()
  }

  /// Returns the placement after a node leaves. Each of its replicas goes to a node that has no
  /// replica of that partition, in a failure zone with as few of the partition's replicas as
  /// possible. Among those nodes, the one furthest below its fair share is preferred.
  ///
  /// If fewer nodes than `replication` remain, the replicas are not replaced.
  package func removing(
    _ leaver: NodeID, from present: [PlacementMember], replication: Int
  ) -> Placement {
    let staying = present.filter { $0.node != leaver }
    let table = MemberTable(staying)
    let quotas = PlacementQuotas(table, partitions: replicas.count, replication: replication)
    var change = PlacementChange(table, quotas, lists: positions(in: table))
    change.refill()
    return change.placement()
  }

  /// Returns the placement for another replication factor. Each partition only gains or only loses
  /// replicas, apart from those on nodes that are not among `members`.
  package func resized(to replication: Int, among members: [PlacementMember]) -> Placement {
    let table = MemberTable(members)
    let quotas = PlacementQuotas(table, partitions: replicas.count, replication: replication)
    var change = PlacementChange(table, quotas, lists: positions(in: table))
    change.resize()
    return change.placement()
  }

  /// Converts the replica lists to indexes into `table`, omitting nodes that are not in the table.
  private func positions(in table: MemberTable) -> [[Int]] {
    replicas.map { $0.compactMap { table.position(of: $0) } }
  }
}
