import KVBase
import KVCommand
import KVNodeContract
import KVNodeCore
import KVWire
import Testing

@testable import KVDriver
@testable import KVQuorumAndSagaTests

/// Requests that reach a node's core through its queue.
@Suite struct AdmissionControlTests {
  private let cluster: TestCluster
  private let leader: Int
  private let client = ConnectionID(1)

  private var node: TestNode { cluster.nodes[leader] }

  init() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 1500)
    leader = try #require(cluster.leader(of: "a"))
    self.cluster = cluster
    _ = try cluster.roundTrip(leader, cluster.get("a"), timeout: 100)
    node.replies = []
  }

  /// The request has a timeout of 1 s.
  private func receive(_ request: Request, stream: UInt32, waited: UInt64 = 1) {
    var request = request
    request.deadline = .seconds(1)
    var writer = ByteWriter()
    request.encode(into: &writer)
    node.driver.receive(
      Frame(type: .request, stream: stream, payload: writer.take()), on: client,
      arrival: node.now.instant.earlier(by: .milliseconds(waited)), now: node.now)
  }

  private func iterate(milliseconds: UInt64 = 50) throws {
    node.driver.startWaitingRequests()
    try node.endTurn(cluster.now)
    try cluster.run(milliseconds: milliseconds)
  }

  private var failures: [Failure] {
    node.replies.compactMap { if case .failed(let failure) = $0.reply { failure } else { nil } }
  }

  @Test func aWriteThatExpiredInTheSocketBufferHasNoEffect() throws {
    let writes = node.persistSizes.count
    receive(cluster.put("a", "1"), stream: 100, waited: 1000)
    try iterate()
    #expect(failures == [Refusals.expired])
    #expect(node.persistSizes.count == writes)
  }

  @Test func theWaitShortensTheDeadline() throws {
    cluster.loses = { _, _, _ in true }
    receive(cluster.get("a"), stream: 100, waited: 950)
    receive(cluster.get("a"), stream: 101)
    try iterate(milliseconds: 150)
    #expect(node.replies.map(\.stream) == [100] && failures.count == 1)
  }

  @Test func aCancellationReachesOnlyTheRequestThatItHasOvertaken() throws {
    let cancel = { (stream: UInt32) in
      let frame = Frame(type: .cancel, stream: stream, payload: Bytes())
      node.driver.receive(frame, on: client, arrival: node.now.instant, now: node.now)
    }
    receive(cluster.get("a"), stream: 100)
    cancel(100)
    cancel(101)
    receive(cluster.get("a"), stream: 101)
    try iterate()
    #expect(node.replies.map(\.stream) == [100, 101] && failures == [Refusals.cancelled])
  }

  @Test func aBacklogStartsInOrderOverSeveralIterations() throws {
    let streams = UInt32(100)..<700
    for stream in streams { receive(cluster.put("a", "1"), stream: stream, waited: 0) }
    try iterate()
    #expect(node.replies.count == AdmissionLimits.turnRequests)
    while node.driver.canStartRequests { try iterate() }
    #expect(node.replies.map(\.stream).elementsEqual(streams) && failures.isEmpty)
  }

  @Test func theReadsOfACongestedConnectionStayInTheQueue() throws {
    node.congested = [client]
    for stream in UInt32(100)...101 {
      receive(cluster.get("a"), stream: stream)
      try iterate()
    }
    #expect(node.driver.requestMetrics.waiting == 1 && !node.driver.canStartRequests)
    node.congested = []
    node.driver.drained(client)
    try iterate()
    #expect(node.replies.map(\.stream) == [100, 101] && failures.isEmpty)
  }

  @Test func largeRepliesLimitTheReadsOfAnIteration() throws {
    let value = Bytes([UInt8](repeating: 1, count: 1 << 20))
    _ = try cluster.roundTrip(leader, cluster.put("a", value), timeout: 100)
    for stream in UInt32(100)..<103 { receive(cluster.get("a"), stream: stream) }
    try iterate(milliseconds: 0)
    try cluster.deliver()
    for stream in UInt32(103)..<120 { receive(cluster.get("a"), stream: stream) }
    node.driver.startWaitingRequests()
    #expect(node.driver.requestMetrics.waiting >= 12)
  }

  @Test func repliesOpenTheWindow() throws {
    let value = Bytes([UInt8](repeating: 1, count: 1 << 20))
    for stream in UInt32(100)..<106 { receive(cluster.put("a", value), stream: stream) }
    for _ in 0..<6 { node.driver.startWaitingRequests() }
    #expect(node.driver.requestMetrics.waiting == 4 && !node.driver.canStartRequests)
    for _ in 0..<6 { try iterate() }
    #expect(node.replies.count == 6 && failures.isEmpty)
  }
}
