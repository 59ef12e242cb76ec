import KVBase
import KVCommand
import KVState
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore

/// How much of snapshots a node reads and sends in a tick.
@Suite struct TransferRateTests {
  private let most = MapLimits.transferBytesPerSecond / 100
  private let least = HostLimits.busyTransferBytesPerSecond / 100

  private static func at(_ milliseconds: UInt64) -> Instant {
    Instant(nanoseconds: milliseconds * 1_000_000)
  }

  /// Half as much with each tick of a busy node, and not below the lowest; back in steps.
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
    #expect(tick(isBusy: true) == most / 2)
    #expect(tick(isBusy: true) == most / 4)
    for _ in 0..<10 { _ = tick(isBusy: true) }
    #expect(tick(isBusy: true) == least)
    let next = tick(isBusy: false)
    #expect(next > least && next < most / 4)
    for _ in 0..<256 { _ = tick(isBusy: false) }
    #expect(tick(isBusy: false) == most)
  }

  /// A chunk is larger than what a busy node may send in a tick.
  @Test func aRateBelowAChunkInEachTickIsKept() {
    var budget = SnapshotBudget(firstTransfer: 1)
    var sent = 0
    for _ in 0..<100 {
      budget.refill(least)
      while budget.trySpend(NodeLimits.snapshotChunkBytes) { sent += NodeLimits.snapshotChunkBytes }
    }
    let allowed = 100 * least
    #expect(sent <= allowed + NodeLimits.snapshotChunkBytes && sent > allowed * 9 / 10)
  }

  /// What is not used is not saved up.
  @Test func anIdleTimeAllowsNoBurst() {
    var budget = SnapshotBudget(firstTransfer: 1)
    for _ in 0..<10 { budget.refill(1_000) }
    #expect(budget.trySpend(1_000) && !budget.trySpend(1))
  }

  /// The follower has a part of the image, up to which this one is read and not sent.
  @Test func whatIsReadAndNotSentIsPartOfTheBudget() throws {
    var bench = ShardBench()
    let transfer = try bench.openImage()
    let report = try #require(bench.report)
    bench.step(transfer, .opened(ShardBench.status(through: report.applied, term: report.term)))
    _ = bench.endTurn()
    let place = SnapshotPosition(sequence: 30, digest: 7)
    try bench.receive(
      .snapshot(.request(transfer: transfer.rawValue, place)), term: report.term)
    let chunk = Bytes([UInt8](repeating: 1, count: NodeLimits.snapshotChunkBytes))
    var readInTicks: [Int] = []
    for _ in 0..<5 {
      bench.give(.budget(2 * chunk.count))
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
