import KVBase
import KVCPEngine
import KVCommand
import KVNodeContract
import KVPlacement
import KVWire
import Testing

@testable import KVDriver
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// A user with slow scripts beside another user. A script runs until the test ends it.
@Suite struct FairCallTests {
  private let cluster: TestCluster
  private let greedy: TestConnection
  private let modest: TestConnection
  private var node: TestNode { cluster.nodes[0] }

  init() throws {
    cluster = try TestCluster.secured(partitions: 4)
    for name in ["greedy", "modest"] {
      try cluster.admin().addUser(name, Grant(.read, nil), Grant(.write, nil))
    }
    greedy = try TestConnection(cluster, token: "token-greedy")
    modest = try TestConnection(cluster, token: "token-modest")
    cluster.nodes[0].holdsSlowJobs = true
  }

  private func key(in group: UInt32 = 1) throws -> String {
    try #require(
      (0..<100).map { "k\($0)" }.first {
        GroupID(partition: Ring.partition(of: Bytes($0), partitions: 4)) == GroupID(group)
      })
  }

  private func script(in group: UInt32 = 1) -> Request {
    cluster.redisCall(["eval ping 0"], in: group)
  }

  private func endOldestScript() throws {
    try #require(!node.heldLeaderJobs.isEmpty)
    node.driver.complete(node.heldLeaderJobs.removeFirst())
    try node.endTurn(cluster.now)
    try cluster.deliver()
  }

  @Test func aCallAndANativeWriteWaitForOneScript() throws {
    let scripts = try (0..<20).map { _ in try greedy.send(script()) }
    for round in 1...3 {
      let put = try modest.send(cluster.put(Bytes(try key()), "1"))
      let call = try modest.send(cluster.redisCall(["incr \(try key())"]))
      try endOldestScript()
      #expect(modest.reply(to: put)?.commandResult != nil)
      #expect(modest.reply(to: call)?.redisLines == [[":2"]])
      #expect(scripts.count { greedy.reply(to: $0) != nil } == round)
    }
  }

  @Test func scriptsOfTwoUsersAlternate() throws {
    let first = try (0..<5).map { _ in try greedy.send(script()) }
    let second = try (0..<2).map { _ in try modest.send(cluster.redisCall(["eval time 0"])) }
    for _ in 0..<2 { try endOldestScript() }
    #expect(first.count { greedy.reply(to: $0) != nil } == 1)
    #expect(second.allSatisfy { modest.reply(to: $0)?.redisLines.count == 1 })
  }

  @Test func cheapCallsOfSeveralUsersShareAJob() throws {
    _ = try greedy.send(script())
    let streams = try [greedy, modest].map {
      try $0.send(cluster.redisCall(["incr \(try key())"]))
    }
    let before = node.startedLeaderJobs.count
    try endOldestScript()
    #expect(streams.map { modest.reply(to: $0)?.redisLines } == [[[":2"]], [[":1"]]])
    #expect(node.startedLeaderJobs.count == before + 1)
  }

  @Test func aUserWhoWaitsForAThreadHoldsUpNoOtherGroup() throws {
    let scripts = try (1...4).map { try greedy.send(script(in: $0)) }
    #expect(node.heldLeaderJobs.count == 2)
    let put = try modest.send(cluster.put(Bytes(try key(in: 3)), "1"))
    _ = try modest.send(script(in: 4))
    try cluster.run(milliseconds: 150)
    #expect(modest.reply(to: put)?.commandResult != nil)
    #expect(node.heldLeaderJobs.count == 3)
    for _ in 0..<5 { try endOldestScript() }
    #expect(scripts.allSatisfy { greedy.reply(to: $0)?.redisLines == [["+PONG"]] })
  }

  @Test func aFullQueueAdmitsAnotherUser() throws {
    _ = try greedy.send(script())
    let large =
      "eval ping 0" + String(repeating: " " + String(repeating: "x", count: 1 << 20), count: 3)
    var request = cluster.redisCall([large])
    if case .redis(var call) = request.body {
      call.stamp = .none
      request.body = .redis(call)
    }
    for _ in 0...CPLimits.jobBytes / (3 << 20) { #expect(try greedy.ask(request)?.refusal == nil) }
    #expect(try greedy.ask(request)?.refusal?.reason == .overloaded)
    let call = try modest.send(cluster.redisCall(["incr \(try key())"]))
    try endOldestScript()
    #expect(modest.reply(to: call)?.redisLines == [[":1"]])
  }

  @Test(arguments: ["deadline", "cancellation", "disconnection"])
  func anAbandonedCallDoesNotRun(after event: String) throws {
    _ = try greedy.send(script())
    let leaving = try TestConnection(cluster, token: "token-modest")
    var request = cluster.redisCall(["incr \(try key())"])
    if event == "deadline" { request.deadline = .milliseconds(10) }
    let stream = try leaving.send(request)
    if event == "cancellation" {
      let frame = Frame(type: .cancel, stream: stream, payload: Bytes())
      try node.give(.frame(leaving.id, frame), cluster.now)
    } else if event == "disconnection" {
      try node.give(.closed(leaving.id, isRefused: false), cluster.now)
    }
    try cluster.run(milliseconds: 20)
    try endOldestScript()
    #expect(try modest.ask(cluster.redisCall(["incr \(try key())"]))?.redisLines == [[":1"]])
  }
}
