import KVAccess
import TestSupport
import Testing

/// A client subscribes again only on a new connection, so a temporary refusal must close it.
@Suite(.ownProcess) struct RefusedSubscriptionTests {
  private let fixture: RedisFixture

  init() throws { fixture = try RedisFixture() }

  /// The codes of the replies to `command` and to a `PING` that follows it.
  private func codes(_ command: String, on client: RedisSocket) async throws -> [Substring] {
    try await client.call(command, "PING").map { $0.prefix { $0 != " " } }
  }

  @Test(arguments: ["SUBSCRIBE a", "PSUBSCRIBE a*", "SUBSCRIBE +switch-master"])
  func aStartingNodeClosesTheConnection(command: String) async throws {
    fixture.setUsers([], .pending)
    #expect(try await codes(command, on: fixture.connect()) == ["-LOADING"])
  }

  @Test(arguments: ["SUBSCRIBE a", "PSUBSCRIBE a*"])
  func anUnavailableClusterClosesTheConnection(command: String) async throws {
    // A socket that does not listen refuses connections.
    let deaf = try LoopbackSocket(backlog: nil)
    defer { deaf.close() }
    let port = try RedisFixture(endpoints: ["127.0.0.1:\(deaf.port)"])
    #expect(try await codes(command, on: port.connect()) == ["-TRYAGAIN"])
  }

  @Test func anAuthenticationThatCameTooEarlyClosesTheConnection() async throws {
    fixture.setUsers(["ann"], .pending)
    let client = try fixture.connect()
    #expect(try await client.call("AUTH ann-token")[0].hasPrefix("-LOADING"))
    fixture.setUsers(["ann"])
    #expect(try await codes("SUBSCRIBE a", on: client) == ["-NOAUTH"])
  }

  @Test func aPermanentRefusalKeepsTheConnection() async throws {
    #expect(try await codes("SSUBSCRIBE a", on: fixture.connect()) == ["-ERR", "+PONG"])
    fixture.setUsers(["ann"])
    #expect(try await codes("SUBSCRIBE a", on: fixture.connect()) == ["-NOAUTH", "-NOAUTH"])
  }

  @Test func theLimitClosesOnlyAConnectionWithoutSubscriptions() async throws {
    let pubSub = try PubSubFixture()
    let patterns: [String] = (0..<40).map { "\($0)" + String(repeating: "p", count: 1000) }
    let command: String = "PSUBSCRIBE " + patterns.joined(separator: " ")
    #expect(try await codes(command, on: pubSub.connect()) == ["-ERR"])
    let subscribed = try await pubSub.connect()
    _ = try await subscribed.call("SUBSCRIBE a", lines: 6)
    #expect(try await codes(command, on: subscribed) == ["-ERR", "*2"])
  }
}
