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
  @Test(arguments: [Consistency.one, .quorum, .all])
  func aWriteIsReadableThroughEveryNode(_ level: Consistency) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let written = try TestCluster.receipt(try cluster.apPut(carts, "milk", at: 0, level))
    #expect(written.responders.count >= (level == .all ? 3 : level == .quorum ? 2 : 1))
    #expect(written.version.replica.node == NodeID(1))
    for node in 0..<3 {
      let reply = try cluster.apGet(carts, at: node, .quorum)
      #expect(try TestCluster.values(reply) == ["milk"])
      #expect(try TestCluster.receipt(reply).version == written.version)
    }
  }

  @Test func aLaterWriteThroughAnotherNodeWins() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    for (at, value) in ["a", "b", "c", "d", "e"].enumerated() {
      _ = try TestCluster.receipt(try cluster.apPut(carts, Bytes(value), at: at % 3, .quorum))
      #expect(
        try TestCluster.values(try cluster.apGet(carts, at: (at + 1) % 3, .quorum)) == [
          Bytes(value)
        ])
    }
  }

  @Test func oneReplicaAloneServesAtOne() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "old", at: 0, .all))
    try cluster.setDown(1)
    try cluster.setDown(2)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "alone", at: 0, .one))
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 0, .one)) == ["alone"])
    for reply in [
      try cluster.apPut(carts, "x", at: 0, .quorum),
      try cluster.apGet(carts, at: 0, .quorum),
    ] {
      let refused = try TestCluster.failure(reply)
      #expect(refused.notStarted && refused.message.contains("1 of 3 replicas"), "\(refused)")
    }
  }

  @Test func aWriteThatWaitsForClocksIsRefusedWhenItsPeersGoDown() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    cluster.loses = { _, _, _ in true }
    let sent = try cluster.sendPuts(carts, [(TestCluster.apKey, "milk")], at: 0, .quorum)
    try cluster.run(milliseconds: 100)
    #expect(cluster.replies(sent, at: 0).isEmpty)
    try cluster.setDown(1)
    try cluster.setDown(2)
    try cluster.run(milliseconds: 20)
    let refused = try TestCluster.failure(cluster.replies(sent, at: 0).first)
    #expect(refused.notStarted && refused.reason == .noQuorum, "\(refused)")
  }

  /// The node's connections stay open for several seconds.
  @Test func anIsolatedNodeRefusesAWritePromptly() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    cluster.loses = { _, _, _ in true }
    let sent = try cluster.sendPuts(carts, [(TestCluster.apKey, "milk")], at: 0, .quorum)
    try cluster.run(milliseconds: 600)
    let refused = try TestCluster.failure(cluster.replies(sent, at: 0).first)
    #expect(refused.notStarted && refused.reason == .noQuorum, "\(refused)")
  }

  @Test func aLostUpdateIsResentWhileTheClientWaits() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    var lost = 0
    cluster.loses = { _, to, frame in
      guard to == 2, lost == 0, frame.quorumMessages.contains(where: \.isUpdate) else {
        return false
      }
      lost += 1
      return true
    }
    let stored = try cluster.apPut(carts, "milk", at: 0, .all, timeout: 4000)
    #expect(try TestCluster.receipt(stored).responders.count == 3 && lost == 1)
  }

  @Test func aDeletedKeyStaysDeletedAndItsTombstoneIsPurged() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "old", at: 0, .all))
    try cluster.setDown(2)
    _ = try TestCluster.receipt(try cluster.apPut(carts, nil, at: 1, .quorum))
    // The replica that is down still has the value, so the tombstone is kept regardless of its age.
    try cluster.run(milliseconds: 20_000)
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 0, .one)) == [])
    try cluster.setUp(2)
    try cluster.run(milliseconds: 10_000)
    for node in 0..<3 {
      #expect(try TestCluster.values(try cluster.apGet(carts, at: node, .one)) == [])
      // All replicas have committed a stable time after the delete.
      let status = try cluster.nodes[node].quorums.open(
        try #require(cluster.group(of: TestCluster.apKey).partition))
      #expect(status.stable > .zero && status.tombstones == 0, "node \(node + 1): \(status)")
      #expect(cluster.nodes[node].errors.isEmpty)
    }
  }

  @Test func concurrentWritesAreSiblingsUntilAWriteSupersedesThem() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: .siblings))
    _ = try TestCluster.receipt(try cluster.apPut(carts, "milk", at: 0, .quorum))
    _ = try TestCluster.receipt(try cluster.apPut(carts, "eggs", at: 1, .quorum))
    let read = try cluster.apGet(carts, at: 2, .quorum)
    #expect(try TestCluster.values(read) == ["milk", "eggs"])
    guard case .values(let found, _) = read else { return }
    _ = try TestCluster.receipt(
      try cluster.apPut(
        carts, "milk and eggs", at: 2, .quorum,
        terms: APRequestOptions(context: found.context))
    )
    for node in 0..<3 {
      #expect(
        try TestCluster.values(try cluster.apGet(carts, at: node, .quorum)) == ["milk and eggs"])
    }
  }

  @Test func operationsThatNeedConsensusAreRefusedWithAdvice() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let add = KeyMutation.add(delta: 1, minimum: .min, maximum: .max)
    let refused = try TestCluster.failure(
      try cluster.roundTrip(
        0, cluster.mutation(.mutate(keyspace: carts, key: TestCluster.apKey, add))))
    // The client gives the same message without a request if it knows the keyspace's mode.
    #expect(refused.reason == .wrongMode && refused.message == add.problemWithoutConsensus)
    let read = try TestCluster.failure(try cluster.apGet(carts, at: 0, .linearizable))
    #expect(read.message == Consistency.linearizable.problem(in: .ap, isWrite: false))
    let write = try TestCluster.failure(try cluster.apPut(carts, "milk", at: 0, .session))
    #expect(write.message == Consistency.session.problem(in: .ap, isWrite: true))
  }

  @Test func acknowledgedWritesSurviveAPowerLoss() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "kept", at: 0, .all))
    for node in 0..<3 { try cluster.restart(node, losingPower: true) }
    try cluster.run(milliseconds: 3000)
    for node in 0..<3 {
      #expect(try TestCluster.values(try cluster.apGet(carts, at: node, .one)) == ["kept"])
    }
    _ = try TestCluster.receipt(try cluster.apPut(carts, "later", at: 1, .quorum))
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 2, .quorum)) == ["later"])
  }

  /// Periodic writes are acknowledged before they are durable. A read forces the sync before the
  /// next tick.
  @Test func periodicWritesShareASync() throws {
    let (cluster, notes) = try TestCluster.withAPKeyspace(APSettings(isPeriodic: true), nodes: 1)
    let node = cluster.nodes[0]
    // Renew the ceiling of the idle clock, so that the node can assign versions for a while.
    _ = try TestCluster.receipt(try cluster.apPut(notes, "first", at: 0, .one))
    try cluster.run(milliseconds: 50)
    let before = node.persistSizes.count
    for value: Bytes in ["a", "b", "c"] {
      _ = try TestCluster.receipt(try cluster.apPut(notes, value, at: 0, .one))
    }
    #expect(node.persistSizes.count == before)
    #expect(try TestCluster.values(try cluster.apGet(notes, at: 0, .one)) == ["c"])
    #expect(node.persistSizes.count == before + 1)
    _ = try TestCluster.receipt(try cluster.apPut(notes, "d", at: 0, .one))
    try cluster.run(milliseconds: 10)
    try cluster.restart(0, losingPower: true)
    try cluster.run(milliseconds: 3000)
    #expect(try TestCluster.values(try cluster.apGet(notes, at: 0, .one)) == ["d"])
  }

  /// The refusal must be retryable, because the unknown keyspace could have either mode.
  @Test func anUnknownKeyspaceFailsWithMapBehindRegardlessOfTheLevel() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let next = KeyspaceID(carts.rawValue + 1)
    guard case .failed(let failure)? = try cluster.apPut(next, "milk", at: 0, .one) else {
      Issue.record("the put did not fail")
      return
    }
    #expect(failure.reason == .mapBehind, "\(failure)")
  }
}
