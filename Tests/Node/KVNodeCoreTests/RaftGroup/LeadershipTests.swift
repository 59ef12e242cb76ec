import KVBase
import KVCommand
import KVRaft
import KVWire
import TestSupport
import Testing

@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Tests when leadership is transferred, and which nodes are eligible as successors.
@Suite struct LeadershipTests {
  private let group = GroupID(1)

  private func leads(_ at: Int, _ cluster: TestCluster) -> Bool {
    cluster.nodes[at].report(group, cluster.now)?.role == .leader
  }

  /// Returns the milliseconds until the node leads, or `limit` if it never does.
  private func timeToLead(_ at: Int, _ cluster: TestCluster, limit: UInt64) throws -> UInt64 {
    let begin = cluster.milliseconds
    while !leads(at, cluster), cluster.milliseconds - begin < limit {
      try cluster.run(milliseconds: 100)
    }
    return cluster.milliseconds - begin
  }

  private func makeItYield(_ at: Int, _ cluster: TestCluster) throws {
    cluster.nodes[at].isUnderPressure = true
    for _ in 0..<50 where leads(at, cluster) { try cluster.run(milliseconds: 100) }
    #expect(!leads(at, cluster))
    cluster.nodes[at].isUnderPressure = false
  }

  /// The preferred leader's store comes under pressure whenever that node leads.
  @Test(.fullOnly) func theReturnToAnUnstablePreferredLeaderBacksOff() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 5_000)
    let preferred = try #require(cluster.leader(of: group))
    var pauses: [UInt64] = []
    for _ in 0..<4 {
      try makeItYield(preferred, cluster)
      pauses.append(try timeToLead(preferred, cluster, limit: 70_000))
    }
    // The back-off doubles regardless of which other node leads in between.
    for (pause, least) in zip(pauses, [2_000, 4_000, 8_000, 16_000]) {
      #expect(pause >= least - 200 && pause <= least + 3_000, "\(pauses)")
    }
    // A long enough time as the leader resets the back-off.
    try cluster.run(milliseconds: 61_000)
    #expect(leads(preferred, cluster))
    try makeItYield(preferred, cluster)
    #expect(try timeToLead(preferred, cluster, limit: 70_000) <= 3_000)
  }

  /// Every store comes under pressure while its node leads, and recovers when the node steps down.
  @Test(.fullOnly) func transfersBackOffIfEveryLeaderIsOverloaded() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    var leader = cluster.nodes.indices.first { leads($0, cluster) }
    func changes(inSeconds seconds: Int) throws -> Int {
      var changes = 0
      for _ in 0..<seconds * 10 {
        for at in cluster.nodes.indices { cluster.nodes[at].isUnderPressure = leads(at, cluster) }
        try cluster.run(milliseconds: 100)
        let next = cluster.nodes.indices.first { leads($0, cluster) }
        if next != nil, next != leader { changes += 1 }
        leader = next ?? leader
      }
      return changes
    }
    let first = try changes(inSeconds: 60)
    let second = try changes(inSeconds: 60)
    #expect(
      first <= 20 && second <= 10, "\(first) changes in the first minute, \(second) in the second")
  }

  /// The first follower is under pressure.
  @Test func aNodeThatShutsDownTransfersLeadershipToAHealthyOne() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let leader = try #require(cluster.leader(of: group))
    let others = [0, 1, 2].filter { $0 != leader }
    cluster.nodes[others[0]].isUnderPressure = true
    try cluster.run(milliseconds: 100)
    try cluster.nodes[leader].feed(.shutdown, cluster.now)
    try cluster.deliver()
    try cluster.run(milliseconds: 100)
    #expect(leads(others[1], cluster))
  }

  /// The third node either keeps running, or is stopped too.
  @Test(arguments: [2, 3]) func nodesThatStopTogetherDoNotTradeLeaderships(stopped: Int) throws {
    let cluster = try TestCluster(partitions: 4)
    try cluster.run(milliseconds: 3_000)
    let leader: Int = try #require(cluster.leader(of: .meta))
    let term: Term = try #require(cluster.nodes[leader].report(.meta, cluster.now)).term
    let order: [Int] = [leader] + [0, 1, 2].filter { $0 != leader }
    for node in order.prefix(stopped) { try cluster.nodes[node].feed(.shutdown, cluster.now) }
    try cluster.deliver()
    try cluster.run(milliseconds: 2_000)
    let last: Term = try #require(cluster.nodes[leader].report(.meta, cluster.now)).term
    #expect(last.rawValue <= term.rawValue + 2)
    #expect(order.prefix(stopped).allSatisfy { cluster.nodes[$0].core.isDrained })
    #expect(stopped == 3 || cluster.leader(of: .meta, seenBy: order[2]) == order[2])
  }

  /// The candidate's disk stalls while the votes for it are in flight.
  @Test func aCandidateWhoseDiskIsStalledDoesNotLead() throws {
    var bench = WorkerBench()
    let voters = [WorkerBench.own, WorkerBench.other]
    bench.feed(.addReplica(group, WorkerBench.own, ReplicaSet(epoch: Epoch(1), voters: voters)))
    func role() -> RaftRole? { bench.report?.role }
    func term() -> Term { bench.report?.term ?? .zero }
    for _ in 0..<100 where role() != .preCandidate {
      bench.tick()
      bench.persisted(bench.endTurn().batch)
    }
    try bench.receive(
      .raft(.voteResponse(.init(isPreVote: true, granted: true))), term: term().next)
    bench.persisted(bench.endTurn().batch)
    #expect(role() == .candidate)
    bench.feed(.diskStalled(true))
    try bench.receive(.raft(.voteResponse(.init(isPreVote: false, granted: true))), term: term())
    #expect(role() == .follower)
    // It does not campaign during the stall either.
    for _ in 0..<200 where role() == .follower {
      bench.tick()
      _ = bench.endTurn()
    }
    #expect(role() == .follower)
    bench.feed(.diskStalled(false))
    for _ in 0..<100 where role() == .follower {
      bench.tick()
      _ = bench.endTurn()
    }
    #expect(role() == .preCandidate)
  }
}
