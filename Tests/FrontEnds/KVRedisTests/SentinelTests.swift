import Foundation
import KVAccess
import KVBase
import KVCommand
import KVLoop
import KVNodeContract
import KVWire
import TestSupport
import Testing

/// Four nodes as node 1 sees them. Node 2 leads the meta group. Database 0 is on the nodes 4 and 3.
private struct FourNodes {
  var map = ClusterMap.empty
  var leader: UInt32 = 3
  var peers = [2, 3, 4].map { FourNodes.node($0) }

  init() {
    map.members = (1...4).map { MemberRecord(node: NodeID($0), directoryID: 1, address: "") }
    let voters: [[UInt32]] = [[1, 2, 3], [4, 3]]
    map.replicaSets = voters.map {
      ReplicaSet(epoch: Epoch(1), voters: $0.map { ReplicaID(node: NodeID($0)) })
    }
    map.keyspaces = [KeyspaceDescriptor(id: KeyspaceID(2), name: "redis", mode: .cp)]
    map.keyspaces[0].pinnedPartition = PartitionID(0)
  }

  static func node(_ id: UInt32, keyspace: String = "redis") -> RedisNodes.Node {
    .init(NodeID(id), at: RedisAddress(keyspace: keyspace, host: "n\(id)", port: 9401))
  }

  static func nodes(_ change: (inout FourNodes) -> Void = { _ in }) -> RedisNodes {
    var state = FourNodes()
    change(&state)
    let view = ClusterView(map: state.map, leaders: [NodeID(2), NodeID(state.leader)])
    return RedisNodes(own: node(1), peers: state.peers, view: view)
  }
}

@Suite struct SentinelChoiceTests {
  private func choice(_ change: (inout FourNodes) -> Void) -> UInt32 {
    FourNodes.nodes(change).chosen.id.rawValue
  }

  @Test func theLeaderIsChosenIfItServesTheDatabase() {
    #expect(choice { _ in } == 3)
    #expect(choice { $0.peers[1].isSuspect = true } == 3)
    #expect(choice { $0.peers[1].isConnected = false } == 4)
    #expect(choice { $0.peers[1] = FourNodes.node(3, keyspace: "other") } == 4)
    #expect(choice { $0.map.members[2].state = .drained } == 4)
    #expect(choice { $0.peers = [] } == 1)
  }

  @Test func withoutALeaderTheMapDecides() {
    #expect(choice { $0.map.keyspaces = [] } == 2)
    #expect(choice { $0.leader = 0 } == 4)
    let afterSuspicion = choice {
      $0.leader = 0
      $0.peers[2].isSuspect = true
    }
    #expect(afterSuspicion == 3)
  }
}

@Suite(.ownProcess) struct SentinelTests {
  private let fixture: RedisFixture
  private let query = "SENTINEL GET-MASTER-ADDR-BY-NAME main"

  init() throws {
    fixture = try RedisFixture()
    fixture.nodes.withLock { $0 = FourNodes.nodes { $0.peers[0].isConnected = false } }
  }

  private func elect(_ leader: UInt32, after failed: Int? = nil) {
    let nodes = FourNodes.nodes {
      $0.leader = leader
      if let failed { $0.peers[failed - 2].isConnected = false }
    }
    fixture.nodes.withLock { $0 = nodes }
  }

  /// The replies on one line, without the lengths of their strings.
  private func replies(_ commands: String...) async throws -> String {
    let client = try fixture.connect()
    try await client.write((commands + ["QUIT", ""]).joined(separator: "\r\n"))
    let lines = try await client.readToEnd().components(separatedBy: "\r\n")
    return lines.dropLast(2).filter { !$0.hasPrefix("$") }.joined(separator: " ")
  }

  @Test func queriesDescribeTheMasterAndTheOtherNodes() async throws {
    #expect(try await replies(query) == "*2 n3 9401")
    #expect(try await replies("SENTINEL get-primary-addr-by-name main") == "*2 n3 9401")
    #expect(try await replies("SENTINEL MASTERS").hasPrefix("*1 *16 name main ip n3 port 9401 "))
    #expect(try await replies("HELLO 3", "SENTINEL MASTER main").contains("%8 name main ip n3"))
    #expect(try await replies("SENTINEL SLAVES main", "SENTINEL REPLICAS main") == "*0 *0")
    let others = try await replies("SENTINEL SENTINELS main")
    #expect(others.hasPrefix("*3 ") && others.contains("02 flags s_down,sentinel,disconnected"))
    #expect(try await replies("MULTI", "ROLE", "EXEC") == "+OK +QUEUED *1 *3 master :0 *0")
  }

  @Test(arguments: [("[::1]:7401", "::1"), ("", "127.0.0.1")])
  func aPortOnAllInterfacesGetsAHost(member: String, host: String) async throws {
    var map = FourNodes().map
    map.members[0].address = member
    let own = RedisNodes.Node(NodeID(1), at: RedisAddress(keyspace: "redis", host: "", port: 1))
    let nodes = RedisNodes(own: own, peers: [], view: ClusterView(map: map, leaders: []))
    fixture.nodes.withLock { $0 = nodes }
    #expect(try await replies(query) == "*2 \(host) 1")
  }

  @Test func invalidQueriesAreRefused() async throws {
    #expect(try await replies(query + "2") == "*-1")
    #expect(try await replies("SENTINEL MASTER x") == "-ERR No such master with that name")
    #expect(try await replies("SENTINEL MASTER").hasPrefix("-ERR wrong number of arguments"))
    #expect(try await replies("SENTINEL FAILOVER main").hasPrefix("-ERR unknown subcommand"))
    fixture.setUsers(["ann"])
    for command in [query, "ROLE", "SUBSCRIBE +switch-master"] {
      #expect(try await replies(command).hasPrefix("-NOAUTH"))
    }
  }

  @Test func aNodeThatCannotChooseClosesTheConnection() async throws {
    fixture.setUsers([], .pending)
    #expect(try await fixture.connect().call(query) == [])
    fixture.setUsers([], .off)
    fixture.nodes.withLock { $0 = nil }
    #expect(try await fixture.connect().call("PING", query, "PING") == ["+PONG"])
  }

  @Test func aClientThatHasCheckedTheRoleIsDisconnectedInsteadOfRefused() async throws {
    let client = try fixture.connect()
    _ = try await client.call("ROLE", lines: 5)
    fixture.setUsers([], .pending)
    #expect(try await client.call("GET k") == [])
  }

  @Test func aSubscriberLearnsOfEveryChangeSinceItsQuery() async throws {
    let client = try fixture.connect()
    _ = try await client.call(query, lines: 5)
    elect(4, after: 3)
    #expect(try await client.call("SUBSCRIBE +switch-master +sdown", lines: 12).last == ":2")
    #expect(try await client.call(lines: 7).last == "main n3 9401 n4 9401")
    elect(3, after: 4)
    #expect(try await client.call(lines: 7).last == "main n4 9401 n3 9401")
    #expect(try await client.call("UNSUBSCRIBE", "PING", lines: 13).suffix(2) == [":0", "+PONG"])
  }

  @Test func aSubscriberNeedsAValidTokenButNoGrant() async throws {
    fixture.setUsers(["ann"])
    let client = try fixture.connect()
    let lines = try await client.call("AUTH ann-token", "SUBSCRIBE +switch-master", lines: 7)
    #expect(lines.last == ":1")
    fixture.setUsers([])
    elect(4, after: 3)
    #expect(try await client.readToEnd() == "")
  }

  /// Jedis asks every node, and follows the last reply.
  @Test func theFailureOfALaterChoiceIsAnnouncedToo() async throws {
    let client = try fixture.connect()
    _ = try await client.call("SUBSCRIBE +switch-master", lines: 6)
    elect(4)
    try await Task.sleep(for: .milliseconds(500))
    elect(3, after: 4)
    #expect(try await client.call(lines: 7).last == "main n4 9401 n3 9401")
  }

  /// go-redis repeats its query on another connection, and closes its pool if the reply differs.
  @Test func aSubscribersMachineKeepsAMasterThatServes() async throws {
    let client = try fixture.connect()
    _ = try await client.call("SUBSCRIBE +switch-master", lines: 6)
    elect(4)
    try await Task.sleep(for: .milliseconds(300))
    #expect(try await replies(query) == "*2 n3 9401")
    #expect(try await client.call("PING", lines: 5)[2] == "pong")
    _ = try await client.call("UNSUBSCRIBE", lines: 6)
    try await Task.sleep(for: .milliseconds(300))
    #expect(try await replies(query) == "*2 n4 9401")
  }
}
