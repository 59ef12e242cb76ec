import KVBase
import KVCommand
import KVDriver
import KVNodeContract
import KVNodeCore
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVQuorumAndSagaTests

@Suite struct DriverTests {
  private let client = ConnectionID(1)

  /// Returns a single node that stores the key "k" and whose client has stopped reading replies.
  private func congestedCluster() throws -> (TestCluster, TestNode) {
    let cluster = try TestCluster(nodes: 1, partitions: 1)
    try cluster.run(milliseconds: 3_000)
    cluster.nodes[0].congested = [client]
    let reply = try cluster.roundTrip(0, cluster.put("k", "v"), timeout: 200)
    guard case .applied? = reply else { throw TestCluster.TestFailure("\(reply as Any)") }
    return (cluster, cluster.nodes[0])
  }

  @Test func aCongestedClientGetsItsReadsOnceItHasDrained() throws {
    let (cluster, node) = try congestedCluster()
    let stream = cluster.nextStream
    #expect(try cluster.roundTrip(0, cluster.get("k"), timeout: 200) == nil)
    node.congested = []
    node.driver.drained(client)
    try node.endTurn(cluster.now)
    guard case .read? = node.replies.first(where: { $0.stream == stream })?.reply else {
      Issue.record("the read was not answered: \(node.replies)")
      return
    }
    #expect(!node.driver.hasReads)
  }

  @Test func deferredReadsDoNotResumeDuringAnIngestion() throws {
    let (cluster, node) = try congestedCluster()
    #expect(try cluster.roundTrip(0, cluster.get("k"), timeout: 200) == nil)
    node.machines.store.isIngesting = true
    node.congested = []
    node.driver.drained(client)
    try cluster.run(milliseconds: 200)
    #expect(node.driver.hasReads)
    node.machines.store.isIngesting = false
    try cluster.run(milliseconds: 200)
    #expect(!node.driver.hasReads)
  }

  @Test func aClientThatNeverReadsIsDisconnectedAndItsReadsAreReleased() throws {
    let (cluster, node) = try congestedCluster()
    #expect(try cluster.roundTrip(0, cluster.get("k"), timeout: 200) == nil)
    node.congested = []
    try cluster.run(milliseconds: 29_000)
    #expect(node.driver.hasReads)
    try cluster.run(milliseconds: 2_500)
    #expect(!node.driver.hasReads)
  }

  @Test(.fullOnly) func aPeerThatNeverReadsIsDisconnected() throws {
    let cluster = try TestCluster(nodes: 2, partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let ends = cluster.transports.ends(of: 0)
    try #require(!ends.isEmpty)
    cluster.nodes[0].congested = ends.map(\.connection)
    try cluster.run(milliseconds: 29_000)
    #expect(cluster.transports.ends(of: 0) == ends)
    try cluster.run(milliseconds: 3_000)
    #expect(cluster.transports.ends(of: 0) != ends)
  }

  /// After a failed write the state in memory is ahead of the store, so no read may be served.
  @Test func nothingIsExecutedAfterAStorageError() throws {
    let cluster = try TestCluster(nodes: 1, partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let node = cluster.nodes[0]
    node.machines.store.fail(with: .damaged("a bad block"))
    #expect(throws: StorageError.damaged("a bad block")) {
      try cluster.roundTrip(0, cluster.put("k", "v"), timeout: 200)
    }
    #expect(node.driver.hasStopped)
    #expect(try cluster.roundTrip(0, cluster.get("k", .stale), timeout: 200) == nil)
    #expect(node.replies.isEmpty)
  }
}
