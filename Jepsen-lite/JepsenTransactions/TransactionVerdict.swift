internal import JepsenHistory

/// The parts of a verdict that the checkers of transactions share.
enum TransactionVerdict {
  static let name = "strict serializability of transactions"
  static let method = "dependency cycles"

  static func invalid(_ problem: AccessCollector.Problem) -> Verdict {
    Verdict(name, .invalid, method: "reading the history", text: problem.text)
  }

  static func size(_ isCommitted: [Bool], keys: Int) -> String {
    "\(isCommitted.count) transactions on \(keys) key\(keys == 1 ? "" : "s"), of which"
      + " \(isCommitted.count { $0 }) committed"
  }

  /// Searches `graph` for cycles. Returns `nil` if it has none and `anomalies` is empty.
  ///
  /// - Parameter isComplete: Whether the graph has every constraint on a serial order.
  static func violation(
    _ history: [HistoryOperation], _ anomalies: Anomalies, _ graph: DependencyGraph,
    _ reasons: some DependencyReasons, isComplete: Bool = false
  ) -> Verdict? {
    let search = CycleSearch.cycles(in: graph)
    // A cycle without real time comes first, because it also refutes plain serializability.
    let cycles = search.cycles.map { CycleExplanation.anomaly($0, reasons) }.sorted {
      ($0.needsRealTime ? 1 : 0, $0.cycle.count) < ($1.needsRealTime ? 1 : 0, $1.cycle.count)
    }
    let found = anomalies.all + cycles
    guard let shown = found.first else { return nil }
    var text = "\(shown.name): \(shown.kind.meaning)."
    var others: [String] = []
    for anomaly in found where anomaly.name != shown.name && !others.contains(anomaly.name) {
      others.append(anomaly.name)
    }
    if !others.isEmpty { text += " Also found: \(others.joined(separator: ", "))." }
    if isComplete, shown.needsRealTime {
      text += " The history is serializable, but not in real-time order."
    }
    if !search.isExhaustive, shown.cycle.count > 2 {
      text += " The search reached its limit, so shorter cycles may exist."
    }
    var witness = Witness(
      key: shown.key, operations: shown.transactions.map { history[$0].asTransaction },
      explanation: shown.explanation)
    witness.cycle = shown.cycle
    return Verdict(name, .violated, method: method, text: text, witness: witness)
  }
}
