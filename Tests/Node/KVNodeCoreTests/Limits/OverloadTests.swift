import KVBase
import KVCommand
import KVWire
import TestSupport
import Testing

@testable import KVAPEngine
@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// A slow majority must not be reported as a missing one, so that clients retry until their
/// deadlines.
@Suite struct OverloadTests {
  /// Sends a put to each of the nodes every 10 ms, and returns the refusals.
  private func refusals(
    of nodes: [Int], _ cluster: TestCluster, milliseconds: UInt64
  ) throws -> [Failure] {
    var failures: [Failure] = []
    for _ in 0..<milliseconds / 10 {
      try cluster.run(milliseconds: 10)
      for at in nodes {
        failures.append(try TestCluster.failure(try cluster.roundTrip(at, cluster.put("a", "1"))))
      }
    }
    return failures
  }

  /// A client gives up if every replica that it reaches reports "no quorum".
  @Test func anElectionThatWaitsForDisksIsNotReportedAsNoQuorum() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let leader = try #require(cluster.leader(of: "a"))
    let others = cluster.nodes.indices.filter { $0 != leader }
    for at in others { cluster.nodes[at].isDiskStuck = true }
    try cluster.setDown(leader)
    let failures = try refusals(of: others, cluster, milliseconds: 3_000)
    #expect(failures.count { $0.reason == .noQuorum } == 0)
    #expect(failures.last?.message.contains("2 of 3 replicas reachable") == true)

    for at in others { try cluster.nodes[at].releaseDisk(cluster.now) }
    try cluster.run(milliseconds: 1_500)
    #expect(cluster.leader(of: "a", seenBy: others[0]).map(others.contains) == true)
  }

  /// The connections to the silent nodes stay open for several seconds.
  @Test(.fullOnly, arguments: [3, 5]) func aSilentMajorityIsReportedAfterTwoElectionTimeouts(
    nodes: Int
  ) throws {
    let cluster = try TestCluster(nodes: nodes, partitions: 1) { $0.replication = nodes }
    try cluster.run(milliseconds: 3_000)
    let leader = try #require(cluster.leader(of: "a"))
    let minority = Array(cluster.nodes.indices.filter { $0 != leader }.prefix(nodes / 2))
    cluster.loses = { from, to, _ in minority.contains(from) != minority.contains(to) }
    try cluster.run(milliseconds: 600)
    let failures = try refusals(of: minority, cluster, milliseconds: 1_000)
    #expect(failures.count { $0.reason != .noQuorum } == 0)
  }

  /// The replica's node is reachable, but it has a new disk.
  @Test func aLostReplicaDoesNotCountTowardsAMajority() {
    var peers = PeerTable()
    let voters = [1, 2, 3].map { ReplicaID(node: NodeID($0)) }
    peers.set(NodeID(2), ConnectionID(7), isRefusing: false, now: .zero)
    peers.recordContact(NodeID(2), now: Instant(nanoseconds: 1))
    #expect(peers.reachesMajority(of: voters, own: NodeID(1), after: .zero))
    var map = Bootstrap.map(TestCluster.configuration(1, of: 3, partitions: 1), clusterID: 5) { _ in
      1
    }
    _ = map.apply(.replaceMember(NodeID(2), directoryID: 1))
    peers.members = map.members
    #expect(!peers.reachesMajority(of: voters, own: NodeID(1), after: .zero))
  }

  @Test func aWriteIsResentOnlyToTheOverloadedReplicaAndAtALimitedRate() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    cluster.nodes[1].isUnderPressure = true
    cluster.nodes[2].isDiskStuck = true
    try cluster.run(milliseconds: 10)
    var updates = [0, 0, 0]
    cluster.loses = { _, to, frame in
      for case .update in frame.quorumMessages { updates[to] += 1 }
      return false
    }
    _ = try cluster.sendPuts(carts, [("a", "milk")], at: 0, .quorum)
    try cluster.run(milliseconds: 900)
    #expect(updates[2] == 1 && (4...8).contains(updates[1]), "\(updates)")
  }

  @Test(.fullOnly, arguments: [Consistency.quorum, .all])
  func anApWriteWaitsForReplicasThatAreOverloaded(level: Consistency) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    for at in [1, 2] { cluster.nodes[at].isUnderPressure = true }
    try cluster.run(milliseconds: 10)
    var put = cluster.mutation(.mutate(keyspace: carts, key: "a", .put(value: "milk")))
    put.consistency = level
    put.deadline = .seconds(5)
    let sent = try cluster.send([put], at: 0)
    try cluster.run(milliseconds: 2_300)
    #expect(cluster.replies(sent, at: 0).isEmpty)

    for at in [1, 2] { cluster.nodes[at].isUnderPressure = false }
    try cluster.run(milliseconds: 300)
    let receipt = try TestCluster.receipt(cluster.replies(sent, at: 0).first)
    #expect(receipt.responders.count == (level == .all ? 3 : 2))
    try QuorumBoundsTests.expectNothingLeftOver(cluster)
  }

  @Test(.fullOnly, arguments: [Consistency.quorum, .all])
  func aReplicaThatStaysOverloadedGetsTheWriteLater(level: Consistency) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    cluster.nodes[2].isUnderPressure = true
    try cluster.run(milliseconds: 10)
    let sent = try cluster.sendPuts(carts, [("a", "milk")], at: 0, level)
    try cluster.run(milliseconds: level == .all ? 15_000 : 20)
    let reply = cluster.replies(sent, at: 0).first
    if level == .all {
      #expect(try !TestCluster.failure(reply).notStarted)
    } else {
      #expect(try TestCluster.receipt(reply).responders.count == 2)
    }
    #expect(cluster.nodes[0].core.heldAPResources == nil)

    cluster.nodes[2].isUnderPressure = false
    try QuorumBoundsTests.expectNothingLeftOver(cluster)
    let read = try cluster.apGet(carts, at: 2, .one, key: "a")
    #expect(try TestCluster.values(read) == ["milk"])
  }
}
