import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import Testing

@testable import KVNodeContract
@testable import KVNodeCore

/// Tests ap keyspaces on whole nodes. The network is perfect unless a test injects a fault.
@Suite struct QuorumTests {
  static let key: Bytes = "cart"

  static func cluster(
    _ settings: APSettings = APSettings(), nodes: Int = 3, partitions: Int = 2,
    recentKeys: Int = ReplicaLimits().recentKeys,
    adjust: (inout NodeConfiguration) -> Void = { _ in }
  ) throws -> (TestCluster, KeyspaceID) {
    let cluster = try TestCluster(
      nodes: nodes, partitions: partitions, recentKeys: recentKeys, adjust: adjust)
    try cluster.run(milliseconds: 1500)
    return (cluster, try keyspace(cluster, "carts", settings))
  }

  static func keyspace(
    _ cluster: TestCluster, _ name: String, _ settings: APSettings, seenBy node: Int = 0
  ) throws -> KeyspaceID {
    let meta = try #require(cluster.leader(of: .meta, seenBy: node))
    let created = try cluster.roundTrip(
      meta, cluster.mutation(.meta(.createKeyspace(name: name, mode: .ap, quorum: settings))),
      timeout: 500)
    guard case .applied(.keyspace(let keyspace), _) = created else {
      throw TestFailure("\(String(describing: created))")
    }
    // Wait until every node's clock ceiling is durable.
    try cluster.run(milliseconds: 1500)
    return keyspace.id
  }

  /// Sends the puts to a node in one turn, and returns their streams.
  static func sendPuts(
    _ cluster: TestCluster, _ keyspace: KeyspaceID, _ puts: [(key: Bytes, value: Bytes)],
    at node: Int, _ level: Consistency
  ) throws -> [UInt32] {
    try send(
      cluster,
      puts.map { put in
        var request = cluster.mutation(
          .mutate(keyspace: keyspace, key: put.key, .put(value: put.value)))
        request.consistency = level
        return request
      }, at: node)
  }

  static func send(
    _ cluster: TestCluster, _ requests: [Request], at node: Int
  ) throws -> [UInt32] {
    let sent = requests.map { request in
      var writer = ByteWriter()
      request.encode(into: &writer)
      cluster.nextStream += 1
      return (ConnectionID(1), cluster.nextStream - 1, writer.take())
    }
    try cluster.send(node, sent)
    return sent.map(\.1)
  }

  static func replies(_ cluster: TestCluster, _ streams: [UInt32], at node: Int) -> [Reply] {
    cluster.nodes[node].replies.filter { streams.contains($0.stream) }.map(\.reply)
  }

  /// Returns `count` keys of one partition.
  static func keys(
    _ cluster: TestCluster, of partition: UInt16, _ count: Int, _ prefix: String = "key"
  ) -> [Bytes] {
    let group = GroupID(partition: PartitionID(partition))
    return Array(
      (0...).lazy.map { Bytes("\(prefix)-\($0)") }.filter { cluster.group(of: $0) == group }
        .prefix(count))
  }

  struct TestFailure: Error {
    var what: String
    init(_ what: String) { self.what = what }
  }

  static func put(
    _ cluster: TestCluster, _ keyspace: KeyspaceID, _ value: Bytes?, at node: Int,
    _ level: Consistency, key: Bytes = key, terms: APRequestOptions? = nil, timeout: UInt64 = 2000
  ) throws -> Reply? {
    var request = cluster.mutation(
      .mutate(
        keyspace: keyspace, key: key, value.map { .put(value: $0) } ?? .delete(condition: .always)))
    request.consistency = level
    request.apOptions = terms
    return try cluster.roundTrip(node, request, timeout: timeout)
  }

  static func get(
    _ cluster: TestCluster, _ keyspace: KeyspaceID, at node: Int, _ level: Consistency,
    key: Bytes = key, terms: APRequestOptions? = nil
  ) throws -> Reply? {
    try cluster.roundTrip(
      node,
      Request(.read(.get(keyspace: keyspace, key: key)), consistency: level, apOptions: terms),
      timeout: 2000)
  }

  static func values(_ reply: Reply?) throws -> [Bytes] {
    guard case .values(let found, _) = reply else {
      throw TestFailure("\(String(describing: reply))")
    }
    return found.values.compactMap(\.value)
  }

  static func receipt(_ reply: Reply?) throws -> APReceipt {
    switch reply {
    case .stored(let receipt), .values(_, let receipt): return receipt
    default: throw TestFailure("\(String(describing: reply))")
    }
  }

  static func failure(_ reply: Reply?) throws -> Failure {
    guard case .failed(let failure) = reply else {
      throw TestFailure("\(String(describing: reply))")
    }
    return failure
  }

  @Test(arguments: [Consistency.one, .quorum, .all])
  func aWriteIsReadableThroughEveryNode(_ level: Consistency) throws {
    let (cluster, carts) = try Self.cluster()
    let written = try Self.receipt(try Self.put(cluster, carts, "milk", at: 0, level))
    #expect(written.responders.count >= (level == .all ? 3 : level == .quorum ? 2 : 1))
    #expect(written.version.replica.node == NodeID(1))
    for node in 0..<3 {
      let reply = try Self.get(cluster, carts, at: node, .quorum)
      #expect(try Self.values(reply) == ["milk"])
      #expect(try Self.receipt(reply).version == written.version)
    }
  }

  @Test func aLaterWriteThroughAnotherNodeWins() throws {
    let (cluster, carts) = try Self.cluster()
    for (at, value) in ["a", "b", "c", "d", "e"].enumerated() {
      _ = try Self.receipt(try Self.put(cluster, carts, Bytes(value), at: at % 3, .quorum))
      #expect(
        try Self.values(try Self.get(cluster, carts, at: (at + 1) % 3, .quorum)) == [Bytes(value)])
    }
  }

  @Test func oneReplicaAloneServesAtOne() throws {
    let (cluster, carts) = try Self.cluster()
    _ = try Self.receipt(try Self.put(cluster, carts, "old", at: 0, .all))
    try cluster.setDown(1)
    try cluster.setDown(2)
    _ = try Self.receipt(try Self.put(cluster, carts, "alone", at: 0, .one))
    #expect(try Self.values(try Self.get(cluster, carts, at: 0, .one)) == ["alone"])
    for reply in [
      try Self.put(cluster, carts, "x", at: 0, .quorum),
      try Self.get(cluster, carts, at: 0, .quorum),
    ] {
      let refused = try Self.failure(reply)
      #expect(refused.notStarted && refused.message.contains("1 of 3 replicas"), "\(refused)")
    }
  }

  @Test func aWriteThatWaitsForClocksIsRefusedWhenItsPeersGoDown() throws {
    let (cluster, carts) = try Self.cluster()
    cluster.loses = { _, _, _ in true }
    let sent = try Self.sendPuts(cluster, carts, [(Self.key, "milk")], at: 0, .quorum)
    try cluster.run(milliseconds: 100)
    #expect(Self.replies(cluster, sent, at: 0).isEmpty)
    try cluster.setDown(1)
    try cluster.setDown(2)
    try cluster.run(milliseconds: 20)
    let refused = try Self.failure(Self.replies(cluster, sent, at: 0).first)
    #expect(refused.notStarted && refused.reason == .noQuorum, "\(refused)")
  }

  /// The node's connections stay open for several seconds.
  @Test func anIsolatedNodeRefusesAWritePromptly() throws {
    let (cluster, carts) = try Self.cluster()
    cluster.loses = { _, _, _ in true }
    let sent = try Self.sendPuts(cluster, carts, [(Self.key, "milk")], at: 0, .quorum)
    try cluster.run(milliseconds: 600)
    let refused = try Self.failure(Self.replies(cluster, sent, at: 0).first)
    #expect(refused.notStarted && refused.reason == .noQuorum, "\(refused)")
  }

  @Test func aLostUpdateIsResentWhileTheClientWaits() throws {
    let (cluster, carts) = try Self.cluster()
    var lost = 0
    cluster.loses = { _, to, frame in
      guard to == 2, lost == 0, frame.quorumMessages.contains(where: \.isUpdate) else {
        return false
      }
      lost += 1
      return true
    }
    let stored = try Self.put(cluster, carts, "milk", at: 0, .all, timeout: 4000)
    #expect(try Self.receipt(stored).responders.count == 3 && lost == 1)
  }

  @Test func aDeletedKeyStaysDeletedAndItsTombstoneIsPurged() throws {
    let (cluster, carts) = try Self.cluster()
    _ = try Self.receipt(try Self.put(cluster, carts, "old", at: 0, .all))
    try cluster.setDown(2)
    _ = try Self.receipt(try Self.put(cluster, carts, nil, at: 1, .quorum))
    // The replica that is down still has the value, so the tombstone is kept regardless of its age.
    try cluster.run(milliseconds: 20_000)
    #expect(try Self.values(try Self.get(cluster, carts, at: 0, .one)) == [])
    try cluster.setUp(2)
    try cluster.run(milliseconds: 10_000)
    for node in 0..<3 {
      #expect(try Self.values(try Self.get(cluster, carts, at: node, .one)) == [])
      // All replicas have committed a stable time after the delete.
      let status = try cluster.nodes[node].quorums.open(
        try #require(cluster.group(of: Self.key).partition))
      #expect(status.stable > .zero && status.tombstones == 0, "node \(node + 1): \(status)")
      #expect(cluster.nodes[node].errors.isEmpty)
    }
  }

  @Test func concurrentWritesAreSiblingsUntilAWriteSupersedesThem() throws {
    let (cluster, carts) = try Self.cluster(APSettings(conflict: .siblings))
    _ = try Self.receipt(try Self.put(cluster, carts, "milk", at: 0, .quorum))
    _ = try Self.receipt(try Self.put(cluster, carts, "eggs", at: 1, .quorum))
    let read = try Self.get(cluster, carts, at: 2, .quorum)
    #expect(try Self.values(read) == ["milk", "eggs"])
    guard case .values(let found, _) = read else { return }
    _ = try Self.receipt(
      try Self.put(
        cluster, carts, "milk and eggs", at: 2, .quorum,
        terms: APRequestOptions(context: found.context))
    )
    for node in 0..<3 {
      #expect(try Self.values(try Self.get(cluster, carts, at: node, .quorum)) == ["milk and eggs"])
    }
  }

  @Test func operationsThatNeedConsensusAreRefusedWithAdvice() throws {
    let (cluster, carts) = try Self.cluster()
    let add = KeyMutation.add(delta: 1, minimum: .min, maximum: .max)
    let refused = try Self.failure(
      try cluster.roundTrip(
        0, cluster.mutation(.mutate(keyspace: carts, key: Self.key, add))))
    // The client gives the same message without a request if it knows the keyspace's mode.
    #expect(refused.reason == .wrongMode && refused.message == add.problemWithoutConsensus)
    let read = try Self.failure(try Self.get(cluster, carts, at: 0, .linearizable))
    #expect(read.message == Consistency.linearizable.problem(in: .ap, isWrite: false))
    let write = try Self.failure(try Self.put(cluster, carts, "milk", at: 0, .session))
    #expect(write.message == Consistency.session.problem(in: .ap, isWrite: true))
  }

  @Test func acknowledgedWritesSurviveAPowerLoss() throws {
    let (cluster, carts) = try Self.cluster()
    _ = try Self.receipt(try Self.put(cluster, carts, "kept", at: 0, .all))
    for node in 0..<3 { try cluster.restart(node, losingPower: true) }
    try cluster.run(milliseconds: 3000)
    for node in 0..<3 {
      #expect(try Self.values(try Self.get(cluster, carts, at: node, .one)) == ["kept"])
    }
    _ = try Self.receipt(try Self.put(cluster, carts, "later", at: 1, .quorum))
    #expect(try Self.values(try Self.get(cluster, carts, at: 2, .quorum)) == ["later"])
  }

  /// Periodic writes are acknowledged before they are durable. A read forces the sync before the
  /// next tick.
  @Test func periodicWritesShareASync() throws {
    let (cluster, notes) = try Self.cluster(APSettings(isPeriodic: true), nodes: 1)
    let node = cluster.nodes[0]
    // Renew the ceiling of the idle clock, so that the node can assign versions for a while.
    _ = try Self.receipt(try Self.put(cluster, notes, "first", at: 0, .one))
    try cluster.run(milliseconds: 50)
    let before = node.persistSizes.count
    for value: Bytes in ["a", "b", "c"] {
      _ = try Self.receipt(try Self.put(cluster, notes, value, at: 0, .one))
    }
    #expect(node.persistSizes.count == before)
    #expect(try Self.values(try Self.get(cluster, notes, at: 0, .one)) == ["c"])
    #expect(node.persistSizes.count == before + 1)
    _ = try Self.receipt(try Self.put(cluster, notes, "d", at: 0, .one))
    try cluster.run(milliseconds: 10)
    try cluster.restart(0, losingPower: true)
    try cluster.run(milliseconds: 3000)
    #expect(try Self.values(try Self.get(cluster, notes, at: 0, .one)) == ["d"])
  }

  /// The refusal must be retryable, because the unknown keyspace could have either mode.
  @Test func anUnknownKeyspaceFailsWithMapBehindRegardlessOfTheLevel() throws {
    let (cluster, carts) = try Self.cluster()
    let next = KeyspaceID(carts.rawValue + 1)
    guard case .failed(let failure)? = try Self.put(cluster, next, "milk", at: 0, .one) else {
      Issue.record("the put did not fail")
      return
    }
    #expect(failure.reason == .mapBehind, "\(failure)")
  }
}
