import GoldenBytes
import KVBase
import KVCommand
import KVDriver
import KVNodeContract
import KVRaft
import KVWire
import TestSupport
import Testing

@testable import KVCPEngine
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

@Suite struct QuiescenceTests {
  private let key: Bytes = "k"

  private func idleCluster(nodes: Int = 3) throws -> TestCluster {
    let cluster = try TestCluster(nodes: nodes, partitions: 8)
    try cluster.run(milliseconds: 4_000)
    try #require(cluster.nodes.allSatisfy { $0.driver.sleepsUntil != nil })
    return cluster
  }

  private func terms(_ cluster: TestCluster) -> [Term] {
    cluster.nodes.flatMap { $0.core.reports.status(now: cluster.now.instant).groups.map(\.term) }
  }

  private func freshGet() -> Request {
    Request(
      .read(.get(keyspace: .default, key: key)), consistency: .stale,
      maximumAge: .milliseconds(120))
  }

  /// Whether the node serves `freshGet` without falling back to a linearizable read.
  private func isFresh(_ node: Int, in cluster: TestCluster) throws -> Bool {
    guard case .read(_, let receipt)? = try cluster.roundTrip(node, freshGet()) else {
      return false
    }
    return receipt.served == .stale
  }

  @Test(.fullOnly, arguments: [1, 3, 6])
  func anIdleClusterSendsNoHeartbeatOfAGroup(nodes: Int) throws {
    let cluster = try idleCluster(nodes: nodes)
    let before = terms(cluster)
    var shared = 0
    var others = 0
    cluster.loses = { _, _, frame in
      var reader = ByteReader(frame.payload)
      var last = PeerEnvelope?.none
      while frame.type == .peer, let payload = try? PeerPayload(from: &reader, after: &last) {
        if case .heartbeat = payload { shared += 1 }
        if case .group = payload { others += 1 }
      }
      return false
    }
    try cluster.run(milliseconds: 6_000)
    #expect(others == 0 && shared <= 2 * 200 * nodes * (nodes - 1) && (shared > 0 || nodes == 1))
    #expect(terms(cluster) == before)
    #expect(cluster.nodes.allSatisfy { $0.core.laggingVoters(now: cluster.now.instant) == 0 })
  }

  /// Each read ends the quiescence of its node, at another point of the heartbeat interval.
  @Test(.fullOnly, arguments: [0, 10, 20] as [UInt64], [0, 1, 2])
  func theAgeKeepsItsBoundWhenANodeWakes(offset: UInt64, node: Int) throws {
    let cluster = try idleCluster()
    try cluster.run(milliseconds: offset)
    for first in [node, (node + 1) % 3] {
      for step in 0..<30 {
        #expect(try isFresh(step < 15 ? first : step % 3, in: cluster), "step \(step)")
        try cluster.run(milliseconds: 10)
      }
      try cluster.run(milliseconds: 1_000)
    }
  }

  @Test(.fullOnly) func theAgeKeepsItsBoundWhileTheNodesBecomeQuiescent() throws {
    for wait in stride(from: UInt64(480), through: 680, by: 20) {
      let cluster = try idleCluster()
      let leader = try #require(cluster.leader(of: key))
      _ = try cluster.roundTrip(leader, cluster.put(key, "v"), timeout: 100)
      try cluster.run(milliseconds: wait)
      for node in 0..<3 {
        #expect(try isFresh(node, in: cluster), "\(wait)")
      }
    }
  }

  @Test func aSilentLeaderIsReplacedWithinTheElectionTimeout() throws {
    let cluster = try idleCluster()
    let old = try #require(cluster.leader(of: key))
    cluster.loses = { from, to, _ in from == old || to == old }
    try cluster.run(milliseconds: 290)
    #expect(cluster.leader(of: key, seenBy: (old + 1) % 3) == old)
    // The read waits for a majority, and fails when the leader steps down.
    #expect(try cluster.roundTrip(old, freshGet()) == nil)
    try cluster.run(milliseconds: 320)
    #expect(cluster.nodes[old].replies.last?.reply.refusal != nil)
    let new = try #require(cluster.leader(of: key, seenBy: (old + 1) % 3))
    #expect(new != old && cluster.leader(of: key, seenBy: old) != old)
  }

  @Test(.fullOnly) func aWriteAfterALongIdlePeriodCausesNoElection() throws {
    let cluster = try idleCluster()
    try cluster.run(milliseconds: 12_000)
    let before = terms(cluster)
    let leader = try #require(cluster.leader(of: key))
    // The entry waits for one progress check.
    for node in cluster.nodes { node.isDiskStuck = true }
    #expect(try cluster.roundTrip(leader, cluster.put(key, "v"), timeout: 120) == nil)
    for node in cluster.nodes { try node.releaseDisk(cluster.now) }
    try cluster.run(milliseconds: 2_000)
    #expect(terms(cluster) == before && cluster.nodes[leader].replies.last?.reply.refusal == nil)
    #expect(cluster.nodes.allSatisfy { $0.driver.sleepsUntil != nil })
  }

  @Test(.fullOnly) func aServedReadKeepsNoNodeAwakeUntilItsDeadline() throws {
    let cluster = try idleCluster()
    var get = cluster.get(key)
    get.deadline = .seconds(60)
    let leader = try #require(cluster.leader(of: key))
    #expect(try #require(try cluster.roundTrip(leader, get, timeout: 100)).refusal == nil)
    try cluster.run(milliseconds: 2_000)
    #expect(cluster.nodes.allSatisfy { $0.driver.sleepsUntil != nil })
  }

  /// The leader reaches one of its four followers, so its data may be out of date.
  @Test func aLeaderWithoutAMajorityDoesNotCountAsFresh() throws {
    let cluster = try TestCluster(nodes: 5, partitions: 1) { $0.replication = 5 }
    try cluster.run(milliseconds: 4_000)
    let leader = try #require(cluster.leader(of: "k"))
    let meta = try #require(cluster.leader(of: GroupID.meta))
    let side = [leader, meta == leader ? (leader + 1) % 5 : meta]
    cluster.loses = { from, to, _ in side.contains(from) != side.contains(to) }
    try cluster.run(milliseconds: 250)
    let get = Request(
      .read(.get(keyspace: .default, key: "k")), consistency: .stale, maximumAge: .milliseconds(130)
    )
    #expect(try #require(try cluster.roundTrip(leader, get, timeout: 1_000)).refusal != nil)
  }

  @Test func aHeartbeatOfOtherReplicasIsRefused() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 4_000)
    let leader = try #require(cluster.leader(of: "k"))
    let at = (leader + 1) % 3
    let from = cluster.nodes[leader].configuration.node
    let follower = cluster.nodes[at]
    let link = try #require(
      cluster.transports.others.first {
        $0.key.node == leader && $0.key.connection.rawValue >= 1 << 63 && $0.value.node == at
      })
    var writer = ByteWriter()
    var written = PeerEnvelope?.none
    var read = PeerEnvelope?.none
    SharedHeartbeat(
      from: from, to: follower.configuration.node, kind: .request, round: 1, digest: 1
    )
    .encode(after: &written, into: &writer)
    let frame = Frame(type: .peer, stream: 0, payload: writer.take())
    try follower.feed(.frame(link.value.connection, frame), cluster.now)
    var reader = ByteReader(try #require(follower.frames.last).frame.payload)
    guard case .heartbeat(let response) = try PeerPayload(from: &reader, after: &read) else {
      Issue.record("the follower did not respond")
      return
    }
    #expect(response.kind == .refusal)
  }

  @Test func aNodeUnderPressureStaysAwake() throws {
    let cluster = try idleCluster()
    cluster.nodes[1].isUnderPressure = true
    try cluster.run(milliseconds: 1_000)
    #expect(cluster.nodes.allSatisfy { $0.driver.sleepsUntil == nil })
  }

  @Test func everyMessageHasItsGoldenBytesAndIsReadBack() throws {
    let samples = try [SharedHeartbeat.Kind.request, .confirmation, .refusal].map { kind in
      let payload = PeerPayload.heartbeat(
        SharedHeartbeat(
          from: NodeID(1), to: NodeID(2), kind: kind, round: 7, digest: 0xABCD,
          stamp: kind == .refusal ? nil : FollowerStamp(rawValue: 9)))
      var writer = ByteWriter()
      var written = PeerEnvelope?.none
      var read = PeerEnvelope?.none
      payload.encode(after: &written, into: &writer)
      let bytes = writer.take()
      var reader = ByteReader(bytes)
      let decoded = try PeerPayload(from: &reader, after: &read)
      #expect(decoded == payload && reader.isAtEnd)
      return (name: "\(kind)", bytes: bytes.hexadecimal)
    }
    let problems = try GoldenBytes.problems(
      "shared-heartbeats", version: Int(ClusterVersion.third.rawValue), samples)
    #expect(problems.isEmpty, "\(problems.joined(separator: "\n"))")
  }
}
