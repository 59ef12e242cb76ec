import KVBase
import KVCommand
import KVDriver
import KVNodeContract
import KVWire
import Testing

@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// One request scans all eight partitions on one node.
@Suite struct SharedScanTests {
  private let groups = (1...8).map { GroupID($0) }

  private func cluster(nodes: Int, valueBytes: Int = 1) throws -> TestCluster {
    let cluster = try TestCluster(nodes: nodes, partitions: 8)
    try cluster.run(milliseconds: 2_000)
    let value = Bytes([UInt8](repeating: 65, count: valueBytes))
    for group in groups {
      let key = try #require(
        (0...).lazy.map { Bytes("k\($0)") }.first { cluster.group(of: $0) == group })
      let leader = try #require(cluster.leader(of: group))
      #expect(
        try #require(try cluster.roundTrip(leader, cluster.put(key, value), timeout: 100)).refusal
          == nil)
    }
    try cluster.run(milliseconds: 100)
    return cluster
  }

  private func request(_ level: Consistency? = nil, others: Range<UInt16> = 1..<8) -> Request {
    var scan = ScanCommand(
      keyspace: .default, from: Bytes(), to: nil, descending: false, keysOnly: false, limit: 5)
    scan.otherPartitions = others.map { PartitionID($0) }
    return Request(.read(.scan(scan)), consistency: level, group: groups[0])
  }

  private func served(_ reply: Reply?) -> [GroupID]? {
    guard case .pages(let pages)? = reply else { return nil }
    #expect(pages.allSatisfy { $0.records.count == 1 && !$0.more })
    return pages.map(\.receipt.group).sorted()
  }

  private func expectNothingHeld(_ node: TestNode) {
    #expect(node.heldItems.reads.isEmpty && !node.driver.hasReads)
  }

  @Test func aNodeServesOnlyThePartitionsThatItLeads() throws {
    let cluster = try cluster(nodes: 3)
    let leader = try #require(cluster.leader(of: groups[0]))
    let led = groups.filter { cluster.leader(of: $0) == leader }
    try #require((2..<8).contains(led.count))
    let replies = cluster.nodes[leader].replies.count
    #expect(try served(cluster.roundTrip(leader, request(), timeout: 100)) == led)
    #expect(cluster.nodes[leader].replies.count == replies + 1)
    #expect(try served(cluster.roundTrip(leader, request(.stale))) == groups)
    #expect(try cluster.roundTrip((leader + 1) % 3, request())?.refusal?.reason == .notLeader)
    #expect(try cluster.roundTrip(leader, request(others: 1..<9))?.refusal?.reason == .malformed)
    guard case .read(.page, _)? = try cluster.roundTrip(leader, request(.session)) else {
      Issue.record("a session's index was applied to other partitions")
      return
    }
    expectNothingHeld(cluster.nodes[leader])
  }

  @Test(arguments: [false, true]) func aMergedPageEndsAllPagesAtOneKey(descending: Bool) throws {
    let cluster = try cluster(nodes: 1)
    func pages(for page: MergedPage?) throws -> [GroupPage] {
      var shared = request()
      guard case .read(.scan(var scan)) = shared.body else { return [] }
      scan.descending = descending
      scan.mergedPage = page
      shared.body = .read(.scan(scan))
      guard case .pages(let found)? = try cluster.roundTrip(0, shared, timeout: 100) else {
        return []
      }
      return found
    }
    func keys(of pages: [GroupPage]) -> [Bytes] {
      let records = pages.flatMap(\.records).filter { !$0.isBoundary }
      return records.map(\.key).sorted { descending ? $0 > $1 : $0 < $1 }
    }
    let all = keys(of: try pages(for: nil))
    try #require(all.count == 8)
    let merged = try pages(for: MergedPage(records: 3, partitions: 8))
    #expect(merged.count == 8 && keys(of: merged) == Array(all[..<3]))
    for page in merged { #expect(page.more && page.records.last?.key == all[2]) }
    expectNothingHeld(cluster.nodes[0])
  }

  @Test func anIsolatedLeaderServesNoPartition() throws {
    let cluster = try cluster(nodes: 3)
    let leader = try #require(cluster.leader(of: groups[0]))
    cluster.loses = { from, to, _ in from == leader || to == leader }
    let replies = cluster.nodes[leader].replies.count
    #expect(try cluster.roundTrip(leader, request(), timeout: 2_000)?.refusal?.notStarted == true)
    try cluster.run(milliseconds: 2_000)
    #expect(cluster.nodes[leader].replies.count == replies + 1)
    expectNothingHeld(cluster.nodes[leader])
  }

  @Test func aClosedConnectionLeavesNoRead() throws {
    let cluster = try cluster(nodes: 3)
    let leader = try #require(cluster.leader(of: groups[0]))
    cluster.loses = { from, _, _ in from == leader }
    #expect(try cluster.roundTrip(leader, request()) == nil)
    try cluster.nodes[leader].feed(.closed(ConnectionID(1), isRefused: false), cluster.now)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 100)
    expectNothingHeld(cluster.nodes[leader])
  }

  @Test func aPageIsNeverKeptForAReusedStream() throws {
    let cluster = try cluster(nodes: 3)
    let leader = try #require(cluster.leader(of: groups[0]))
    cluster.loses = { from, _, _ in from == leader }
    let node = cluster.nodes[leader]
    let replies = node.replies.count
    // The first scan is still reading when the second one starts to wait for heartbeats.
    for request in [request(.stale, others: 0..<0), request()] {
      var writer = ByteWriter()
      request.encode(into: &writer)
      let frame = Frame(type: .request, stream: 900, payload: writer.take())
      node.step(.frame(ConnectionID(1), frame), cluster.now)
      node.driver.endTurn()
    }
    #expect(node.replies.count == replies)
    try node.endTurn(cluster.now)
    #expect(node.replies[replies...].map { served($0.reply) } == [[groups[0]]])
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 200)
    expectNothingHeld(node)
  }

  @Test func largePagesLeaveTheOtherPartitionsOut() throws {
    let cluster = try cluster(nodes: 1, valueBytes: 600_000)
    #expect(try served(cluster.roundTrip(0, request(), timeout: 100)) == Array(groups[..<2]))
    expectNothingHeld(cluster.nodes[0])
  }

  @Test func aPartitionWithAnOverdueRecordIsLeftOut() throws {
    let cluster = try cluster(nodes: 1)
    let key = try #require(
      (0...).lazy.map { Bytes("t\($0)") }.first { cluster.group(of: $0) == groups[3] })
    let put = Transaction(
      keyspace: .default, then: [.mutate(key, .put(value: "v"), .timeToLive(milliseconds: 50))])
    #expect(
      try #require(try cluster.roundTrip(0, cluster.mutation(.transaction(put)), timeout: 100))
        .refusal
        == nil)
    // The clock advances without a tick, so the leader has not proposed the expiry yet.
    cluster.milliseconds += 200
    let found = try #require(try served(cluster.roundTrip(0, request(), timeout: 100)))
    #expect(found == groups.filter { $0 != groups[3] })
    #expect(try served(cluster.roundTrip(0, request(), timeout: 100)) == groups)
  }
}
