import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// Tests hinted handoff. Another replica is down when the hinted one returns, so no anti-entropy
/// round can run and only hints deliver the missed writes.
@Suite struct QuorumHintTests {
  private static func pendingHints(_ cluster: TestCluster) -> UInt64 {
    cluster.nodes[0].core.reports.status(now: cluster.now.instant).apReport.hints.reduce(0) {
      $0 + $1.keys
    }
  }

  @Test func aNodeThatWasDownReceivesItsHints() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "old", at: 0, .all))
    try cluster.setDown(2)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "new", at: 0, .quorum))
    let refused = try TestCluster.failure(try cluster.apPut(carts, "x", at: 0, .all))
    #expect(refused.notStarted && refused.reason == .noQuorum, "\(refused)")
    #expect(refused.remedy == .useLevelQuorum && refused.cause == nil)
    try cluster.setDown(1)
    try cluster.setUp(2)
    try cluster.run(milliseconds: 1000)
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 2, .one)) == ["new"])
    // Hints that the node could not acknowledge before it had dialed back are resent.
    try cluster.run(milliseconds: 5000)
    #expect(Self.pendingHints(cluster) == 0)
  }

  /// The keys are so long that they need several batches.
  @Test func theBatchesOfAPassDoNotWaitForTicks() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(partitions: 1)
    try cluster.setDown(2)
    let puts = (0..<300).map {
      (key: Bytes("\($0)" + String(repeating: "k", count: 4000)), value: Bytes("v"))
    }
    _ = try cluster.sendPuts(carts, puts, at: 0, .quorum)
    try cluster.run(milliseconds: 1000)
    try cluster.setDown(1)
    try cluster.setUp(2)
    var counts: Set<UInt64> = []
    for _ in 0..<600 {
      counts.insert(Self.pendingHints(cluster))
      try cluster.run(milliseconds: 10)
    }
    #expect(counts.subtracting([300]) == [0], "\(counts)")
  }

  /// The hint's record is read and sent before a newer write is durable.
  @Test func aHintIsKeptIfAWriteIsUnappliedWhenItsRecordIsRead() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    try cluster.setDown(1)
    try cluster.setDown(2)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "old", at: 0, .one))
    cluster.nodes[0].isDiskStuck = true
    #expect(try cluster.apPut(carts, "new", at: 0, .one, timeout: 0) == nil)
    // Wait well beyond the time that the nodes need to reconnect.
    try cluster.setUp(2)
    try cluster.run(milliseconds: 5000)
    try cluster.nodes[0].releaseDisk(cluster.now)
    try cluster.run(milliseconds: 5000)
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 0, .one)) == ["new"])
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 2, .one)) == ["new"])
  }

  @Test func aReplicaUnderPressureReceivesItsHintsLater() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "old", at: 0, .all))
    try cluster.setDown(2)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "new", at: 0, .quorum))
    try cluster.setDown(1)
    cluster.nodes[2].isUnderPressure = true
    try cluster.setUp(2)
    try cluster.run(milliseconds: 5000)
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 2, .one)) == ["old"])
    // A quorum read does not wait for the handoff.
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 0, .quorum)) == ["new"])
    _ = try TestCluster.receipt(try cluster.apPut(carts, "newer", at: 0, .one))
    cluster.nodes[2].isUnderPressure = false
    try cluster.run(milliseconds: 3000)
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 2, .one)) == ["newer"])
  }

  /// Otherwise the replica's hints would never be looked up again.
  @Test func aHintLookupIsRetriedIfTheQueryLimitIsReached() throws {
    var random = SeededRandom(seed: 1)
    let now = Now(instant: time(10), wallMilliseconds: 1_700_000_000_000)
    var shared = APSharedState(at: now, random: &random)
    var status = NodeStatus(WorkerBench.configuration)
    status.peers.set(replica.node, ConnectionID(1), isRefusing: false, now: time(0))
    var stored = APStatus(partition: PartitionID(0))
    stored.hints = [backlog]
    let voters = [ReplicaID(node: NodeID(1)), replica]
    let set = try #require(QuorumSet(ReplicaSet(epoch: Epoch(1), voters: voters), own: NodeID(1)))
    var owing = APReplica(stored, in: set, since: .zero, random: &random)
    var outputs = NodeOutputs()
    for _ in 0..<NodeLimits.queries {
      shared.queries.submit(
        .records([]), to: stored.partition, for: .records(round: 1, to: replica), into: &outputs)
    }
    let open = outputs.apReads.map(\.number)
    outputs = NodeOutputs()
    owing.tick(using: &shared, given: status, into: &outputs)
    #expect(outputs.apReads.isEmpty)
    for number in open { _ = shared.queries.finish(number) }
    owing.tick(using: &shared, given: status, into: &outputs)
    #expect(outputs.apReads.count == 1)
  }

  // MARK: One delivery

  private let replica = ReplicaID(node: NodeID(3))
  private let names = ["a", "b"].map { KeyName(KeyspaceID(2), $0) }
  private var backlog: HintBacklog {
    HintBacklog(replica: replica, keys: 2, bytes: 2, since: .zero)
  }

  private func record(_ name: Int, _ milliseconds: UInt64) -> KeyedRecord {
    let version = Version(time: HybridTime(milliseconds: milliseconds), replica: replica)
    return KeyedRecord(
      names[name], APRecord(.lastWriteWins, live: [VersionedValue(version, "value")]))
  }

  private func makeDelivery() -> HintDelivery {
    var random = SeededRandom(seed: 1)
    return HintDelivery(&random)
  }

  private func time(_ milliseconds: UInt64) -> Instant {
    Instant(nanoseconds: 1_000_000_000 + milliseconds * 1_000_000)
  }

  @Test func aKeyWrittenDuringItsDeliveryKeepsItsHint() {
    var delivery = makeDelivery()
    delivery.changed(record(0, 1))
    #expect(delivery.begin([backlog], { _ in false }, delay: .zero, now: time(0)).isEmpty)
    #expect(
      delivery.begin([backlog], { _ in true }, delay: .zero, now: time(0)).map(\.0.replica) == [
        replica
      ])
    #expect(delivery.begin([backlog], { _ in true }, delay: .zero, now: time(10)).isEmpty)
    delivery.changed(record(1, 1))
    let transfer = delivery.send(names, [], to: replica, now: time(20))
    #expect(delivery.delivered(transfer + 1, to: replica).isEmpty)
    #expect(delivery.delivered(transfer, to: replica) == [names[0]])
    #expect(delivery.delivered(transfer, to: replica).isEmpty && !delivery.isDelivering)
    // The next delivery starts immediately, and is not affected by the earlier write.
    #expect(
      delivery.begin([backlog], { _ in true }, delay: .zero, now: time(30)).map(\.0.replica) == [
        replica
      ])
    let next = delivery.send(names, [], to: replica, now: time(40))
    #expect(delivery.delivered(next, to: replica) == names)
  }

  @Test func aLateResponseCountsForARepeatedBatch() {
    var delivery = makeDelivery()
    _ = delivery.begin([backlog], { _ in true }, delay: .zero, now: time(0))
    let records = [record(0, 1), record(1, 1)]
    let late = delivery.send(names, records, to: replica, now: time(0))
    _ = delivery.begin([backlog], { _ in true }, delay: .zero, now: time(2100))
    _ = delivery.send([names[0]], [records[0]], to: replica, now: time(2200))
    #expect(delivery.delivered(late, to: replica) == [names[0]])
  }

  @Test func anUnacknowledgedBatchIsResentAndALateResponseDoesNotCoverANewerRecord() {
    var delivery = makeDelivery()
    _ = delivery.begin([backlog], { _ in true }, delay: .zero, now: time(0))
    let lost = delivery.send(names, [record(0, 1)], to: replica, now: time(0))
    #expect(delivery.begin([backlog], { _ in true }, delay: .zero, now: time(1900)).isEmpty)
    #expect(
      delivery.begin([backlog], { _ in true }, delay: .zero, now: time(2100)).map(\.0.replica) == [
        replica
      ])
    #expect(delivery.delivered(lost, to: replica).isEmpty)
    let next = delivery.send(names, [record(0, 2)], to: replica, now: time(2200))
    #expect(delivery.delivered(lost, to: replica).isEmpty)
    #expect(delivery.delivered(next, to: replica) == names)
  }

  @Test func aBatchIsNotResentWhileTheNetworkMayStillCarryIt() {
    var delivery = makeDelivery()
    _ = delivery.begin([backlog], { _ in true }, delay: .zero, now: time(0))
    let transfer = delivery.send(names, [], to: replica, now: time(0))
    #expect(delivery.begin([backlog], { _ in true }, delay: .seconds(8), now: time(9900)).isEmpty)
    #expect(delivery.delivered(transfer, to: replica) == names)
  }

  /// A lookup does not see writes made after it started, so they must be tracked until it ends.
  @Test func aSlowLookupIsNotRestarted() {
    var delivery = makeDelivery()
    _ = delivery.begin([backlog], { _ in true }, delay: .zero, now: time(0))
    delivery.changed(record(0, 1))
    #expect(delivery.begin([backlog], { _ in true }, delay: .zero, now: time(5000)).isEmpty)
    let transfer = delivery.send(names, [], to: replica, now: time(6000))
    #expect(delivery.delivered(transfer, to: replica) == [names[1]])
  }

  /// Otherwise two replicas with hints for each other could exchange the same record forever.
  @Test func receivingTheRecordInFlightDoesNotCountAsAChange() {
    var delivery = makeDelivery()
    _ = delivery.begin([backlog], { _ in true }, delay: .zero, now: time(0))
    let records = [record(0, 1), record(1, 1)]
    let transfer = delivery.send(names, records, to: replica, now: time(0))
    delivery.changed(record(0, 1))
    delivery.changed(record(1, 2))
    #expect(delivery.delivered(transfer, to: replica) == [names[0]])
  }

  /// The first key's siblings exceed the message size limit, and only a client can resolve them.
  @Test func keysAfterAnOversizedRecordAreDelivered() {
    var delivery = makeDelivery()
    let version = Version(time: HybridTime(milliseconds: 1), replica: replica)
    let value = Bytes([UInt8](repeating: 1, count: LeaderlessLimits.fragmentedRecordBytes + 1))
    let long = KeyedRecord(
      names[0], APRecord(.siblings, live: [VersionedValue(version, value)]))
    #expect(
      delivery.begin([backlog], { _ in true }, delay: .zero, now: time(0)).first?.after == nil)
    _ = delivery.send([names[0]], [long], to: replica, now: time(0))
    #expect(
      delivery.begin([backlog], { _ in true }, delay: .zero, now: time(10)).first?.after == names[0]
    )
    let transfer = delivery.send(
      [names[1]], [record(1, 1)], to: replica, now: time(10))
    #expect(delivery.delivered(transfer, to: replica) == [names[1]])
    #expect(
      delivery.begin([backlog], { _ in true }, delay: .zero, now: time(20)).first?.after == names[1]
    )
    delivery.found([], more: false, for: replica)
    // The oversized record is retried after a pause, because a client may have resolved it.
    #expect(delivery.begin([backlog], { _ in true }, delay: .zero, now: time(30)).isEmpty)
    let again = delivery.begin([backlog], { _ in true }, delay: .zero, now: time(2100))
    #expect(again.count == 1 && again.first?.after == nil)
  }

  /// The store visits the tombstones of delivered hints, too. Key 5 changes during its delivery.
  @Test(arguments: [2_000, 20_000]) func deliveryVisitsEachRowOncePerPass(_ count: Int) throws {
    let rows = (0..<count).map { KeyName(KeyspaceID(2), Bytes("\(100_000 + $0)")) }
    let positions = Dictionary(uniqueKeysWithValues: zip(rows, 0...))
    var pending = Set(rows)
    var delivery = makeDelivery()
    var visited = 0
    var lookups = 0
    while !pending.isEmpty, lookups < count {
      let start = try #require(
        delivery.begin([backlog], { _ in true }, delay: .zero, now: time(0)).first)
      var next = start.after.flatMap { positions[$0] }.map { $0 + 1 } ?? 0
      var page: [KeyName] = []
      while next < count, page.count < ReplicaLimits().hintBatchKeys {
        if pending.contains(rows[next]) { page.append(rows[next]) }
        next += 1
        visited += 1
      }
      delivery.found(page, more: next < count, for: replica)
      let transfer = delivery.send(page, [], to: replica, now: time(0))
      if lookups == 0 { delivery.changed(KeyedRecord(rows[5], record(0, 1).record)) }
      pending.subtract(delivery.delivered(transfer, to: replica))
      lookups += 1
    }
    #expect(pending.isEmpty && visited == 2 * count, "\(visited) rows in \(lookups) lookups")
    #expect(lookups <= count / 1000 + 1)
  }

  /// A key is a slice of a connection's read buffer, which also contains the values.
  @Test func trackedWritesDoNotRetainTheirBuffers() {
    var delivery = makeDelivery()
    _ = delivery.begin([backlog], { _ in true }, delay: .zero, now: time(0))
    for number in 0..<64 as Range<UInt8> {
      let buffer = Bytes([UInt8](repeating: number, count: 1 << 20))
      var written = record(0, 1)
      written.name.key = buffer[0..<8]
      delivery.changed(written)
    }
    let held = HeldMemory.of(delivery)
    #expect((64 * 8..<1 << 20).contains(held), "\(held) bytes")
  }
}
