package import JepsenHistory

/// Checks that transactions on lists are strictly serializable, by searching for cycles among their
/// dependencies (Adya, 1999; Kingsbury and Alvaro, 2020). docs/testing/checkers.md has the rules.
package enum ListAppendChecker {
  /// - Parameter history: Transactions, and plain appends and reads of lists, in any order. Every
  ///   list starts empty, and no element is appended to the same list twice.
  package static func check(_ history: [HistoryOperation]) -> Verdict {
    let collector: AccessCollector
    do {
      collector = try AccessCollector(history)
    } catch {
      return TransactionVerdict.invalid(error)
    }
    var anomalies = collector.anomalies
    let orders = collector.lists.compactMap { VersionOrder($0, history, &anomalies) }
    let graph = DependencyGraph(history, orders, &anomalies)
    let size = TransactionVerdict.size(graph.isCommitted, keys: collector.lists.count)
    return TransactionVerdict.violation(
      history, anomalies, graph, ListReasons(orders: orders), isComplete: true)
      ?? Verdict(
        TransactionVerdict.name, .passed, method: TransactionVerdict.method,
        text: "\(size): no anomaly found.")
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
}
