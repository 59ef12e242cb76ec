import KVBase
import Testing

@testable import KVAPEngine

@Suite struct ClockRoundsTests {
  private func begin(_ rounds: inout ClockRounds) throws -> UInt64 {
    let joined = rounds.requestRound()
    let begun = rounds.next(now: .zero)
    return try #require(begun == joined ? begun : nil)
  }

  @Test func aResponseCountsForItsRoundAndEarlierOnes() throws {
    var random = SeededRandom(seed: 1)
    var rounds = ClockRounds(&random)
    let first = try begin(&rounds)
    let second = try begin(&rounds)
    let isNews = rounds.recordResponse(second, by: NodeID(2))
    #expect(isNews)
    #expect(rounds.hasResponded(first, NodeID(2)) && !rounds.hasResponded(first, NodeID(3)))
    // The next round has not started. A write that joins it needs a clock reading taken after that.
    let next = rounds.requestRound()
    let isAnswered = rounds.recordResponse(next, by: NodeID(2))
    #expect(!isAnswered && !rounds.hasResponded(next, NodeID(2)))
  }

  /// A restarted node numbers its rounds afresh. A response to a round from before the restart
  /// carries a clock reading that predates the waiting writes.
  @Test func responsesToRoundsFromBeforeARestartDoNotCount() throws {
    for seed in 0..<100 {
      var before = SeededRandom(seed: UInt64(seed))
      var after = SeededRandom(seed: UInt64(seed) + 1000)
      var earlier = ClockRounds(&before)
      var rounds = ClockRounds(&after)
      let old = try begin(&earlier)
      let new = try begin(&rounds)
      _ = rounds.recordResponse(old, by: NodeID(2))
      #expect(!rounds.hasResponded(new, NodeID(2)))
    }
  }
}
