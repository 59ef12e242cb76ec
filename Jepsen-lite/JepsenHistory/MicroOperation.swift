/// One step of a transaction on lists.
package enum MicroOperation: Hashable, Sendable {
  case append(key: String, element: HistoryValue)
  /// `elements` is `nil` if the key was absent or the transaction returned no result.
  case read(key: String, elements: [HistoryValue]?)

  package var key: String {
    switch self {
    case .append(let key, _), .read(let key, _): key
    }
  }

  /// Parses `["append", KEY, ELEMENT]`, `["r", KEY, ELEMENTS]` or `["r", KEY]`.
  init?(_ value: HistoryValue) {
    guard case .list(let parts) = value, parts.count == 2 || parts.count == 3 else { return nil }
    let key = parts[1].text ?? parts[1].json
    switch (parts[0].text, parts.count == 3 ? parts[2] : nil) {
    case ("append", let element?): self = .append(key: key, element: element)
    case ("r", nil): self = .read(key: key, elements: nil)
    case ("r", .list(let elements)?): self = .read(key: key, elements: elements)
    default: return nil
    }
  }

  var value: HistoryValue {
    switch self {
    case .append(let key, let element): .list(["append", .text(key), element])
    case .read(let key, let elements?): .list(["r", .text(key), .list(elements)])
    case .read(let key, nil): .list(["r", .text(key)])
    }
  }
}

extension HistoryOperation {
  /// Creates a transaction. Its reads count only if `outcome` is `ok`.
  package init(
    process: Int, transaction: [MicroOperation], startNanoseconds: UInt64, endNanoseconds: UInt64?,
    outcome: Outcome
  ) {
    self.init(
      process: process, kind: .txn, key: "", value: .list(transaction.map(\.value)),
      startNanoseconds: startNanoseconds, endNanoseconds: endNanoseconds, outcome: outcome)
  }

  /// The steps of a transaction. A plain append or read of a list is a transaction with one step.
  /// `nil` for any other operation, and for a malformed transaction.
  package var microOperations: [MicroOperation]? {
    switch kind {
    case .append: return value.map { [.append(key: key, element: $0)] }
    case .read: return elements.map { [.read(key: key, elements: $0)] }
    case .txn:
      guard case .list(let parts)? = value else { return nil }
      let steps = parts.compactMap(MicroOperation.init)
      return steps.count == parts.count ? steps : nil
    default: return nil
    }
  }
}
