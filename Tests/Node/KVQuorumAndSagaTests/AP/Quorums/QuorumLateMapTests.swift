import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVNodeCore

/// A replica holds records of ap keyspaces that its node has not heard of: the map comes by the
/// meta group, which ap keyspaces do not wait for.
@Suite struct QuorumLateMapTests {
  private static let keys = (0..<100).map { Bytes("key-\($0)") }

  /// Whether a replica has a record of the key, whatever its node knows of keyspaces.
  private static func holds(
    _ cluster: TestCluster, _ keyspace: KeyspaceID, _ key: Bytes, at node: Int
  ) throws -> Bool {
    let partition = try #require(cluster.group(of: key).partition)
    let row = StateKey(partition).record(keyspace, key)
    return try cluster.nodes[node].machines.store.makeView().get(row) != nil
  }

  /// The driver of the rounds was away while a keyspace was made and written, and is back without
  /// the new map and without what it was owed. The others have forgotten which keys changed.
  private static func lateDriver() throws -> (
    TestCluster, carts: KeyspaceID, late: KeyspaceID, driver: Int
  ) {
    let (cluster, carts) = try QuorumTests.cluster(partitions: 1, recentKeys: 16)
    let set = try #require(cluster.nodes[0].map.replicaSet(of: GroupID(partition: PartitionID(0))))
    let driver = Int(set.voters[0].node.rawValue) - 1
    let other = (driver + 1) % 3
    try cluster.setDown(driver)
    try cluster.run(milliseconds: 2000)
    let late = try QuorumTests.keyspace(cluster, "late", APSettings(), seenBy: other)
    for key in keys {
      _ = try QuorumTests.receipt(
        try QuorumTests.put(cluster, late, "value", at: other, .quorum, key: key))
    }
    cluster.milliseconds += ReplicaLimits().hintAgeMilliseconds
    try cluster.run(milliseconds: 3000)
    cluster.nodes[driver].holdsApplies = true
    try cluster.setUp(driver)
    return (cluster, carts, late, driver)
  }

  @Test(.fullOnly) func aRoundComparesKeyspacesThatItsDriverHasNotHeardOf() throws {
    let (cluster, _, late, driver) = try Self.lateDriver()
    try cluster.run(milliseconds: 20_000)
    #expect(!cluster.nodes[driver].map.keyspaces.contains { $0.id == late })
    let missing = try Self.keys.filter { try !Self.holds(cluster, late, $0, at: driver) }
    #expect(missing.isEmpty, "\(missing.count) records")
    // The stable time has risen beyond them.
    let report = cluster.nodes[driver].core.report(now: cluster.now).apReport
    #expect(report.stableLagMilliseconds < 10_000 && report.alarms == 0)
  }

  /// One replica has its records from the others before its node hears that there ever was such a
  /// keyspace, and by then the others have dropped it.
  @Test(.fullOnly) func aKeyspaceThatSomeHaveDroppedHoldsUpNoRound() throws {
    let (cluster, carts, late, driver) = try Self.lateDriver()
    try cluster.run(milliseconds: 20_000)
    let meta = try #require(cluster.leader(of: .meta, seenBy: (driver + 1) % 3))
    _ = try cluster.ask(
      meta, cluster.mutation(.meta(.dropKeyspace(name: "late"))), timeout: 2000)
    try cluster.run(milliseconds: 10_000)
    for node in 0..<3 where node != driver {
      #expect(try !Self.holds(cluster, late, Self.keys[0], at: node))
    }
    #expect(try Self.holds(cluster, late, Self.keys[0], at: driver))
    // More than is remembered: a round compares all again. What one replica has dropped and another
    // one has not is no damage.
    for key in Self.keys {
      _ = try QuorumTests.receipt(
        try QuorumTests.put(cluster, carts, "value", at: driver, .all, key: key))
    }
    try cluster.run(milliseconds: 10_000)
    let report = cluster.nodes[driver].core.report(now: cluster.now).apReport
    #expect(report.stableLagMilliseconds < 10_000)
    #expect(cluster.nodes[driver].errors.isEmpty)
    // Once it has the map, the next start leaves nothing of it.
    for _ in 0..<2 {
      try cluster.restart(driver)
      try cluster.run(milliseconds: 5000)
    }
    #expect(cluster.nodes[driver].map.dropped.contains(late))
    #expect(try !Self.holds(cluster, late, Self.keys[0], at: driver))
  }

  /// It answers updates before they are durable, and nobody waits for what it writes.
  @Test func aNodeThatHasHeardOfNoKeyspaceWritesWhatItHasAcknowledged() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 1500)
    let meta = try #require(cluster.leader(of: .meta))
    let late = (meta + 1) % 3
    cluster.nodes[late].holdsApplies = true
    let notes = try QuorumTests.keyspace(
      cluster, "notes", APSettings(isPeriodic: true), seenBy: meta)
    _ = try QuorumTests.receipt(
      try QuorumTests.put(cluster, notes, "value", at: meta, .all, key: Self.keys[0]))
    try cluster.run(milliseconds: 20)
    #expect(cluster.nodes[late].map.keyspace(notes) == nil)
    #expect(try Self.holds(cluster, notes, Self.keys[0], at: late))
  }
}
