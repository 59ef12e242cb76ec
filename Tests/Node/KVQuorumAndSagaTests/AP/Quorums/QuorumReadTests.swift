import KVAPEngine
import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVNodeCore

/// Tests ap reads: read repair, sessions, siblings and expiry.
@Suite struct QuorumReadTests {
  private static func values(
    _ cluster: TestCluster, _ keyspace: KeyspaceID, at node: Int, _ level: Consistency
  ) throws -> [Bytes] {
    try TestCluster.values(try cluster.apGet(keyspace, at: node, level))
  }

  /// With the third node down, no anti-entropy round can run.
  @Test func aReadRepairsAReplicaThatLacksTheRecord() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    try cluster.setDown(2)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "milk", at: 0, .quorum))
    try QuorumRepairTests.remove(cluster, carts, TestCluster.apKey, at: 1)
    // Restart the node to clear any cached copy of the record.
    try cluster.restart(1)
    try cluster.run(milliseconds: 2000)
    #expect(try Self.values(cluster, carts, at: 1, .one) == [])
    let read = try cluster.apGet(carts, at: 1, .quorum)
    #expect(try TestCluster.values(read) == ["milk"])
    #expect(try TestCluster.receipt(read).repaired == [NodeID(2)])
    #expect(try Self.values(cluster, carts, at: 1, .one) == ["milk"])
    let again = try TestCluster.receipt(try cluster.apGet(carts, at: 1, .quorum))
    #expect(again.repaired.isEmpty)
  }

  /// A read from a last-write-wins keyspace returns an empty context.
  @Test func anEmptyContextCountsAsNoContext() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "old", at: 0, .quorum))
    guard
      case .values(let found, _) = try cluster.apGet(carts, at: 0, .quorum)
    else {
      Issue.record("no values")
      return
    }
    #expect(found.context.isEmpty)
    let terms = APRequestOptions(context: found.context)
    let stored = try cluster.apPut(carts, "new", at: 0, .quorum, terms: terms)
    _ = try TestCluster.receipt(stored)
    #expect(try Self.values(cluster, carts, at: 1, .quorum) == ["new"])
  }

  /// The keys are read individually, and the read of the first key completes last.
  @Test func aMultiGetGivesEachKeyItsOwnValue() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let keys = cluster.keys(of: 0, 3)
    let values: [Bytes] = ["milk", "eggs", "tea"]
    for (key, value) in zip(keys, values) {
      _ = try TestCluster.receipt(
        try cluster.apPut(carts, value, at: 0, .all, key: key))
    }
    let node = cluster.nodes[0]
    node.quorumHolds.reads = true
    node.quorumHolds.readsOf = keys[0]
    let request = Request(.read(.multiGet(keyspace: carts, keys: keys)), consistency: .one)
    let sent = try cluster.send([request], at: 0)
    #expect(cluster.replies(sent, at: 0).isEmpty)
    try node.releaseReads(cluster.now)
    guard case .valuesOfKeys(let found, _)? = cluster.replies(sent, at: 0).first else {
      Issue.record("no values")
      return
    }
    #expect(found.map { $0.values.map(\.value) } == values.map { [$0] })
  }

  /// The coordinator lacks the write that its client made on another node, so it queries other
  /// replicas.
  @Test(arguments: [ConflictPolicy.lastWriteWins, .siblings])
  func aSessionReadsItsOwnWriteThroughAReplicaThatLacksIt(conflict: ConflictPolicy) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: conflict))
    cluster.loses = { _, to, _ in to == 1 }
    let written = try TestCluster.receipt(
      try cluster.apPut(carts, "milk", at: 0, .one))
    cluster.loses = { _, _, _ in false }
    #expect(try Self.values(cluster, carts, at: 1, .one) == [])
    let terms = APRequestOptions(seen: written.version)
    let read = try cluster.apGet(carts, at: 1, .session, terms: terms)
    #expect(try TestCluster.values(read) == ["milk"])
  }

  /// Only the node that is down has the second write.
  @Test func aQuorumReadOfADroppedKeyNeedsAllReplicasUntilTheyAgree() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "old", at: 0, .all))
    cluster.loses = { from, _, _ in from == 0 }
    let written = try TestCluster.receipt(try cluster.apPut(carts, "new", at: 0, .one))
    try cluster.setDown(0)
    cluster.loses = { _, _, _ in false }
    let terms = APRequestOptions(seen: written.version)
    #expect(try Self.values(cluster, carts, at: 1, .quorum) == ["old"])
    #expect(try cluster.apGet(carts, at: 1, .quorum, terms: terms)?.refusal != nil)
    try cluster.restart(0)
    try cluster.run(milliseconds: 8_000)
    try cluster.setDown(0)
    let read = try cluster.apGet(carts, at: 1, .quorum, terms: terms)
    #expect(try TestCluster.values(read) == ["new"])
  }

  // MARK: Siblings

  /// One replica assigns both versions, but must not supersede a value that the client has not
  /// seen.
  @Test func twoPutsWithoutContextThroughOneNodeAreSiblings() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: .siblings))
    for value: Bytes in ["milk", "eggs"] {
      _ = try TestCluster.receipt(try cluster.apPut(carts, value, at: 0, .quorum))
    }
    for node in 0..<3 {
      #expect(try Self.values(cluster, carts, at: node, .quorum) == ["milk", "eggs"])
    }
  }

  @Test func aKeyRefusesSiblingsBeyondTheLimitUntilAWriteSupersedesThem() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: .siblings))
    for number in 0..<ReplicaLimits().siblings {
      let stored = try cluster.apPut(carts, Bytes("\(number)"), at: number % 3, .quorum)
      _ = try TestCluster.receipt(stored)
    }
    let refused = try TestCluster.failure(
      try cluster.apPut(carts, "one more", at: 0, .quorum))
    #expect(refused.notStarted && refused.message.contains("100 siblings"), "\(refused)")
    let read = try cluster.apGet(carts, at: 1, .quorum)
    guard case .values(let found, _) = read else {
      Issue.record("\(String(describing: read))")
      return
    }
    #expect(found.values.count == ReplicaLimits().siblings)
    let terms = APRequestOptions(context: found.context)
    let all = try cluster.apPut(carts, "all", at: 0, .quorum, terms: terms)
    _ = try TestCluster.receipt(all)
    #expect(try Self.values(cluster, carts, at: 2, .quorum) == ["all"])
  }

  @Test func siblingsAreLimitedInBytes() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: .siblings))
    let half = Bytes([UInt8](repeating: 1, count: MapLimits.siblingBytes(ofReplicas: 3) / 2))
    for _ in 0..<2 {
      _ = try TestCluster.receipt(try cluster.apPut(carts, half, at: 0, .quorum))
    }
    let refused = try TestCluster.failure(try cluster.apPut(carts, "x", at: 0, .quorum))
    #expect(refused.notStarted && refused.message.contains("1 MiB"), "\(refused)")
  }

  /// The coordinator's own replica has none of the keys.
  @Test(arguments: [false, true])
  func aMultiGetAndAScanAtQuorumFindWhatAReplicaLacks(_ descending: Bool) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let keys = cluster.keys(of: 0, 3)
    cluster.loses = { _, to, _ in to == 1 }
    for key in keys {
      _ = try TestCluster.receipt(
        try cluster.apPut(carts, key, at: 0, .quorum, key: key))
    }
    cluster.loses = { _, _, _ in false }
    #expect(
      try TestCluster.values(try cluster.apGet(carts, at: 1, .one, key: keys[0])) == [])
    let scan = ScanCommand(
      keyspace: carts, from: Bytes(), to: nil, descending: descending, keysOnly: false, limit: 2)
    let page = try cluster.roundTrip(
      1, Request(.read(.scan(scan)), consistency: .quorum, group: GroupID(1)), timeout: 500)
    guard case .keyPage(let scanned, true, let scanReceipt)? = page else {
      throw TestCluster.TestFailure("\(page as Any)")
    }
    let first = keys.sorted { descending ? $0 > $1 : $0 < $1 }.prefix(2)
    #expect(scanned.map(\.key) == Array(first) && scanReceipt.responders.count == 2)
    let several = try cluster.roundTrip(
      1, Request(.read(.multiGet(keyspace: carts, keys: keys)), consistency: .quorum),
      timeout: 500)
    guard case .valuesOfKeys(let found, let receipt)? = several else {
      throw TestCluster.TestFailure("\(several as Any)")
    }
    #expect(found.map { $0.values.first?.value } == keys && receipt.responders.count > 1)
  }

  /// A read of a deleted key returns the tombstone's version, which the session then requires.
  @Test(arguments: [ConflictPolicy.lastWriteWins, .siblings])
  func aSessionThatHasSeenADeletionDoesNotFindTheValueAgain(_ policy: ConflictPolicy) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: policy))
    _ = try TestCluster.receipt(try cluster.apPut(carts, "milk", at: 0, .all))
    guard case .values(let found, _) = try cluster.apGet(carts, at: 0, .one) else {
      throw TestCluster.TestFailure("no values")
    }
    cluster.loses = { _, to, _ in to == 1 }
    let context = policy == .siblings ? APRequestOptions(context: found.context) : nil
    _ = try TestCluster.receipt(
      try cluster.apPut(carts, nil, at: 0, .one, terms: context))
    let gone = try cluster.apGet(carts, at: 0, .one)
    #expect(try TestCluster.values(gone) == [])
    cluster.loses = { _, _, _ in false }
    #expect(try Self.values(cluster, carts, at: 1, .one) == ["milk"])
    let terms = APRequestOptions(seen: try TestCluster.receipt(gone).version)
    let read = try cluster.apGet(carts, at: 1, .session, terms: terms)
    #expect(try TestCluster.values(read) == [])
  }

  /// The size of a reply is checked against a limit before the reply is encoded.
  @Test func theEncodedSizeOfFoundValuesIsExact() throws {
    let version = Version(time: HybridTime(milliseconds: 5), replica: ReplicaID(node: NodeID(1)))
    let found = FoundValues(
      values: ["milk", "eggs and tea"].map { VersionedValue(version, $0) }, context: "context")
    var writer = ByteWriter()
    found.encode(into: &writer)
    #expect(found.encodedSize == writer.count)
  }

  // MARK: Time to live

  /// The partition is idle when the value expires.
  @Test(.fullOnly) func aValueThatExpiresLongAfterTheLastWriteIsPurged() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let terms = APRequestOptions(timeToLive: .seconds(60))
    _ = try TestCluster.receipt(
      try cluster.apPut(carts, "milk", at: 0, .all, terms: terms))
    let partition = try #require(cluster.group(of: TestCluster.apKey).partition)
    let row = StateKey(partition).record(carts, TestCluster.apKey)
    // Advances time in steps that are too short for a connection to time out.
    func pass(seconds: UInt64) throws {
      for _ in 0..<seconds * 4 {
        cluster.milliseconds += 240
        try cluster.run(milliseconds: 10)
      }
    }
    try pass(seconds: 50)
    #expect(try cluster.nodes[0].machines.store.makeView().get(row) != nil)
    try pass(seconds: 40)
    for node in cluster.nodes { #expect(try node.machines.store.makeView().get(row) == nil) }
  }

  @Test(.fullOnly) func aValueExpiresForAllReadersAndIsPurgedEverywhere() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let terms = APRequestOptions(timeToLive: .milliseconds(500))
    _ = try TestCluster.receipt(
      try cluster.apPut(carts, "milk", at: 0, .all, terms: terms))
    try cluster.run(milliseconds: 300)
    for node in 0..<3 { #expect(try Self.values(cluster, carts, at: node, .quorum) == ["milk"]) }
    try cluster.run(milliseconds: 300)
    for node in 0..<3 {
      #expect(try Self.values(cluster, carts, at: node, .quorum) == [])
      #expect(try Self.values(cluster, carts, at: node, .one) == [])
    }
    let partition = try #require(cluster.group(of: TestCluster.apKey).partition)
    let row = StateKey(partition).record(carts, TestCluster.apKey)
    #expect(try cluster.nodes[0].machines.store.makeView().get(row) != nil)
    try cluster.run(milliseconds: 10_000)
    for node in cluster.nodes { #expect(try node.machines.store.makeView().get(row) == nil) }
  }

  /// A node whose clock is ahead sees a value expire first. After one quorum read has reported the
  /// value as absent, no later one may return it.
  @Test func aValueThatHasExpiredForOneReaderHasExpiredForAll() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    cluster.nodes[0].wallAhead = 100
    try cluster.run(milliseconds: 100)
    let terms = APRequestOptions(timeToLive: .milliseconds(500))
    let stored = try TestCluster.receipt(
      try cluster.apPut(carts, "milk", at: 0, .all, terms: terms))
    // Advance to the last millisecond before the expiry on that node's clock.
    let end = stored.version.time.milliseconds + 500
    try cluster.run(milliseconds: 480)
    cluster.milliseconds = end - 1 - 100 - 1_700_000_000_000
    let get = Request(.read(.get(keyspace: carts, key: TestCluster.apKey)), consistency: .quorum)
    var writer = ByteWriter()
    get.encode(into: &writer)
    // The value expires while the read's queries are in flight.
    try cluster.send(0, stream: 9_999, writer.take())
    cluster.milliseconds += 3
    try cluster.deliver()
    try cluster.run(milliseconds: 20)
    let first = cluster.nodes[0].replies.first { $0.stream == 9_999 }?.reply
    #expect(try TestCluster.values(first) == [])
    for node in [1, 2] { #expect(try Self.values(cluster, carts, at: node, .quorum) == []) }
  }
}
