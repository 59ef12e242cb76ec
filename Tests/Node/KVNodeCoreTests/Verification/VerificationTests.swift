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
@Suite struct VerificationTests: VerificationSuite {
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
    try cluster.run(milliseconds: 100)
    #expect(alarms(cluster).count == 3)
    for alarm in alarms(cluster) {
      #expect(alarm.contains("partition 0 have diverged: the state on n\(damaged + 1) differs"))
    }
    #expect(cluster.nodes.allSatisfy { $0.errors.count == 1 })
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
    try cluster.run(milliseconds: 5000)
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
    try cluster.run(milliseconds: 1000)
    #expect(cluster.nodes.allSatisfy { $0.machines.status(of: group)?.isQuarantined == false })
    #expect(try value(of: "b", on: followers[0], cluster) == "v")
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
    #expect(cluster.nodes.allSatisfy { $0.errors.count == 1 })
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

  @Test(.fullOnly) func aLearnerThatDiffersIsRebuiltBeforeItIsPromoted() throws {
    let cluster = try cluster(nodes: 4)
    let (learner, _) = try beginMove(cluster)
    try removeRecord("a", from: cluster.nodes[learner])
    // The digest that the learner has already computed expires with the leader's round.
    try cluster.run(milliseconds: 10_000)
    cluster.loses = { _, _, _ in false }
    holdSnapshots(true, cluster)
    try cluster.run(milliseconds: 3000)
    #expect(role(cluster, learner) == .learner)
    #expect(alarms(cluster).first?.contains("the state on n\(learner + 1) differs") == true)
    holdSnapshots(false, cluster)
    try cluster.run(milliseconds: 3000)
    #expect(role(cluster, learner) != .learner && alarms(cluster).isEmpty)
    #expect(try value(of: "a", on: learner, cluster) == "v")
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
