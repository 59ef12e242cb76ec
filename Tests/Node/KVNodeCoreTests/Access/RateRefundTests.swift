import KVBase
import KVCommand
import KVNodeContract
import KVWire
import Testing

@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// The tokens that a rate limit returns, and the requests that pass in spite of a debt.
@Suite struct RateRefundTests {
  private let cluster: TestCluster
  private let alice: TestConnection
  private let history: KeyspaceID
  private var node: TestNode { cluster.nodes[0] }

  init() throws {
    cluster = try TestCluster.secured()
    let admin = try cluster.admin()
    _ = try admin.roundTrip(
      cluster.mutation(.meta(.createHistoryKeyspace(name: "h", retentionSeconds: 0))))
    history = try #require(cluster.nodes[0].core.map.keyspace(named: "h")).id
    try cluster.run(milliseconds: 100)
    try admin.addUser("alice", Grant(.read, nil), Grant(.write, nil))
    try admin.change(.limitRate(user: "alice", 10))
    alice = try TestConnection(cluster, token: "token-alice")
  }

  /// Counts the requests that are admitted now, up to 20.
  private func admitted(_ request: () -> Request) throws -> Int {
    try (0..<20).count { _ in try alice.roundTrip(request())?.refusal?.reason != .rateLimited }
  }

  private func remainingTokens() throws -> Int { try admitted { cluster.get("a") } }

  private func transaction(endingWith last: String = "incr n") -> Request {
    cluster.redisCall(Array(repeating: "incr n", count: 24) + [last], .transaction)
  }

  @Test(arguments: [false, true], [false, true])
  func aReusedStreamReturnsNoTokens(isDecodable: Bool, isRefusalFirst: Bool) throws {
    let payloads = [
      cluster.redisCall(["eval ping 0"] + Array(repeating: "incr n", count: 9)),
      Request(.read(.get(keyspace: KeyspaceID(999), key: "a"))),
    ].map {
      var writer = ByteWriter()
      $0.encode(into: &writer)
      return writer.take()
    }
    let pair = [payloads[0], isDecodable ? payloads[1] : "?"]
    node.holdsSlowJobs = true
    for payload in isRefusalFirst ? pair.reversed() : pair {
      node.step(
        .frame(alice.id, Frame(type: .request, stream: 9999, payload: payload)), cluster.now)
    }
    try node.endTurn(cluster.now)
    try #require(alice.reply(to: 9999)?.refusal?.notStarted == true)
    #expect(try remainingTokens() == 0)
  }

  @Test func aBatchThatDidNotStartTakesOneToken() throws {
    var request = transaction()
    request.group = GroupID(7)
    #expect(try alice.roundTrip(request)?.refusal?.notStarted == true)
    #expect(try remainingTokens() == 9)
  }

  @Test(arguments: [(1, 10), (13, 7)])
  func latePopsAreFreeUpToTheRate(count: Int, remaining: Int) throws {
    _ = try cluster.admin().roundTrip(cluster.redisCall(["rpush q job"]))
    for _ in 0..<count {
      var request = transaction(endingWith: "lpop q")
      if case .redis(var call) = request.body {
        call.popWindow = 0...1
        request.body = .redis(call)
      }
      guard case .redis(let result)? = try alice.result(request), result.status == .late else {
        throw WireError.invalid("reply")
      }
    }
    #expect(try remainingTokens() == remaining)
  }

  @Test func confirmationsPassInADebt() throws {
    _ = try alice.roundTrip(transaction())
    #expect(try admitted { cluster.redisCall(["12345678"], .confirmation) } == 20)
    #expect(try remainingTokens() == 0)
  }

  @Test(arguments: [false, true])
  func renewalsPassInADebtUpToTheRate(isNative: Bool) throws {
    _ = try alice.roundTrip(transaction())
    let renewal = TransactionOperation.renewLease(LeaseID(anchor: "a", number: 1))
    let write = Transaction(then: [renewal, .mutate("a", .put(value: "v"), .standard)])
    #expect(try admitted { cluster.mutation(.transaction(write)) } == 0)
    let body: CommandBody =
      isNative
      ? .transaction(Transaction(then: [renewal])) : .history(history, .renew([HistoryLeaseID(1)]))
    #expect(try admitted { cluster.mutation(body) } == 10)
  }

  @Test func theTypesOfAScannedPageTakeOneToken() throws {
    let types = (0..<256).map { "type k\($0)" }
    #expect(try alice.roundTrip(cluster.redisCall(types))?.redisLines.count == 256)
    #expect(try alice.roundTrip(cluster.redisCall(["get a"] + types[1...]))?.redisLines.count == 9)
  }
}
