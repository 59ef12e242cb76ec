import KVBase
import KVCommand
import KVState
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Tests how many snapshot bytes a node reads and sends per tick.
@Suite struct TransferRateTests {
  private let most = MapLimits.transferBytesPerSecond / 100
  private let least = HostLimits.busyTransferBytesPerSecond / 100

  private static func at(_ milliseconds: UInt64) -> Instant {
    Instant(nanoseconds: milliseconds * 1_000_000)
  }

  /// A single delay changes little. Lasting delays reduce the rate to its minimum.
  @Test(arguments: 0..<3) func aBusyNodeSendsLess(reason: Int) {
    var rate = TransferRate()
    var milliseconds: UInt64 = 1_000
    func tick(isBusy: Bool) -> Int {
      let isLate = isBusy && reason == 0
      milliseconds += isLate ? 15 : 10
      let write = isBusy && reason == 1 ? Self.at(milliseconds - 25) : Self.at(milliseconds - 23)
      return rate.tick(
        limit: MapLimits.transferBytesPerSecond, oldestWrite: write,
        fastestWrite: .milliseconds(10),
        isUnderPressure: isBusy && reason == 2, now: Self.at(milliseconds))
    }
    #expect(tick(isBusy: false) == most)
    let first = tick(isBusy: true)
    #expect(reason == 2 ? first == least : first < most && first > most * 9 / 10)
    for _ in 0..<100 { _ = tick(isBusy: true) }
    #expect(tick(isBusy: true) == least)
    #expect(tick(isBusy: false) == least)
    for _ in 0..<1000 { _ = tick(isBusy: false) }
    #expect(tick(isBusy: false) > most * 99 / 100)
  }

  /// Otherwise the rate that the members report would not predict the rate of the join.
  @Test func anIdleJoinerHasTheRateOfTheLoadedMembers() {
    func budget(own: UInt16, peers: [UInt16]) -> Int {
      var rate = TransferRate()
      for _ in 0..<500 { rate.observe(own: own, peers: peers) }
      return rate.tick(
        limit: MapLimits.transferBytesPerSecond, oldestWrite: nil,
        fastestWrite: .zero, isUnderPressure: false, now: .zero)
    }
    let member = budget(own: 140, peers: [140, 140])
    #expect(abs(member - most / 4) <= 1)
    #expect(budget(own: 10, peers: [140, 140, 140]) == member)
    #expect(budget(own: 400, peers: [30, 30, 30]) == most)
    #expect(budget(own: 210, peers: [210, 210]) == least)
  }

  /// At the minimum rate, the transfer of a large partition could start over forever.
  @Test func theLoadDoesNotSlowDownAnOverdueMove() {
    var rate = TransferRate()
    for _ in 0..<500 { rate.observe(own: 900, peers: [900, 900]) }
    func budget(moves: [UInt32], minute: UInt64) -> Int {
      rate.setMoves(moves, now: Self.at(minute * 60_000))
      // Only a copy ticks, because the long intervals would count as delays.
      var copy = rate
      return copy.tick(
        limit: MapLimits.transferBytesPerSecond, oldestWrite: nil, fastestWrite: .zero,
        isUnderPressure: false, now: Self.at(minute * 60_000))
    }
    #expect(budget(moves: [1], minute: 100) == least)
    #expect(budget(moves: [1, 2], minute: 129) == least)
    #expect(budget(moves: [1, 2], minute: 130) == most)
    #expect(budget(moves: [2, 3], minute: 131) == least)
    #expect(budget(moves: [2, 3], minute: 159) == most)
  }

  @Test(arguments: [false, true]) func onlyAnIdleClusterExceedsTheLimit(isUnderPressure: Bool) {
    var rate = TransferRate()
    rate.mayExceedLimit = true
    let budget = rate.tick(
      limit: MapLimits.transferBytesPerSecond, oldestWrite: nil, fastestWrite: .zero,
      isUnderPressure: isUnderPressure, now: .zero)
    #expect(isUnderPressure ? budget == least : budget > 10 * most)
  }

  @Test func aNodeIsIdleWithFewRequestsAndAfterAPause() {
    var detector = IdleDetector(now: .zero)
    var idleSeconds: [UInt64] = []
    for milliseconds in stride(from: 10 as UInt64, through: 9000, by: 10) {
      let isBusy = (3500..<4500).contains(milliseconds)
      for _ in 0..<(isBusy ? 5 : milliseconds % 100 == 0 ? 1 : 0) { detector.countRequest() }
      detector.tick(now: Self.at(milliseconds))
      if milliseconds % 1000 == 500, detector.isIdle { idleSeconds.append(milliseconds / 1000) }
    }
    #expect(idleSeconds == [2, 3, 7, 8])
  }

  /// One chunk is larger than a busy node's budget for one tick.
  @Test func aRateBelowOneChunkPerTickIsEnforced() {
    var budget = SnapshotBudget(firstTransfer: 1)
    var sent = 0
    for _ in 0..<100 {
      budget.refill(least)
      while budget.trySpend(NodeLimits.snapshotChunkBytes) { sent += NodeLimits.snapshotChunkBytes }
    }
    let allowed = 100 * least
    #expect(sent <= allowed + NodeLimits.snapshotChunkBytes && sent > allowed * 9 / 10)
  }

  /// Unused budget does not accumulate.
  @Test func anIdlePeriodAllowsNoBurst() {
    var budget = SnapshotBudget(firstTransfer: 1)
    for _ in 0..<10 { budget.refill(1_000) }
    #expect(budget.trySpend(1_000) && !budget.trySpend(1))
  }

  /// The follower already has the first chunks, which the leader reads but does not send.
  @Test(arguments: [1, 4]) func skippedChunksCountTowardsTheBudget(workers: Int) throws {
    var bench = WorkerBench()
    bench.worker.setBulkShare(BulkShare(1, of: workers))
    let transfer = try bench.openImage()
    let report = try #require(bench.report)
    bench.step(transfer, .opened(WorkerBench.status(through: report.applied, term: report.term)))
    _ = bench.endTurn()
    let place = SnapshotPosition(sequence: 30, digest: 7)
    try bench.receive(
      .snapshot(.request(transfer: transfer.rawValue, place)), term: report.term)
    let chunk = Bytes([UInt8](repeating: 1, count: NodeLimits.snapshotChunkBytes))
    var readInTicks: [Int] = []
    for _ in 0..<5 {
      bench.feed(.budget(2 * workers * chunk.count))
      bench.tick()
      var reads = 0
      while bench.endTurn().asked.snapshots.contains(where: {
        if case .read(transfer, _, _) = $0 { true } else { false }
      }), reads < 30 {
        reads += 1
        bench.step(transfer, .chunk(chunk, next: Bytes([UInt8(reads)])))
      }
      readInTicks.append(reads)
    }
    #expect(readInTicks.allSatisfy { $0 >= 1 && $0 <= 3 }, "\(readInTicks)")
  }
}
