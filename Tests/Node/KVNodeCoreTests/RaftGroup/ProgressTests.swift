import KVBase
import KVCommand
import KVLog
import KVWire
import TestSupport
import Testing

@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// A leader that makes no progress steps down, and a follower that cannot apply reports its
/// backlog.
@Suite struct ProgressTests {
  private let key: Bytes = "a"
  private let group = GroupID(1)

  /// Sends puts to the current leader until one succeeds. Returns the elapsed milliseconds.
  private func timeToPut(_ cluster: TestCluster, limit: UInt64 = 15_000) throws -> UInt64 {
    let begin = cluster.milliseconds
    while cluster.milliseconds < begin + limit {
      for at in cluster.nodes.indices
      where cluster.nodes[at].report(group, cluster.now)?.role == .leader {
        if case .applied? = try cluster.roundTrip(at, cluster.put(key, "1"), timeout: 20) {
          return cluster.milliseconds - begin
        }
      }
      try cluster.run(milliseconds: 10)
    }
    return cluster.milliseconds - begin
  }

  private func release(_ node: TestNode, _ cluster: TestCluster) throws {
    node.isDiskStuck = false
    try node.log.sync()
    let stuck = node.stuck
    node.stuck = []
    for number in stuck { try node.feed(.persisted(number), cluster.now) }
    try cluster.deliver()
  }

  @Test func aStalledDiskRaisesAnAlarmUntilAWriteCompletes() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let leader = try #require(cluster.leader(of: group))
    cluster.nodes[leader].isDiskStuck = true
    _ = try timeToPut(cluster)
    try cluster.run(milliseconds: 3_000)
    #expect(cluster.nodes[leader].core.health.alarms.map(\.kind) == [.diskStalled])
    try release(cluster.nodes[leader], cluster)
    try cluster.run(milliseconds: 1_000)
    #expect(cluster.nodes[leader].core.health.alarms.isEmpty)
  }

  @Test(arguments: [true, false])
  func aLeaderOutlastsASlowApplyOnlyIfTheWriteReadsARange(readsRange: Bool) throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let creation = cluster.mutation(.meta(.createHistoryKeyspace(name: "h", retentionSeconds: 0)))
    _ = try cluster.roundTrip(try #require(cluster.leader(of: .meta)), creation, timeout: 100)
    try cluster.run(milliseconds: 500)
    let leader = try #require(cluster.leader(of: group))
    let node = cluster.nodes[leader]
    let history = try #require(node.map.keyspace(named: "h")).id
    let steps: [RevisionOperation] = [
      .range(RangeQuery(readsRange ? .range(KeyRange(prefix: "")) : .key(key))),
      .put(key: key, value: "v", lease: 0, returnsPrevious: false),
    ]
    let write = CommandBody.history(
      history, .operation(.transaction([], then: steps, otherwise: [])))
    try #require(
      try cluster.roundTrip(leader, cluster.mutation(write), timeout: 100)?.commandResult != nil)
    let term = node.report(group, cluster.now)?.term
    node.holdsApplies = true
    _ = try cluster.roundTrip(leader, cluster.mutation(write), timeout: 100)
    try cluster.run(milliseconds: 4_000)
    #expect((node.report(group, cluster.now)?.term == term) == readsRange)
  }

  /// `pause` is the time with successful writes between two stalls, in milliseconds.
  @Test(.fullOnly, arguments: [4_000, 8_000]) func theSixthStallIsNoticedAsSoonAsTheFirst(
    pause: UInt64
  ) throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    var outages: [UInt64] = []
    for _ in 0..<6 {
      let leader = try #require(cluster.leader(of: group))
      let end = cluster.milliseconds + 5_000
      cluster.nodes[leader].isDiskStuck = true
      outages.append(try timeToPut(cluster))
      if cluster.milliseconds < end { try cluster.run(milliseconds: end - cluster.milliseconds) }
      try release(cluster.nodes[leader], cluster)
      for _ in 0..<pause / 100 {
        _ = try timeToPut(cluster)
        try cluster.run(milliseconds: 100)
      }
    }
    #expect(outages.allSatisfy { $0 <= 1_500 }, "milliseconds without service: \(outages)")
  }

  /// The disk's adaptive timeout has grown, and the followers commit entries that the leader cannot
  /// apply.
  @Test(.fullOnly) func aLeaderThatCannotStoreCommittedEntriesStepsDown() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    var outages: [UInt64] = []
    var leaders: [Int] = []
    for _ in 0..<8 {
      let leader = try #require(cluster.leader(of: group))
      leaders.append(leader)
      cluster.nodes[leader].isDiskStuck = true
      outages.append(try timeToPut(cluster))
      try cluster.run(milliseconds: 1_000)
      try release(cluster.nodes[leader], cluster)
      // Without writes, nothing shows that the disk has recovered.
      try cluster.run(milliseconds: 5_000)
    }
    #expect(outages.allSatisfy { $0 <= 2_200 }, "milliseconds without service: \(outages)")
    // The timeout thus grows with each stall, until the node counts as sick and loses leadership.
    // Once another node has stalled too, neither is an outlier, and the timeout keeps growing.
    let comment: Comment = "the leaders \(leaders) had the outages \(outages)"
    #expect(leaders.map { $0 == leaders[0] } == [1, 1, 1, 0, 0, 1, 1, 1].map { $0 == 1 }, comment)
    #expect(outages[7] > 1_500, comment)
  }

  @Test(.fullOnly) func aLeaderWhoseStoreIsUnderPressureTransfersLeadership() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let leader = try #require(cluster.leader(of: group))
    cluster.nodes[leader].isUnderPressure = true
    try cluster.run(milliseconds: 10)
    let outage = try timeToPut(cluster)
    #expect(outage <= 1_500, "\(outage) ms without service")
    // Leadership does not return while the pressure lasts.
    try cluster.run(milliseconds: 10_000)
    #expect(cluster.leader(of: group, seenBy: leader) != leader)
    #expect(try timeToPut(cluster) < 100)
    cluster.nodes[leader].isUnderPressure = false
    try cluster.run(milliseconds: 70_000)
    #expect(cluster.leader(of: group) == leader)
  }

  /// No other node would be a better leader. Reads continue, and writes are refused.
  @Test(.fullOnly) func leadershipStaysIfAllNodesAreUnderPressure() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let leader = try #require(cluster.leader(of: group))
    let term = try #require(cluster.nodes[leader].report(group, cluster.now)).term
    for node in cluster.nodes { node.isUnderPressure = true }
    try cluster.run(milliseconds: 10_000)
    #expect(cluster.nodes[leader].report(group, cluster.now)?.term == term)
    guard case .read? = try cluster.roundTrip(leader, cluster.get(key), timeout: 200) else {
      Issue.record("the read failed")
      return
    }
    for node in cluster.nodes { node.isUnderPressure = false }
    #expect(try timeToPut(cluster) < 200)
  }

  /// With one of three nodes down, the majority depends on a follower that is receiving a snapshot.
  /// The leader must keep its term, because each election would interrupt the transfer.
  @Test(.fullOnly) func aLeaderWaitsForTheSnapshotThatItsMajorityNeeds() throws {
    let cluster = try TestCluster(partitions: 1) {
      $0.flushBytes = 1
      $0.logKeepBytes = 1
    }
    try cluster.run(milliseconds: 1_000)
    let leader = try #require(cluster.leader(of: group))
    let behind = (leader + 1) % 3
    let gone = (leader + 2) % 3
    try cluster.setDown(behind)
    for _ in 0..<100 {
      guard case .applied? = try cluster.roundTrip(leader, cluster.put(key, "1"), timeout: 200)
      else {
        Issue.record("the put failed")
        return
      }
    }
    try cluster.run(milliseconds: 500)
    // The follower's store accepts no chunk while it is under pressure.
    cluster.nodes[behind].isUnderPressure = true
    try cluster.setUp(behind)
    try cluster.run(milliseconds: 3_000)
    let term = try #require(cluster.nodes[leader].report(group, cluster.now)).term
    try cluster.setDown(gone)
    _ = try cluster.roundTrip(leader, cluster.put(key, "2"), timeout: 100)
    try cluster.run(milliseconds: 10_000)
    #expect(cluster.nodes[leader].report(group, cluster.now)?.term == term)
    cluster.nodes[behind].isUnderPressure = false
    try cluster.run(milliseconds: 2_000)
    #expect(try timeToPut(cluster) < 500)
    #expect(cluster.nodes[leader].report(group, cluster.now)?.term == term)
  }

  // MARK: A follower that cannot apply

  private static let value = Bytes(Array(repeating: 7, count: 256 << 10))

  /// Sends `count` puts of 256 KiB to the leader, and returns how many succeeded.
  private func fill(_ count: Int, _ leader: Int, _ cluster: TestCluster) throws -> Int {
    var done = 0
    for _ in 0..<count {
      if case .applied? = try cluster.roundTrip(leader, cluster.put(key, Self.value), timeout: 100)
      {
        done += 1
      }
    }
    return done
  }

  @Test(.fullOnly) func aFollowerThatCannotApplyBoundsItsBacklog() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let leader = try #require(cluster.leader(of: group))
    let follower = (leader + 1) % 3
    let term = try #require(cluster.nodes[leader].report(group, cluster.now)).term
    cluster.nodes[follower].isUnderPressure = true
    #expect(try fill(100, leader, cluster) == 100)
    try cluster.run(milliseconds: 1_000)
    let held = try #require(cluster.nodes[follower].report(group, cluster.now))
    let bytes = (held.last - held.applied) * Self.value.count
    #expect(bytes <= 10 << 20, "\(bytes) unapplied bytes")
    #expect(cluster.nodes[leader].report(group, cluster.now)?.term == term)
    cluster.nodes[follower].isUnderPressure = false
    try cluster.run(milliseconds: 2_000)
    let after = try #require(cluster.nodes[follower].report(group, cluster.now))
    let leading = try #require(cluster.nodes[leader].report(group, cluster.now))
    #expect(after.applied == leading.applied && after.digest == leading.digest)
  }

  /// The leader refuses writes before it appends them, and remains the leader.
  @Test(.fullOnly) func theLeaderRefusesWritesIfAMajorityHasAFullBacklog() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3_000)
    let leader = try #require(cluster.leader(of: group))
    let term = try #require(cluster.nodes[leader].report(group, cluster.now)).term
    for at in 0..<3 where at != leader { cluster.nodes[at].isUnderPressure = true }
    let done = try fill(120, leader, cluster)
    #expect(done < 60)
    try cluster.run(milliseconds: 5_000)
    let report = try #require(cluster.nodes[leader].report(group, cluster.now))
    #expect(report.term == term)
    #expect((report.last - report.commit) * Self.value.count <= 10 << 20)
    guard
      case .failed(let failure)? = try cluster.roundTrip(
        leader, cluster.put(key, "1"), timeout: 100)
    else {
      Issue.record("not refused")
      return
    }
    #expect(failure.code == .resourceExhausted && failure.notStarted)
    for node in cluster.nodes { node.isUnderPressure = false }
    try cluster.run(milliseconds: 2_000)
    #expect(try timeToPut(cluster) < 200)
    let reports = cluster.nodes.compactMap { $0.report(group, cluster.now) }
    #expect(Set(reports.map(\.term)) == [term])
  }
}
