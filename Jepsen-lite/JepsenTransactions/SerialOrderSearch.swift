internal import JepsenHistory

/// Decides strict serializability by executing the transactions in every order that respects real
/// time. It is the reference for `ListAppendChecker`, and is feasible only for small histories.
enum SerialOrderSearch {
  private typealias Lists = [String: [HistoryValue]]
  private typealias Transaction = (operation: HistoryOperation, steps: [MicroOperation])

  static func hasOrder(_ history: [HistoryOperation]) -> Bool {
    hasOrder(history.filter(\.mayHaveHappened).map { ($0, $0.microOperations ?? []) }, [:])
  }

  private static func hasOrder(_ remaining: [Transaction], _ lists: Lists) -> Bool {
    let required = remaining.filter { $0.operation.outcome == .ok }
    guard let firstEnd = required.map({ $0.operation.endNanoseconds ?? .max }).min() else {
      return true
    }
    return remaining.indices.contains { index in
      guard remaining[index].operation.startNanoseconds <= firstEnd,
        let next = execute(remaining[index], on: lists)
      else { return false }
      var others = remaining
      others.remove(at: index)
      return hasOrder(others, next)
    }
  }

  /// Returns `nil` if a read contradicts its recorded result.
  private static func execute(_ transaction: Transaction, on lists: Lists) -> Lists? {
    var lists = lists
    for step in transaction.steps {
      switch step {
      case .append(let key, let element): lists[key, default: []].append(element)
      case .read(let key, let elements):
        if transaction.operation.outcome == .ok, elements ?? [] != lists[key] ?? [] { return nil }
      }
    }
    return lists
  }
}
