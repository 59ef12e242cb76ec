internal import JepsenHistory

/// The parts of a verdict that the checkers of transactions share.
enum TransactionVerdict {
  private static let method = "dependency cycles"

  static func invalid(_ problem: AccessCollector.Problem, _ level: Isolation) -> Verdict {
    Verdict(level.checkName, .invalid, method: "reading the history", text: problem.text)
  }

  static func passed(size: String, _ level: Isolation) -> Verdict {
    let anomaly = level.forbids(.antiDependencies) ? "anomaly" : "forbidden anomaly"
    return Verdict(level.checkName, .passed, method: method, text: "\(size): no \(anomaly) found.")
  }

  static func size(_ isCommitted: [Bool], keys: Int) -> String {
    "\(isCommitted.count) transactions on \(keys) key\(keys == 1 ? "" : "s"), of which"
      + " \(isCommitted.count { $0 }) committed"
  }

  /// Searches `graph` for cycles. Returns `nil` if `level` permits them and `anomalies`.
  ///
  /// - Parameter isComplete: Whether the graph has every constraint on a serial order.
  static func violation(
    _ history: [HistoryOperation], _ anomalies: Anomalies, _ graph: DependencyGraph,
    _ reasons: some DependencyReasons, _ level: Isolation, isComplete: Bool = false
  ) -> Verdict? {
    let search = CycleSearch.cycles(in: graph, forbiddenBy: level)
    // A cycle without real time comes first, because it also refutes plain serializability.
    let cycles = search.cycles.map { CycleExplanation.anomaly($0, reasons, level) }.sorted {
      ($0.needsRealTime ? 1 : 0, $0.cycle.count) < ($1.needsRealTime ? 1 : 0, $1.cycle.count)
    }
    let found = anomalies.all.filter { level.forbids($0.kind) } + cycles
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
    return Verdict(level.checkName, .violated, method: method, text: text, witness: witness)
  }
}
