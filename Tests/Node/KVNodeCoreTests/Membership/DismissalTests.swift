import KVBase
import KVCommand
import KVNodeContract
import KVNodeCore
import KVWire
import TestSupport
import Testing

@testable import KVQuorumAndSagaTests

/// A node that stops gracefully notifies its clients first. Otherwise an ap write could hit a
/// closing connection, which leaves its outcome unknown and rules out a retry.
@Suite struct DismissalTests {
  private let client = ConnectionID(1)

  /// Returns a cluster and its last node, which has a client.
  private func cluster() throws -> (TestCluster, TestNode) {
    let cluster = try TestCluster(nodes: 4, partitions: 2)
    try cluster.run(milliseconds: 3000)
    _ = try cluster.roundTrip(3, cluster.get("a"))
    return (cluster, cluster.nodes[3])
  }

  @Test func aRemovedNodeDismissesItsClientsBeforeItExits() throws {
    let (cluster, node) = try cluster()
    let meta = try #require(cluster.leader(of: .meta))
    _ = try cluster.roundTrip(meta, cluster.mutation(.meta(.removeMember(NodeID(4)))), timeout: 500)
    for _ in 0..<2000 where !node.core.hasLeft { try cluster.run(milliseconds: 10) }
    #expect(node.core.hasLeft && node.fatal == nil && node.sentAway.contains(client))

    // Requests in flight still get a reply, but new clients are refused.
    guard case .failed(let failure)? = try cluster.roundTrip(3, cluster.put("a", "1")) else {
      throw TestCluster.TestFailure("not refused")
    }
    #expect(failure.notStarted)
    let late = ConnectionID(2)
    try cluster.greet(3, from: late)
    #expect(node.sentAway.contains(late))
  }

  @Test(.fullOnly) func aNodeThatCannotFinishItsRequestsStillDismissesItsClients() throws {
    let cluster = try TestCluster { $0.defaultMode = .ap }
    try cluster.run(milliseconds: 3000)
    let node = cluster.nodes[0]
    node.isDiskStuck = true
    _ = try cluster.roundTrip(0, cluster.put("a", "1"))
    try node.feed(.shutdown, cluster.now)
    try cluster.run(milliseconds: 4000)
    #expect(!node.sentAway.contains(client))
    try cluster.run(milliseconds: 2000)
    #expect(node.sentAway.contains(client))
  }

  @Test(.fullOnly, arguments: [true, false])
  func aShutdownWaitsUpToASecondForClientsToDisconnect(hangsUp: Bool) throws {
    let (cluster, node) = try cluster()
    try node.feed(.shutdown, cluster.now)
    try cluster.run(milliseconds: 500)
    #expect(node.sentAway.contains(client) && !node.core.isDrained)
    if hangsUp {
      try node.feed(.closed(client, isRefused: false), cluster.now)
    } else {
      try cluster.run(milliseconds: 1000)
    }
    #expect(node.core.isDrained)
  }
}
