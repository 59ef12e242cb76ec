import KVBase
import KVLeaderless
import KVLog
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVAPEngine
@testable import KVNodeCore

/// Tests how wrong wall clocks affect the clients of ap keyspaces.
@Suite struct QuorumClockTests {
  /// A hybrid clock never decreases. If it adopted a reading that is an hour ahead, it would pass
  /// that time to clients, and the node could assign no versions for an hour.
  @Test(.fullOnly) func aClockThatIsBrieflyAheadHasNoLastingEffect() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "old", at: 0, .all))
    try cluster.run(milliseconds: 2000)
    cluster.nodes[0].wallAhead = 3_600_000
    let refused = try TestCluster.failure(try cluster.apPut(carts, "x", at: 0, .quorum))
    #expect(refused.notStarted && refused.message.contains("ahead of the clocks"), "\(refused)")
    let read = try TestCluster.receipt(try cluster.apGet(carts, at: 0, .quorum))
    try cluster.run(milliseconds: 3000)
    // A client that has read from that node can still write through another.
    let terms = APRequestOptions(clock: read.clock)
    let elsewhere = try cluster.apPut(carts, "new", at: 1, .quorum, terms: terms)
    _ = try TestCluster.receipt(elsewhere)
    cluster.nodes[0].wallAhead = 0
    try cluster.run(milliseconds: 20)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "newer", at: 0, .quorum))
    let last = try cluster.apGet(carts, at: 2, .quorum)
    #expect(try TestCluster.values(last) == ["newer"])
  }

  /// With one peer's clock, a node cannot tell which of the two is wrong. It can still notice a
  /// step of its own wall clock, and must then stop trusting that clock.
  @Test func aClockThatStepsWhileTheNodeRunsIsValidatedAgain() {
    func now(_ milliseconds: UInt64, ahead: UInt64 = 0) -> Now {
      Now(
        instant: Instant(nanoseconds: milliseconds * 1_000_000),
        wallMilliseconds: 1_700_000_000_000 + milliseconds + ahead)
    }
    func hears(_ node: UInt32, at milliseconds: UInt64, _ offsets: inout ClockOffsets) {
      offsets.recordMeasurement(
        NodeID(node), physical: now(milliseconds).wallMilliseconds,
        sent: now(milliseconds).instant, received: now(milliseconds).instant)
    }
    var offsets = ClockOffsets()
    var clock = ClockValidator(referenceTime: HybridTime(milliseconds: now(0).wallMilliseconds))
    hears(2, at: 10, &offsets)
    _ = clock.correct(now(10), offsets, isAlone: false)
    #expect(clock.isTrusted)
    _ = clock.correct(now(20, ahead: 7000), offsets, isAlone: false)
    #expect(!clock.isTrusted)
    // Two peers are enough to identify the wrong clock.
    hears(3, at: 30, &offsets)
    let judged = clock.correct(now(30, ahead: 7000), offsets, isAlone: false)
    #expect(clock.isTrusted && judged.wallMilliseconds < now(30).wallMilliseconds + 10)
    // The clock is set back to the correct time.
    let back = clock.correct(now(40), offsets, isAlone: false)
    #expect(clock.isTrusted && back.wallMilliseconds == now(40).wallMilliseconds)
  }

  static func start(
    _ cluster: TestCluster, _ at: Int, downFor milliseconds: UInt64, wallAhead: UInt64 = 0
  ) throws {
    try cluster.setDown(at)
    try cluster.run(milliseconds: milliseconds)
    let before = cluster.nodes[at]
    let node = try TestNode(
      cluster.flagsAfterRestart(at), log: before.log.restart(), state: before.machines.store,
      now: cluster.now)
    node.wallAhead = wallAhead
    try cluster.setUp(at, node)
  }

  /// A node that has just started has not yet measured its clock's offset.
  @Test(arguments: [false, true])
  func aClockThatIsAheadAtStartupHasNoLastingEffect(afterwards: Bool) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    _ = try TestCluster.receipt(try cluster.apPut(carts, "old", at: 0, .all))
    try Self.start(cluster, 0, downFor: 300, wallAhead: afterwards ? 0 : 9000)
    try cluster.run(milliseconds: 100)
    cluster.nodes[0].wallAhead = 9000
    let read = try TestCluster.receipt(try cluster.apGet(carts, at: 0, .one))
    try cluster.run(milliseconds: 100)
    cluster.nodes[0].wallAhead = 0
    try cluster.run(milliseconds: 20)
    // A client that has read from that node can write through another, and through the node itself.
    let terms = APRequestOptions(clock: read.clock)
    for node in [1, 0] {
      _ = try TestCluster.receipt(
        try cluster.apPut(carts, "new", at: node, .quorum, terms: terms))
    }
  }

  /// The node's clock is far ahead of its stored timestamps, and it has no peer to compare it with.
  @Test func aNodeThatStartsAloneUsesItsOwnClock() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    for other in [1, 2] { try cluster.setDown(other) }
    try Self.start(cluster, 0, downFor: 60_000)
    let refused = try TestCluster.failure(try cluster.apPut(carts, "x", at: 0, .one))
    #expect(refused.notStarted && refused.reason == .starting, "\(refused)")
    try cluster.run(milliseconds: 2000)
    let receipt = try TestCluster.receipt(try cluster.apPut(carts, "x", at: 0, .one))
    #expect(receipt.version.time.milliseconds + 100 > cluster.now.wallMilliseconds)
  }

  @Test func aSingleNodeClusterDoesNotWaitForClocks() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(nodes: 1)
    try Self.start(cluster, 0, downFor: 60_000)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "x", at: 0, .one))
  }

  /// One peer is enough if the two clocks agree.
  @Test(.fullOnly) func aNodeThatWasDownForLongServesOnceItReachesAPeer() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    try cluster.setDown(2)
    try Self.start(cluster, 0, downFor: 60_000)
    try cluster.run(milliseconds: 20)
    _ = try TestCluster.receipt(try cluster.apPut(carts, "x", at: 0, .quorum))
  }
}
