import KVBase
import KVCommand
import KVNodeContract
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Comparisons of replicas, run by whole nodes with one partition.
@Suite struct VerificationTests {
  private let group = GroupID(1)

  private func cluster(nodes: Int = 3, interval: TimeAmount? = nil) throws -> TestCluster {
    let cluster = try TestCluster(nodes: nodes, partitions: 1) { $0.verifyInterval = interval }
    try cluster.run(milliseconds: 3000)
    for key: Bytes in ["a", "b"] {
      _ = try cluster.roundTrip(try leader(cluster), cluster.put(key, "v"), timeout: 500)
    }
    try cluster.run(milliseconds: 200)
    return cluster
  }

  private func leader(_ cluster: TestCluster, of group: GroupID = GroupID(1)) throws -> Int {
    try #require(
      cluster.nodes.indices.first {
        !cluster.isDown[$0] && cluster.nodes[$0].report(group, cluster.now)?.role == .leader
      })
  }

  private func followers(_ cluster: TestCluster) throws -> [Int] {
    let leader = try leader(cluster)
    return cluster.nodes.indices.filter {
      $0 != leader && cluster.nodes[$0].replicas.contains(group)
    }
  }

  private func removeRecord(_ key: Bytes, from node: TestNode) throws {
    let generation = try #require(node.machines.status(of: group)).generation
    var batch = MemoryBatch()
    batch.delete(key: StateKey(group, generation).record(.default, key))
    try node.machines.store.write(&batch)
  }

  private func verify(_ cluster: TestCluster, _ group: GroupID = GroupID(1)) throws
    -> StateComparison
  {
    var after: LogIndex?
    for _ in 0..<2000 {
      let request = Request(.verify, after: after, group: group)
      switch try cluster.roundTrip(try leader(cluster, of: group), request) {
      case .admin(.verify(.done(let comparison))): return comparison
      case .admin(.verify(.running(let index))): after = index
      case let reply: throw TestCluster.TestFailure("\(String(describing: reply))")
      }
      try cluster.run(milliseconds: 10)
    }
    throw TestCluster.TestFailure("the comparison did not end")
  }

  private func loseVerificationMessages(from sender: Int, _ cluster: TestCluster) {
    cluster.loses = { from, _, frame in
      guard from == sender, frame.type == .peer else { return false }
      var reader = ByteReader(frame.payload)
      var envelope: PeerEnvelope?
      while let payload = try? PeerPayload(from: &reader, after: &envelope) {
        if case .verification = payload { return true }
      }
      return false
    }
  }

  private func alarms(_ cluster: TestCluster) -> [String] {
    cluster.nodes.flatMap { $0.core.health.alarms.map(\.message) }
  }

  private func ids(_ positions: Int...) -> [ReplicaID] {
    positions.map { ReplicaID(node: NodeID(UInt32($0 + 1))) }
  }

  @Test(arguments: [GroupID.meta, GroupID(1)])
  func equalReplicasRaiseNoAlarm(_ group: GroupID) throws {
    let cluster = try cluster()
    #expect(try verify(cluster, group).matching == ids(0, 1, 2))
    #expect(alarms(cluster).isEmpty)
  }

  @Test(arguments: 0..<3)
  func theMajorityNamesTheReplicaThatLostARecord(_ damaged: Int) throws {
    let cluster = try cluster()
    try removeRecord("a", from: cluster.nodes[damaged])
    #expect(try verify(cluster).differing == ids(damaged))
    #expect(alarms(cluster).count == 3)
    for alarm in alarms(cluster) {
      #expect(alarm.contains("partition 0 have diverged: the state on n\(damaged + 1) differs"))
    }
    #expect(cluster.nodes.allSatisfy { $0.core.health.isReady && $0.errors.count == 1 })
  }

  @Test func theAlarmStaysUntilTheReplicaIsComparedAgainAndIsEqual() throws {
    let cluster = try cluster()
    let damaged = try followers(cluster)[0]
    try removeRecord("a", from: cluster.nodes[damaged])
    _ = try verify(cluster)
    try cluster.setDown(damaged)
    let partial = try verify(cluster)
    #expect(partial.missing == ids(damaged) && partial.differing.isEmpty)
    #expect(alarms(cluster).count == 3)
    try cluster.setUp(damaged)
    _ = try cluster.roundTrip(try leader(cluster), cluster.put("a", "again"), timeout: 500)
    try cluster.run(milliseconds: 3000)
    #expect(try verify(cluster).matching.count == 3)
    #expect(alarms(cluster).isEmpty)
  }

  @Test func twoVotersThatDifferBlameNeither() throws {
    let cluster = try cluster()
    let followers = try followers(cluster)
    try removeRecord("a", from: cluster.nodes[followers[0]])
    try cluster.setDown(followers[1])
    let comparison = try verify(cluster)
    #expect(comparison.differing.count == 2 && comparison.matching.isEmpty)
    #expect(alarms(cluster).first?.contains("do not replace a node") == true)
  }

  @Test(.fullOnly) func aStalledReplicaIsReportedAsMissing() throws {
    let cluster = try cluster()
    let stalled = try followers(cluster)[0]
    cluster.nodes[stalled].holdsApplies = true
    #expect(try verify(cluster).missing == ids(stalled))
  }

  @Test(.fullOnly) func theBackgroundCheckWritesOneEntryPerIntervalAndRaisesTheAlarm() throws {
    let cluster = try cluster(interval: .seconds(2))
    func entries() throws -> Int {
      try cluster.nodes[0].commands(of: group).count { $0.body == .digestState }
    }
    let before = try entries()
    try cluster.run(milliseconds: 4000)
    #expect(try entries() == before + 2 && alarms(cluster).isEmpty)
    try removeRecord("a", from: cluster.nodes[1])
    try cluster.run(milliseconds: 2500)
    #expect(alarms(cluster).count == 3)
  }

  @Test(.fullOnly) func theNextLeaderRepeatsAnInterruptedBackgroundCheck() throws {
    let cluster = try cluster(interval: .seconds(20))
    let first = try leader(cluster)
    let damaged = try followers(cluster)[0]
    func entries() throws -> Int {
      try cluster.nodes[first].commands(of: group).count { $0.body == .digestState }
    }
    try removeRecord("a", from: cluster.nodes[damaged])
    loseVerificationMessages(from: damaged, cluster)
    let before = try entries()
    for _ in 0..<210 where try entries() == before { try cluster.run(milliseconds: 100) }
    #expect(try entries() == before + 1 && alarms(cluster).isEmpty)
    try cluster.setDown(first)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 5000)
    #expect(alarms(cluster).count == 2)
  }

  @Test(.fullOnly) func aReplicaLearnsAMissedResultAndTheAlarmClearsWithoutARequest() throws {
    let cluster = try cluster()
    let followers = try followers(cluster)
    try removeRecord("a", from: cluster.nodes[followers[0]])
    try cluster.setDown(followers[1])
    _ = try verify(cluster)
    #expect(alarms(cluster).count == 2)
    try cluster.setUp(followers[1])
    try cluster.run(milliseconds: 35_000)
    #expect(alarms(cluster).count == 3)
    _ = try cluster.roundTrip(try leader(cluster), cluster.put("a", "again"), timeout: 500)
    try cluster.run(milliseconds: 120_000)
    #expect(alarms(cluster).isEmpty)
  }

  @Test func onlyTheLeaderStartsAComparisonAndClientsCannotProposeTheEntry() throws {
    let cluster = try cluster()
    func reason(_ at: Int, _ request: Request) throws -> Reason? {
      guard case .failed(let failure)? = try cluster.roundTrip(at, request) else { return nil }
      return failure.reason
    }
    #expect(try reason(followers(cluster)[0], Request(.verify, group: group)) == .notLeader)
    #expect(try reason(0, Request(.verify)) == .malformed)
    #expect(try reason(0, Request(.verify, group: GroupID(9))) == .notReplica)
    #expect(try reason(leader(cluster), cluster.mutation(.digestState)) == .malformed)
  }

  // MARK: Moves

  /// Starts to move a follower's replica to the fourth node, and returns once that node has all
  /// records. The move cannot finish, because that node's digests are lost.
  private func beginMove(_ cluster: TestCluster) throws -> (learner: Int, leaver: Int) {
    let learner = try #require(cluster.nodes.firstIndex { !$0.replicas.contains(group) })
    let leaver = try followers(cluster)[0]
    loseVerificationMessages(from: learner, cluster)
    let remove = cluster.mutation(.meta(.removeMember(cluster.nodes[leaver].configuration.node)))
    _ = try cluster.roundTrip(try leader(cluster, of: .meta), remove, timeout: 500)
    try cluster.run(milliseconds: 2000)
    #expect(role(cluster, learner) == .learner)
    return (learner, leaver)
  }

  private func role(_ cluster: TestCluster, _ at: Int) -> RaftRole? {
    cluster.nodes[at].report(group, cluster.now)?.role
  }

  @Test(.fullOnly) func aLearnerThatDiffersIsReportedAndNotPromoted() throws {
    let cluster = try cluster(nodes: 4)
    let (learner, _) = try beginMove(cluster)
    try removeRecord("a", from: cluster.nodes[learner])
    // The digest that the learner has already computed expires with the leader's round.
    try cluster.run(milliseconds: 10_000)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 3000)
    #expect(role(cluster, learner) == .learner)
    #expect(alarms(cluster).first?.contains("the state on n\(learner + 1) differs") == true)
    _ = try cluster.roundTrip(try leader(cluster), cluster.put("a", "again"), timeout: 500)
    try cluster.run(milliseconds: 30_000)
    #expect(role(cluster, learner) != .learner && alarms(cluster).isEmpty)
  }

  @Test(.fullOnly, arguments: [false, true])
  func aMoveFinishesIfAnotherReplicaGoesDown(isLeader: Bool) throws {
    let cluster = try cluster(nodes: 4)
    let (learner, leaver) = try beginMove(cluster)
    try cluster.setDown(isLeader ? try leader(cluster) : leaver)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 4000)
    #expect(role(cluster, learner) != .learner && alarms(cluster).isEmpty)
  }
}
