import GoldenBytes
import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// Tests the cost of an ap replica's catch-up.
@Suite struct CatchUpTests {
  /// Three replicas of one partition. The first of `nodes` drives the rounds.
  private final class Bench {
    let cluster: TestCluster
    let keyspace: KeyspaceID
    let nodes: [Int]
    var sent: [APMessage.Body] = []
    var drops: (APMessage.Body) -> Bool = { _ in false }

    init(recentKeys: Int = 1000, keepsHints: Bool = false) throws {
      (cluster, keyspace) = try TestCluster.withAPKeyspace(partitions: 1, recentKeys: recentKeys) {
        if !keepsHints { $0.hintKeepBytes = 0 }
      }
      let set: ReplicaSet? = cluster.nodes[0].map.replicaSet(of: GroupID(1))
      nodes = try #require(set).voters.map { Int($0.node.rawValue) - 1 }
      cluster.loses = { [unowned self] _, _, frame in
        let messages: [APMessage.Body] = frame.quorumMessages
        sent += messages
        return messages.contains(where: drops)
      }
    }

    var scrubbed: [KeyspaceID] {
      sent.compactMap { if case .sum(_, let range) = $0 { range.keyspace } else { nil } }
    }

    var isStable: Bool {
      cluster.nodes.allSatisfy {
        $0.core.reports.status(now: cluster.now.instant).apReport.stableLagMilliseconds == 0
      }
    }

    func put(_ keys: Range<Int>, in other: KeyspaceID? = nil, at node: Int) throws {
      let puts: [(key: Bytes, value: Bytes)] = keys.map { (Bytes("\($0)"), "value") }
      _ = try cluster.sendPuts(other ?? keyspace, puts, at: node, .quorum)
      try cluster.run(milliseconds: 1000)
    }

    func has(_ keys: Range<Int>, at node: Int) throws -> Bool {
      try keys.allSatisfy {
        let row: Bytes = StateKey(PartitionID(0)).record(keyspace, Bytes("\($0)"))
        return try cluster.nodes[node].machines.store.makeView().get(row) != nil
      }
    }

    func run(until isDone: () -> Bool) throws {
      for _ in 0..<200 where !isDone() { try cluster.run(milliseconds: 100) }
      let hasEnded: Bool = isDone()
      #expect(hasEnded)
    }
  }

  @Test(arguments: [0, 1], [false, true])
  func aRestartedReplicaReceivesEachMissedRecordOnce(_ position: Int, isCrash: Bool) throws {
    let bench = try Bench(keepsHints: true)
    let node: Int = bench.nodes[position]
    try bench.put(0..<5, at: node)
    try bench.cluster.nodes[node].flushState(bench.cluster.now)
    try bench.cluster.setDown(node)
    try bench.put(5..<105, at: bench.nodes[2])
    // The first batch of hints is lost, which gives a round the time to run.
    var batches: Int = 0
    bench.drops = {
      guard case .merge(let number, _) = $0, case .hint? = Transfer(number) else { return false }
      batches += 1
      return batches == 1
    }
    try bench.cluster.restart(node, losingPower: isCrash)
    try bench.run { bench.isStable && batches > 1 }
    #expect(try bench.has(0..<105, at: node) && bench.scrubbed.isEmpty)
    let records: Int = bench.sent.reduce(0) { count, body in
      switch body {
      case .merge(_, let records), .round(.fetched(_, let records, _)): count + records.count
      default: count
      }
    }
    #expect(records == 100 + 16)
  }

  @Test func theHintsOfManyPartitionsArriveAndApplyInSmallParts() throws {
    let (cluster, keyspace) = try TestCluster.withAPKeyspace(partitions: 16)
    try cluster.setDown(2)
    let puts: [(key: Bytes, value: Bytes)] = (0..<4000).map { (Bytes("\($0)"), "value") }
    _ = try cluster.sendPuts(keyspace, puts, at: 0, .quorum)
    try cluster.run(milliseconds: 1000)
    var batches: [Int] = []
    cluster.loses = { _, _, frame in
      for case .merge(_, let records) in frame.quorumMessages { batches.append(records.count) }
      return false
    }
    try cluster.restart(2, losingPower: false)
    var most: Int = 0
    for _ in 0..<1000 where batches.reduce(0, +) < puts.count {
      let earlier: Int = batches.count
      try cluster.run(milliseconds: 10)
      most = max(most, batches[earlier...].reduce(0, +))
    }
    #expect(batches.reduce(0, +) >= puts.count && most < 1024)
    #expect((1..<1024).contains(cluster.nodes[2].quorumHolds.largestSlice))
  }

  @Test func aSlowRemovalOfHintsDoesNotRepeatTheirDelivery() throws {
    let bench = try Bench(keepsHints: true)
    let sender: TestNode = bench.cluster.nodes[0]
    try bench.cluster.setDown(2)
    try bench.put(0..<5, at: 0)
    var deliveries: Int = 0
    bench.drops = {
      guard case .mergeAnswer = $0 else { return false }
      deliveries += 1
      sender.isDiskStuck = deliveries == 1
      return false
    }
    try bench.cluster.setUp(2)
    try bench.run { deliveries > 0 }
    try bench.cluster.run(milliseconds: 50)
    try sender.releaseDisk(bench.cluster.now)
    try bench.run { bench.isStable }
    #expect(deliveries == 1)
  }

  @Test(arguments: [0, 1]) func moreMissedKeysThanFitInMemoryNeedNoScrub(_ position: Int) throws {
    let bench = try Bench(recentKeys: 32)
    try bench.cluster.setDown(bench.nodes[position])
    for second in 0..<12 { try bench.put(6 * second..<6 * second + 6, at: bench.nodes[2]) }
    try bench.cluster.setUp(bench.nodes[position])
    try bench.run { bench.isStable }
    #expect(try bench.has(0..<72, at: bench.nodes[position]) && bench.scrubbed.isEmpty)
  }

  /// Stops a node when a scrub has finished the first of two keyspaces. Returns whether that node
  /// receives a write to the first keyspace that it misses.
  private func resumesScrub(restarting position: Int) throws -> Bool {
    let bench = try Bench(recentKeys: 16)
    let node: Int = bench.nodes[position]
    let second: KeyspaceID = try bench.cluster.createAPKeyspace("second", APSettings())
    bench.drops = { if case .sum(_, let range) = $0 { range.keyspace == second } else { false } }
    try bench.put(0..<1, at: node)
    try bench.cluster.setDown(bench.nodes[2])
    try bench.put(0..<40, in: second, at: node)
    try bench.cluster.run(milliseconds: 1000)
    try bench.cluster.setUp(bench.nodes[2])
    try bench.run { bench.scrubbed.contains(second) }
    try bench.cluster.setDown(node)
    try bench.put(1..<2, at: bench.nodes[1 - position])
    try bench.cluster.run(milliseconds: 2000)
    bench.drops = { _ in false }
    bench.sent = []
    try bench.cluster.restart(node, losingPower: true)
    try bench.run { bench.isStable }
    #expect(Set(bench.scrubbed) == [second])
    let driver: NodeCore = bench.cluster.nodes[bench.nodes[0]].core
    #expect(driver.measurements(now: bench.cluster.now).scrubbedRecords >= 40)
    return try bench.has(0..<2, at: node)
  }

  @Test(arguments: [0, 1]) func anInterruptedScrubContinues(_ position: Int) throws {
    #expect(try resumesScrub(restarting: position))
  }

  @Test func theEntriesAndTheMessageHaveTheirGoldenBytes() throws {
    var cursor = ScrubCursor(epoch: Epoch(3), through: HybridTime(4), isRepair: false)
    cursor.keyspace = KeyspaceID(5)
    cursor.after = "key"
    let entries = APEntries(sequence: 1, entries: [.scrubbed(cursor), .skipJournal(HybridTime(6))])
    var writer = ByteWriter()
    entries.encode(into: &writer)
    let logged: Bytes = writer.take()
    #expect(try APEntries(decoding: logged) == entries)
    let message = APMessage(
      partition: PartitionID(2), from: WorkerBench.other, to: WorkerBench.own, epoch: Epoch(5),
      stable: HybridTime(4), clock: HybridTime(6),
      body: .round(.limited(round: 7, through: HybridTime(8))))
    message.encode(into: &writer)
    let sent: Bytes = writer.take()
    var reader = ByteReader(sent)
    let decoded = try APMessage(from: &reader, between: message.envelope)
    #expect(decoded == message)
    let problems: [String] = try GoldenBytes.problems(
      "ap-catch-up", version: Int(ClusterVersion.fifth.rawValue),
      [("entries", logged.hexadecimal), ("limited", sent.hexadecimal)])
    #expect(problems.isEmpty, "\(problems.joined(separator: "\n"))")
  }
}
