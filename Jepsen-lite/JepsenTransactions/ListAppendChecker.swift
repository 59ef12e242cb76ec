package import JepsenHistory

/// Checks that transactions on lists are strictly serializable, by searching for cycles among their
/// dependencies (Adya, 1999; Kingsbury and Alvaro, 2020). docs/testing/checkers.md has the rules.
package enum ListAppendChecker {
  private static let name = "strict serializability of transactions"
  private static let method = "dependency cycles"

  /// - Parameter history: Transactions, and plain appends and reads of lists, in any order. Every
  ///   list starts empty, and no element is appended to the same list twice.
  package static func check(_ history: [HistoryOperation]) -> Verdict {
    let collector: AccessCollector
    do {
      collector = try AccessCollector(history)
    } catch {
      return Verdict(name, .invalid, method: "reading the history", text: error.text)
    }
    var anomalies = collector.anomalies
    let orders = collector.lists.compactMap { VersionOrder($0, history, &anomalies) }
    let graph = DependencyGraph(history, orders, &anomalies)
    let search = CycleSearch.cycles(in: graph)
    // A cycle without real time comes first, because it also refutes plain serializability.
    let cycles = search.cycles.map { CycleExplanation.anomaly($0, orders) }.sorted {
      ($0.needsRealTime ? 1 : 0, $0.cycle.count) < ($1.needsRealTime ? 1 : 0, $1.cycle.count)
    }
    let found = anomalies.all + cycles
    guard let shown = found.first else {
      let keys = collector.lists.count
      return Verdict(
        name, .passed, method: method,
        text: "\(history.count) transactions on \(keys) key\(keys == 1 ? "" : "s"), of which"
          + " \(graph.isCommitted.count { $0 }) committed: no anomaly found.")
    }
    var witness = Witness(
      key: shown.key, operations: shown.transactions.map { transaction(history[$0]) },
      explanation: shown.explanation)
    witness.cycle = shown.cycle
    return Verdict(
      name, .violated, method: method, text: text(shown, found, isExhaustive: search.isExhaustive),
      witness: witness)
  }

  /// Returns the operations of a witness as a history that can be checked by itself. Each element
  /// that the witness reads from another transaction becomes an append that may happen at any time.
  package static func standalone(
    _ witness: Witness, in history: [HistoryOperation]
  ) -> [HistoryOperation] {
    var missing: Set<MicroOperation> = []
    let shown = witness.operations.filter(\.mayHaveHappened).flatMap { $0.microOperations ?? [] }
    for case .read(let key, let elements?) in shown {
      missing.formUnion(elements.map { .append(key: key, element: $0) })
    }
    missing.subtract(shown)
    var operations = witness.operations
    for operation in history where operation.mayHaveHappened {
      for step in operation.microOperations ?? [] where missing.contains(step) {
        operations.append(
          HistoryOperation(
            process: operation.process, transaction: [step], startNanoseconds: 0,
            endNanoseconds: nil, outcome: .unknown))
      }
    }
    return operations
  }

  /// Converts a plain append or read to a transaction, whose summary names its key.
  private static func transaction(_ operation: HistoryOperation) -> HistoryOperation {
    guard operation.kind != .txn else { return operation }
    return HistoryOperation(
      process: operation.process, transaction: operation.microOperations ?? [],
      startNanoseconds: operation.startNanoseconds, endNanoseconds: operation.endNanoseconds,
      outcome: operation.outcome)
  }

  private static func text(_ shown: Anomaly, _ found: [Anomaly], isExhaustive: Bool) -> String {
    var text = "\(shown.name): \(shown.kind.meaning)."
    var others: [String] = []
    for anomaly in found where anomaly.name != shown.name && !others.contains(anomaly.name) {
      others.append(anomaly.name)
    }
    if !others.isEmpty { text += " Also found: \(others.joined(separator: ", "))." }
    if shown.needsRealTime { text += " The history is serializable, but not in real-time order." }
    if !isExhaustive, shown.cycle.count > 2 {
      text += " The search reached its limit, so shorter cycles may exist."
    }
    return text
  }
}
