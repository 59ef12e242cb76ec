import KVBase
import Testing

@testable import kvbench

@Suite struct PaceTests {
  @Test func callsThatAStallHeldBackCountFromWhenTheyWereDue() {
    func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }
    var pace = Pace(callsPerSecond: 100, from: at(0))
    let begun = [0, 5, 30, 30, 30, 30].map { pace.next(now: at($0)) }
    #expect(begun == [at(0), nil, at(11), at(21), at(30), nil])
  }
}
