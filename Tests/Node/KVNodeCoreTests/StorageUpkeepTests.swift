import KVBase
import KVCommand
import KVLog
import KVNodeContract
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVDriver
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// How a node behaves while its state store ingests a snapshot or compacts.
@Suite struct StorageUpkeepTests {
  private func tick(
    _ node: TestNode, of cluster: TestCluster, _ compactions: CompactionStatus, at delay: UInt64 = 0
  ) throws {
    let now = Now(
      instant: cluster.now.instant + .milliseconds(delay),
      wallMilliseconds: cluster.now.wallMilliseconds + delay)
    let gauges = NodeGauges(logRetainedBytes: 1 << 30, compactions: compactions)
    try node.feed(.tick(gauges), now)
  }

  @Test func appliesWaitForAnIngestionWhileTheGroupsKeepTheirLeaders() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let leader = try #require(cluster.leader(of: GroupID(1)))
    let node = cluster.nodes[leader]
    let term = node.report(GroupID(1), cluster.now)?.term
    node.machines.store.isIngesting = true
    let batches = node.machines.store.unflushedBatches
    let stream = cluster.nextStream
    #expect(try cluster.roundTrip(leader, cluster.put("k", "v"), timeout: 1_200) == nil)
    #expect(node.machines.store.unflushedBatches == batches)
    node.machines.store.isIngesting = false
    try cluster.run(milliseconds: 50)
    guard case .applied? = node.replies.first(where: { $0.stream == stream })?.reply else {
      throw TestCluster.TestFailure("the put was not applied: \(node.replies)")
    }
    #expect(node.report(GroupID(1), cluster.now)?.term == term)
  }

  @Test func aLookupThatEndsDuringAnIngestionWritesNothing() throws {
    let cluster = try TestCluster(nodes: 1, partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let node = cluster.nodes[0]
    node.holdsLookups = true
    let put = KeyMutation.put(value: "v", condition: .ifAbsent)
    let request = cluster.mutation(.mutate(keyspace: .default, key: "k", put))
    #expect(try cluster.roundTrip(0, request, timeout: 50) == nil)
    node.machines.store.isIngesting = true
    let batches = node.machines.store.unflushedBatches
    node.driver.complete(try #require(node.lookedUp.first))
    try cluster.run(milliseconds: 50)
    #expect(node.machines.store.unflushedBatches == batches)
    node.machines.store.isIngesting = false
    try cluster.run(milliseconds: 50)
    #expect(node.machines.store.unflushedBatches > batches)
  }

  /// A read that overtook the switch to a received snapshot would return old data.
  @Test func laterWorkNeverOvertakesHeldWork() throws {
    let store = MemoryState()
    let gate = WriteGate(store)
    var order: [Int] = []
    store.isIngesting = true
    try gate.run { order.append(1) }
    try gate.resume()
    store.isIngesting = false
    try gate.run { order.append(2) }
    #expect(order.isEmpty)
    try gate.resume()
    try gate.run { order.append(3) }
    #expect(order == [1, 2, 3])
  }

  @Test func compactionRequestsAreAdmittedOneAtATime() throws {
    let cluster = try TestCluster(nodes: 1, partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let node = cluster.nodes[0]
    func roundTrip(_ id: UInt64) throws -> CompactionReport? {
      let caller = Caller(connection: ConnectionID(1), stream: 1)
      try node.feed(.request(Request(.compact(id: id)), from: caller), cluster.now)
      guard case .admin(.compaction(let report))? = node.replies.last?.reply else { return nil }
      return report
    }
    #expect(try roundTrip(7) == CompactionReport(id: 7) && roundTrip(8) == CompactionReport(id: 8))
    #expect(node.core.requestedCompaction == 7)
    var status = CompactionStatus()
    status.ended = [CompactionReport(id: 7, hasEnded: true, bytesBefore: 5, bytesAfter: 1)]
    try tick(node, of: cluster, status)
    #expect(try roundTrip(8) == CompactionReport(id: 8) && roundTrip(7) == status.ended[0])
    #expect(node.core.requestedCompaction == 8)
  }

  @Test func aFailedCompactionRaisesAnAlarmWhileTheNodeStaysReady() throws {
    let cluster = try TestCluster(nodes: 1, partitions: 1)
    try cluster.run(milliseconds: 3_000)
    var status = CompactionStatus()
    status.problem = "no space"
    try tick(cluster.nodes[0], of: cluster, status)
    let health = cluster.nodes[0].core.health
    #expect(health.isReady && health.alarms == [Alarm(.compactionFailed, "no space")])
  }

  @Test(.fullOnly) func anIdleClusterPurgesExpiredValues() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let key = TestCluster.apKey
    var put = cluster.mutation(.mutate(keyspace: carts, key: key, .put(value: "v")))
    put.consistency = .all
    put.apOptions = APRequestOptions(timeToLive: .seconds(6))
    _ = try TestCluster.receipt(try cluster.roundTrip(0, put, timeout: 2_000))
    let row = StateKey(try #require(cluster.group(of: key).partition)).record(carts, key)
    func holders() throws -> Int {
      try cluster.nodes.count { try $0.machines.store.get(row, tier: .all) != .absent }
    }
    try cluster.run(milliseconds: 5_000)
    #expect(try holders() == 3)
    try cluster.run(milliseconds: 12_000)
    #expect(try holders() == 0)
  }

  @Test(arguments: [false, true])
  func aQuietFollowerTrimsItsLogAfterSpaceWasReclaimed(isSmallDrop: Bool) throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let leader = try #require(cluster.leader(of: GroupID(1)))
    for _ in 0..<5 { _ = try cluster.roundTrip(leader, cluster.put("k", "v"), timeout: 200) }
    try cluster.run(milliseconds: 200)
    let node = cluster.nodes[(leader + 1) % 3]
    var status = CompactionStatus()
    if isSmallDrop { status.compactedRanges = 1 } else { status.reclaimedBytes = 1 << 30 }
    try tick(node, of: cluster, status, at: 100)
    let before = try #require(node.report(GroupID(1), cluster.now))
    #expect(before.base == .zero && before.applied > .zero)
    try tick(node, of: cluster, status, at: 2_100)
    #expect(node.report(GroupID(1), cluster.now)?.base == before.applied)
  }
}
