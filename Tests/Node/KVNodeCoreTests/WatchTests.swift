import KVBase
import KVCommand
import KVNodeContract
import KVWatch
import KVWire
import Testing

@testable import KVDriver
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Watch polls on three nodes with one partition.
@Suite struct WatchTests {
  private let cluster: TestCluster
  private let leader: Int
  private var follower: Int { (leader + 1) % 3 }

  init() throws {
    cluster = try TestCluster(partitions: 1) {
      $0.flushBytes = 1
      $0.logKeepBytes = 1
    }
    try cluster.run(milliseconds: 1_500)
    leader = try #require(cluster.leader(of: GroupID(1)))
  }

  /// Returns the poll's stream.
  private func poll(
    _ node: Int, after: LogIndex = .zero, keyspace: KeyspaceID = .default, partition: UInt16 = 0
  ) throws -> UInt32 {
    let watch = WatchRequest(
      keyspace: keyspace, range: KeyRange(prefix: "k"),
      cursors: [.init(PartitionID(partition), after: after)], waitMilliseconds: 30_000)
    var writer = ByteWriter()
    Request(.watch(watch)).encode(into: &writer)
    cluster.nextStream += 1
    try cluster.send(node, stream: cluster.nextStream - 1, writer.take())
    return cluster.nextStream - 1
  }

  private func reply(_ node: Int, _ stream: UInt32) -> Reply? {
    cluster.nodes[node].replies.first { $0.stream == stream }?.reply
  }

  private func part(_ node: Int, _ stream: UInt32) -> WatchProgress? {
    if case .watch(let parts)? = reply(node, stream) { parts.first } else { nil }
  }

  private func failure(_ node: Int, _ stream: UInt32) -> Failure? {
    if case .failed(let failure)? = reply(node, stream) { failure } else { nil }
  }

  private func put(_ key: Bytes, _ value: Bytes = "v") throws {
    let reply = try cluster.roundTrip(leader, cluster.put(key, value), timeout: 200)
    if case .applied? = reply { return }
    Issue.record("the put failed: \(String(describing: reply))")
  }

  @Test func everyReplicaReportsAChange() throws {
    let streams = try (0..<3).map { try poll($0) }
    try put("other")
    try put("k")
    let first = try #require(part(leader, streams[leader]))
    #expect(first.changes.map(\.key) == ["k"] && first.leader == NodeID(UInt32(leader + 1)))
    try cluster.run(milliseconds: 100)
    for node in 0..<3 { #expect(part(node, streams[node]) == first) }
  }

  @Test func aReplicaWithoutAMajorityBecomesUnavailable() throws {
    let stream = try poll(follower)
    try cluster.run(milliseconds: 1_000)
    #expect(reply(follower, stream) == nil)
    for node in 0..<3 where node != follower { try cluster.setDown(node) }
    try cluster.run(milliseconds: 700)
    #expect(part(follower, stream)?.status == .unavailable)
  }

  @Test func aShutdownEndsPolls() throws {
    let stream = try poll(follower)
    try cluster.nodes[follower].feed(.shutdown, cluster.now)
    #expect(part(follower, stream)?.status == .unavailable)
  }

  @Test func aSnapshotLeavesAGap() throws {
    try cluster.setDown(follower)
    for _ in 0..<40 { try put("k", Bytes(Array(repeating: 1, count: 200 << 10))) }
    try cluster.run(milliseconds: 500)
    try cluster.setUp(follower)
    for _ in 0..<50 where cluster.nodes[follower].chunksInstalled.isEmpty {
      try cluster.run(milliseconds: 100)
    }
    try cluster.run(milliseconds: 500)
    try #require(cluster.nodes[follower].chunksInstalled[GroupID(1)] != nil)
    #expect(part(follower, try poll(follower))?.status == .tooOld)
    #expect(part(leader, try poll(leader))?.changes.isEmpty == false)
  }

  @Test(arguments: [false, true]) func aSavedFeedSurvivesARestart(isSaved: Bool) throws {
    try put("k1")
    try cluster.run(milliseconds: 100)
    try cluster.nodes[follower].flushState(cluster.now)
    let owner = SavedFeed.Owner(cluster: 1, directory: 1)
    let file = Bytes(cluster.nodes[follower].core.watches.saved(by: owner).encoded())
    try cluster.restart(follower)
    if isSaved { try cluster.nodes[follower].driver.runner.core.watches.load(file, of: owner) }
    try put("k2")
    try cluster.run(milliseconds: 1_000)
    let resumed = try #require(part(follower, try poll(follower)))
    #expect(resumed.status == (isSaved ? .ok : .tooOld))
    #expect(resumed.changes.map(\.key) == (isSaved ? ["k1", "k2"] : []))
  }

  @Test func aCongestedClientIsServedAfterItDrains() throws {
    let node = cluster.nodes[leader]
    let stream = try poll(leader)
    node.congested = [ConnectionID(1)]
    try put("other")
    try put("k")
    #expect(reply(leader, stream) == nil)
    node.congested = []
    node.driver.drained(ConnectionID(1))
    try node.endTurn(cluster.now)
    #expect(part(leader, stream)?.changes.count == 1)
  }

  @Test func cancellationAndDisconnectionReleasePolls() throws {
    let node = cluster.nodes[leader]
    let stream = try poll(leader)
    _ = try poll(leader)
    let cancel = Frame(type: .cancel, stream: stream, payload: Bytes())
    try node.feed(.frame(ConnectionID(1), cancel), cluster.now)
    #expect(failure(leader, stream)?.code == .cancelled && node.core.watches.pollCount == 1)
    try node.feed(.closed(ConnectionID(1), isRefused: false), cluster.now)
    #expect(node.core.watches.pollCount == 0)
  }

  @Test func aDropAndAnUnknownPartitionAreErrors() throws {
    #expect(failure(leader, try poll(leader, partition: 1))?.reason == .malformed)
    let meta = try #require(cluster.leader(of: GroupID.meta))
    let create = MetaCommand.createKeyspace(name: "other", mode: .cp)
    _ = try cluster.roundTrip(meta, cluster.mutation(.meta(create)), timeout: 200)
    let stream = try poll(meta, keyspace: KeyspaceID(2))
    #expect(reply(meta, stream) == nil)
    _ = try cluster.roundTrip(
      meta, cluster.mutation(.meta(.dropKeyspace(name: "other"))), timeout: 200)
    try cluster.run(milliseconds: 20)
    #expect(failure(meta, stream)?.reason == .unknownKeyspace)
  }
}
