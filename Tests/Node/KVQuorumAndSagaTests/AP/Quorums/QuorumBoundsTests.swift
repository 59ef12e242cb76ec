import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVAPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// The work that a node's ap plane accepts, and the memory that it holds, are bounded.
@Suite struct QuorumBoundsTests {
  private static let mebibyte = Bytes([UInt8](repeating: 7, count: Limits.valueBytes))

  /// Expects that all ap resources are released. A leak would otherwise show only after hours.
  static func expectNothingLeftOver(
    _ cluster: TestCluster, sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    try cluster.run(milliseconds: 3000)
    let left = cluster.nodes.map(\.core.heldAPResources)
    #expect(left.allSatisfy { $0 == nil }, "\(left)", sourceLocation: sourceLocation)
  }

  /// Writes that wait for the same clock responses get their versions together.
  @Test(.fullOnly) func theWritesOfOneTurnMaySpanSeveralLogRecords() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let keys = cluster.keys(of: 1, 5)
    let puts = keys.map { (key: $0, value: Self.mebibyte) }
    let sent = try cluster.sendPuts(carts, puts, at: 0, .quorum)
    try cluster.run(milliseconds: 500)
    let replies = cluster.replies(sent, at: 0)
    #expect(replies.count == 5)
    for reply in replies { _ = try TestCluster.receipt(reply) }
    for node in 0..<3 { try cluster.restart(node, losingPower: true) }
    try cluster.run(milliseconds: 3000)
    for node in 0..<3 {
      for key in keys {
        let read = try cluster.apGet(carts, at: node, .one, key: key)
        #expect(try TestCluster.values(read) == [Self.mebibyte])
      }
    }
  }

  /// A replica whose state store cannot keep up bounds its backlog, and eventually gets every
  /// write.
  @Test(.fullOnly) func durableButUnappliedWritesAreBounded() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: .siblings))
    let slow = cluster.nodes[2]
    slow.quorumHolds.lookups = true
    slow.quorumHolds.appliedBytes = 0
    let all = cluster.keys(of: 1, 31)
    let keys = all.dropLast()
    // The coordinator resumes sending updates to a replica that has not responded for a second.
    for wave in 0..<3 {
      for key in keys[(10 * wave)..<(10 * wave + 10)] {
        let put = try cluster.apPut(carts, Self.mebibyte, at: 0, .quorum, key: key)
        _ = try TestCluster.receipt(put)
      }
      try cluster.run(milliseconds: 1500)
    }
    let held = slow.quorumHolds.appliedBytes
    #expect(held <= NodeLimits.backlogBytes + 2 << 20, "\(held) bytes wait to be applied")
    let refused = try TestCluster.failure(
      try cluster.apPut(carts, "x", at: 2, .one, key: keys[0]))
    #expect(refused.notStarted && refused.reason == .overloaded, "\(refused)")
    try slow.releaseLookups(cluster.now)
    try cluster.run(milliseconds: 10_000)
    for key in keys {
      let read = try cluster.apGet(carts, at: 2, .one, key: key)
      #expect(try TestCluster.values(read) == [Self.mebibyte])
    }
    // After its long stall, the replica accepts updates again.
    let next = try cluster.apPut(carts, "x", at: 0, .all, key: all[30])
    _ = try TestCluster.receipt(next)
    try Self.expectNothingLeftOver(cluster)
  }

  /// Each key of a multi-get is a separate query to the state store.
  @Test(.fullOnly) func readsBeyondTheNodesLimitAreRefused() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(partitions: 4)
    let keys = (0..<4).map { cluster.keys(of: $0, Limits.multiGetKeys) }
    // All requests arrive in one turn, and none completes before the next.
    let requests = (0..<80).map { number in
      Request(.read(.multiGet(keyspace: carts, keys: keys[number % 4])), consistency: .one)
    }
    let sent = try cluster.send(requests, at: 0)
    try cluster.run(milliseconds: 500)
    let replies = cluster.replies(sent, at: 0)
    #expect(replies.count == 80)
    let refused = try replies.filter {
      if case .valuesOfKeys = $0 { return false }
      let failure = try TestCluster.failure($0)
      #expect(failure.notStarted && failure.reason == .overloaded, "\(failure)")
      return true
    }
    #expect(!refused.isEmpty && refused.count < 80)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "milk", at: 0, .quorum))
    try Self.expectNothingLeftOver(cluster)
  }

  @Test(.fullOnly) func aFailedMultiGetReleasesItsResources() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let keys = cluster.keys(of: 1, Limits.multiGetKeys)
    cluster.loses = { _, _, frame in
      frame.quorumMessages.contains { if case .read = $0 { true } else { false } }
    }
    let request = Request(
      .read(.multiGet(keyspace: carts, keys: keys)), deadline: .seconds(1), consistency: .quorum)
    let sent = try cluster.send([request, request], at: 0)
    try cluster.run(milliseconds: 1500)
    for reply in cluster.replies(sent, at: 0) { _ = try TestCluster.failure(reply) }
    #expect(cluster.replies(sent, at: 0).count == 2)
    cluster.loses = { _, _, _ in false }
    try Self.expectNothingLeftOver(cluster)
  }

  /// A broken connection loses the messages in flight, which may include a read's only query.
  @Test(arguments: [Consistency.quorum, .all], [false, true])
  func aLostQueryIsResent(_ level: Consistency, _ isScan: Bool) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let keys = cluster.keys(of: 0, 2)
    for key in keys {
      let put = try cluster.apPut(carts, "milk", at: 0, .all, key: key)
      _ = try TestCluster.receipt(put)
    }
    let scan = ScanCommand(
      keyspace: carts, from: Bytes(), to: nil, descending: false, keysOnly: false, limit: 9)
    let request = Request(
      .read(isScan ? .scan(scan) : .get(keyspace: carts, key: keys[0])), deadline: .seconds(5),
      consistency: level, group: isScan ? GroupID(1) : nil)
    cluster.loses = { _, _, frame in
      frame.quorumMessages.contains {
        switch $0 {
        case .read, .page: true
        default: false
        }
      }
    }
    let sent = try cluster.send([request], at: 0)
    try cluster.run(milliseconds: 100)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: isScan ? 1100 : 400)
    switch cluster.replies(sent, at: 0).first {
    case .values, .keyPage: break
    case let other: Issue.record("\(String(describing: other))")
    }
  }

  /// The updates in flight reach their limit, and all of them are lost.
  @Test(.fullOnly) func lostUpdatesAreResentEvenAtTheInFlightLimit() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let puts = cluster.keys(of: 1, 12).map { (key: $0, value: Self.mebibyte) }
    cluster.loses = { _, _, frame in
      frame.quorumMessages.contains { if case .update = $0 { true } else { false } }
    }
    let sent = try cluster.sendPuts(carts, puts, at: 0, .all)
    try cluster.run(milliseconds: 100)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 2500)
    let replies = cluster.replies(sent, at: 0)
    #expect(replies.count == 12)
    for reply in replies { _ = try TestCluster.receipt(reply) }
    try Self.expectNothingLeftOver(cluster)
  }

  /// Values held while reads wait for other replicas count towards the limit for starting more
  /// reads.
  @Test func theValuesThatReadsHoldAreCounted() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let put = try cluster.apPut(carts, Self.mebibyte, at: 0, .all)
    _ = try TestCluster.receipt(put)
    cluster.loses = { _, _, frame in
      frame.quorumMessages.contains { if case .read = $0 { true } else { false } }
    }
    let get = Request(.read(.get(keyspace: carts, key: TestCluster.apKey)), consistency: .quorum)
    var sent = try cluster.send(Array(repeating: get, count: 12), at: 0)
    #expect(cluster.nodes[0].heldReadBytes == 12 * Limits.valueBytes)
    // The driver starts no further reads at its limit of 16 MiB.
    sent += try cluster.send(Array(repeating: get, count: 8), at: 0)
    #expect(cluster.nodes[0].heldReadBytes == 16 * Limits.valueBytes)
    cluster.loses = { _, _, _ in false }
    try Self.expectNothingLeftOver(cluster)
    #expect(cluster.replies(sent, at: 0).count == 20)
  }

  /// The log of one partition stores the clock ceiling for all partitions.
  @Test(.fullOnly) func aPartitionThatWaitsForDiskReadsBlocksNoOther() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: .siblings))
    let node = cluster.nodes[0]
    node.quorumHolds.lookups = true
    let first = cluster.keys(of: 0, 1)[0]
    _ = try TestCluster.receipt(
      try cluster.apPut(carts, "milk", at: 1, .quorum, key: first))
    // Lookups in the other partition are served from memory.
    node.quorumHolds.lookups = false
    for _ in 0..<20 {
      try cluster.run(milliseconds: 200)
      let second = cluster.keys(of: 1, 1)[0]
      let reply = try cluster.apPut(carts, "eggs", at: 0, .one, key: second)
      _ = try TestCluster.receipt(reply)
    }
  }

  /// Each copy adds to the log of a replica whose disk already cannot keep up.
  @Test func aReadRepairIsResentWithBackOff() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    cluster.loses = { _, to, frame in
      to == 1 && frame.quorumMessages.contains { if case .update = $0 { true } else { false } }
    }
    _ = try TestCluster.receipt(try cluster.apPut(carts, "milk", at: 0, .quorum))
    var copies = 0
    cluster.loses = { _, to, frame in
      guard to == 1 else { return false }
      copies += frame.quorumMessages.count {
        if case .merge(let transfer, _) = $0 { Transfer.isAwaited(transfer) } else { false }
      }
      return false
    }
    cluster.nodes[1].isDiskStuck = true
    let get = Request(
      .read(.get(keyspace: carts, key: TestCluster.apKey)), deadline: .seconds(2), consistency: .all
    )
    let sent = try cluster.send([get], at: 0)
    try cluster.run(milliseconds: 900)
    #expect((2...8).contains(copies), "\(copies)")
    try cluster.nodes[1].releaseDisk(cluster.now)
    try cluster.run(milliseconds: 50)
    #expect(try TestCluster.values(cluster.replies(sent, at: 0).first) == ["milk"])
  }

  /// The bytes in flight to a node are bounded. Further writes wait instead of being refused or
  /// partly sent.
  @Test(.fullOnly) func writesWaitUntilTheirReplicasHaveCapacity() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let puts = cluster.keys(of: 1, 20).map { (key: $0, value: Self.mebibyte) }
    let sent = try cluster.sendPuts(carts, puts, at: 0, .quorum)
    try cluster.run(milliseconds: 1000)
    let replies = cluster.replies(sent, at: 0)
    #expect(replies.count == 20)
    for reply in replies { _ = try TestCluster.receipt(reply) }
  }

  /// These writes wait until the client's deadline, not only for the usual replica timeout.
  @Test(.fullOnly) func writesWaitThroughALongStallOfTheirReplicas() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    for node in 1...2 { cluster.nodes[node].isDiskStuck = true }
    let requests = cluster.keys(of: 1, 20).map { key in
      var request = cluster.mutation(
        .mutate(keyspace: carts, key: key, .put(value: Self.mebibyte)))
      request.consistency = .quorum
      request.deadline = .seconds(20)
      return request
    }
    let sent = try cluster.send(requests, at: 0)
    try cluster.run(milliseconds: 1500)
    #expect(cluster.replies(sent, at: 0).isEmpty)
    for _ in 0..<10 {
      for node in 1...2 { try cluster.nodes[node].releaseDisk(cluster.now) }
      try cluster.run(milliseconds: 500)
    }
    let replies = cluster.replies(sent, at: 0)
    #expect(replies.count == 20)
    for reply in replies { _ = try TestCluster.receipt(reply) }
  }

  @Test(.fullOnly) func writesThatWaitForOtherNodesAreBoundedInBytes() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    cluster.loses = { _, _, _ in true }
    let keys = cluster.keys(
      of: 1, MemoryLimits().waitingWriteBytes / Limits.valueBytes + 6)
    let puts = keys.map { (key: $0, value: Self.mebibyte) }
    let sent = try cluster.sendPuts(carts, puts, at: 0, .quorum)
    let refused = try cluster.replies(sent, at: 0).map(TestCluster.failure)
    #expect((5...7).contains(refused.count))
    #expect(refused.allSatisfy { $0.notStarted && $0.reason == .overloaded })
    // The other writes time out too, and release their memory.
    try cluster.run(milliseconds: 6000)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 3000)
    #expect(cluster.replies(sent, at: 0).count == sent.count)
    _ = try TestCluster.receipt(
      try cluster.apPut(carts, Self.mebibyte, at: 0, .quorum, key: keys[0]))
    try Self.expectNothingLeftOver(cluster)
  }

  /// Each value can be 1 MiB, and is held until the other replicas have responded.
  @Test func aMultiGetReadsAFewKeysAtATime() throws {
    var random = SeededRandom(seed: 1)
    var reads = APReads(&random)
    let names = (0..<1000).map { KeyName(KeyspaceID(9), Bytes("\($0)")) }
    let request = APRequest(
      body: .multiGet(names), settings: APSettings(), level: .quorum,
      deadline: Instant(nanoseconds: 9), terms: .none)
    let voters = (1...3).map { ReplicaID(node: NodeID($0)) }
    let set = try #require(QuorumSet(ReplicaSet(epoch: Epoch(1), voters: voters), own: NodeID(1)))
    var local = LocalReplica(APStatus(partition: PartitionID(0)), set, &random)
    var shared = APSharedState(at: Now(instant: .zero, wallMilliseconds: 1), random: &random)
    var outputs = NodeOutputs()
    let caller = Requester.client(Caller(connection: ConnectionID(1), stream: 1))
    reads.begin(request, for: caller, on: &local, using: &shared, into: &outputs)
    let unrequested = shared.usage.unrequestedKeys.value
    #expect(outputs.apReads.count == MultiGetOperation.keysAtOnce)
    #expect(unrequested == 1000 - outputs.apReads.count)
    #expect(reads.usage.unrequestedKeys.value == unrequested)
  }
}
