package import JepsenHistory

/// Checks the isolation of transactions on lists, by searching for cycles among their dependencies
/// (Adya, 1999; Kingsbury and Alvaro, 2020). Jepsen-lite/docs/checkers.md has the rules.
package enum ListAppendChecker {
  /// - Parameters:
  ///   - history: Transactions, and plain appends and reads of lists, in any order. Every list
  ///     starts empty, and no element is appended to the same list twice.
  ///   - seconds: The time limit of the search, which only snapshot isolation needs.
  package static func check(
    _ history: [HistoryOperation], level: Isolation = .strictSerializable, seconds: Double? = nil
  ) -> Verdict {
    let deadline = Deadline(seconds)
    let found: Dependencies
    do {
      found = try Dependencies(history, level)
    } catch {
      return TransactionVerdict.invalid(error, level)
    }
    if let violation = found.violation { return violation }
    let size = TransactionVerdict.size(found.graph.isCommitted, keys: found.orders.count)
    guard level == .snapshotIsolation, found.graph.hasCycle else {
      return TransactionVerdict.passed(size: size, level)
    }
    // The graph does not order the unobserved appends to a key, and every order of them may turn a
    // permitted cycle into a forbidden one.
    return SearchVerdict(history: history, level: level, seconds: seconds)
      .verdict(found.searchSnapshots(deadline) ?? .refuted([]), size: size) { kept, limit in
        let part = kept + missingAppends(kept).map { indeterminate($0, process: 0) }
        guard let found = try? Dependencies(part, level) else { return .undecided("invalid") }
        return found.violation == nil ? found.searchSnapshots(limit) : nil
      }
  }

  private struct Dependencies {
    let history: [HistoryOperation]
    let orders: [VersionOrder]
    let graph: DependencyGraph
    let violation: Verdict?

    init(_ history: [HistoryOperation], _ level: Isolation) throws(AccessCollector.Problem) {
      let collector = try AccessCollector(history, level)
      var anomalies = collector.anomalies
      self.history = history
      orders = collector.lists.compactMap { VersionOrder($0, history, &anomalies) }
      graph = DependencyGraph(history, orders, &anomalies, level)
      violation = TransactionVerdict.violation(
        history, anomalies, graph, ListReasons(orders: orders), level, isComplete: true)
    }

    func searchSnapshots(_ deadline: Deadline) -> CommitOrderSearch.Result? {
      let registers = SnapshotReduction.registers(history, orders, isCommitted: graph.isCommitted)
      return RWRegisterChecker.search(registers, initial: nil, .snapshotIsolation, deadline)
    }
  }

  /// Returns the operations of a witness as a history that can be checked by itself. Each element
  /// that the witness reads from another transaction becomes an append that may happen at any time.
  package static func standalone(
    _ witness: Witness, in history: [HistoryOperation]
  ) -> [HistoryOperation] {
    let missing = missingAppends(witness.operations)
    var operations = witness.operations
    for operation in history where operation.mayHaveHappened {
      for step in operation.microOperations ?? [] where missing.contains(step) {
        operations.append(indeterminate(step, process: operation.process))
      }
    }
    return operations
  }

  /// Returns the appends that `operations` read but do not contain.
  private static func missingAppends(_ operations: [HistoryOperation]) -> Set<MicroOperation> {
    var missing: Set<MicroOperation> = []
    let shown = operations.filter(\.mayHaveHappened).flatMap { $0.microOperations ?? [] }
    for case .read(let key, let elements?) in shown {
      missing.formUnion(elements.map { .append(key: key, element: $0) })
    }
    return missing.subtracting(shown)
  }

  private static func indeterminate(_ step: MicroOperation, process: Int) -> HistoryOperation {
    HistoryOperation(
      process: process, transaction: [step], startNanoseconds: 0, endNanoseconds: nil,
      outcome: .unknown)
  }
}
