internal import JepsenHistory
internal import JepsenTransactions

/// Computes the verdict of `jepsen-lite check` for a parsed history.
enum CheckDecision {
  /// Minimum fraction of operations that must have a known outcome. Below it, the verdict is
  /// `invalid` unless a violation was found.
  static let definiteShare = 0.1

  static func decide(
    _ history: [HistoryOperation], _ model: CheckModel, initial: HistoryValue?,
    searchBytes: Int?, _ arguments: CheckArguments
  ) -> Verdict {
    var bounds = LinearizabilityChecker.Bounds(seconds: arguments.seconds)
    if let searchBytes { bounds.bytes = searchBytes }
    guard let model = LinearizabilityChecker.Model(rawValue: model.rawValue) else {
      return switch model {
      case .string: StringModel.check(history, initial: initial?.text ?? "", bounds)
      case .rwRegister: RWRegisterChecker.check(history, initial: initial, seconds: bounds.seconds)
      default: ListAppendChecker.check(history)
      }
    }
    // The checker keeps its default `failedCas`, because the reader has already applied
    // `--failed-cas`.
    var checker = LinearizabilityChecker(bounds: bounds, initial: initial)
    checker.lockLeaseNanoseconds = arguments.leaseSeconds.map { UInt64($0 * 1e9) }
    checker.allowsNegativeBalances = arguments.isOverdraftAllowed
    return checker.check(history, model: model)
  }

  /// Replaces `verdict` with `invalid` if the history has too few observations to prove anything. A
  /// violation is always kept.
  ///
  /// - Parameter checked: The operations of `history` that the model was given.
  static func invalidatingIfVacuous(
    _ verdict: Verdict, _ history: [HistoryOperation], checked: [HistoryOperation],
    _ model: CheckModel
  ) -> Verdict {
    guard verdict.status != .violated, let doubt = vacuityReason(history, checked, model) else {
      return verdict
    }
    return Verdict(verdict.name, .invalid, method: "counting", text: doubt)
  }

  private static func vacuityReason(
    _ history: [HistoryOperation], _ checked: [HistoryOperation], _ model: CheckModel
  ) -> String? {
    guard !history.isEmpty else { return "The history is empty, so nothing was checked." }
    var minimums = OutcomeMinimums()
    minimums.definiteShare = definiteShare
    minimums.definiteSharePerKind = 0
    minimums.answeredPerKind = 0
    let counts = OutcomeCounts.verdict(history, minimums)
    if counts.status == .invalid {
      return "Too few definite outcomes to prove anything: \(counts.text)."
    }
    guard checked.contains(where: { $0.isObserved(by: model) }) else {
      return
        "No operation in the history observed the state, so it proves nothing. The check needs at"
        + " least \(observations(of: model))."
    }
    return nil
  }

  private static func observations(of model: CheckModel) -> String {
    switch model {
    case .register: "one completed read or cas"
    case .counter: "one completed read, or one add that returned the new counter value"
    case .list, .set, .bank, .listAppend, .rwRegister, .string: "one completed read"
    case .scan: "one completed scan"
    case .ids: "one generated ID"
    case .locks: "one successful acquire"
    }
  }
}

extension HistoryOperation {
  var isNilRead: Bool { kind == .read && outcome == .ok && value == nil }

  /// Returns whether the operation has a result that could contradict `model`.
  fileprivate func isObserved(by model: CheckModel) -> Bool {
    if outcome == .mismatch { return kind == .cas && model == .register }
    guard outcome == .ok else { return false }
    return switch model {
    case .register: kind == .read || kind == .cas
    case .counter: kind == .read || kind == .add && result != nil
    case .list, .set, .bank, .string: kind == .read
    case .listAppend:
      microOperations?.contains { if case .read = $0 { true } else { false } } ?? true
    case .rwRegister: registerSteps?.contains { !$0.isWrite } ?? true
    case .scan: kind == .scan
    case .ids: kind == .generate && value != nil
    case .locks: kind == .acquire || kind == .write && result != nil
    }
  }
}
