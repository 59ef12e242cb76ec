/// The target number of replicas (the quota) for each failure zone and each node, computed before
/// any replica is placed.
///
/// Each partition's replicas are spread as evenly as possible over all zones. The partition gets
/// `base` replicas in every zone. If that is not enough, it gets one extra replica in each of
/// `extrasPerPartition` zones that have spare nodes. If there is a choice of zones, the load per
/// node decides.
struct PlacementQuotas {
  let partitions: Int
  /// Replicas per partition: the requested replication factor, capped at the number of nodes.
  let replication: Int
  /// For each zone, the minimum number of replicas that every partition has in it.
  let base: [Int]
  /// Number of zones in which each partition has one extra replica, beyond the minimum in `base`.
  let extrasPerPartition: Int
  /// For each zone, the number of partitions that have an extra replica in it, beyond `base`.
  let extrasOfZone: [Int]
  /// For each node, its target number of replicas. Quotas within a zone differ by at most one.
  let ofNode: [Int]

  init(_ table: MemberTable, partitions: Int, replication: Int) {
    precondition(Ring.isValid(partitions: partitions), "invalid partition count \(partitions)")
    precondition(replication >= 1, "invalid replication factor \(replication)")
    self.partitions = partitions
    let copies = min(replication, table.count)
    self.replication = copies
    let sizes = table.nodesOfZone.map(\.count)
    var level = 0
    while sizes.reduce(0, { $0 + min($1, level + 1) }) <= copies, level < copies { level += 1 }
    let base = sizes.map { min($0, level) }
    self.base = base
    let extras = copies - base.reduce(0, +)
    extrasPerPartition = extras
    extrasOfZone = Self.spread(
      extras * partitions, over: sizes, base: base, level: level, partitions: partitions)
    ofNode = Self.share(
      table, loads: sizes.indices.map { [extrasOfZone] in base[$0] * partitions + extrasOfZone[$0] }
    )
  }

  /// Returns the number of extra replicas for each zone. `units` is the number of replicas that
  /// remain after every zone has its minimum (`base`). Each one goes to the zone whose nodes would
  /// then be least loaded. A zone gets at most one extra replica per partition.
  private static func spread(
    _ units: Int, over sizes: [Int], base: [Int], level: Int, partitions: Int
  ) -> [Int] {
    var given = sizes.map { _ in 0 }
    for _ in 0..<units {
      var best = -1
      for zone in sizes.indices where sizes[zone] > level && given[zone] < partitions {
        guard best >= 0 else {
          best = zone
          continue
        }
        let load = base[zone] * partitions + given[zone] + 1
        let least = base[best] * partitions + given[best] + 1
        if load * sizes[best] < least * sizes[zone] { best = zone }
      }
      precondition(
        best >= 0,
        "placement failed: \(units) replicas do not fit into zones with node counts \(sizes)")
      given[best] += 1
    }
    return given
  }

  /// Divides each zone's load among its nodes. A hash decides which nodes get the remainder, so
  /// that it does not always go to the lowest IDs.
  private static func share(_ table: MemberTable, loads: [Int]) -> [Int] {
    var result = table.nodes.map { _ in 0 }
    for (zone, nodes) in table.nodesOfZone.enumerated() {
      let order = nodes.sorted {
        let a = VirtualNodes.hash(table.nodes[$0], .max)
        let b = VirtualNodes.hash(table.nodes[$1], .max)
        return a != b ? a < b : $0 < $1
      }
      for (rank, node) in order.enumerated() {
        result[node] = loads[zone] / nodes.count + (rank < loads[zone] % nodes.count ? 1 : 0)
      }
    }
    return result
  }
}
