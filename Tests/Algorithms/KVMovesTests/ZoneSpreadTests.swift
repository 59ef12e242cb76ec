import KVBase
import KVCommand
import KVMoves
import KVPlacement
import TestSupport
import Testing

/// A cluster map whose planned moves complete at once.
private struct ZonedCluster {
  var map: ClusterMap

  /// Node 1 is in the zone that the first letter of `zones` names, and so on.
  init(_ zones: String, partitions: Int = 32, replication: Int = 3) {
    let members = zones.enumerated().map { Self.member(UInt32($0 + 1), String($1)) }
    let placement = Placement.initial(
      members: members.map { PlacementMember(node: $0.node, zone: $0.zone) },
      partitions: partitions, replication: replication)
    let sets = ([members.map(\.node)] + placement.replicas).map { nodes in
      ReplicaSet(epoch: Epoch(1), voters: nodes.map { ReplicaID(node: $0) })
    }
    map = ClusterMap(
      forming: 7, members: members, replicaSets: sets, defaultMode: .cp, replication: replication)
    map.raise(to: .newest)
    settle()
  }

  private static func member(_ id: UInt32, _ zone: String) -> MemberRecord {
    MemberRecord(node: NodeID(id), directoryID: UInt64(id), address: "n\(id):1", zone: zone)
  }

  mutating func apply(_ commands: MetaCommand...) {
    for command in commands { #expect(map.apply(command) == .done, "\(command)") }
  }

  mutating func join(_ id: UInt32, _ zone: String) {
    apply(.addMember(Self.member(id, zone)), .registerMember(Self.member(id, zone)))
  }

  /// Runs the planner until it is idle, or for at most `steps`. Returns the number of partition
  /// replicas that were copied.
  @discardableResult
  mutating func settle(steps: Int? = nil) -> Int {
    var plan = MovePlan()
    var copied = 0
    for _ in 0..<(steps ?? 2_000) {
      if let command = plan.next(map) {
        apply(command)
        continue
      }
      guard let at = map.replicaSets.firstIndex(where: { $0.move != nil }),
        let move = map.replicaSets[at].move
      else { return copied }
      if at > 0 { copied += map.replicaSets[at].incoming.count }
      apply(.completeMove(GroupID(UInt32(at)), number: move.number))
    }
    #expect(steps != nil, "the replicas never stop moving")
    return copied
  }

  func zones(ofGroup at: Int) -> [String] {
    map.replicaSets[at].voters.compactMap { map.member($0.node)?.zone }
  }

  var loads: [Int] {
    map.members.map { member in map.replicaSets.dropFirst().count { $0.nodes.contains(member.node) }
    }
  }
}

/// Tries every set of nodes, and shares no code with the placement.
private struct Oracle {
  /// The zones of each subset of the members.
  private let subsets: [[String]]

  init(_ map: ClusterMap) {
    subsets = map.members.reduce([[]]) { sets, member in sets + sets.map { $0 + [member.zone] } }
  }

  static func survives(_ zones: [String]) -> Bool {
    zones.allSatisfy { lost in zones.count { $0 != lost } * 2 > zones.count }
  }

  /// The numbers of replicas per zone, largest first. The most even spread sorts first.
  static func shape(_ zones: [String]) -> [Int] {
    Dictionary(grouping: zones) { $0 }.values.map(\.count).sorted(by: >)
  }

  func bestShape(size: Int) -> [Int]? {
    subsets.filter { $0.count == size }.map(Self.shape).min { $0.lexicographicallyPrecedes($1) }
  }

  func largestSurvivingSize(in sizes: ClosedRange<Int>) -> Int? {
    subsets.filter { sizes.contains($0.count) && Self.survives($0) }.map(\.count).max()
  }
}

@Suite struct ZoneSpreadTests {
  private func expectBestSpread(_ cluster: ZonedCluster, _ comment: Comment) {
    let map = cluster.map
    let oracle = Oracle(map)
    let copies = min(Int(map.replication), map.members.count)
    let best = oracle.bestShape(size: copies)
    let canSurvive = oracle.largestSurvivingSize(in: copies...copies) != nil
    let partitions = map.replicaSets.indices.dropFirst().map(cluster.zones)
    #expect(partitions.allSatisfy { Oracle.survives($0) == canSurvive }, comment)
    #expect(partitions.allSatisfy { Oracle.shape($0) == best }, comment)
    let meta = cluster.zones(ofGroup: 0)
    let size = oracle.largestSurvivingSize(in: min(copies, 5)...5)
    #expect(meta.count == size ?? min(5, map.members.count), comment)
    #expect(Oracle.survives(meta) == (size != nil), comment)
    #expect(size != nil || !canSurvive, "the partitions outlast the meta group: \(comment)")
    #expect(MovePlan.isSettled(map) && map.misplacedGroups.isEmpty, comment)
  }

  /// Some changes arrive while moves are paused, or while those of the previous change still run.
  @Test(arguments: Effort.sample(12, of: 1...200 as ClosedRange<UInt64>))
  func everyHistoryEndsInTheBestSpread(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    let names = Array("abcde".prefix(3 + Int(random.below(3))))
    func zone() -> String { String(names[Int(random.below(UInt64(names.count)))]) }
    var cluster = ZonedCluster((0..<4).map { _ in zone() }.joined(), partitions: 16)
    for step in 0..<UInt32(25) {
      let staying = cluster.map.members.filter { !$0.isLeaving }
      let node = staying[Int(random.below(UInt64(staying.count)))].node
      switch random.below(7) {
      case 0...2 where staying.count < 8: cluster.join(10 + step, zone())
      case 0...3 where staying.count > 2: cluster.apply(.removeMember(node))
      case 4: cluster.apply(.setReplication(UInt8(1 + random.below(7))))
      default: cluster.apply(.setZone(node, zone()))
      }
      guard random.chance(3, in: 4) else {
        cluster.settle(steps: Int(random.below(12)))
        continue
      }
      cluster.settle()
      expectBestSpread(cluster, "seed \(seed), step \(step): \(cluster.map.members.map(\.zone))")
    }
  }

  @Test(arguments: [true, false]) func aThirdZoneTakesOneReplicaOfEachPartition(atOnce: Bool) {
    var cluster = ZonedCluster("aabb")
    cluster.join(5, "c")
    #expect(cluster.map.misplacedGroups.count == 33)
    let first = atOnce ? 0 : cluster.settle()
    cluster.join(6, "c")
    #expect(first + cluster.settle() == (atOnce ? 32 : 48))
    expectBestSpread(cluster, "three zones")
    #expect(cluster.loads == [16, 16, 16, 16, 16, 16])
  }

  /// Every node has its share, so the loads reveal nothing.
  @Test(arguments: [false, true]) func theMetaGroupWaitsToShrink(forTheVersion: Bool) {
    var cluster = ZonedCluster("aabcc")
    if forTheVersion { cluster.map.version = .oldestServed }
    cluster.apply(.pauseMoves(!forTheVersion), .setZone(NodeID(5), "a"))
    _ = cluster.settle()
    #expect(cluster.zones(ofGroup: 0).count == 5)
    cluster.map.version = .sixth
    cluster.apply(.pauseMoves(false))
    _ = cluster.settle()
    #expect(cluster.zones(ofGroup: 0).sorted() == ["a", "b", "c"])
  }

  @Test func aMisplacedClusterIsRepairedWithOneMovePerPartition() {
    var cluster = ZonedCluster("aabbcc", partitions: 8)
    let layout: [[UInt32]] = [
      [1, 2, 5], [3, 4, 6], [1, 2, 6], [3, 4, 5], [1, 3, 5], [2, 4, 6], [1, 4, 6], [2, 3, 5],
    ]
    for (at, nodes) in layout.enumerated() {
      cluster.map.replicaSets[at + 1].voters = nodes.map { ReplicaID(node: NodeID($0)) }
    }
    #expect(cluster.map.misplacedGroups == (1...4).map { GroupID($0) })
    #expect(MoveForecast(cluster.map).moves.count == 4)
    #expect(cluster.settle() == 4 && cluster.loads == [4, 4, 4, 4, 4, 4])
    expectBestSpread(cluster, "repaired")
  }

  @Test(arguments: ["c", "d"]) func theSuccessorsOfALostZoneGetOnlyItsReplicas(zone: String) {
    var cluster = ZonedCluster("aabbcc")
    for id in [5, 6] as [UInt32] {
      cluster.apply(.replaceMember(NodeID(id), directoryID: UInt64(id)), .removeMember(NodeID(id)))
      cluster.join(id + 2, zone)
    }
    #expect(cluster.settle() == 32)
    expectBestSpread(cluster, "replaced")
  }

  @Test func replicasOnLostNodesDoNotCountInTheBaseline() {
    let forecast = MoveForecast(ZonedCluster("aabbcc").map)
    #expect(forecast.baseline(without: []).partitionsDependingOnAZone == 0)
    #expect(forecast.baseline(without: [NodeID(5)]).partitionsDependingOnAZone == 16)
  }

  @Test func gatheredLeadersStayInTheirZoneWhileANodeThereCanLead() {
    var cluster = ZonedCluster("aabbc", partitions: 4, replication: 5)
    cluster.apply(.gatherLeadersInZone("a", cluster.map.balancedLeaders(in: "a")))
    let group = GroupID(1)
    cluster.apply(.preferLeaders([LeaderChoice(group, NodeID(1))]))
    func next(after leader: UInt32, down: [UInt32] = [], sick: [UInt32] = []) -> UInt32? {
      cluster.map.nextLeader(
        of: group, after: NodeID(leader), avoiding: down.map { NodeID($0) },
        sick: sick.map { NodeID($0) })?.rawValue
    }
    #expect(next(after: 3, down: [1]) == 2 && next(after: 2, down: [1]) == nil)
    #expect(next(after: 1, sick: [1]) == 2 && next(after: 3, sick: [1]) == 2)
    #expect(next(after: 2) == 1 && next(after: 3, down: [1], sick: [2]) == 1)
    cluster.apply(.drainMember(NodeID(1)))
    #expect(next(after: 1) == 2 && next(after: 4) == 2 && next(after: 4, down: [2]) == nil)
    cluster.apply(.preferLeaders([LeaderChoice(group, NodeID(5))]))
    #expect(next(after: 2) == 5, "the operator's exception holds")
  }

  @Test func gatheredLeadersLeaveANodeThatChangesItsZone() {
    var cluster = ZonedCluster("aabbc", partitions: 4, replication: 5)
    cluster.apply(.gatherLeadersInZone("a", cluster.map.balancedLeaders(in: "a")))
    cluster.apply(.setZone(NodeID(1), "c"))
    #expect(cluster.settle() == 0 && cluster.map.gatheringZone == "a")
    #expect((1...4).allSatisfy { cluster.map.preferredLeader(of: GroupID($0)) == NodeID(2) })
  }

  @Test func onlyANewMemberOfAClusterWithZonesNeedsOne() {
    var map = ZonedCluster("abc").map
    func isRefused(_ id: UInt32) -> Bool {
      map.zoneProblem(ofJoining: MemberRecord(node: NodeID(id), directoryID: 0, address: "h:1"))
        != nil
    }
    #expect(isRefused(4) && !isRefused(3))
    for at in 0..<3 { map.members[at].zone = "" }
    #expect(!isRefused(4))
  }
}
