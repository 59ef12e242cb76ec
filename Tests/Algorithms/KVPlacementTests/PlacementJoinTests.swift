import KVBase
import KVPlacement
import TestSupport
import Testing

/// Checks one join with a slow model that shares no code with the placement.
private struct Join {
  let old: Placement
  let new: Placement
  /// The joiner is the last member.
  let all: [PlacementMember]
  /// The zone of each node, indexed by node ID.
  private var zoneOf: [Int]

  init(_ old: Placement, _ all: [PlacementMember]) {
    self.old = old
    self.all = all
    new = old.converged(among: all, replication: 3)
    zoneOf = Array(repeating: 0, count: Int(all[all.count - 1].node.rawValue) + 1)
    for member in all {
      zoneOf[Int(member.node.rawValue)] = all.firstIndex { $0.zone == member.zone } ?? 0
    }
  }

  private var joiner: PlacementMember { all[all.count - 1] }
  private var comment: Comment { "to \(all.count) nodes, Q \(old.replicas.count)" }
  private func zones(_ a: NodeID, _ b: NodeID, _ c: NodeID) -> Int {
    func bit(_ node: NodeID) -> Int { 1 &<< zoneOf[Int(node.rawValue)] }
    return (bit(a) | bit(b) | bit(c)).nonzeroBitCount
  }

  func expectGoals() {
    let sizes = Dictionary(grouping: all, by: \.zone).mapValues(\.count)
    let isWellFormed = new.replicas.allSatisfy { after in
      after.count == 3 && Set(after).count == 3
        && zones(after[0], after[1], after[2]) == min(3, sizes.count)
    }
    #expect(isWellFormed, "\(comment): a repeated node, or too few zones")
    let mean = Double(3 * old.replicas.count) / Double(all.count)
    let moved = new.load(of: joiner.node)
    // The greedy choice can leave a donor just below its share, which another node then fills.
    let between = zip(old.replicas, new.replicas).reduce(0) { count, pair in
      count + pair.1.count { $0 != joiner.node && !pair.0.contains($0) }
    }
    #expect(between <= moved / 100, "\(comment): moves between existing nodes")
    let ideal = idealShare(sizes)
    #expect(Double(moved) <= (mean >= 16 ? 1.05 * ideal : ideal.rounded(.up)), comment)
    #expect(Double(moved) >= ideal.rounded(.down) - 1, comment)
    let highest = loads(new, all).max() ?? 0
    if mean >= 16, Set(sizes.values).count == 1 { #expect(Double(highest) <= 1.1 * mean, comment) }
    #expect(canReach(highest, moving: moved), "\(comment): the model cannot reproduce the result")
    // The choice is greedy. It misses the optimum by less than 3 % if there are more than three
    // zones and the joiner's zone must be in every partition.
    let slack =
      sizes.count > 3 && sizes[joiner.zone, default: 0] * 3 >= all.count ? highest / 40 : 0
    #expect(!canReach(highest - 1 - slack, moving: moved), "\(comment): \(loads(new, all))")
  }

  /// The joiner's even share within its zone. Bisection finds a load that all nodes share, unless a
  /// zone would then have too few or too many replicas of a partition.
  private func idealShare(_ sizes: [String: Int]) -> Double {
    let least = sizes.count <= 3 ? 1 : 0
    let most = max(1, 4 - sizes.count)
    func replicas(_ size: Int, _ load: Double) -> Double {
      min(max(Double(size) * load, Double(least)), Double(min(most, size)))
    }
    var low = 0.0
    var high = 1.0
    for _ in 0..<50 {
      let load = (low + high) / 2
      if sizes.values.reduce(0, { $0 + replicas($1, load) }) < 3 { low = load } else { high = load }
    }
    let size = sizes[joiner.zone] ?? 1
    return replicas(size, high) / Double(size) * Double(old.replicas.count)
  }

  /// Whether some `count` moves to the joiner leave no node above `limit`. The result is exact,
  /// because augmenting paths match each replica above the limit with its own partition (Kuhn,
  /// 1955).
  private func canReach(_ limit: Int, moving count: Int) -> Bool {
    let donors = all.flatMap {
      repeatElement($0.node, count: max(0, old.load(of: $0.node) - limit))
    }
    guard donors.count <= count, count <= limit else { return false }
    let wanted = min(3, Set(zoneOf).count)
    var offers: [NodeID: [Int]] = [:]
    for (partition, nodes) in old.replicas.enumerated() {
      for at in 0..<3 where zones(joiner.node, nodes[(at + 1) % 3], nodes[(at + 2) % 3]) == wanted {
        offers[nodes[at], default: []].append(partition)
      }
    }
    var giver = [NodeID?](repeating: nil, count: old.replicas.count)
    func match(_ donor: NodeID, _ visited: inout Set<NodeID>) -> Bool {
      guard visited.insert(donor).inserted else { return false }
      let offered = offers[donor] ?? []
      let found =
        offered.first { giver[$0] == nil }
        ?? offered.first { giver[$0].map { match($0, &visited) } ?? true }
      if let found { giver[found] = donor }
      return found != nil
    }
    return donors.allSatisfy { donor in
      var visited: Set<NodeID> = []
      return match(donor, &visited)
    }
  }
}

@Suite struct PlacementJoinTests {
  /// Joins both a cluster that has grown node by node and one that was bootstrapped at that size.
  @Test(arguments: Effort.sample(1, of: [32, 128, 512]), [1, 2, 3, 5])
  func oneNodeJoinsThreeToFifty(_ partitions: Int, _ zones: Int) {
    func formed(_ count: Int) -> Placement {
      .initial(members: members(count, zones: zones), partitions: partitions, replication: 3)
    }
    var grown = formed(3)
    for count in 3...50 {
      let all = members(count + 1, zones: zones)
      Join(formed(count), all).expectGoals()
      let join = Join(grown, all)
      join.expectGoals()
      grown = join.new
    }
  }

  @Test(.fullOnly, arguments: [1, 5]) func theThousandthNodeJoinsAndLeaves(_ zones: Int) {
    let all = members(1000, zones: zones)
    let join = Join(
      .initial(members: all.dropLast(), partitions: Limits.partitions, replication: 3), all)
    join.expectGoals()
    #expect(spread(loads(join.new, all)) <= 1)
    let left = join.new.converged(among: all.dropLast(), replication: 3)
    expectWellFormed(left, all.dropLast(), partitions: Limits.partitions, replication: 3, "left")
    #expect(spread(loads(left, all.dropLast())) <= 1)
  }
}
