import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVNodeCore

/// A dropped ap keyspace leaves no data on any node, however late that node learns of the drop.
@Suite struct QuorumDropTests {
  private static func drop(_ cluster: TestCluster, _ name: String = "carts") throws {
    let meta = try #require(cluster.leader(of: .meta))
    let reply = try cluster.roundTrip(
      meta, cluster.mutation(.meta(.dropKeyspace(name: name))), timeout: 2000)
    guard case .applied(.keyspace, _)? = reply else {
      throw TestCluster.TestFailure("\(String(describing: reply))")
    }
  }

  private static func holdsAny(
    _ cluster: TestCluster, _ keyspace: KeyspaceID, at node: Int
  ) throws -> Bool {
    let partition = try #require(cluster.group(of: TestCluster.apKey).partition)
    let rows = StateKey(partition).records(of: keyspace)
    var isAny = false
    try cluster.nodes[node].machines.store.makeView()
      .scan(from: rows.from, to: rows.to, descending: false) { _, _ in
        isAny = true
        return false
      }
    return isAny
  }

  /// One node is down during the drop. Its own log and its peers' hints still have earlier writes.
  @Test func aDroppedKeyspaceIsAlsoDeletedOnANodeThatWasDown() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "old", at: 0, .all))
    let away = try #require((0..<3).last { $0 != cluster.leader(of: .meta) })
    let others = (0..<3).filter { $0 != away }
    try cluster.setDown(away)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "new", at: others[0], .quorum))
    try Self.drop(cluster)
    try cluster.run(milliseconds: 500)
    for node in others { #expect(try !Self.holdsAny(cluster, carts, at: node)) }
    #expect(try Self.holdsAny(cluster, carts, at: away))
    try cluster.setUp(away)
    try cluster.run(milliseconds: 5000)
    for node in 0..<3 { #expect(try !Self.holdsAny(cluster, carts, at: node), "n\(node + 1)") }
    #expect(cluster.nodes.allSatisfy { $0.errors.isEmpty && $0.fatal == nil })
  }

  /// The node's map records the drop, but the log of its ap replica does not.
  @Test func aNodeThatCrashesBeforeItDropsAKeyspaceDropsItAtStartup() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "old", at: 0, .all))
    let at = try #require((0..<3).last { $0 != cluster.leader(of: .meta) })
    // Restoring the record below simulates the loss of the log entry that dropped it.
    let partition = try #require(cluster.group(of: TestCluster.apKey).partition)
    let row = StateKey(partition).record(carts, TestCluster.apKey)
    let record = try #require(try cluster.nodes[at].machines.store.makeView().get(row))
    try Self.drop(cluster)
    try cluster.run(milliseconds: 500)
    #expect(try !Self.holdsAny(cluster, carts, at: at))
    var batch = MemoryBatch()
    batch.put(key: row, header: Bytes(), value: record)
    batch.delete(key: StateKey(partition).meta(.droppedKeyspaces))
    try cluster.nodes[at].machines.store.write(&batch)
    try cluster.restart(at)
    try cluster.run(milliseconds: 500)
    #expect(try !Self.holdsAny(cluster, carts, at: at))
  }

  /// The node learns of the keyspace's creation and of its drop at the same time.
  @Test func aKeyspaceCreatedAndDroppedBetweenTwoMapsIsDeleted() throws {
    let (cluster, _) = try TestCluster.withAPKeyspace()
    let meta = try #require(cluster.leader(of: .meta))
    let late = (meta + 1) % 3
    let node = cluster.nodes[late]
    node.holdsApplies = true
    // The changes after this first one are applied in a single batch.
    _ = try cluster.createAPKeyspace("first", APSettings(), seenBy: meta)
    let short = try cluster.createAPKeyspace("short", APSettings(), seenBy: meta)
    _ = try TestCluster.receipt(try cluster.apPut(short, "value", at: meta, .all))
    try Self.drop(cluster, "short")
    try cluster.run(milliseconds: 500)
    #expect(try Self.holdsAny(cluster, short, at: late))
    let held = node.heldApplies
    node.heldApplies = []
    node.holdsApplies = false
    try node.feed(.applied(try node.machines.apply(held).map(ApplyReport.entries)), cluster.now)
    try cluster.run(milliseconds: 1000)
    #expect(node.map.dropped.contains(short))
    for node in 0..<3 { #expect(try !Self.holdsAny(cluster, short, at: node), "n\(node + 1)") }
  }

  /// The read is refused promptly. The write was sent, and times out because its updates are lost.
  @Test func requestsToTheLastKeyspaceGetAReplyAfterItIsDropped() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    cluster.loses = { _, _, frame in
      frame.quorumMessages.contains {
        switch $0 {
        case .read, .update: true
        default: false
        }
      }
    }
    let get = Request(
      .read(.get(keyspace: carts, key: TestCluster.apKey)), deadline: .seconds(1),
      consistency: .quorum)
    var put = cluster.mutation(
      .mutate(keyspace: carts, key: TestCluster.apKey, .put(value: "value")))
    put.consistency = .quorum
    put.deadline = .seconds(1)
    let sent = try cluster.send([get, put], at: 0)
    try Self.drop(cluster)
    try cluster.run(milliseconds: 200)
    #expect(cluster.replies(sent, at: 0).map(\.refusal?.reason) == [.unknownKeyspace])
    try cluster.run(milliseconds: 2000)
    let replies = cluster.replies(sent, at: 0)
    #expect(replies.count == 2)
    for reply in replies { _ = try TestCluster.failure(reply) }
  }

  /// Two replicas have dropped a keyspace, and the third needs several steps to scan it. The scrub
  /// must continue with the next keyspace.
  @Test func aScrubContinuesAfterAKeyspaceThatSomeReplicasHaveDropped() throws {
    let partition = PartitionID(0)
    let dropped = KeyspaceID(3)
    let next = KeyspaceID(5)
    let replicas = (1...3).map { ReplicaID(node: NodeID(UInt32($0))) }
    let keys = (0..<5).map { KeyName(dropped, Bytes("\($0)")) } + [KeyName(next, "key")]
    let states = APStates(store: MemoryState())
    let record = APRecord(
      .lastWriteWins,
      live: [VersionedValue(Version(time: HybridTime(5), replica: replicas[2]), "value")])
    let entries = APEntries(
      sequence: 1, entries: [.merge(keys.map { KeyedRecord($0, record) }, stableTime: .zero)])
    _ = try states.apply(
      [APApplyRequest(partition: partition, batches: [entries], end: .zero)], tier: .all)
    let answer = try states.read(
      partition, .digests(ScrubRange(dropped, after: nil, limit: 2)), tier: .all)
    guard case .digests(let sums)? = answer?.result else {
      Issue.record("\(String(describing: answer))")
      return
    }
    #expect(sums.through != nil)
    var driver = ScrubDriver()
    let now = Instant(nanoseconds: 1)
    let command = RepairCommand(keyspace: dropped, after: nil, isDryRun: false)
    _ = driver.begin(1, command, own: replicas[0], replicas, now: now)
    _ = driver.summed(1, sums, by: replicas[2], now: now)
    for replica in replicas[..<2] {
      _ = driver.summed(1, RangeSums([], isDropped: true), by: replica, now: now)
    }
    #expect(driver.isIdle && driver.nextKeyspace == next)
  }
}
