import KVBase
import KVCommand
import Testing

/// The rules for lost and removed data directories, which apply from the second cluster version on.
@Suite struct LostDiskTests {
  private static let third = NodeID(3)

  /// Returns a map of four nodes with one partition on `holders` and one on node 1.
  private func map(
    _ version: ClusterVersion, holders: [UInt32] = [1, 2, 3], thirdDirectory: UInt64 = 3
  ) -> ClusterMap {
    let members = (UInt32(1)...4).map {
      MemberRecord(
        node: NodeID($0), directoryID: $0 == 3 ? thirdDirectory : UInt64($0), address: "")
    }
    let sets = [[1, 2, 4], holders, [1]].map { nodes in
      ReplicaSet(epoch: Epoch(1), voters: nodes.map { ReplicaID(node: NodeID($0)) })
    }
    var map = ClusterMap(
      forming: 1, members: members, replicaSets: sets, defaultMode: .ap, replication: holders.count)
    map.raise(to: version)
    return map
  }

  @Test(arguments: [ClusterVersion.first, .second])
  func removedDirectoriesStayBannedWhenTheNodeIDIsReused(_ version: ClusterVersion) throws {
    var map = map(version, holders: [1, 2, 4])
    func record(_ id: UInt64) -> MemberRecord {
      MemberRecord(node: Self.third, directoryID: id, address: "")
    }
    for command in [
      .replaceMember(Self.third, directoryID: 3), .registerMember(record(30)),
      .removeMember(Self.third), .deleteMember(Self.third), .addMember(record(0)),
    ] as [MetaCommand] { #expect(map.apply(command) == .done) }
    #expect(map.removedDirectoryIDs == (version == .first ? [] : [3, 30]))
    var reader = ByteReader(bytes { map.encode(into: &$0) })
    #expect(try ClusterMap(from: &reader) == map)
    #expect((map.apply(.registerMember(record(30))) == .done) == (version == .first))
  }

  @Test func theOldestRemovedDirectoryIsForgotten() {
    var map = map(.second, holders: [1, 2, 4])
    map.removedDirectoryIDs = (0..<MapLimits.removedDirectories).map { UInt64(100 + $0) }
    _ = map.apply(.removeMember(Self.third))
    _ = map.apply(.deleteMember(Self.third))
    #expect(map.removedDirectoryIDs.first == 101 && map.removedDirectoryIDs.last == 3)
  }

  @Test(arguments: [ClusterVersion.first, .second])
  func aLostDiskStartsAnEpochInItsPartitions(_ version: ClusterVersion) {
    var map = map(version)
    _ = map.apply(.replaceMember(Self.third, directoryID: 3))
    let expected = version == .first ? Epoch(1) : map.epoch
    #expect(map.replicaSets.map(\.epoch) == [Epoch(1), expected, Epoch(1)])
  }

  /// A new epoch would restart a copy that may already have been reported as complete.
  @Test(arguments: [MoveStage.announced, .copying, .joint, .ready])
  func onlyAJointMoveGetsANewEpoch(_ stage: MoveStage) {
    var map = map(.second)
    _ = map.apply(.move(GroupID(1), voters: [1, 2, 4].map { NodeID($0) }, learners: []))
    _ = map.apply(.advanceMove(GroupID(1), number: 1, to: stage))
    _ = map.apply(.replaceMember(NodeID(4), directoryID: 4))
    #expect(map.replicaSets[1].epoch == (stage.isJoint ? map.epoch : Epoch(1)))
  }

  @Test(arguments: [ClusterVersion.first, .second])
  func anAbsentFounderCanBeDeclaredLostOnce(_ version: ClusterVersion) {
    var map = map(version, thirdDirectory: 0)
    #expect(map.apply(.replaceMember(Self.third, directoryID: 0)) == .done)
    #expect(map.member(Self.third)?.isExpected == (version == .second))
    #expect(map.member(Self.third)?.lostDirectoryIDs == [])
    _ = map.apply(.move(GroupID(1), voters: [1, 2, 3].map { NodeID($0) }, learners: []))
    let before = map
    _ = map.apply(.replaceMember(Self.third, directoryID: 0))
    #expect(map == before)
  }

  @Test(arguments: [ClusterVersion.first, .second])
  func theOnlyCopyCannotBeDeclaredLost(_ version: ClusterVersion) {
    var map = map(version, holders: [3])
    let result = map.apply(.replaceMember(Self.third, directoryID: 3))
    #expect(result == (version == .first ? .done : .memberRefused(.last)))
  }

  @Test func theTargetOfAMoveThatAnIncreaseSupersededMayHaveTheOnlyCopy() {
    var map = map(.third, holders: [3])
    _ = map.apply(.move(GroupID(1), voters: [NodeID(4)], learners: []))
    _ = map.apply(.advanceMove(GroupID(1), number: 1, to: .ready))
    _ = map.apply(.setReplication(3))
    _ = map.apply(.move(GroupID(1), voters: [4, 1, 2].map { NodeID($0) }, learners: []))
    _ = map.apply(.advanceMove(GroupID(1), number: 2, to: .ready))
    #expect(map.apply(.replaceMember(NodeID(4), directoryID: 4)) == .memberRefused(.last))
  }

  @Test func theTargetOfAMoveMayHaveTheOnlyCopy() {
    var map = map(.second, holders: [3])
    _ = map.apply(.move(GroupID(1), voters: [NodeID(4)], learners: []))
    #expect(map.soleCopies(on: NodeID(4)) == 0)
    _ = map.apply(.advanceMove(GroupID(1), number: 1, to: .ready))
    #expect(map.soleCopies(on: NodeID(4)) == 1)
    _ = map.apply(.abortMoves)
    #expect(map.soleCopies(on: NodeID(4)) == 1)
    _ = map.apply(.completeMove(GroupID(1), number: 2))
    #expect(map.soleCopies(on: NodeID(4)) == 0)
  }
}
