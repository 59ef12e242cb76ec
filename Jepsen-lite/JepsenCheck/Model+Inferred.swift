internal import JepsenHistory

extension LinearizabilityChecker.Model {
  /// Infers the model from the first operation whose kind identifies one. Defaults to `register`.
  static func inferred(in history: [HistoryOperation]) -> Self {
    for operation in history {
      switch operation.kind {
      case .append: return .list
      case .transfer: return .bank
      case .scan: return .scan
      case .generate: return .ids
      case .acquire, .release: return .locks
      case .add: return isSet(history) ? .set : .counter
      case .write, .cas, .delete, .read: continue
      }
    }
    return .register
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
