import KVBase
import KVLeaderless
import KVState
import Testing

@testable import KVAPEngine

@Suite struct APInvariantsTests {
  private func brokenInvariant(
    stable: UInt64 = 0, _ change: (inout APSharedState) -> Void = { _ in }
  ) -> String? {
    var random = SeededRandom(seed: 1)
    var node = APSharedState(ceiling: .zero, latest: .zero, &random)
    var status = APStatus(partition: PartitionID(0))
    status.stable = HybridTime(stable)
    status.fence = HybridTime(5)
    let replica = APReplica(status, QuorumSet(left: NodeID(1)), since: .zero, &random)
    change(&node)
    return APInvariants.brokenInvariant([replica], node)
  }

  @Test func aStableTimeAboveTheFenceIsReported() {
    #expect(brokenInvariant(stable: 5) == nil)
    #expect(brokenInvariant(stable: 6)?.contains("above the write fence") == true)
  }

  @Test func aCounterThatDiffersFromItsSumIsReported() {
    let waiting = brokenInvariant { $0.waitingBytes = 7 }
    #expect(waiting == "the counter of bytes of waiting writes is 7, but their sum is 0")
    let inFlight = brokenInvariant { $0.sent(9, to: NodeID(2)) }
    #expect(inFlight?.hasSuffix("is 9, but their sum is 0") == true)
  }
}
