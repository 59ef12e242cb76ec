import Foundation
import KVAccess
import TestSupport
import Testing

@Suite(.ownProcess) struct RedisConnectionTests {
  @Test func infoReportsFailedPutBacks() async throws {
    let client = try RedisFixture().connect()
    try await client.write("INFO stats\r\nQUIT\r\n")
    #expect(try await client.readToEnd().contains("failed_put_backs:0"))
  }

  @Test func repliesKeepTheOrderOfRequestsAcrossCallsToTheStore() async throws {
    let client = try RedisFixture().connect()
    let replies = try await client.call("GET a", "SET a b", "PING", "GET", "DBSIZE", "SELECT 1")
    #expect(replies.map(\.first) == ["-", "-", "+", "-", "-", "+"])
    #expect(replies[3] == "-ERR wrong number of arguments for 'get' command")
  }

  @Test func aOneShotClientGetsItsReplies() async throws {
    let client = try RedisFixture().connect()
    try await client.write("GET a\r\n" + String(repeating: "PING\r\n", count: 1000))
    client.endInput()
    #expect(try await client.readToEnd().components(separatedBy: "+PONG").count == 1001)
  }

  @Test func helloSwitchesTheProtocolAndResetRestoresIt() async throws {
    let client = try RedisFixture().connect()
    #expect(try await client.call("HELLO 4") == ["-NOPROTO unsupported protocol version"])
    #expect(try await client.call("HELLO 3 SETNAME worker", lines: 26).first == "%7")
    #expect(try await client.call("CLIENT GETNAME", lines: 2) == ["$6", "worker"])
    #expect(try await client.call("CLIENT SETNAME ''", "CLIENT GETNAME") == ["+OK", "_"])
    #expect(try await client.call("RESET", "CLIENT GETNAME") == ["+RESET", "$-1"])
  }

  @Test(arguments: ["NOSUCH", "GET", "SELECT 1", "FLUSHALL", "MULTI", "AUTH token"])
  func aRefusedCommandAbortsTheTransaction(command: String) async throws {
    let client = try RedisFixture().connect()
    let replies = try await client.call("MULTI", command, "SET a b", "EXEC", "EXEC")
    #expect(replies[1].hasPrefix("-ERR "))
    #expect(
      replies[2...] == [
        "+QUEUED", "-EXECABORT Transaction discarded because of previous errors.",
        "-ERR EXEC without MULTI",
      ])
  }

  @Test func theServerDescribesItself() async throws {
    let client = try RedisFixture().connect()
    #expect(
      try await client.call("CONFIG GET DATA*", lines: 5) == ["*2", "$9", "databases", "$2", "16"])
    #expect(
      try await client.call("COMMAND GETKEYS MSET a 1 b 2", lines: 5) == [
        "*2", "$1", "a", "$1", "b",
      ])
    #expect(try await client.call("INFO cluster", lines: 4)[2] == "cluster_enabled:0")
  }

  @Test func clientListDescribesTheConnectionsOfAllLoops() async throws {
    let fixture = try RedisFixture(loops: 2)
    let clients = try (0..<3).map { _ in try fixture.connect() }
    _ = try await clients[0].call("SELECT 2", "MULTI", "SET a b")
    _ = try await clients[1].call("SUBSCRIBE +switch-master", "CLIENT 'x user=admin'", lines: 7)
    let lines = try await clients[2].call("CLIENT LIST", lines: 5)[1...3]
    let expected = [
      "flags=x db=2 multi=1 cmd=set", "flags=P sub=1 psub=0 multi=-1 cmd=client",
      "flags=N cmd=client|list laddr=\(fixture.address)",
    ]
    let found = lines.map { Set($0.split(separator: " ")) }
    for text in expected {
      #expect(found.contains { $0.isSuperset(of: text.split(separator: " ")) }, "\(lines)")
    }
    #expect(found.allSatisfy { $0.count == 28 })
    withExtendedLifetime(clients) {}
  }

  @Test(arguments: ["POST / HTTP/1.1", "host: example"])
  func anHTTPRequestRunsNoCommand(line: String) async throws {
    let client = try RedisFixture().connect()
    #expect(try await client.call(line, "PING") == [])
  }

  @Test func plaintextIsRefusedIfTLSIsRequired() async throws {
    let client = try RedisFixture(requiresTLS: true).connect()
    #expect(try await client.call("PING", "PING") == ["-ERR this port requires TLS"])
  }
}

@Suite(.ownProcess) struct RedisAuthenticationTests {
  private let required = "-NOAUTH Authentication required."

  @Test func commandsNeedATokenOfTheNamedUser() async throws {
    let fixture = try RedisFixture()
    fixture.setUsers(["ann", "bob"])
    let client = try fixture.connect()
    for command in ["PING", "GET a", "INFO", "MULTI", "COMMAND", "HELLO 3", "DBSIZE"] {
      #expect(try await client.call(command) == [required])
    }
    for command in ["AUTH wrong", "AUTH ''", "AUTH bob ann-token", "HELLO 3 AUTH ann wrong"] {
      let replies = try await client.call(command, "PING")
      #expect(replies[0].hasPrefix("-WRONGPASS ") && replies[1] == required)
    }
    for command in ["AUTH ann-token", "AUTH default ann-token", "AUTH ann ann-token"] {
      #expect(
        try await client.call(command, "PING", "RESET", "PING") == [
          "+OK", "+PONG", "+RESET", required,
        ])
    }
  }

  @Test func anOpenPortAcceptsOnlyExistingTokens() async throws {
    let fixture = try RedisFixture()
    fixture.setUsers(["ann"], .off)
    let client = try fixture.connect()
    for command in ["AUTH wrong", "AUTH ''", "AUTH default wrong", "HELLO 3 AUTH ann wrong"] {
      let replies = try await client.call(command, "PING")
      #expect(replies[0].hasPrefix("-WRONGPASS authentication is off") && replies[1] == "+PONG")
    }
    #expect(try await client.call("AUTH bob ann-token")[0].hasPrefix("-WRONGPASS "))
    #expect(try await client.call("AUTH ann ann-token") == ["+OK"])
  }

  @Test func anOpenConnectionFollowsChangesOfTheUsers() async throws {
    let fixture = try RedisFixture()
    fixture.setUsers(["ann"], .off)
    let prepared = try fixture.connect()
    let anonymous = try fixture.connect()
    #expect(try await prepared.call("AUTH ann-token") == ["+OK"])
    #expect(try await anonymous.call("PING") == ["+PONG"])
    fixture.setUsers(["ann"], .pending)
    let long = "*11\r\n$4\r\nMGET"
    #expect(try await fixture.connect().call(long)[0].hasPrefix("-LOADING "))
    #expect(try await prepared.call("PING")[0].hasPrefix("-LOADING "))
    fixture.setUsers(["ann"])
    #expect(try await prepared.call("PING") == ["+PONG"])
    #expect(try await anonymous.call("PING") == [required])
    fixture.setUsers([])
    #expect(try await prepared.call("PING")[0].hasPrefix("-NOAUTH "))
  }

  @Test func aUserListsOnlyItsOwnConnections() async throws {
    let fixture = try RedisFixture()
    fixture.setUsers(["ann", "bob"])
    let ann = try fixture.connect()
    let bob = try fixture.connect()
    _ = try await bob.call("AUTH bob-token")
    try await ann.write("AUTH ann-token\r\nCLIENT LIST\r\nQUIT\r\n")
    let list = try await ann.readToEnd()
    #expect(list.contains("user=ann") && !list.contains("user=bob"))
    #expect(try await bob.call("PING") == ["+PONG"])
  }
}
