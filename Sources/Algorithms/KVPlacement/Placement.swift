package import KVBase

/// The assignment of partitions to nodes. The first node of each partition is its preferred leader.
///
/// The initial placement is a pure function of the members, the partition count and the replication
/// factor, so every node computes the same one. Later placements also depend on the previous one.
package struct Placement: Hashable, Sendable {
  /// The nodes of each partition, indexed by partition. A node appears at most once in each list.
  package private(set) var replicas: [[NodeID]]

  package init(replicas: [[NodeID]]) {
    self.replicas = replicas
  }

  package func replicas(of partition: PartitionID) -> [NodeID] {
    replicas[Int(partition.rawValue)]
  }

  /// Returns the number of replicas on `node`.
  package func load(of node: NodeID) -> Int {
    replicas.reduce(0) { $0 + ($1.contains(node) ? 1 : 0) }
  }

  /// Computes a cluster's initial placement by consistent hashing with bounded loads (Mirrokni,
  /// Thorup and Zadimoghaddam, 2016). Each node's bound is its exact quota.
  ///
  /// For each partition, the ring is walked clockwise from the partition's first token. A node is
  /// chosen if both it and its zone have quota left. The quotas add up to exactly the number of
  /// replicas, so a node or zone whose remaining quota equals the number of remaining partitions
  /// must be in all of them. Always choosing those keeps the placement feasible, because no quota
  /// then exceeds the number of remaining partitions (Gale and Ryser).
  ///
  /// If `replication` exceeds the number of members, every member gets one replica of each
  /// partition.
  package static func initial(
    members: [PlacementMember], partitions: Int, replication: Int
  ) -> Placement {
    let table = MemberTable(members)
    let quotas = PlacementQuotas(table, partitions: partitions, replication: replication)
    var walk = PlacementWalk(table, quotas)
    var chosen: [[Int]] = []
    chosen.reserveCapacity(partitions)
    for (partition, counts) in walk.zoneCounts().enumerated() {
      chosen.append(walk.choose(partition: partition, counts: counts))
    }
    BalancedAssignment.balance(&chosen, loads: table.nodes.map { _ in 0 })
    return Placement(replicas: chosen.map { $0.map { table.nodes[$0] } })
  }
}
