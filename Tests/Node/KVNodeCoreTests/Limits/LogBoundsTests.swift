import KVBase
import KVCPEngine
import KVCommand
import KVHost
import KVLog
import KVRaft
import KVWire
import TestSupport
import Testing

@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// The memory that a node holds for its log is bounded, regardless of the number of groups.
@Suite struct LogBoundsTests {
  private static let mebibyte = Bytes([UInt8](repeating: 7, count: 1 << 20))

  /// Returns one key for each partition.
  private func keys(_ cluster: TestCluster) -> [Bytes] {
    let count = cluster.nodes[0].configuration.partitions
    var keys = [Bytes?](repeating: nil, count: count)
    var number = 0
    while keys.contains(nil) {
      let key = Bytes("key \(number)")
      let partition = cluster.group(of: key).partition?.rawValue ?? 0
      keys[Int(partition)] = keys[Int(partition)] ?? key
      number += 1
    }
    return keys.compactMap(\.self)
  }

  @Test func entriesQueuedDuringAStallAreWrittenInBoundedBatches() throws {
    let cluster = try TestCluster(nodes: 1, partitions: 4)
    try cluster.run(milliseconds: 500)
    let node = cluster.nodes[0]
    let keys = keys(cluster)
    node.isDiskStuck = true
    // Once the maximum number of writes is in flight, further entries accumulate for the next
    // write.
    let value = Bytes([UInt8](repeating: 1, count: 100 << 10))
    for number in 0..<HostLimits.persistsInFlight + 100 {
      var writer = ByteWriter()
      cluster.put(keys[number % 4], value).encode(into: &writer)
      try cluster.send(0, stream: UInt32(number), writer.take())
    }
    node.isDiskStuck = false
    let last = try #require(node.stuck.last)
    try node.log.sync()
    try node.feed(.persisted(last), cluster.now)
    try cluster.run(milliseconds: 200)
    let largest = try #require(node.persistSizes.max())
    #expect(
      largest <= LogLimits.writeBytes,
      "a write of \(largest) bytes exceeds the limit of \(LogLimits.writeBytes)")
    #expect(node.replies.count == HostLimits.persistsInFlight + 100)
    #expect(node.replies.allSatisfy { if case .applied = $0.reply { true } else { false } })
  }

  @Test(.fullOnly) func unappliedProposalsAreBoundedPerNode() throws {
    let cluster = try TestCluster(nodes: 1, partitions: 16)
    try cluster.run(milliseconds: 500)
    let node = cluster.nodes[0]
    let keys = keys(cluster)
    node.isDiskStuck = true
    let sent = 16 * 15
    for number in 0..<sent {
      var writer = ByteWriter()
      cluster.put(keys[number % 16], Self.mebibyte).encode(into: &writer)
      try cluster.send(0, stream: UInt32(number), writer.take())
    }
    let waiting = sent - node.replies.count
    #expect(
      waiting <= RaftLimits.nodeUncommittedBytes >> 20,
      "\(waiting) MiB of proposals exceed the limit of \(RaftLimits.nodeUncommittedBytes >> 20)")
    for (_, reply) in node.replies {
      guard case .failed(let failure) = reply else {
        Issue.record("\(reply)")
        return
      }
      #expect(failure.code == .resourceExhausted && failure.notStarted)
    }
    // After the stall, the node applies all proposals and accepts new ones.
    node.isDiskStuck = false
    try node.log.sync()
    try node.feed(.persisted(try #require(node.stuck.last)), cluster.now)
    try cluster.run(milliseconds: 500)
    guard case .applied? = try cluster.roundTrip(0, cluster.put("again", "1"), timeout: 200) else {
      Issue.record("the node no longer serves requests")
      return
    }
    #expect(node.replies.count == sent + 1)
  }

  /// Otherwise a burst after a stall would delay the heartbeats of all groups.
  @Test(arguments: [(16, ReplicaLimits().applyTurnBytes), (1, 64 << 10)])
  func entriesQueuedDuringAStallAreAppliedInBoundedTurns(groups: Int, limit: Int) throws {
    let cluster = try TestCluster(nodes: 1, partitions: 16)
    try cluster.run(milliseconds: 500)
    let node = cluster.nodes[0]
    let keys = keys(cluster)
    node.isDiskStuck = true
    let size = groups * 3200
    let value = Bytes([UInt8](repeating: 1, count: size))
    for number in 0..<320 {
      var writer = ByteWriter()
      cluster.put(keys[number % groups], value).encode(into: &writer)
      try cluster.send(0, stream: UInt32(number), writer.take())
    }
    node.isDiskStuck = false
    node.applySizes = []
    try node.log.sync()
    try node.feed(.persisted(try #require(node.stuck.last)), cluster.now)
    try cluster.run(milliseconds: 500)
    let largest = try #require(node.applySizes.max())
    // The last apply request of a turn may exceed the limit by one entry.
    #expect(largest <= limit + 2 * size, "one turn applied \(largest) bytes")
    // Every request succeeds.
    #expect(node.replies.count == 320)
    #expect(node.replies.allSatisfy { if case .applied = $0.reply { true } else { false } })
  }

  @Test(.fullOnly) func aFollowerBoundsItsUndurableEntries() throws {
    let cluster = try TestCluster(partitions: 32)
    try cluster.run(milliseconds: 500)
    let keys = keys(cluster)
    let follower = cluster.nodes[2]
    // It cannot persist a vote, so it leads no group, and only entries from other leaders count.
    follower.isDiskStuck = true
    try cluster.run(milliseconds: 3_000)
    var applied = 0
    for attempt in 0..<1_000 where applied < 3 * keys.count {
      let key = keys[applied % keys.count]
      let leader = cluster.leader(of: key) ?? attempt % 2
      let reply = try cluster.roundTrip(leader, cluster.put(key, Self.mebibyte), timeout: 100)
      if case .applied? = reply { applied += 1 } else { try cluster.run(milliseconds: 20) }
    }
    #expect(applied == 3 * keys.count)
    // Count the stalled writes and the entries queued after them, which are written when the stall
    // ends.
    follower.isDiskStuck = false
    let stuck = follower.stuckBytes
    let writes = follower.persistSizes.count
    try follower.log.sync()
    try follower.feed(.persisted(try #require(follower.stuck.last)), cluster.now)
    let held = follower.persistSizes[writes...].reduce(stuck, +)
    #expect(
      held <= MemoryLimits().undurableBytes + 2 * Limits.valueBytes,
      "\(held >> 20) MiB are undurable, but the limit is \(MemoryLimits().undurableBytes >> 20)"
    )
    try cluster.run(milliseconds: 2_000)
    for key in keys {
      let group = cluster.group(of: key)
      let here = try #require(follower.report(group, cluster.now))
      let leader = try #require(cluster.leader(of: key))
      let there = try #require(cluster.nodes[leader].report(group, cluster.now))
      #expect(here.applied == there.applied && here.digest == there.digest, "\(group)")
    }
  }
}
