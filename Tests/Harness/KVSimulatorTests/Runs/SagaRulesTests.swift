import KVSimulator
import TestSupport
import Testing

/// Tests the saga state machines in isolation, without a cluster.
@Suite struct SagaRulesTests {
  /// Despite lost, delayed and duplicated messages, every saga ends with an outcome that describes
  /// its effects, each effect happens once, and no state is left over.
  @Test(arguments: Effort.sample(1, of: 0..<4)) func sagasCompleteOrAreCompensated(part: Int) throws
  {
    var total: [String: Int] = [:]
    for seed in UInt64(part * 500)..<UInt64(part * 500 + 500) {
      var run = SagaRulesRun(seed: seed)
      do {
        try run.run(steps: [200, 600, 1500][Int(seed % 3)])
      } catch {
        Issue.record("seed \(seed): \(error)")
        return
      }
      total.merge(run.counts) { $0 + $1 }
    }
    // The runs must have covered all of these situations.
    for what in ["started", "died", "compensation", "fence", "left in place"] {
      #expect(total[what, default: 0] > 40, "\(what): \(total)")
    }
    for what in ["timer", "cancelled", "claimLost", "closed stage compensated"] {
      #expect(total[what, default: 0] > 10, "\(what): \(total)")
    }
    for what in ["retry", "skip", "resolve", "abort", "out of bounds", "kept", "old restart"] {
      #expect(total[what, default: 0] > 1, "\(what): \(total)")
    }
  }
}
