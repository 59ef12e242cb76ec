import JepsenHistory
import KVBase
import Testing

@Suite struct StringModelTests {
  private func hasOrder(_ remaining: [HistoryOperation], _ state: String) -> Bool {
    guard let firstEnd = remaining.compactMap(\.knownEnd).min() else { return true }
    return remaining.indices.contains { index in
      var others = remaining
      let operation = others.remove(at: index)
      let text = operation.value?.text ?? ""
      guard operation.startNanoseconds <= firstEnd else { return false }
      return operation.kind == .read
        ? text == state && hasOrder(others, state)
        : hasOrder(others, operation.kind == .append ? state + text : text)
    }
  }

  /// The few short values make the division of a string into its appends ambiguous.
  private func history(seed: UInt64) -> [HistoryOperation] {
    var random = SeededRandom(seed: seed)
    var states = [""]
    let reach = 1 + random.below(40)
    return (0..<3 + random.below(6)).map { (step: UInt64) in
      let kind: HistoryOperation.Kind =
        [.read, .read, .read, .append, .append, .append, .write, .delete][Int(random.below(8))]
      var text = kind == .delete ? "" : ["a", "b", "ab", "c", ""][Int(random.below(5))]
      let isKnown = kind == .read || random.below(5) > 0
      if kind == .read {
        text =
          states[random.below(3) > 0 ? states.count - 1 : Int(random.below(UInt64(states.count)))]
      } else if isKnown || random.below(2) == 0 {
        states.append((kind == .append ? states[states.count - 1] : "") + text)
      }
      return HistoryOperation(
        process: Int(step), kind: kind, key: "k", value: kind == .delete ? nil : .text(text),
        startNanoseconds: 50 + 10 * step - random.below(reach),
        endNanoseconds: isKnown ? 50 + 10 * step + random.below(reach) : nil,
        outcome: isKnown ? .ok : .unknown)
    }
  }

  @Test func agreesWithBruteForce() throws {
    var violations = 0
    for seed: UInt64 in 0..<2000 {
      let history = history(seed: seed)
      let verdict = StringModel.check(history, initial: "", .init(seconds: nil))
      #expect(verdict.status == (hasOrder(history, "") ? .passed : .violated), "seed \(seed)")
      guard verdict.status == .violated else { continue }
      violations += 1
      #expect(!hasOrder(try #require(verdict.witness).operations, ""), "seed \(seed)")
    }
    #expect(violations > 100)
  }
}
