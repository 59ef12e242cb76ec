import KVBase
import KVLoop
import KVRedis
import TestSupport
import Testing

/// A Redis port in front of a `ChannelNode`. Each scenario returns whether its rule has held.
final class PubSubFixture {
  let node: ChannelNode
  let port: RedisFixture
  let budget = RequestBudget(bufferLimit: 24 << 20)

  init(fault: PubSubFault? = nil, loops: Int = 1, wait: Duration = .seconds(60)) throws {
    node = try ChannelNode()
    port = try FaultPlanting.with(fault: fault) { [node, budget] in
      try RedisFixture(endpoints: [node.endpoint], budget: budget, loops: loops) {
        $0.ownSubscriptionWait = wait
      }
    }
  }

  deinit { node.stop() }

  /// A connection in RESP2 or RESP3 that the port has accepted.
  func connect(version: Int = 2) async throws -> RedisSocket {
    let socket = try port.connect()
    try await socket.write("HELLO \(version)\r\n")
    _ = try await socket.linesBeforeEcho()
    return socket
  }

  /// Another node publishes without a pause while a client subscribes.
  func confirmsFirst(_ command: String, version: Int) async throws -> Bool {
    let publisher = Task { [node] in
      while true {
        await node.publish("m", to: "a")
        try await Task.sleep(for: .milliseconds(1))
      }
    }
    defer { publisher.cancel() }
    for _ in 0..<20 {
      let lines = try await connect(version: version).call("\(command) a", lines: 3)
      guard lines[2] == command else { return false }
      #expect(lines[0] == (version == 3 ? ">3" : "*3"))
    }
    return true
  }

  /// The second of two pipelined subscriptions must get a message that another connection sends
  /// while the first one is still reading.
  func deliversLaterMessage(_ command: String, publishing: [String]) async throws -> Bool {
    let subscriber = try await connect()
    let publisher = try await connect()
    await node.withholdReads(true)
    try await subscriber.write("subscribe other\r\n\(command) a\r\n")
    try await publisher.write(publishing.map { $0 + "\r\n" }.joined())
    // This gives the message time to overtake.
    _ = try await Polling(for: .milliseconds(200), every: .milliseconds(5)).suspend {
      await self.node.counts.messages > 0
    }
    await node.withholdReads(false)
    _ = try await subscriber.call(lines: 12)
    _ = try await publisher.linesBeforeEcho()
    await node.publish("last", to: "a")
    return try await subscriber.call(lines: command == "subscribe" ? 7 : 9).last == "first"
  }

  func isSilentAfterUnsubscribing(_ prefix: String) async throws -> Bool {
    let client = try await connect()
    _ = try await client.call("subscribe b", "\(prefix)subscribe a", lines: 12)
    _ = try await client.call("\(prefix)unsubscribe a", lines: 6)
    await node.publish("unwanted", to: "a")
    await node.publish("wanted", to: "b")
    return try await client.call(lines: 7).last == "wanted"
  }
}

extension RedisSocket {
  fileprivate func linesBeforeEcho() async throws -> [String] {
    try await write("ECHO end\r\n")
    var lines: [String] = []
    while let line = try await call(lines: 1).first, line != "end" { lines.append(line) }
    return lines
  }
}

@Suite(.ownProcess) struct PubSubTests {
  @Test(arguments: ["subscribe", "psubscribe"], [2, 3])
  func theConfirmationPrecedesEveryMessage(command: String, version: Int) async throws {
    #expect(try await PubSubFixture().confirmsFirst(command, version: version))
  }

  @Test(
    arguments: [1, 2],
    [["publish a first"], ["multi", "publish a first", "exec"], ["eval a first"]])
  func aSubscriptionGetsWhatItsNodeAcceptsLater(loops: Int, publishing: [String]) async throws {
    for command in ["subscribe", "psubscribe"] {
      let fixture = try PubSubFixture(loops: loops)
      #expect(try await fixture.deliversLaterMessage(command, publishing: publishing))
    }
  }

  @Test(arguments: ["", "p"])
  func noMessageFollowsTheEndOfItsSubscription(prefix: String) async throws {
    #expect(try await PubSubFixture().isSilentAfterUnsubscribing(prefix))
  }

  @Test func aStuckSubscriptionDelaysAMessageOnlyBriefly() async throws {
    let fixture = try PubSubFixture(wait: .milliseconds(20))
    let subscriber = try await fixture.connect()
    await fixture.node.withholdReads(true)
    try await subscriber.write(String(repeating: "subscribe a\r\n", count: 3))
    #expect(try await fixture.connect().call("publish a 1") == [":0"])
    withExtendedLifetime(subscriber) {}
  }

  @Test func anotherUserWaitsOnlyForTheShorterLimit() async throws {
    let fixture = try PubSubFixture()
    let subscriber = try await fixture.connect()
    let publisher = try await fixture.connect()
    fixture.port.setUsers(["ann", "bob"], roles: ["admin"])
    #expect(
      try await subscriber.call("auth ann-token") + publisher.call("auth bob-token") == [
        "+OK", "+OK",
      ])
    await fixture.node.withholdReads(true)
    try await subscriber.write("subscribe a\r\n")
    #expect(try await publisher.call("publish a 1") == [":0"])
    withExtendedLifetime(subscriber) {}
  }

  /// Matching these names takes several time slices, both in the count and in the delivery.
  @Test func slowMatchingLosesNothing() async throws {
    let fixture = try PubSubFixture()
    let subscriber = try await fixture.connect()
    let channel = String(repeating: "a", count: 1000)
    _ = try await subscriber.call("psubscribe *\(channel)", lines: 6)
    let numbers = (0..<30).map(String.init)
    let publisher = try await fixture.connect()
    try await publisher.write(numbers.map { "publish \(channel) \($0)\r\n" }.joined())
    #expect(try await publisher.call(lines: 30) == numbers.map { _ in ":1" })
    for number in numbers { #expect(try await subscriber.call(lines: 9).last == number) }
  }

  @Test func aPipelineOfSubscriptionsSharesItsRead() async throws {
    let fixture = try PubSubFixture()
    let client = try await fixture.connect()
    try await client.write((0..<100).map { "subscribe c\($0)\r\n" }.joined())
    #expect(try await client.call(lines: 600).last == ":100")
    #expect(await fixture.node.counts.reads < 10)
  }

  /// Copies of the messages would exceed the budget and the buffers of the sockets.
  @Test func subscribersShareTheBytesOfAMessage() async throws {
    let fixture = try PubSubFixture()
    let payload = String(repeating: "x", count: 1 << 20)
    var clients: [RedisSocket] = []
    for number in 0..<12 {
      let client = try await fixture.connect(version: 2 + number % 2)
      _ = try await client.call(number < 6 ? "subscribe a" : "psubscribe a*", lines: 6)
      clients.append(client)
    }
    // Waiting for each message keeps the node's replies within the size of a frame.
    let observer = try await fixture.connect()
    _ = try await observer.call("subscribe done", lines: 6)
    for _ in 0..<10 {
      await fixture.node.publish(Bytes(payload), to: "a")
      await fixture.node.publish("", to: "done")
      _ = try await observer.call(lines: 7)
    }
    #expect(fixture.budget.closedConnections == 0 && fixture.budget.usedBytes < 12 << 20)
    try await clients[7].write("QUIT\r\n")
    let message = ">4\r\n$8\r\npmessage\r\n$2\r\na*\r\n$1\r\na\r\n$1048576\r\n\(payload)\r\n"
    let isComplete =
      try await clients[7].readToEnd() == String(repeating: message, count: 10) + "+OK\r\n"
    #expect(isComplete)
  }
}
