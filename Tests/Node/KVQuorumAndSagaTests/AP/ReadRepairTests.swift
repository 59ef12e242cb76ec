import KVBase
import KVCommand
import KVLeaderless
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// Scans and multi-gets at `quorum` write back their results before they reply.
@Suite struct ReadRepairTests {
  /// Only n1 has the new value of "x" and the tombstone of "y". n3 is down, so no anti-entropy
  /// round runs, and hints are disabled.
  private func diverged() throws -> (TestCluster, KeyspaceID) {
    let (cluster, carts) = try TestCluster.withAPKeyspace(partitions: 1) { $0.hintKeepBytes = 0 }
    func put(_ key: Bytes, _ value: Bytes?, _ level: Consistency) throws {
      _ = try TestCluster.receipt(
        try cluster.apPut(carts, value, at: 0, level, key: key))
    }
    try put("x", "old", .all)
    try put("y", "old", .all)
    try cluster.setDown(1)
    try cluster.setDown(2)
    try put("x", "new", .one)
    try put("y", nil, .one)
    try cluster.run(milliseconds: 3000)
    try cluster.setUp(1)
    try cluster.run(milliseconds: 3000)
    #expect(try read(cluster, carts, at: 1, .one, scans: true) == ["old", "old"])
    return (cluster, carts)
  }

  /// Returns the values of "x" and "y", or `nil` if the read did not succeed in time.
  private func read(
    _ cluster: TestCluster, _ keyspace: KeyspaceID, at node: Int, _ level: Consistency, scans: Bool
  ) throws -> [Bytes?]? {
    let scan = ScanCommand(
      keyspace: keyspace, from: Bytes(), to: nil, descending: false, keysOnly: false, limit: 10)
    let request = Request(
      .read(scans ? .scan(scan) : .multiGet(keyspace: keyspace, keys: ["x", "y"])),
      consistency: level, group: scans ? GroupID(1) : nil)
    return switch try cluster.roundTrip(node, request, timeout: 1000) {
    case .keyPage(let keys, _, _): keys.flatMap { $0.found.values.map(\.value) }
    case .valuesOfKeys(let found, _): found.flatMap { $0.values.map(\.value) }
    default: nil
    }
  }

  @Test(arguments: [false, true], [0, 1])
  func aLaterQuorumReadReturnsNoOlderValue(scans: Bool, coordinator: Int) throws {
    let (cluster, carts) = try diverged()
    #expect(try read(cluster, carts, at: coordinator, .quorum, scans: scans) == ["new"])
    try cluster.setDown(0)
    try cluster.setUp(2)
    try cluster.run(milliseconds: 3000)
    #expect(try read(cluster, carts, at: 2, .quorum, scans: scans) == ["new"])
    try QuorumBoundsTests.expectNothingLeftOver(cluster)
  }

  @Test(arguments: [1, Int.max])
  func aScanWaitsForItsWriteBackAndRepeatsIt(losses: Int) throws {
    let (cluster, carts) = try diverged()
    var lost = 0
    cluster.loses = { _, _, frame in
      let isMerge = frame.quorumMessages.contains { if case .merge = $0 { true } else { false } }
      if isMerge { lost += 1 }
      return isMerge && lost <= losses
    }
    let values = try read(cluster, carts, at: 0, .quorum, scans: true)
    #expect(values == (losses == 1 ? ["new"] : nil))
    #expect((2...6).contains(lost))
  }
}
