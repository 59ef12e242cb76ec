import KVBackup
import KVBase
import KVCommand
import Testing

@Suite struct BackupCutTests {
  private static func replicas(_ nodes: UInt32...) -> [ReplicaID] {
    nodes.map { ReplicaID(node: NodeID($0)) }
  }

  private func map(_ level: QuorumLevel = .quorum, movingAt stage: MoveStage? = nil) -> ClusterMap {
    var set = ReplicaSet(epoch: Epoch(1), voters: Self.replicas(1, 2, 3))
    if let stage {
      set.move = ReplicaMove(number: 1, voters: Self.replicas(1, 2, 4), learners: [])
      set.move?.stage = stage
      set.move?.epoch = Epoch(2)
    }
    return ClusterMap(
      forming: 7,
      members: (1...4).map { MemberRecord(node: NodeID($0), directoryID: 3, address: "a:1") },
      replicaSets: [set, set], defaultMode: .ap, quorum: APSettings(level: level))
  }

  /// `epochs` has the epoch of the view on each node, or 0 if the node has none.
  private func sources(_ map: ClusterMap, _ epochs: UInt64..., allowsGap: Bool = false)
    throws(BackupCut.Problem) -> [UInt32]
  {
    var cut = BackupCut()
    for (at, epoch) in epochs.enumerated() where epoch > 0 {
      cut.apViews[NodeID(UInt32(at + 1))] = [Epoch(epoch)]
    }
    return try cut.apSources(of: PartitionID(0), in: map, allowsGap: allowsGap).map(\.rawValue)
  }

  @Test func aClusterWithHoldersNeedsAllReplicasAndEveryListing() throws {
    var map = map()
    map.holders = [HolderListing(node: NodeID(4), epoch: Epoch(3))]
    #expect(throws: BackupCut.Problem.self) { try sources(map, 1, 1, 0) }
    #expect(try sources(map, 1, 1, 0, allowsGap: true) == [1, 2])
    var cut = BackupCut()
    cut.emptyHolders = [HolderListing(node: NodeID(4), epoch: Epoch(2))]
    #expect(throws: BackupCut.Problem.self) { try cut.validateHolders(in: map) }
    cut.emptyHolders = map.holders
    try cut.validateHolders(in: map)
  }

  @Test(arguments: [GroupID.meta, GroupID(1)])
  func everyReleaseMustDirectlyFollowItsHold(_ group: GroupID) throws {
    var valid = BackupCut()
    valid.holds = [.meta: LogIndex(5), GroupID(1): LogIndex(5)]
    valid.releases = [.meta: LogIndex(6), GroupID(1): LogIndex(6)]
    try valid.validate(groups: [.meta, group])
    for release in [nil, LogIndex(4), LogIndex(7)] {
      var cut = valid
      cut.releases[group] = release
      #expect(throws: BackupCut.Problem.self) { try cut.validate(groups: [.meta, group]) }
    }
    valid.holds[group] = nil
    #expect(throws: BackupCut.Problem.self) { try valid.validate(groups: [.meta, group]) }
  }

  @Test func aMajorityOfTheReplicasSuffices() throws {
    #expect(try sources(map(), 1, 1, 1, 1) == [1, 2, 3])
    #expect(try sources(map(), 0, 1, 1) == [2, 3])
    #expect(throws: BackupCut.Problem.self) { try sources(map(), 1, 0, 0, 1, allowsGap: true) }
  }

  @Test func aViewFromAnotherEpochDoesNotCount() throws {
    #expect(try sources(map(movingAt: .copying), 2, 1, 2) == [1, 3])
    #expect(throws: BackupCut.Problem.self) { try sources(map(movingAt: .copying), 2, 1, 1) }
  }

  @Test(arguments: [MoveStage.joint, .ready])
  func aMoveNeedsBothMajorities(_ stage: MoveStage) throws {
    #expect(try sources(map(movingAt: stage), 2, 0, 2, 2) == [1, 3, 4])
    #expect(throws: BackupCut.Problem.self) { try sources(map(movingAt: stage), 2, 0, 2, 0) }
    #expect(throws: BackupCut.Problem.self) { try sources(map(movingAt: stage), 2, 0, 0, 2) }
  }

  @Test func levelOneNeedsEveryReplicaUnlessTheGapIsAccepted() throws {
    let problem = #expect(throws: BackupCut.Problem.self) { try sources(map(.one), 1, 0, 1) }
    #expect(problem?.description.contains("node 2") == true)
    #expect(try sources(map(.one), 1, 0, 1, allowsGap: true) == [1, 3])
  }
}
