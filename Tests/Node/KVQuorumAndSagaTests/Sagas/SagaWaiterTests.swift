import KVBase
import KVCommand
import KVSaga
import KVWire
import Testing

/// Reads that wait for a saga. The saga's only step is refused until its key has a value.
@Suite struct SagaWaiterTests {
  private static let stream: UInt32 = 9001
  private let cluster: TestCluster
  private let leader: Int

  init() throws {
    cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 1500)
    leader = try #require(cluster.leader(of: "s"))
    var step = SagaOperation(.default, "a", .add(delta: -1, minimum: 0), role: .compensatable)
    step.retries = 100
    step.retryMilliseconds = 20
    let start = SagaRequest.start(SagaPlan(createdMilliseconds: 1, title: "t", steps: [step]))
    let put = CommandBody.mutate(keyspace: .sagas, key: "s", .put(value: start.encoded))
    _ = try cluster.roundTrip(leader, cluster.mutation(put), timeout: 300)
  }

  private func get(waits: Bool = true) throws {
    let get = ReadCommand.get(keyspace: .sagas, key: "s")
    var writer = ByteWriter()
    Request(.read(waits ? .pending(get) : get), deadline: .seconds(5)).encode(into: &writer)
    try cluster.send(leader, stream: Self.stream, writer.take())
    try cluster.run(milliseconds: 10)
  }

  private var reply: Reply? {
    cluster.nodes[leader].replies.first { $0.stream == Self.stream }?.reply
  }

  private func saga() throws -> SagaRecord? {
    guard case .read(.record(let record?), _)? = reply else { return nil }
    return try SagaRecord(decoding: record.value)
  }

  @Test func theReplyComesWhenTheSagaEnds() throws {
    try get()
    #expect(reply == nil)
    _ = try cluster.roundTrip(leader, cluster.put("a", "1"), timeout: 300)
    try cluster.run(milliseconds: 150)
    #expect(try saga()?.outcome == .completed)
  }

  @Test func anExpiredHoldReturnsTheCurrentState() throws {
    try get()
    try cluster.run(milliseconds: 200)
    #expect(reply == nil)
    try cluster.run(milliseconds: 100)
    #expect(try #require(try saga()).outcome == nil)
  }

  @Test func anOrdinaryGetDoesNotWait() throws {
    try get(waits: false)
    #expect(try saga() != nil)
  }
}
