import KVBase
import KVCommand
import KVLeaderless
import KVWire
import Testing

@testable import KVAPEngine

/// Tests the coordinator's part of counters and sets.
@Suite struct MergeableTests {
  private static let tea = SetRow.key(of: "tea", in: "cart")

  private static func increments(
    _ amounts: [Int64], _ cluster: TestCluster, _ keyspace: KeyspaceID, at node: Int
  ) throws -> [Reply] {
    let requests = amounts.map { amount in
      var request = cluster.mutation(
        .mutate(keyspace: keyspace, key: TestCluster.apKey, .add(delta: amount)))
      request.consistency = .one
      return request
    }
    let streams = try cluster.send(requests, at: node)
    try cluster.run(milliseconds: 200)
    return cluster.replies(streams, at: node)
  }

  @Test func bothSidesOfANetworkPartitionCount() throws {
    let (cluster, likes) = try TestCluster.withAPKeyspace(APSettings(conflict: .counter))
    cluster.loses = { from, to, _ in from == 2 || to == 2 }
    let replies = try Self.increments([1, 10, 100], cluster, likes, at: 0)
    #expect(try replies.map { try TestCluster.receipt($0).result } == [1, 11, 111])
    _ = try Self.increments([1000], cluster, likes, at: 2)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 8000)
    for node in 0..<3 {
      #expect(try TestCluster.values(try cluster.apGet(likes, at: node, .one)) == ["1111"])
    }
    #expect(try TestCluster.receipt(try cluster.apPut(likes, nil, at: 1, .all)).result == 1)
    #expect(try TestCluster.values(try cluster.apGet(likes, at: 0, .one)) == [])
    #expect(try TestCluster.receipt(try Self.increments([2], cluster, likes, at: 0)[0]).result == 2)
  }

  @Test func anIncrementBeyond64BitsChangesNothing() throws {
    let (cluster, likes) = try TestCluster.withAPKeyspace(APSettings(conflict: .counter))
    let replies = try Self.increments([.max, 1, -1], cluster, likes, at: 0)
    let refusals = replies.compactMap { try? TestCluster.failure($0) }
    #expect(refusals.map(\.code) == [.outOfRange] && refusals.allSatisfy(\.notStarted))
    let read = try cluster.apGet(likes, at: 1, .all)
    #expect(try TestCluster.values(read) == [Bytes("\(Int64.max - 1)")])
  }

  @Test(arguments: [Int64.max, .min])
  func aCounterBeyond64BitsNamesItsCorrection(limit: Int64) throws {
    let (cluster, likes) = try TestCluster.withAPKeyspace(APSettings(conflict: .counter))
    let sign: Int64 = limit.signum()
    cluster.loses = { from, to, _ in from == 2 || to == 2 }
    _ = try Self.increments([limit], cluster, likes, at: 0)
    _ = try Self.increments([5 * sign], cluster, likes, at: 2)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 8000)
    let refusal = try TestCluster.failure(try Self.increments([-sign], cluster, likes, at: 0)[0])
    #expect(refusal.notStarted && refusal.message.contains("add \(-5 * sign) to reach"))
    let corrected: Reply = try Self.increments([-5 * sign], cluster, likes, at: 0)[0]
    #expect(try TestCluster.receipt(corrected).result == limit)
  }

  @Test func aRemovalRemovesTheAdditionsThatItsLevelFinds() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: .set))
    func write(_ value: Bytes?, at node: Int, _ level: Consistency) throws -> Int64? {
      try TestCluster.receipt(try cluster.apPut(carts, value, at: node, level, key: Self.tea))
        .result
    }
    func isPresent() throws -> Bool {
      try !TestCluster.values(try cluster.apGet(carts, at: 1, .all, key: Self.tea)).isEmpty
    }
    #expect(try write("", at: 0, .all) == 0)
    for (level, survives) in [(Consistency.one, true), (.all, false)] {
      cluster.loses = { from, _, _ in from == 2 }
      #expect(try write("", at: 2, .one) == 1)
      cluster.loses = { _, _, _ in false }
      #expect(try write(nil, at: 0, level) == 1)
      #expect(try isPresent() == survives)
    }
  }

  @Test func aMemberIsAddedBeyondTheSiblingLimitAndReadOnce() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(APSettings(conflict: .set))
    let puts = Array(repeating: (key: Self.tea, value: Bytes()), count: 150)
    let streams = try (0..<2).map { try cluster.sendPuts(carts, puts, at: $0, .one) }
    try cluster.run(milliseconds: 200)
    for node in 0..<2 {
      #expect(try cluster.replies(streams[node], at: node).map(TestCluster.receipt).count == 150)
    }
    #expect(try TestCluster.values(try cluster.apGet(carts, at: 2, .all, key: Self.tea)) == [""])
  }

  @Test func allRowsOfASetAndOnlyTheseHaveOnePartition() {
    let keyspace = KeyspaceDescriptor(
      id: KeyspaceID(5), name: "carts", mode: .ap, apSettings: APSettings(conflict: .set))
    func partition(ofPrefix prefix: Bytes) -> PartitionID? {
      keyspace.partition(
        of: KeyRange(from: prefix, to: KeyOrder.end(ofPrefix: prefix)), partitions: 64)
    }
    for set: Bytes in ["cart", "{a}b", "a{b", "}"] {
      let own = partition(ofPrefix: SetRow.prefix(of: set))
      for member: Bytes in ["", "tea", "{x}", "c}", "\0"] {
        #expect(keyspace.partition(of: SetRow.key(of: member, in: set), partitions: 64) == own)
      }
    }
    #expect(partition(ofPrefix: "cart") == nil)
  }

  @Test(arguments: [ConflictPolicy.counter, .set])
  func plainValuesAreRefused(conflict: ConflictPolicy) throws {
    let (cluster, keyspace) = try TestCluster.withAPKeyspace(APSettings(conflict: conflict))
    for key in [TestCluster.apKey, Self.tea] {
      let reply = try cluster.apPut(keyspace, "1", at: 0, .one, key: key)
      #expect(try TestCluster.failure(reply).reason == .wrongMode)
    }
    #expect(
      try TestCluster.failure(try cluster.apGet(keyspace, at: 0, .session)).reason == .wrongMode)
  }
}
