import KVBase
import KVCommand
import KVLeaderless
import KVLog
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVAPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// Tests how ap replicas converge when hints or ordinary anti-entropy rounds are not enough, and
/// the warnings that nodes log about it.
@Suite struct QuorumRepairTests {
  private static func repair(
    _ cluster: TestCluster, _ keyspace: KeyspaceID, at node: Int, isDryRun: Bool
  ) throws -> RepairStep {
    var total = RepairStep()
    for partition in 0..<2 {
      let command = RepairCommand(keyspace: keyspace, after: nil, isDryRun: isDryRun)
      let group = GroupID(partition: PartitionID(UInt16(partition)))
      let reply = try cluster.roundTrip(
        node, Request(.repair(command), group: group), timeout: 5000)
      guard case .admin(.repair(let step)) = reply else {
        throw TestCluster.TestFailure("\(String(describing: reply))")
      }
      #expect(step.next == nil)
      total.compared += step.compared
      total.differing += step.differing
      total.repaired += step.repaired
      for record in step.records { total.add(record) }
      total.absent = step.absent
    }
    return total
  }

  private static func key(_ number: Int) -> Bytes { Bytes("key-\(number)") }

  static func remove(_ cluster: TestCluster, _ keyspace: KeyspaceID, _ key: Bytes, at: Int)
    throws
  {
    let partition = try #require(cluster.group(of: key).partition)
    var batch = MemoryBatch()
    batch.delete(key: StateKey(partition).record(keyspace, key))
    try cluster.nodes[at].machines.store.write(&batch)
  }

  @Test(.fullOnly) func recordsLostFromTheStoreAreDetectedAndAnAlarmNamesTheNode() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    for number in 0..<100 {
      _ = try TestCluster.receipt(
        try cluster.apPut(carts, "value", at: 0, .all, key: Self.key(number)))
    }
    // Wait until the stable time has passed the writes.
    try cluster.run(milliseconds: 5000)
    for number in 0..<5 { try Self.remove(cluster, carts, Self.key(number), at: 1) }
    for isDryRun in [true, false] {
      let found = try Self.repair(cluster, carts, at: 0, isDryRun: isDryRun)
      #expect(found.compared == 100 && found.differing == 5 && found.repaired == 0)
      #expect(found.records.map(\.held.key).sorted() == (0..<5).map(Self.key))
      #expect(found.records.allSatisfy { $0.others == [NodeID(2)] })
    }
    #expect(cluster.nodes[0].errors.contains { $0.contains("possible data loss on n2: records") })
    #expect(cluster.nodes[0].core.reports.status(now: cluster.now.instant).apReport.alarms > 0)
    // The other replicas still have the records, and all replicas accept a new version.
    for number in 0..<5 {
      let key = Self.key(number)
      #expect(
        try TestCluster.values(try cluster.apGet(carts, at: 2, .one, key: key)) == [
          "value"
        ])
      _ = try TestCluster.receipt(
        try cluster.apPut(carts, "value", at: 0, .all, key: key))
    }
    #expect(try Self.repair(cluster, carts, at: 2, isDryRun: true).differing == 0)
  }

  /// A record that is lost below the stable time looks like a deleted one whose tombstone was
  /// purged.
  @Test(arguments: [ConflictPolicy.lastWriteWins, .siblings], [true, false])
  func aRecordThatOneReplicaHasLostIsReadAndNotDeleted(
    _ policy: ConflictPolicy, isCoordinator: Bool
  ) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: policy))
    for value: Bytes in ["old", "older"] {
      _ = try TestCluster.receipt(try cluster.apPut(carts, value, at: 0, .all))
    }
    let values = try TestCluster.values(try cluster.apGet(carts, at: 0, .all))
    try cluster.run(milliseconds: 5000)
    try Self.remove(cluster, carts, TestCluster.apKey, at: 1)
    let reader = isCoordinator ? 1 : 0
    for _ in 0..<4 {
      let read = try cluster.apGet(carts, at: reader, .all)
      #expect(try TestCluster.values(read) == values)
      #expect(try TestCluster.receipt(read).repaired.isEmpty)
    }
    for node in [0, 2] {
      let copy = try cluster.apGet(carts, at: node, .one)
      #expect(try TestCluster.values(copy) == values, "n\(node + 1)")
    }
    let partition = try #require(cluster.group(of: TestCluster.apKey).partition)
    let alarms = cluster.nodes[reader].errors
    #expect(
      alarms.count == 1 && alarms[0].hasPrefix("\(partition): possible data loss on n2: a record"),
      "\(alarms)")
    #expect(
      cluster.nodes[reader].core.reports.status(now: cluster.now.instant).apReport.alarms == 1)
    let found = try Self.repair(cluster, carts, at: 0, isDryRun: false)
    #expect(found.undecided == 1 && found.records.first?.others == [NodeID(2)])
    // Write the values again, as `kvctl repair --restore` does.
    let held = try #require(found.records.first?.held.found)
    var context = held.context.isEmpty ? nil : held.context
    for value in held.values {
      let terms = APRequestOptions(context: context)
      _ = try TestCluster.receipt(
        try cluster.apPut(carts, value.value, at: 0, .all, terms: terms))
      context = nil
    }
    #expect(try Self.repair(cluster, carts, at: 0, isDryRun: true).differing == 0)
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 1, .one)) == values)
  }

  @Test func aRepairMakesTwoReplicasConvergeWhileTheThirdIsDown() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    // The stable time cannot advance while a replica is down.
    try cluster.setDown(1)
    for number in 0..<50 {
      _ = try TestCluster.receipt(
        try cluster.apPut(carts, "value", at: 0, .quorum, key: Self.key(number)))
    }
    for number in 0..<7 { try Self.remove(cluster, carts, Self.key(number), at: 2) }
    try cluster.restart(2)
    try cluster.run(milliseconds: 2000)
    let found = try Self.repair(cluster, carts, at: 0, isDryRun: false)
    #expect(found.differing == 7 && found.repaired == 7 && found.absent == [NodeID(2)])
    for number in 0..<50 {
      let read = try cluster.apGet(carts, at: 2, .one, key: Self.key(number))
      #expect(try TestCluster.values(read) == ["value"])
    }
  }

  /// After their lists of recent keys overflow, the replicas compare all keys, and the stable time
  /// rises.
  @Test(.fullOnly) func aRoundComparesAllKeysIfTooManyHaveChanged() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(recentKeys: 16)
    try cluster.setDown(2)
    for number in 0..<100 {
      _ = try TestCluster.receipt(
        try cluster.apPut(
          carts, number < 50 ? "value" : nil, at: 0, .quorum, key: Self.key(number)))
    }
    cluster.milliseconds += ReplicaLimits().hintAgeMilliseconds
    try cluster.run(milliseconds: 3000)
    #expect(cluster.nodes[0].core.reports.status(now: cluster.now.instant).apReport.hints.isEmpty)
    try cluster.setUp(2)
    try cluster.run(milliseconds: 20_000)
    for number in 0..<100 {
      let read = try cluster.apGet(carts, at: 2, .one, key: Self.key(number))
      #expect(try TestCluster.values(read) == (number < 50 ? ["value"] : []))
    }
    let report = cluster.nodes[2].core.reports.status(now: cluster.now.instant).apReport
    #expect(report.tombstones == 0 && report.stableLagMilliseconds < 10_000)
  }

  /// The names of the keys that differ are too long for one message.
  @Test(.fullOnly) func aRoundComparesMoreKeysThanFitInOneMessage() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: .siblings))
    let keys = (0..<700).map { number in
      Bytes([UInt8](repeating: 1, count: Limits.keyBytes - 4) + Array("\(1000 + number)".utf8))
    }
    // This keeps the keys above the stable time of one partition, and in the slots of one second.
    try cluster.setDown(2)
    for key in keys {
      _ = try TestCluster.receipt(try cluster.apPut(carts, "v", at: 0, .one, key: key))
    }
    cluster.milliseconds += ReplicaLimits().hintAgeMilliseconds
    try cluster.run(milliseconds: 3000)
    cluster.largestFrame = 0
    try cluster.setUp(2)
    try cluster.run(milliseconds: 30_000)
    #expect(cluster.largestFrame <= Limits.pageBytes + (1 << 16))
    for key in keys {
      #expect(
        try TestCluster.values(try cluster.apGet(carts, at: 2, .one, key: key)) == ["v"])
    }
    let report = cluster.nodes[2].core.reports.status(now: cluster.now.instant).apReport
    #expect(report.stableLagMilliseconds < 10_000)
  }

  @Test func aRepairOfACPKeyspaceIsRefused() throws {
    let (cluster, _) = try TestCluster.withAPKeyspace()
    let command = RepairCommand(keyspace: .default, after: nil, isDryRun: true)
    let reply = try cluster.roundTrip(0, Request(.repair(command), group: GroupID(1)))
    #expect(try TestCluster.failure(reply).reason == .wrongMode)
  }

  /// This can happen to a rolled-back replica. With that stable time, it could discard live
  /// records.
  @Test func aStableTimeFromARoundWithoutThisReplicaIsNotAdopted() throws {
    var bench = WorkerBench()
    try bench.receive(
      .partition(
        APMessage(
          partition: PartitionID(0), from: WorkerBench.other, to: WorkerBench.own,
          epoch: Epoch(1), stable: HybridTime(milliseconds: 900),
          clock: HybridTime(milliseconds: 900),
          body: .round(.prepare(round: 1)))))
    let (asked, batch) = bench.endTurn()
    let errors = asked.events.compactMap { event in
      if case .note(.error, let text) = event { text } else { nil }
    }
    #expect(
      errors.count == 1 && errors.allSatisfy { $0.contains("this replica did not take part") })
    // The first message makes the replica log its cluster version, which is entry kind 12.
    let version = Bytes([1, 0, 0, 0, 0, 0, 0, 0, 1, 12, 0, 5] as [UInt8])
    #expect(batch?.records == [.data(.ap, PartitionID(0), version)])
  }

  // MARK: Hints

  @Test func expiredHintsAreLeftToAntiEntropy() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    try cluster.setDown(2)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "new", at: 0, .quorum))
    try cluster.run(milliseconds: 2000)
    #expect(
      cluster.nodes[0].core.reports.status(now: cluster.now.instant).apReport.hints.first?.node
        == NodeID(3))
    #expect(cluster.nodes[0].notes.contains { $0.hasPrefix("storing hints for node 3") })
    cluster.milliseconds += ReplicaLimits().hintAgeMilliseconds
    try cluster.run(milliseconds: 3000)
    #expect(cluster.nodes[0].core.reports.status(now: cluster.now.instant).apReport.hints.isEmpty)
    #expect(cluster.nodes[0].warnings.contains { $0.contains("anti-entropy will repair") })
    #expect(cluster.nodes[0].notes.contains("no hints are pending for node 3 any more"))
    #expect(
      cluster.nodes[0].warnings.contains {
        $0.hasPrefix("tombstones in ap keyspaces have not been purged") && $0.contains("n3")
      })
    try cluster.setUp(2)
    try cluster.run(milliseconds: 10_000)
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 2, .one)) == ["new"])
    #expect(cluster.nodes[0].notes.contains("tombstone purging in ap keyspaces has resumed"))
  }

  /// One of the three nodes drives the rounds, and it has no later write and no new connection.
  @Test(.fullOnly, arguments: 0..<3) func aRoundDeliversTheWriteThatAnOverloadedReplicaDeclined(
    _ at: Int
  )
    throws
  {
    let (cluster, carts) = try TestCluster.withAPKeyspace { $0.hintKeepBytes = 0 }
    try cluster.run(milliseconds: 5000)
    cluster.nodes[at].isUnderPressure = true
    try cluster.run(milliseconds: 20)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "new", at: (at + 1) % 3, .one))
    try cluster.run(milliseconds: 3000)
    cluster.nodes[at].isUnderPressure = false
    try cluster.run(milliseconds: 10_000)
    #expect(try TestCluster.values(try cluster.apGet(carts, at: at, .one)) == ["new"])
  }

  @Test func withoutHintsARoundDeliversMissedWrites() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace { $0.hintKeepBytes = 0 }
    try cluster.setDown(2)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "new", at: 0, .quorum))
    try cluster.run(milliseconds: 3000)
    #expect(cluster.nodes[0].core.reports.status(now: cluster.now.instant).apReport.hints.isEmpty)
    #expect(!cluster.nodes[0].warnings.contains { $0.contains("anti-entropy will repair") })
    let rounds = cluster.nodes.flatMap(\.rounds).count
    try cluster.setUp(2)
    try cluster.run(milliseconds: 10_000)
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 2, .one)) == ["new"])
    // Two replicas list the key, and the third receives the record.
    let later = cluster.nodes.flatMap(\.rounds).dropFirst(rounds)
    #expect(later.reduce(0) { $0 + $1.keys } == 2 && later.reduce(0) { $0 + $1.records } == 1)
    #expect(later.contains { $0.records == 1 && $0.bytes > "new".utf8.count })
  }

  @Test func hintsAboveTheLimitAreDroppedForTheLargestPartitions() {
    func pendingHints(
      _ partition: UInt16, _ node: UInt32, _ bytes: Int, keys: Int = 0, since: UInt64 = 900
    ) -> HintBounds.Excess {
      HintBounds.Excess(
        partition: PartitionID(partition),
        backlog: HintBacklog(
          replica: ReplicaID(node: NodeID(node)), keys: keys, bytes: bytes,
          since: HybridTime(milliseconds: since)))
    }
    let bounds = HintBounds(bytes: 100, ageMilliseconds: 500)
    let now = HybridTime(milliseconds: 1000)
    #expect(
      bounds.excess(
        [pendingHints(1, 2, 50), pendingHints(2, 2, 50), pendingHints(1, 3, 60)], now: now
      ).isEmpty)
    let all = [
      pendingHints(1, 2, 30), pendingHints(2, 2, 60), pendingHints(3, 2, 20),
      pendingHints(1, 3, 100), pendingHints(4, 3, 1, since: 400),
    ]
    #expect(bounds.excess(all, now: now) == [all[4], all[1]])
    // Each key counts towards the limit, even if it has no bytes.
    #expect(bounds.excess([pendingHints(1, 2, 0, keys: 1)], now: now).count == 1)
  }

  // MARK: Log messages

  @Test func aLaggingStableTimeIsLoggedOnceWhenItStartsAndOnceWhenItEnds() {
    var watch = APMonitor()
    var events: [NodeEvent] = []
    var now = Instant(nanoseconds: 0)
    func observe(_ report: APReport, lag: UInt64 = 0) {
      now = now + .seconds(1)
      let isDue = watch.isDue(now: now)
      #expect(isDue)
      let standing = APMonitor.PartitionLag(
        partition: PartitionID(3), milliseconds: lag,
        reachability: "2 of 3 replicas reachable; n3 down")
      watch.observe(report, standing, now: now, &events)
    }
    func notes() -> [String] {
      defer { events = [] }
      return events.compactMap { if case .note(_, let text) = $0 { text } else { nil } }
    }
    // A lag from before the node's start is not logged until a round has had time to run.
    observe(APReport(), lag: 90_000)
    #expect(notes().isEmpty)
    let isDueAgain = watch.isDue(now: now)
    #expect(!isDueAgain)
    now = now + .seconds(61)
    for _ in 0..<3 { observe(APReport(), lag: 90_000) }
    let begun = notes()
    #expect(begun.count == 1 && begun[0].contains("n3 down"))
    for _ in 0..<3 { observe(APReport()) }
    #expect(notes().count == 1)
  }

  @Test(.fullOnly) func aWrongClockIsLoggedOnceWhenItStartsAndOnceWhenItEnds() throws {
    let (cluster, _) = try TestCluster.withAPKeyspace()
    let node = cluster.nodes[0]
    func logged() -> [String] {
      (node.errors + node.warnings + node.notes).filter { $0.hasPrefix("clock skew") }
    }
    node.wallAhead = 3_600_000
    try cluster.run(milliseconds: 4000)
    let begun = logged()
    #expect(begun.count == 1 && node.errors == begun, "\(begun)")
    #expect(begun.first?.contains("ms ahead of the clocks of the other nodes") == true)
    node.wallAhead = 0
    try cluster.run(milliseconds: 4000)
    #expect(logged() == begun + ["clock skew resolved: coordinating ap writes again"])
  }
}
