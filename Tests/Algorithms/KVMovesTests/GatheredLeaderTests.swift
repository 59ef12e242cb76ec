import KVBase
import KVCommand
import KVMoves
import Testing

/// The cluster map's rules for `kvctl leader gather`.
@Suite struct GatheredLeaderTests {
  private let node = NodeID(2)
  private let group = GroupID(1)

  /// Returns a map of three nodes whose leaders are gathered on `node`.
  private func gathered(partitions: Int = 4) -> ClusterMap {
    let nodes = [NodeID(1), node, NodeID(3)]
    let set = ReplicaSet(epoch: Epoch(1), voters: nodes.map { ReplicaID(node: $0) })
    var map = ClusterMap(
      forming: 7, members: nodes.map { MemberRecord(node: $0, directoryID: 1, address: "n:1") },
      replicaSets: Array(repeating: set, count: partitions + 1), defaultMode: .cp)
    map.raise(to: .fourth)
    #expect(map.apply(.gatherLeaders(node)) == .done)
    return map
  }

  private func move(to ids: [UInt32], _ map: inout ClusterMap) {
    _ = map.apply(.move(group, voters: ids.map { NodeID($0) }, learners: []))
    _ = map.apply(.completeMove(group, number: map.lastMove))
  }

  @Test func anUnknownOrLeavingNodeIsRefused() {
    var map = gathered()
    _ = map.apply(.removeMember(NodeID(3)))
    let before = map
    #expect(map.apply(.gatherLeaders(NodeID(3))) == .memberRefused(.leaving))
    #expect(map.apply(.gatherLeaders(NodeID(9))) == .memberRefused(.unknown))
    #expect(map == before)
  }

  @Test(arguments: [2, 4, 32]) func theBalanceOfAnEarlierReleaseEndsTheLayout(partitions: Int) {
    var map = gathered(partitions: partitions)
    var seen = map
    seen.lower(to: .third)
    #expect(seen.gatheringNode == nil && seen.preferredLeader(of: group) == node)
    _ = map.apply(.preferLeaders(seen.balancedLeaders))
    #expect(map.gatheringNode == nil && map.balancedLeaders.isEmpty)
  }

  @Test func anEmptyListEndsTheLayoutButMovingTheMetaLeaderDoesNot() {
    var map = gathered(partitions: 1)
    #expect(map.preferredLeader(of: .meta) == NodeID(1))
    _ = map.apply(.preferLeaders([LeaderChoice(.meta, NodeID(3))]))
    #expect(map.gatheringNode == node)
    _ = map.apply(.preferLeaders([]))
    #expect(map.gatheringNode == nil)
  }

  @Test func anExceptionLastsUntilItsReplicaLeaves() {
    var map = gathered()
    _ = map.apply(.preferLeaders([LeaderChoice(group, NodeID(3))]))
    move(to: [2, 3], &map)
    #expect(map.gatheringNode == node && map.preferredLeader(of: group) == NodeID(3))
    move(to: [1, 2], &map)
    #expect(map.preferredLeader(of: group) == node)
  }

  @Test func aNewReplicaOnTheNodeBecomesThePreferredLeader() {
    var map = gathered()
    move(to: [1, 3], &map)
    #expect(map.gatheringCandidates == [NodeID(1), NodeID(3), node])
    _ = map.apply(.preferLeaders([LeaderChoice(group, NodeID(3))]))
    move(to: [1, 2, 3], &map)
    #expect(map.preferredLeader(of: group) == node)
  }

  @Test func aDrainedNodeTransfersAllLeadershipsToOneNode() {
    var map = gathered()
    _ = map.apply(.drainMember(node))
    #expect(map.gatheredGroups.count == 4 && map.gatheringCandidates.last == node)
    for group in map.gatheredGroups {
      #expect(map.nextLeader(of: group, after: node, avoiding: []) == NodeID(1))
      #expect(map.nextLeader(of: group, after: node, avoiding: [NodeID(1)]) == NodeID(3))
    }
  }

  @Test func aSickNodeLeadsOnlyIfNoHealthyVoterCan() {
    let map = gathered()
    let first = NodeID(1)
    let third = NodeID(3)
    #expect(map.nextLeader(of: group, after: node, avoiding: [], sick: [node]) == first)
    #expect(map.nextLeader(of: group, after: node, avoiding: [], sick: [first, node]) == third)
    #expect(map.nextLeader(of: group, after: third, avoiding: [], sick: [node]) == nil)
    #expect(map.nextLeader(of: group, after: node, avoiding: [third], sick: [first, node]) == node)
    for leader in [node, third] {
      let next = map.nextLeader(
        of: group, after: leader, avoiding: [], sick: [first, node, third], cutOff: [first, node])
      #expect(next == (leader == third ? nil : third))
    }
  }

  @Test func leadersStayInTheirZoneThroughAMoveUntilTheyAreBalanced() throws {
    var map = gathered()
    map.raise(to: .fifth)
    for at in 0..<3 { map.members[at].zone = at == 1 ? "west" : "east" }
    func leaders() -> [UInt32?] { (1...4).map { map.preferredLeader(of: GroupID($0))?.rawValue } }
    _ = map.apply(.gatherLeadersInZone("east", map.balancedLeaders(in: "east")))
    #expect(map.gatheringNode == nil && leaders().compactMap(\.self).sorted() == [1, 1, 3, 3])
    move(to: [2], &map)
    move(to: [2, 1, 3], &map)
    #expect(leaders()[0] == 2)
    var plan = MovePlan()
    let command = plan.next(map, unreachable: [])
    _ = map.apply(try #require(command))
    #expect(map.gatheringZone == "east" && !leaders().contains(2))

    var writer = ByteWriter()
    map.encode(into: &writer)
    var reader = ByteReader(writer.take())
    #expect(try ClusterMap(from: &reader) == map && map.forBackup.gatheringZone == nil)
    _ = map.apply(.preferLeaders([]))
    #expect(map.gatheringZone == nil)
  }

  @Test func theNodeIsEncodedAfterTheHoldersAndIsNotBackedUp() throws {
    let map = gathered()
    var writer = ByteWriter()
    map.encode(into: &writer)
    let bytes = writer.take()
    #expect(bytes[0] == 14)
    #expect(Array(bytes.array.suffix(9)) == [0, 0, 0, 0, 0, 0, 0, 2, 0])
    var reader = ByteReader(bytes)
    #expect(try ClusterMap(from: &reader) == map)
    #expect(map.forBackup.gatheringNode == nil)
  }
}
