import KVBase
import KVNodeContract
import KVWire
import Testing

@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Node 2 decides whether the Redis port of node 1 has failed.
@Suite struct PeerFailuresTests {
  private let cluster: TestCluster

  private static func port(_ node: UInt32) -> RedisAddress {
    RedisAddress(keyspace: "redis", host: "n\(node)", port: 1)
  }

  init() throws {
    cluster = try TestCluster(partitions: 1) {
      $0.redis = Self.port($0.node.rawValue)
      // Gossip then uses the links.
      $0.security.mode = .accept
    }
    try cluster.run(milliseconds: 2_000)
    try #require(nodes?.serving(at: Self.port(1)) != nil)
  }

  private var nodes: RedisNodes? {
    cluster.nodes[1].core.redisNodes(own: Self.port(2), now: cluster.now.instant)
  }

  private func reportsFailure(within milliseconds: UInt64) throws -> Bool {
    for _ in 0..<milliseconds / 20 {
      try cluster.run(milliseconds: 20)
      if let nodes, nodes.serving(at: Self.port(1)) == nil { return true }
    }
    return false
  }

  @Test func anIsolatedNodeReportsNoFailure() throws {
    cluster.loses = { from, to, _ in from == 1 || to == 1 }
    #expect(try !reportsFailure(within: 4_000) && nodes == nil)
    cluster.loses = { _, _, _ in false }
    #expect(try !reportsFailure(within: 4_000) && nodes != nil)
  }

  @Test func aBrokenLinkIsNoFailure() throws {
    try cluster.cutDial(0, 1)
    try cluster.cutDial(1, 0)
    #expect(try !reportsFailure(within: 4_000) && nodes != nil)
  }

  @Test func theMajorityConfirmsADeadNode() throws {
    try cluster.setDown(0)
    #expect(try reportsFailure(within: 600))
  }

  @Test func theMajorityConfirmsASilentNodeBeforeItsLinksEnd() throws {
    cluster.loses = { from, to, _ in from == 0 || to == 0 }
    #expect(try reportsFailure(within: 2_000))
  }
}
