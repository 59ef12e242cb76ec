internal import KVBase

/// A placement that is being modified. Nodes are represented by their indexes in the member table.
struct PlacementChange {
  private let table: MemberTable
  private let quotas: PlacementQuotas
  private var lists: [[Int]]
  private var loads: [Int]

  init(_ table: MemberTable, _ quotas: PlacementQuotas, lists: [[Int]]) {
    self.table = table
    self.quotas = quotas
    self.lists = lists
    loads = [Int](repeating: 0, count: table.count)
    for list in lists { for node in list { loads[node] += 1 } }
  }

  /// Returns the resulting placement with rebalanced preferred leaders. Current leaders are kept if
  /// the balance allows it.
  func placement() -> Placement {
    var balanced = lists
    BalancedAssignment.balance(&balanced, loads: table.nodes.map { _ in 0 })
    return Placement(replicas: balanced.map { $0.map { table.nodes[$0] } })
  }

  /// Returns how many replicas the node has above its quota. Negative if it is below its quota.
  private func excess(_ node: Int) -> Int { loads[node] - quotas.ofNode[node] }

  private func replicasInZone(of node: Int, _ list: [Int]) -> Int {
    list.count { table.zoneOf[$0] == table.zoneOf[node] }
  }

  private func mostInOneZone(_ list: [Int]) -> Int {
    list.map { replicasInZone(of: $0, list) }.max() ?? 0
  }

  private func affinity(_ node: Int, _ number: Int) -> UInt64 {
    VirtualNodes.hash(table.nodes[node], UInt32(number))
  }

  // MARK: - Fair shares

  /// Moves replicas to those of `nodes` that have less than their share. Each move lowers the sum
  /// of the squared excesses, so replicas never move in a circle.
  mutating func fill(_ nodes: [Int]) {
    // A node's share is the smallest quota in its zone. Quotas differ by one because of rounding,
    // and the larger one would move more replicas than needed.
    let shares = table.nodesOfZone.map { zone in zone.map { quotas.ofNode[$0] }.min() ?? 0 }
    var hasMoved = true
    while hasMoved {
      hasMoved = false
      for joiner in nodes {
        while loads[joiner] < shares[table.zoneOf[joiner]],
          let (number, donor) = nextMove(to: joiner)
        {
          moveReplica(number, from: donor, to: joiner)
          hasMoved = true
        }
      }
    }
  }

  private mutating func moveReplica(_ number: Int, from donor: Int, to joiner: Int) {
    guard let position = lists[number].firstIndex(of: donor) else { return }
    lists[number][position] = joiner
    loads[donor] -= 1
    loads[joiner] += 1
  }

  /// Chooses the next replica to move to the joining node, from the most loaded node that has a
  /// movable replica. Prefers the partition whose other nodes are the least overloaded, so that
  /// partitions with several overloaded nodes remain available for later moves.
  private func nextMove(to joiner: Int) -> (number: Int, donor: Int)? {
    let donors = loads.indices.filter { excess($0) > excess(joiner) + 1 }
      .sorted { (loads[$0], excess($0), $1) > (loads[$1], excess($1), $0) }
    for donor in donors {
      var best: (number: Int, others: Int)?
      for number in lists.indices where canMove(number, from: donor, to: joiner) {
        let others = lists[number].reduce(0) { $0 + ($1 == donor ? 0 : max(0, excess($1))) }
        guard let found = best, !isBetter(number, others, than: found, for: joiner) else {
          best = (number, others)
          continue
        }
      }
      if let best { return (best.number, donor) }
    }
    return nil
  }

  private func isBetter(
    _ number: Int, _ others: Int, than best: (number: Int, others: Int), for joiner: Int
  ) -> Bool {
    others != best.others
      ? others < best.others : affinity(joiner, number) < affinity(joiner, best.number)
  }

  /// Whether the replica of partition `number` can move from `donor` to the joining node. The move
  /// must not spread the partition less evenly over the failure zones.
  private func canMove(_ number: Int, from donor: Int, to joiner: Int) -> Bool {
    let list = lists[number]
    guard list.contains(donor), !list.contains(joiner) else { return false }
    return table.zoneOf[donor] == table.zoneOf[joiner]
      || replicasInZone(of: donor, list) > replicasInZone(of: joiner, list)
  }

  // MARK: - Sizes and zones

  /// Gives every partition the number of replicas in `quotas`, and the most even spread over the
  /// zones. A pass changes one replica per partition.
  mutating func repair() {
    while lists.contains(where: { $0.count < quotas.replication || hasSurplus($0) }) {
      trim()
      refill()
      // Balancing has changed the choices that `loads` counted.
      self = PlacementChange(table, quotas, lists: lists)
    }
  }

  /// Whether the partition must give up a replica. It either has too many, or a zone with a spare
  /// node has at least two fewer of them than another zone. If there is no such pair of zones, no
  /// placement of that size has fewer replicas in its fullest zone.
  private func hasSurplus(_ list: [Int]) -> Bool {
    guard list.count == quotas.replication else { return list.count > quotas.replication }
    let most = mostInOneZone(list)
    return most > 1
      && table.nodesOfZone.contains { replicasInZone(of: $0[0], list) < min($0.count, most - 1) }
  }

  /// Adds a replica on another node to every partition that lacks one. Nodes are first chosen
  /// greedily, and the choices are then balanced.
  private mutating func refill() {
    let lacking = lists.indices.filter { lists[$0].count < quotas.replication }
    var takers: [[Int]] = []
    for number in lacking {
      let candidates = candidates(for: number)
      precondition(
        !candidates.isEmpty,
        "placement failed: none of the \(table.count) nodes can take a partition's missing "
          + "replica; its other replicas are on the nodes at member table indexes \(lists[number])")
      loads[candidates[0]] += 1
      takers.append(candidates)
    }
    var before = loads.indices.map { excess($0) }
    for list in takers { before[list[0]] -= 1 }
    BalancedAssignment.balance(&takers, loads: before)
    for (number, list) in zip(lacking, takers) { lists[number].append(list[0]) }
  }

  /// Returns the nodes that can take a replica of the partition. Among the nodes without one, these
  /// are the nodes whose failure zones have the fewest of its replicas. The node furthest below its
  /// target replica count comes first.
  private func candidates(for number: Int) -> [Int] {
    let list = lists[number]
    let free = table.nodes.indices.filter { !list.contains($0) }
    let least = free.map { replicasInZone(of: $0, list) }.min() ?? 0
    return free.filter { replicasInZone(of: $0, list) == least }.sorted {
      excess($0) != excess($1)
        ? excess($0) < excess($1) : affinity($0, number) < affinity($1, number)
    }
  }

  /// Removes a replica from every partition that has a surplus. It comes from a failure zone with
  /// the most of the partition's replicas, and the nodes furthest above their quotas lose the most.
  private mutating func trim() {
    let oversized = lists.indices.filter { hasSurplus(lists[$0]) }
    var donors = oversized.map { number in
      let list = lists[number]
      let most = mostInOneZone(list)
      return list.filter { replicasInZone(of: $0, list) == most }
        .sorted { affinity($0, number) < affinity($1, number) }
    }
    BalancedAssignment.balance(&donors, loads: loads.indices.map { -excess($0) })
    for (number, list) in zip(oversized, donors) {
      lists[number].removeAll { $0 == list[0] }
      loads[list[0]] -= 1
    }
  }
}
