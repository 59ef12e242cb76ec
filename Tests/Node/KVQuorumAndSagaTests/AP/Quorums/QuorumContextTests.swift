import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVNodeCore

/// Writes to `siblings` keyspaces with the context of a read at another replica.
@Suite struct QuorumContextTests {
  /// Returns whether the frame commits a stable time that covers the version.
  private static func commits(_ version: Version, _ frame: Frame) -> Bool {
    frame.quorumMessages.contains {
      if case .round(.commit(let through)) = $0 { through >= version.time } else { false }
    }
  }

  private static func put(
    _ cluster: TestCluster, _ carts: KeyspaceID, _ value: Bytes?, at node: Int, after read: Reply?
  ) throws {
    guard case .values(let found, let receipt) = read else {
      throw TestCluster.TestFailure("\(String(describing: read))")
    }
    _ = try TestCluster.receipt(
      try cluster.apPut(
        carts, value, at: node, .one,
        terms: APRequestOptions(context: found.context, clock: receipt.clock)))
  }

  /// The context's stable time covers values of this key that the read of the other key never saw.
  @Test func theContextOfAnotherKeyIsRefusedAndSupersedesNothing() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(
      APSettings(conflict: .siblings), partitions: 1)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "precious", at: 0, .all))
    // Wait until the write is stable.
    try cluster.run(milliseconds: 6000)
    let other = try cluster.apGet(carts, at: 0, .quorum, key: "other")
    guard case .values(let found, _) = other else {
      throw TestCluster.TestFailure("\(String(describing: other))")
    }
    for value: Bytes? in ["new", nil] {
      let reply = try cluster.apPut(
        carts, value, at: 0, .quorum, terms: APRequestOptions(context: found.context))
      guard case .failed(let failure) = reply else {
        Issue.record("\(String(describing: reply))")
        continue
      }
      #expect(failure.message.contains("not returned by a read of this key"), "\(failure)")
    }
    let read = try cluster.apGet(carts, at: 0, .quorum)
    #expect(try TestCluster.values(read) == ["precious"])
  }

  @Test func aDeleteWithoutAContextIsRefusedSinceItWouldDeleteNothing() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: .siblings))
    _ = try TestCluster.receipt(try cluster.apPut(carts, "tea", at: 0, .all))
    let refused = try TestCluster.failure(
      try cluster.apPut(carts, nil, at: 0, .quorum))
    #expect(refused.notStarted && refused.message.contains("would delete nothing"), "\(refused)")
    let read = try cluster.apGet(carts, at: 0, .quorum)
    try Self.put(cluster, carts, nil, at: 0, after: read)
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 0, .quorum)) == [])
  }

  /// The client reads from a replica whose stable time is ahead of that of the write's coordinator.
  /// The coordinator learns what the write supersedes only from the stable time in the context. The
  /// superseded values must not reappear when it merges with the third replica, whether or not that
  /// replica knows the stable time. A record must therefore list the versions that it has seen
  /// until the local stable time passes them.
  @Test func valuesSupersededByAContextWithAHigherStableTimeStaySuperseded() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(
      APSettings(conflict: .siblings), partitions: 1)
    let set = try #require(cluster.nodes[0].map.replicaSet(of: GroupID(partition: PartitionID(0))))
    let ahead = Int(set.voters[0].node.rawValue) - 1
    let writer = (ahead + 1) % 3
    let third = (ahead + 2) % 3
    let written = try TestCluster.receipt(
      try cluster.apPut(carts, "first", at: ahead, .all))
    // From the commit onwards, only the links in `open` deliver frames.
    var isCut = false
    var open: Set<[Int]> = []
    cluster.loses = { from, to, frame in
      if from == ahead, Self.commits(written.version, frame) { isCut = true }
      return isCut && !open.contains([from, to])
    }
    for _ in 0..<100 where !isCut { try cluster.run(milliseconds: 100) }
    try #require(isCut)
    let first = try cluster.apGet(carts, at: ahead, .one)
    try Self.put(cluster, carts, "second", at: ahead, after: first)
    let second = try cluster.apGet(carts, at: ahead, .one)
    #expect(try TestCluster.values(second) == ["second"])
    try Self.put(cluster, carts, "third", at: writer, after: second)
    #expect(
      try TestCluster.values(try cluster.apGet(carts, at: writer, .one)) == ["third"])
    // Wait until both writes have hints.
    try cluster.run(milliseconds: 1500)
    open = [[writer, third], [third, writer]]
    try cluster.run(milliseconds: 3000)
    #expect(
      try TestCluster.values(try cluster.apGet(carts, at: third, .one)) == ["third"])
    open = [[writer, ahead]]
    try cluster.run(milliseconds: 3000)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 10_000)
    for node in 0..<3 {
      let read = try cluster.apGet(carts, at: node, .one)
      #expect(try TestCluster.values(read) == ["third"], "n\(node + 1)")
      #expect(cluster.nodes[node].errors.isEmpty)
    }
  }
}
