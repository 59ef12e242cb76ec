import KVBase
import KVCommand
import KVLeaderless
import KVLog
import KVMoves
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVAPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// A record that exceeds a message is sent and logged in fragments.
@Suite struct OversizedRecordTests {
  private static let partition = PartitionID(0)

  private func versions(_ node: TestNode, _ keyspace: KeyspaceID) throws -> [Version] {
    let query = APQuery.record(KeyName(keyspace, TestCluster.apKey), .siblings)
    guard
      case .record(let record)? = try node.quorums.read(Self.partition, query, tier: .all)?.result
    else { return [] }
    return record.live.map(\.version)
  }

  @Test(.fullOnly) func anOversizedRecordBlocksNeitherRoundsNorMovesAndSurvivesACrash() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(
      APSettings(conflict: .siblings), nodes: 4, partitions: 1
    ) { $0.flushBytes = 1 << 30 }
    var holders: [Int] {
      cluster.nodes[0].core.map.replicaSets[1].nodes.map { Int($0.rawValue) - 1 }
    }
    let old = holders
    let live = (1...5).map { number in
      let time = HybridTime(milliseconds: cluster.now.wallMilliseconds + UInt64(number))
      return VersionedValue(
        Version(time: time, replica: ReplicaID(node: NodeID(9))),
        Bytes([UInt8](repeating: UInt8(number), count: Limits.valueBytes)))
    }
    var batch = MemoryBatch()
    batch.put(
      key: StateKey(Self.partition).record(carts, TestCluster.apKey), header: Bytes(),
      value: APRecord(.siblings, live: live, seen: SeenVersions(live.map(\.version))).encoded)
    try cluster.nodes[old[1]].machines.store.write(&batch)
    try cluster.run(milliseconds: 10)
    let added = try TestCluster.receipt(try cluster.apPut(carts, "6", at: old[0], .all))
    let all = live.map(\.version) + [added.version]

    try cluster.run(milliseconds: 5000)
    for at in old { #expect(try versions(cluster.nodes[at], carts) == all) }
    try cluster.restart(old[2], losingPower: true)
    #expect(try versions(cluster.nodes[old[2]], carts) == all)

    try cluster.run(milliseconds: 3000)
    let leaver = cluster.nodes[old[1]].configuration.node
    let meta = try #require(cluster.leader(of: .meta))
    _ = try cluster.roundTrip(meta, cluster.mutation(.meta(.removeMember(leaver))), timeout: 500)
    for _ in 0..<2000 where holders == old { try cluster.run(milliseconds: 10) }
    #expect(!holders.contains(old[1]))
    for at in holders { #expect(try versions(cluster.nodes[at], carts) == all) }
    #expect(cluster.largestFrame <= Frame.payloadLimit)
    #expect(cluster.nodes.allSatisfy { $0.errors.isEmpty })
  }

  /// The write that completes one record can hold the first fragments of the next.
  @Test func theLogKeepsFragmentsUntilTheirRecordIsApplied() {
    var log = APLog(APStatus(partition: Self.partition))
    var batch = LogBatch()
    log.append(.version(.second))
    log.flush(into: &batch, fragmentBytes: 20)
    log.append(.fence(HybridTime(1)))
    log.append(.fence(HybridTime(2)))
    log.flush(into: &batch, fragmentBytes: 20)
    #expect(batch.records.count == 3)
    _ = log.persisted(1)
    #expect(log.releasableEnd(durableTo: LogPosition(200)) == LogPosition(0))
    _ = log.persisted(2)
    #expect(log.releasableEnd(durableTo: LogPosition(300)) == LogPosition(300))
  }
}
