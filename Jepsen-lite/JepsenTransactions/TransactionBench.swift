internal import JepsenHistory

/// The transaction benchmarks of `jepsen-lite bench`.
package enum TransactionBench {
  package enum Model: String, CaseIterable, Sendable {
    case listAppend = "list-append"
    case rwRegister = "rw-register"

    func check(_ history: [HistoryOperation]) -> Verdict {
      self == .listAppend ? ListAppendChecker.check(history) : RWRegisterChecker.check(history)
    }
  }

  package typealias Result = (lines: [String], passed: Bool)

  private static let limitNanoseconds: UInt64 = 10_000_000_000

  /// Compares the checker with a search over all serial orders, on small histories.
  package static func agreement(_ model: Model, histories: Int) -> Result {
    var counts: [String: Int] = [:]
    var disagreements: [Int] = []
    for seed in 0..<histories {
      var generator = TransactionGenerator(seed: UInt64(seed))
      let history =
        model == .listAppend ? generator.smallHistory() : generator.smallRegisterHistory()
      let verdict = model.check(history)
      if verdict.status != (SerialOrderSearch.hasOrder(history, model) ? .passed : .violated) {
        disagreements.append(seed)
      }
      let name = verdict.status == .passed ? "passed" : verdict.text.prefix { $0 != ":" }
      counts[String(name), default: 0] += 1
    }
    var lines = [
      "agreement: \(histories) small \(model.rawValue) histories, \(disagreements.count)"
        + " disagreements with brute force"
    ]
    lines += counts.sorted { $0.key < $1.key }.map { "  \($0.key): \($0.value)" }
    if !disagreements.isEmpty { lines.append("  first seeds: \(Array(disagreements.prefix(10)))") }
    return (lines, disagreements.isEmpty)
  }

  /// Times reading and checking one large history, first valid and then corrupted.
  package static func timing(_ model: Model, transactions: Int = 100_000) -> Result {
    var generator = TransactionGenerator(seed: 1)
    var lists = generator.history(count: transactions, keys: 16, clients: 32)
    var result: Result = ([], true)
    for expected in [Verdict.Status.passed, .violated] {
      if expected == .violated { for _ in 0..<20 { generator.corrupt(&lists) } }
      let history = model == .listAppend ? lists : TransactionGenerator.registers(lists)
      let bytes = Array(history.map(\.jsonLine).joined(separator: "\n").utf8)
      let clock = RunClock()
      let operations = (try? HistoryReader.read(bytes))?.operations ?? []
      let read = clock.now
      let status = model.check(operations).status
      let total = clock.now
      result.lines.append(
        "transactions: \(operations.count) \(model.rawValue) transactions, \(status.rawValue);"
          + " read in \(TimeText.text(read)), checked in \(TimeText.text(total - read))")
      if operations != history || status != expected || total >= limitNanoseconds {
        result.lines.append("  expected \(expected.rawValue) in less than 10 s")
        result.passed = false
      }
    }
    return result
  }
}
