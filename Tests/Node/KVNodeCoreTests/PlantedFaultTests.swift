import KVBase
import KVCommand
import KVNodeContract
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVNodeCore

@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  @Test(arguments: [nil, UsageFault.grantPrefixIgnored])
  func aKeyOutsideOfTheGrantIsReported(fault: UsageFault?) {
    var sampler = LoadSampler(seed: 7, now: .zero)
    for key: Bytes in ["a/1", "b/1", "b/1"] where sampler.selects(now: .zero) {
      sampler.add(key, in: .default, PartitionID(0), isWrite: true)
    }
    let rights = UsageRights(mayMonitor: false, grants: [Grant(.read, .default, prefix: "a/")])
    let report = FaultPlanting.with(fault: fault) { sampler.report(now: .zero, rights) }
    #expect(report.load.map(\.key) == (fault == nil ? ["a/1"] : ["b/1", "a/1"]))
  }

  /// The leader reaches one of its four followers, so its data may be out of date.
  @Test(arguments: [nil, QuiescenceFault.sharedRoundUnconfirmed])
  func aLeaderWithoutAMajorityCountsAsFresh(fault: QuiescenceFault?) throws {
    let cluster = try TestCluster(nodes: 5, partitions: 1) { $0.replication = 5 }
    try cluster.run(milliseconds: 4_000)
    let leader = try #require(cluster.leader(of: "k"))
    let meta = try #require(cluster.leader(of: GroupID.meta))
    let side = [leader, meta == leader ? (leader + 1) % 5 : meta]
    cluster.loses = { from, to, _ in side.contains(from) != side.contains(to) }
    let reply = try FaultPlanting.with(fault: fault) {
      try cluster.run(milliseconds: 250)
      return try #require(try cluster.ask(leader, Self.freshGet))
    }
    #expect((reply.refusal == nil) == (fault != nil))
  }

  @Test(arguments: [nil, QuiescenceFault.sharedDigestIgnored])
  func aHeartbeatOfOtherReplicasIsConfirmed(fault: QuiescenceFault?) throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 4_000)
    let leader = try #require(cluster.leader(of: "k"))
    let at = (leader + 1) % 3
    let (from, follower) = (cluster.nodes[leader].configuration.node, cluster.nodes[at])
    let link = try #require(
      cluster.transports.others.first {
        $0.key.node == leader && $0.key.connection.rawValue >= 1 << 63 && $0.value.node == at
      })
    var (writer, written, read) = (ByteWriter(), PeerEnvelope?.none, PeerEnvelope?.none)
    SharedHeartbeat(
      from: from, to: follower.configuration.node, kind: .request, round: 1, digest: 1
    )
    .encode(after: &written, into: &writer)
    let frame = Frame(type: .peer, stream: 0, payload: writer.take())
    try FaultPlanting.with(fault: fault) {
      try follower.give(.frame(link.value.connection, frame), cluster.now)
    }
    var reader = ByteReader(try #require(follower.frames.last).frame.payload)
    guard case .heartbeat(let response) = try PeerPayload(from: &reader, after: &read) else {
      Issue.record("the follower did not respond")
      return
    }
    #expect(response.kind == (fault == nil ? .refusal : .confirmation))
  }

  private static let freshGet = Request(
    .read(.get(keyspace: .default, key: "k")), consistency: .stale, maximumAge: .milliseconds(130))
}
