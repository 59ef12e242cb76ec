internal import JepsenHistory

/// The models of `jepsen-lite check`.
enum CheckModel: String, Sendable, CaseIterable {
  case register, counter, list, set, bank, scan, ids, locks
  case listAppend = "list-append"
  case rwRegister = "rw-register"
  case string

  /// The names that Knossos, Jepsen, Maelstrom and Porcupine use for these models.
  static let aliases: KeyValuePairs<String, CheckModel> = [
    "cas-register": .register, "lin-kv": .register, "set-full": .set, "unique-ids": .ids,
    "mutex": .locks, "txn-list-append": .listAppend, "txn-rw-register": .rwRegister, "kv": .string,
  ]

  var isTransactional: Bool { self == .listAppend || self == .rwRegister }

  /// Infers the model from the first operation whose kind identifies one. Other histories
  /// are registers, unless they read balances.
  static func inferred(in history: [HistoryOperation]) -> Self {
    if history.contains(where: { $0.kind == .txn }) {
      let writes = history.contains { $0.registerSteps?.contains(where: \.isWrite) ?? false }
      return writes ? .rwRegister : .listAppend
    }
    for operation in history {
      switch operation.kind {
      case .append: return isString(history) ? .string : .list
      case .transfer: return .bank
      case .scan: return .scan
      case .generate: return .ids
      case .acquire, .release: return .locks
      case .add: return isSet(history) ? .set : .counter
      case .write, .cas, .delete, .read, .txn, .push, .pop: continue
      }
    }
    return isBank(history) ? .bank : .register
  }

  /// Recognizes a bank without transfers: there are only reads, and they return maps of balances.
  /// A register could not hold such a value, because no operation wrote it.
  private static func isBank(_ history: [HistoryOperation]) -> Bool {
    history.contains { $0.outcome == .ok }
      && history.allSatisfy { operation in
        guard operation.kind == .read else { return false }
        guard operation.outcome == .ok else { return true }
        guard case .map(let balances)? = operation.value else { return false }
        return balances.allSatisfy { $0.value.integer != nil }
      }
  }

  /// Distinguishes strings from lists: only text is appended, and the keys are also written or read
  /// as text.
  private static func isString(_ history: [HistoryOperation]) -> Bool {
    let used = history.lazy.filter { $0.kind != .read || $0.outcome == .ok }
    return used.allSatisfy { $0.value == nil || $0.value?.text != nil }
      && used.contains { ($0.kind == .read || $0.kind == .write) && $0.value != nil }
  }

  /// Distinguishes sets from counters by their reads: a set reads as a list, a counter as a number.
  private static func isSet(_ history: [HistoryOperation]) -> Bool {
    for operation in history where operation.kind == .read && operation.outcome == .ok {
      switch operation.value {
      case .list: return true
      case .integer: return false
      case .text, .map, nil: continue
      }
    }
    return false
  }
}
