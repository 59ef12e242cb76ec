import JepsenHistory
import TestSupport
import Testing

@testable import JepsenTransactions

private func name(_ history: [HistoryOperation], initial: HistoryValue? = nil) -> String {
  let verdict = RWRegisterChecker.check(history, initial: initial)
  return verdict.status == .violated
    ? String(verdict.text.prefix { $0 != ":" }) : verdict.status.rawValue
}

@Suite struct RWRegisterTests {
  /// Each case is a sequence of phases. The transactions of a phase are concurrent.
  private static let cases: [(String, [[String]])] = [
    ("internal", [["ok [:w x 1] [:r x nil]"]]),
    ("internal", [["ok [:r x 1] [:w x 1]"]]),
    ("internal", [["ok [:w x 1]", "ok [:r x nil] [:r x 1]"]]),
    ("garbage-value", [["ok [:r x 7] [:w y 1]"]]),
    ("G1a", [["fail [:w x 1]", "ok [:r x 1]"]]),
    ("G1b", [["ok [:w x 1] [:w x 2]", "ok [:r x 1]"]]),
    ("lost-update", [["ok [:r x nil] [:w x 1]", "ok [:r x nil] [:w x 2]"]]),
    ("lost-update", [["ok [:w x 1]", "ok [:r x 1] [:w x 2]", "ok [:r x 1] [:w x 3]"]]),
    ("G0", [["ok [:r y 1] [:w y 2] [:w x 1]", "ok [:r x 1] [:w x 2] [:w y 1]"]]),
    ("G1c", [["ok [:w x 1] [:r y 1]", "ok [:w y 1] [:r x 1]"]]),
    ("G-single", [["info [:w x 1] [:w y 1]", "ok [:r x 1] [:r y nil]"]]),
    ("G2", [["ok [:r x nil] [:w y 1]", "ok [:r y nil] [:w x 1]"]]),
    ("G2", [["ok [:w x 1]", "ok [:w y 1]", "ok [:r x 1] [:r y nil]", "ok [:r x nil] [:r y 1]"]]),
    ("G1c-realtime", [["ok [:r x 1]"], ["ok [:w x 1]"]]),
    ("G-single-realtime", [["ok [:w x 1]"], ["ok [:w x 2]"], ["ok [:r x 1]"]]),
    ("G0-realtime", [["ok [:w x 1]", "ok [:w x 2]"], ["ok [:r x 1]", "ok [:r x 2]"]]),
    (
      "no-serial-order",
      [["ok [:w x 1] [:w y 1]", "ok [:w x 2] [:w y 2]", "ok [:r x 1] [:r y 2]"]]
    ),
    ("passed", [["info [:w x 1]"], ["ok [:w x 2]"], ["ok [:r x 1]"]]),
    ("passed", [["ok [:r x nil] [:w x 1]", "info [:r x nil] [:w x 2]"]]),
    ("passed", [["fail [:w x 1]", "ok [:w x 1]", "fail [:w x 1]", "ok [:r x 1]"]]),
    ("invalid", [["ok [:w x 1]", "info [:w x 1]"]]),
    ("invalid", [["ok [:w x nil] [:r y nil]"]]),
    ("invalid", [["ok [:w x 1] [:append y 1]"]]),
  ]

  @Test(arguments: cases) func namesTheAnomaly(expected: String, phases: [[String]]) throws {
    var history: [HistoryOperation] = []
    for (phase, transactions) in phases.enumerated() {
      for var operation in try concurrent(transactions) {
        operation.startNanoseconds = UInt64(2 * phase)
        operation.endNanoseconds = UInt64(2 * phase + 1)
        history.append(operation)
      }
    }
    #expect(name(history) == expected)
    #expect(
      SerialOrderSearch.hasOrder(history, .rwRegister) == (expected == "passed")
        || expected == "invalid")
  }

  @Test func registersMayStartWithAValue() throws {
    let history = try concurrent(["ok [:r x 0] [:w y 1]", "ok [:r y 0] [:w x 1]"])
    #expect(name(history) == "garbage-value" && name(history, initial: 0) == "G2")
  }

  /// `jepsen-lite bench agreement` runs the long form.
  @Test(.fullOnly) func agreesWithBruteForce() {
    let result = TransactionBench.agreement(.rwRegister, histories: 2000)
    #expect(result.passed, "\(result.lines)")
    for name in ["passed", "G-single", "G-single-realtime", "no-serial-order"] {
      #expect(result.lines.contains { $0.hasPrefix("  \(name):") }, "no history has \(name)")
    }
  }

  @Test func aWitnessIsAViolationByItself() throws {
    for seed in Effort.sample(60, of: 0..<600 as Range<UInt64>) {
      var generator = TransactionGenerator(seed: seed)
      let history = generator.smallRegisterHistory()
      let verdict = RWRegisterChecker.check(history)
      guard verdict.status == .violated else { continue }
      let alone = RWRegisterChecker.standalone(try #require(verdict.witness), in: history)
      #expect(!["passed", "invalid"].contains(name(alone)), "seed \(seed)")
      if verdict.witness?.cycle != [] { #expect(name(alone) != "garbage-value", "seed \(seed)") }
    }
  }

  /// These histories are too large for brute force, and make the search undo many choices.
  @Test(arguments: [(2, 40), (6, 60)]) func findsAnOrderAmongManyClients(keys: Int, clients: Int) {
    for seed: UInt64 in 0..<5 {
      var generator = TransactionGenerator(seed: seed)
      let history = generator.history(count: 150, keys: keys, clients: clients)
      #expect(name(TransactionGenerator.registers(history)) == "passed", "seed \(seed)")
    }
  }
}
