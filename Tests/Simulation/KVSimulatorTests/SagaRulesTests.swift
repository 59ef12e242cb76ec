import KVSimulator
import TestSupport
import Testing

/// The rules of sagas by themselves.
@Suite struct SagaRulesTests {
  /// Whole or undone, each effect once, and nothing left: whatever is lost, late or doubled.
  @Test(arguments: Effort.sample(1, of: 0..<8)) func sagasEndWholeOrUndone(part: Int) throws {
    var total: [String: Int] = [:]
    for seed in UInt64(part * 250)..<UInt64(part * 250 + 250) {
      var run = SagaRulesRun(seed: seed)
      do {
        try run.run(steps: [200, 600, 1500][Int(seed % 3)])
      } catch {
        Issue.record("seed \(seed): \(error)")
        return
      }
      total.merge(run.counts) { $0 + $1 }
    }
    // It has come to all of this.
    for what in ["started", "died", "compensation", "fence", "left in place"] {
      #expect(total[what, default: 0] > 20, "\(what): \(total)")
    }
    for what in ["retry", "skip", "resolve", "abort"] {
      #expect(total[what, default: 0] > 0, "\(what): \(total)")
    }
  }
}
