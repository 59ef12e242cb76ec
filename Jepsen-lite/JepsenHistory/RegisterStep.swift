/// One step of a transaction on registers.
package struct RegisterStep: Hashable, Sendable {
  package var isWrite: Bool
  package var key: String
  /// `nil` if the key was absent or the transaction returned no result.
  package var value: HistoryValue?

  package init(isWrite: Bool, key: String, value: HistoryValue?) {
    self.isWrite = isWrite
    self.key = key
    self.value = value
  }

  /// Parses `["w", KEY, VALUE]` or `["r", KEY, VALUE]`. An absent value is omitted.
  init?(_ step: HistoryValue) {
    guard case .list(let parts) = step, parts.count == 2 || parts.count == 3,
      parts[0] == "r" || parts[0] == "w"
    else { return nil }
    self.init(
      isWrite: parts[0] == "w", key: parts[1].text ?? parts[1].json,
      value: parts.count == 3 ? parts[2] : nil)
  }

  /// Returns the value of a transaction that consists of `steps`.
  package static func transaction(_ steps: [RegisterStep]) -> HistoryValue {
    .list(
      steps.map { .list([$0.isWrite ? "w" : "r", .text($0.key)] + ($0.value.map { [$0] } ?? [])) })
  }
}

extension HistoryOperation {
  /// The steps of a transaction on registers. A plain read or write is a transaction with one step.
  /// `nil` for any other operation, and for a malformed transaction.
  package var registerSteps: [RegisterStep]? {
    switch kind {
    case .read, .write: return [RegisterStep(isWrite: kind == .write, key: key, value: value)]
    case .txn:
      guard case .list(let parts)? = value else { return nil }
      let steps = parts.compactMap(RegisterStep.init)
      return steps.count == parts.count ? steps : nil
    default: return nil
    }
  }

  /// The keys of a transaction's steps, or the key of any other operation.
  package var keys: [String] {
    kind == .txn ? microOperations?.map(\.key) ?? registerSteps?.map(\.key) ?? [] : [key]
  }

  /// A plain read, write or append as a transaction with one step, whose summary names its key.
  package var asTransaction: HistoryOperation {
    guard kind != .txn else { return self }
    let steps =
      registerSteps.map(RegisterStep.transaction) ?? .list((microOperations ?? []).map(\.value))
    var transaction = HistoryOperation(
      process: process, kind: .txn, key: "", value: steps, startNanoseconds: startNanoseconds,
      endNanoseconds: endNanoseconds, outcome: outcome)
    transaction.lines = lines
    return transaction
  }
}
