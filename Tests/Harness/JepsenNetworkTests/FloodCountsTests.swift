import KVBase
import KVWire
import Testing

@testable import JepsenNetwork

@Suite struct FloodCountsTests {
  private func encoded(_ reply: Reply) -> Bytes {
    var writer = ByteWriter()
    reply.encode(into: &writer)
    return writer.take()
  }

  @Test func aLateSuccessIsNotCompleted() {
    var counts = FloodCounts()
    for latency: UInt64 in [5, 7, 1_000_000_001] {
      #expect(counts.count(encoded(.pages([])), after: latency) == nil)
    }
    #expect(counts == FloodCounts(completed: 2, latencyNanoseconds: 12, failed: 1))
  }

  @Test(arguments: [Reason.overloaded, .expired, .notLeader], [true, false])
  func aRefusalIsOverloadedAndNotStarted(reason: Reason, notStarted: Bool) {
    let leader = reason == .notLeader ? NodeID(2) : nil
    let failure = Failure(.unavailable, reason, notStarted: notStarted, "text", leader: leader)
    var counts = FloodCounts()
    #expect(counts.count(encoded(.failed(failure)), after: 1) == leader)
    let isRefusal = reason == .overloaded && notStarted
    #expect(counts == (isRefusal ? FloodCounts(refused: 1) : FloodCounts(failed: 1)))
  }
}
