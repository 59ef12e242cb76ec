internal import JepsenHistory

/// The increments of one counter, whose amounts are plus or minus distinct powers of four. Each
/// digit of a value in base four then shows how often one increment was counted.
struct CounterDigits {
  /// The number of digits that fit in 64 bits, even if each increment counts twice.
  static let count: Int = 30

  private var amounts: [Int: Int64] = [:]

  /// - Parameter operations: The operations on one key.
  init(_ operations: [HistoryOperation]) {
    for operation in operations where operation.kind == .add {
      guard let amount: Int64 = operation.value?.integer else { continue }
      amounts[amount.trailingZeroBitCount / 2] = amount
    }
  }

  /// Returns the amounts that add up to `value`, or `nil` if no amounts do. That happens if an
  /// increment was added or subtracted twice. An absent counter has none.
  func amounts(in value: HistoryValue?) -> [HistoryValue]? {
    guard var rest: Int64 = (value ?? 0).integer else { return nil }
    var found: [HistoryValue] = []
    for digit in 0..<Self.count where (rest >> (2 * digit)) & 3 != 0 {
      guard let amount: Int64 = amounts[digit] else { return nil }
      rest &-= amount
      found.append(.integer(amount))
    }
    return rest == 0 ? found : nil
  }

  /// Rewrites the history of counters as that of sets, with one element per increment.
  static func asSets(_ history: [HistoryOperation]) -> [HistoryOperation] {
    let keys = Dictionary(grouping: history, by: \.key).mapValues(CounterDigits.init)
    func element(_ amount: HistoryValue) -> HistoryValue { .text("amount \(amount.json)") }
    return history.map { original in
      var operation: HistoryOperation = original
      operation.result = nil
      if operation.kind == .read {
        operation.value = .list(
          (keys[original.key]?.amounts(in: original.value) ?? []).map(element))
      } else {
        operation.value = original.value.map(element)
      }
      return operation
    }
  }
}
