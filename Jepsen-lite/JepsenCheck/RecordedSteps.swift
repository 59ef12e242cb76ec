internal import JepsenHistory

/// Recognizes transactions that are recorded as reads and writes. Jepsen's long-fork and multi-key
/// workloads record `:f :write, :value [[:w 7 1]]` and `:f :read, :value [[:r 7 1] [:r 8 nil]]`.
enum RecordedSteps {
  private static let names: [HistoryValue: HistoryValue] = [
    "r": "r", "read": "r", "w": "w", "write": "w", "append": "append",
  ]

  /// Returns `nil` unless every read consists of read steps, and every update of update steps. A
  /// register that merely stores such a vector returns update steps, so it does not qualify.
  static func transactions(in history: [HistoryOperation]) -> [HistoryOperation]? {
    let plain = history.lazy.filter { $0.kind != .txn }
    guard let first = plain.first, plain.contains(where: { $0.value != nil }),
      plain.allSatisfy({ steps(of: $0, isQualified: false) != nil })
    else { return nil }
    // The steps of independent keys are unrelated, even if they name the same key.
    let isQualified = plain.contains { $0.key != first.key }
    return history.map { operation in
      guard let steps = steps(of: operation, isQualified: isQualified) else { return operation }
      var transaction = operation
      transaction.kind = .txn
      transaction.key = ""
      transaction.value = .list(steps)
      return transaction
    }
  }

  private static func steps(of operation: HistoryOperation, isQualified: Bool) -> [HistoryValue]? {
    let isRead = operation.kind == .read
    if isRead, operation.outcome != .ok { return [] }
    guard isRead || operation.kind == .write || operation.kind == .append,
      case .list(let parts)? = operation.value, !parts.isEmpty
    else { return nil }
    var steps: [HistoryValue] = []
    for part in parts {
      guard case .list(let words) = part, words.count == 3 || words.count == 2 && isRead,
        let name = names[words[0]], (name == "r") == isRead
      else { return nil }
      let key = isQualified ? .list([.text(operation.key), words[1]]) : words[1]
      // The reader represents `nil` inside a vector as text.
      steps.append(.list([name, key] + words.dropFirst(2).filter { $0 != "nil" }))
    }
    return steps
  }
}
