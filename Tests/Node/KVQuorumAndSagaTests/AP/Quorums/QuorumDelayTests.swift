import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVNodeCore

/// Tests slow ap operations that complete after the state has changed.
@Suite struct QuorumDelayTests {
  /// One sync makes two log records of a partition durable. The second waits for a disk lookup
  /// while the state is flushed, so the log must retain it.
  @Test func theLogKeepsDurableButUnappliedRecords() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: .siblings), nodes: 1)
    let notes = try cluster.createAPKeyspace("notes", APSettings())
    let node = cluster.nodes[0]
    let keys = cluster.keys(of: 0, 2)
    // Renew the ceiling of the idle clock, so that the node can assign versions for a while.
    _ = try TestCluster.receipt(try cluster.apPut(notes, "old", at: 0, .one))
    try cluster.run(milliseconds: 50)
    node.isDiskStuck = true
    // A last-write-wins put replaces its record without a lookup.
    let replaced = try cluster.sendPuts(notes, [(keys[0], "call")], at: 0, .one)
    let sent = try cluster.sendPuts(carts, [(keys[1], "milk")], at: 0, .one)
    node.quorumHolds.lookups = true
    try node.releaseDisk(cluster.now)
    #expect(cluster.replies(sent, at: 0).isEmpty)
    #expect(cluster.replies(replaced, at: 0).count == 1)
    try node.flushState(cluster.now)
    try node.releaseLookups(cluster.now)
    _ = try TestCluster.receipt(cluster.replies(sent, at: 0).first)
    // The log records its trim point when it starts a new segment, so fill the current one.
    for number in 0..<4 {
      let value = Bytes([UInt8](repeating: 1, count: 500 << 10))
      let reply = try cluster.roundTrip(0, cluster.put(Bytes("\(number)"), value), timeout: 500)
      guard case .applied = reply else { throw TestCluster.TestFailure("\(reply as Any)") }
    }
    try cluster.restart(0, losingPower: true)
    try cluster.run(milliseconds: 3000)
    let read = try cluster.apGet(carts, at: 0, .one, key: keys[1])
    #expect(try TestCluster.values(read) == ["milk"])
  }

  /// A replica responds with the record that it had when the read started. The read repair must
  /// carry the stable time of that moment. A later one would delete the writes made in between.
  @Test(.fullOnly) func aReadRepairCarriesTheStableTimeOfTheMergedRecords() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "first", at: 0, .all))
    let slow = cluster.nodes[1]
    slow.isDiskStuck = true
    _ = try TestCluster.receipt(try cluster.apPut(carts, "second", at: 0, .quorum))
    slow.quorumHolds.reads = true
    var request = Request(
      .read(.get(keyspace: carts, key: TestCluster.apKey)), consistency: .all)
    request.deadline = .seconds(30)
    let read = try cluster.send([request], at: 0)
    try cluster.deliver()
    try slow.releaseDisk(cluster.now)
    let third = try TestCluster.receipt(try cluster.apPut(carts, "third", at: 0, .all))
    let partition = try #require(cluster.group(of: TestCluster.apKey).partition)
    // Opening the state empties its table of recent keys, so a round needs time in between.
    for _ in 0..<2 {
      try cluster.run(milliseconds: 5000)
      if try slow.quorums.open(partition).stable > third.version.time { break }
    }
    #expect(try slow.quorums.open(partition).stable > third.version.time)
    #expect(cluster.replies(read, at: 0).isEmpty)
    try slow.releaseReads(cluster.now)
    try cluster.run(milliseconds: 100)
    #expect(cluster.replies(read, at: 0).count == 1)
    for node in 0..<3 {
      let found = try cluster.apGet(carts, at: node, .one)
      #expect(try TestCluster.values(found) == ["third"], "node \(node + 1)")
    }
  }
}
