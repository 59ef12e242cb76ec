import KVBase
import KVCommand
import Testing

/// How the map changes when nodes join, leave and are replaced.
@Suite struct MemberChangeTests {
  private static func map(_ nodes: UInt32 = 3) -> ClusterMap {
    let ids = (1...nodes).map { ReplicaID(node: NodeID($0)) }
    return ClusterMap(
      forming: 1,
      members: (1...nodes).map {
        MemberRecord(node: NodeID($0), directoryID: UInt64($0), address: "n\($0):1")
      }, replicaSets: [0, 1].map { _ in ReplicaSet(epoch: Epoch(1), voters: ids) }, defaultMode: .cp
    )
  }

  private static let fourth = MemberRecord(node: NodeID(4), directoryID: 0, address: "n4:1")

  @Test func aMoveGivesNewReplicasNewIDsAndCompletesOnce() {
    var map = Self.map()
    #expect(map.apply(.addMember(Self.fourth)) == .done)
    #expect(map.isChangingMembers)
    _ = map.apply(.move(GroupID(1), voters: [1, 2, 4].map { NodeID($0) }, learners: []))
    let old = map.replicaSets[1].voters
    let new = ReplicaID(node: NodeID(4), ordinal: 1)
    #expect(map.replicaSets[1].move?.voters == [old[0], old[1], new])
    #expect(
      map.replicaSets[1].includes(old[2]), "the leaving replica votes until the move completes")
    #expect(map.apply(.completeMove(GroupID(1), number: 7)) == .done)
    #expect(map.replicaSets[1].move != nil, "completing another move does not complete this one")
    _ = map.apply(.completeMove(GroupID(1), number: 1))
    #expect(map.replicaSets[1].voters == [old[0], old[1], new])
    #expect(!map.replicaSets[1].includes(old[2]))
  }

  /// A replica that an earlier move added may already be a voter.
  @Test func aSupersededMoveKeepsItsReplicasInTheMap() {
    var map = Self.map()
    _ = map.apply(.addMember(Self.fourth))
    _ = map.apply(.move(GroupID(1), voters: [1, 2, 4].map { NodeID($0) }, learners: []))
    _ = map.apply(.move(GroupID(1), voters: [1, 2, 3].map { NodeID($0) }, learners: []))
    #expect(map.replicaSets[1].includes(ReplicaID(node: NodeID(4), ordinal: 1)))
    _ = map.apply(.completeMove(GroupID(1), number: 2))
    #expect(!map.replicaSets[1].includes(ReplicaID(node: NodeID(4), ordinal: 1)))
    #expect(map.replicaSets[1].voters == Self.map().replicaSets[1].voters)
  }

  /// The node still has the earlier replica, so a move that expected a new one would wait forever.
  @Test func aMoveBackReusesTheExistingReplica() {
    var map = Self.map()
    _ = map.apply(.addMember(Self.fourth))
    for voters in [[1, 2, 4], [1, 2, 3], [1, 4, 3]] as [[UInt32]] {
      _ = map.apply(.move(GroupID(1), voters: voters.map { NodeID($0) }, learners: []))
    }
    #expect(map.replicaSets[1].move?.voters[1] == ReplicaID(node: NodeID(4), ordinal: 1))
    #expect(map.replicaSets[1].move?.leaving == [])
  }

  /// A node holds one replica of a group, so it could never create a second new one. Earlier
  /// cluster versions keep their rule, because all members must apply an entry alike.
  @Test(arguments: [(ClusterVersion.second, UInt32(3)), (.third, 1)])
  func aMoveBackTakesTheReplicaThatReplacedALostOne(_ version: ClusterVersion, ordinal: UInt32) {
    var map = Self.map()
    map.raise(to: version)
    #expect(map.apply(.replaceMember(NodeID(2), directoryID: 2)) == .done)
    for voters in [[1, 2, 3], [1, 3], [1, 2, 3]] as [[UInt32]] {
      _ = map.apply(.move(GroupID(1), voters: voters.map { NodeID($0) }, learners: []))
    }
    #expect(map.replicaSets[1].move?.voters[1] == ReplicaID(node: NodeID(2), ordinal: ordinal))
  }

  /// The lost replica came from an unfinished move, so both are among those that leave.
  @Test(arguments: [(ClusterVersion.second, UInt32(5)), (.third, 3)])
  func aMoveBackSkipsALostReplicaThatIsLeaving(_ version: ClusterVersion, ordinal: UInt32) {
    var map = Self.map(4)
    map.raise(to: version)
    func move(to voters: UInt32...) {
      _ = map.apply(.move(GroupID(1), voters: voters.map { NodeID($0) }, learners: []))
    }
    move(to: 1, 2, 3)
    _ = map.apply(.completeMove(GroupID(1), number: 1))
    move(to: 1, 2, 4)
    #expect(map.apply(.replaceMember(NodeID(4), directoryID: 4)) == .done)
    move(to: 1, 2, 4)
    move(to: 1, 2, 3)
    move(to: 1, 2, 4)
    #expect(map.replicaSets[1].move?.voters[2] == ReplicaID(node: NodeID(4), ordinal: ordinal))
  }

  /// A partition with ap records must copy them in stages before its Raft group changes.
  @Test func aMoveGoesThroughItsStages() {
    var map = Self.map()
    _ = map.apply(.createKeyspace(name: "ap", mode: .ap))
    _ = map.apply(.addMember(Self.fourth))
    _ = map.apply(.move(GroupID(1), voters: [1, 2, 4].map { NodeID($0) }, learners: []))
    _ = map.apply(.move(.meta, voters: [1, 2, 4].map { NodeID($0) }, learners: []))
    #expect(map.replicaSets[1].move?.stage == .announced)
    #expect(map.replicaSets[0].move?.stage == .ready)
    let announced = map.replicaSets[1].move?.epoch
    for stage in [MoveStage.copying, .joint, .copying] {
      _ = map.apply(.advanceMove(GroupID(1), number: 1, to: stage))
    }
    #expect(map.replicaSets[1].move?.stage == .joint, "a stage is never repeated")
    var other = map
    _ = other.apply(.move(GroupID(1), voters: [1, 3, 4].map { NodeID($0) }, learners: []))
    #expect(other.replicaSets[1].move?.stage == .announced, "a new replica must copy the records")
    #expect(other.replicaSets[1].move?.epoch == other.epoch)
    _ = other.apply(.dropKeyspace(name: "ap"))
    _ = other.apply(.move(GroupID(1), voters: [1, 2, 4].map { NodeID($0) }, learners: []))
    #expect(
      other.replicaSets[1].move?.stage == .announced, "replicas keep their earlier guarantees")
    #expect((map.replicaSets[1].move?.epoch ?? Epoch(0)) > (announced ?? Epoch(0)))
    _ = map.apply(.completeMove(GroupID(1), number: 1))
    #expect(map.replicaSets[1].move != nil, "not all replicas have the records yet")
    _ = map.apply(.advanceMove(GroupID(1), number: 1, to: .ready))
    _ = map.apply(.completeMove(GroupID(1), number: 1))
    #expect(map.replicaSets[1].move == nil)
  }

  @Test func aLostDiskIsFencedAndItsReplicasGetNewIDs() {
    var map = Self.map()
    let replace = MetaCommand.replaceMember(NodeID(3), directoryID: 3)
    #expect(map.apply(replace) == .done)
    let old = MemberRecord(node: NodeID(3), directoryID: 3, address: "n3:1")
    #expect(map.apply(.registerMember(old)) == .directoryIDConflict(recorded: 0))
    var new = old
    new.directoryID = 30
    #expect(map.apply(.registerMember(new)) == .done)
    let before = map
    #expect(map.apply(replace) == .done)
    #expect(map == before, "a repeated command for the old disk does not affect the new one")
    _ = map.apply(.move(GroupID(1), voters: [1, 2, 3].map { NodeID($0) }, learners: []))
    #expect(map.replicaSets[1].move?.voters[2] == ReplicaID(node: NodeID(3), ordinal: 1))
  }

  @Test func impossibleChangesAreRefused() {
    var map = Self.map()
    #expect(map.apply(.removeMember(NodeID(9))) == .memberRefused(.unknown))
    #expect(map.apply(.replaceMember(NodeID(9), directoryID: 9)) == .memberRefused(.unknown))
    #expect(
      map.apply(.addMember(MemberRecord(node: NodeID(1), directoryID: 0, address: "x:1")))
        == .memberRefused(.exists))
    var alone = Self.map(1)
    #expect(alone.apply(.removeMember(NodeID(1))) == .memberRefused(.last))
    _ = map.apply(.addMember(Self.fourth))
    #expect(map.apply(.createKeyspace(name: "ap", mode: .ap)) == .memberRefused(.moving))
  }

  @Test(arguments: [MoveStage.announced, .copying, .joint, .ready])
  func anAbortedMoveGoesBackWithoutStages(_ stage: MoveStage) {
    var map = Self.map()
    _ = map.apply(.createKeyspace(name: "ap", mode: .ap))
    _ = map.apply(.addMember(Self.fourth))
    _ = map.apply(.move(GroupID(1), voters: [1, 2, 4].map { NodeID($0) }, learners: []))
    _ = map.apply(.advanceMove(GroupID(1), number: 1, to: stage))
    _ = map.apply(.abortMove(GroupID(1), number: 7))
    #expect(!map.replicaSets[1].isMovingBack, "the abort was for another move")
    _ = map.apply(.abortMoves)
    #expect(map.movePolicy.isPaused && map.replicaSets[1].isMovingBack)
    #expect(
      map.replicaSets[1].includes(ReplicaID(node: NodeID(4), ordinal: 1)),
      "the added replica may still vote")
    let aborted = map
    _ = map.apply(.abortMoves)
    _ = map.apply(.completeMove(GroupID(1), number: 1))
    #expect(map == aborted)
    _ = map.apply(.completeMove(GroupID(1), number: 2))
    #expect(map.replicaSets[1].move == nil)
    #expect(map.replicaSets[1].voters == Self.map().replicaSets[1].voters)
  }

  /// An abort would create a new, empty replica in place of the lost one, and skip its copy.
  @Test func aMoveThatReplacesALostReplicaIsNotAborted() {
    var map = Self.map()
    _ = map.apply(.createKeyspace(name: "ap", mode: .ap))
    _ = map.apply(.replaceMember(NodeID(3), directoryID: 3))
    _ = map.apply(.move(GroupID(1), voters: [1, 2, 3].map { NodeID($0) }, learners: []))
    let repairing = map.replicaSets
    _ = map.apply(.abortMoves)
    #expect(map.replicaSets == repairing)
  }

  @Test func aPreferredLeaderIsAVoter() {
    var map = Self.map()
    _ = map.apply(.addMember(Self.fourth))
    let choices = [LeaderChoice(GroupID(1), NodeID(3)), LeaderChoice(.meta, NodeID(4))]
    #expect(map.apply(.preferLeaders(choices)) == .memberRefused(.notAVoter))
    #expect(map.preferredLeader(of: GroupID(1)) == NodeID(1))
    _ = map.apply(.preferLeaders([choices[0]]))
    #expect(map.preferredLeader(of: GroupID(1)) == NodeID(3))
    #expect(map.replicaSets == Self.map().replicaSets, "the same replica drives ap rounds")
    _ = map.apply(.move(GroupID(1), voters: [2, 1, 4].map { NodeID($0) }, learners: []))
    _ = map.apply(.completeMove(GroupID(1), number: 1))
    #expect(map.preferredLeader(of: GroupID(1)) == NodeID(2))
  }

  @Test func aMapOfVersionFourIsRead() throws {
    let present = bytes { Self.map().encode(into: &$0) }.array
    var reader = ByteReader(Bytes([4] + present.dropFirst().dropLast(19)))
    #expect(try ClusterMap(from: &reader) == Self.map())
    #expect(reader.isAtEnd)
  }

  @Test func aNodeIsForgottenWhenItHoldsNothing() {
    var map = Self.map()
    #expect(map.apply(.removeMember(NodeID(3))) == .done)
    _ = map.apply(.deleteMember(NodeID(3)))
    #expect(map.member(NodeID(3)) != nil)
    _ = map.apply(.move(GroupID(1), voters: [1, 2].map { NodeID($0) }, learners: []))
    _ = map.apply(.completeMove(GroupID(1), number: 1))
    _ = map.apply(.deleteMember(NodeID(3)))
    #expect(map.member(NodeID(3)) != nil, "the node votes in the meta group")
    _ = map.apply(.move(.meta, voters: [1, 2].map { NodeID($0) }, learners: [NodeID(3)]))
    _ = map.apply(.completeMove(.meta, number: 2))
    _ = map.apply(.deleteMember(NodeID(3)))
    #expect(map.member(NodeID(3)) == nil)
  }

  /// The group may already have made the node its only voter, and needs it to undo the move.
  @Test func aNodeIsNotForgottenWhileAnAbortedMoveNamesIt() {
    var map = Self.map(1)
    let node = NodeID(4)
    for command in [
      .addMember(Self.fourth), .move(GroupID(1), voters: [node], learners: []), .abortMoves,
      .removeMember(node), .deleteMember(node),
    ] as [MetaCommand] { _ = map.apply(command) }
    #expect(map.member(node) != nil)
    _ = map.apply(.completeMove(GroupID(1), number: 2))
    _ = map.apply(.deleteMember(node))
    #expect(map.member(node) == nil)
  }
}
