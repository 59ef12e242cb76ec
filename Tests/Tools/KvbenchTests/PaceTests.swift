import KVBase
import Testing

@testable import kvbench

@Suite struct PaceTests {
  @Test func callsDelayedByAStallAreTimedFromWhenTheyWereDue() {
    func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }
    var pace = Pace(callsPerSecond: 100, from: at(0))
    let begun = [0, 5, 30, 30, 30, 30].map { pace.next(now: at($0)) }
    #expect(begun == [at(0), nil, at(11), at(21), at(30), nil])
  }

  @Test func onlyACallThatTheTimerHasMissedIsABacklog() {
    var pace = Pace(callsPerSecond: 100, from: .zero)
    #expect(!pace.hasBacklog(now: .zero + Pace.resolution))
    #expect(pace.hasBacklog(now: .zero + .milliseconds(2)))
    _ = pace.next(now: .zero + .milliseconds(2))
    #expect(!pace.hasBacklog(now: .zero + .milliseconds(2)))
  }
}
