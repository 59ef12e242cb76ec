internal import JepsenHistory
internal import JepsenTransactions
internal import KVCommandLine

/// Computes the verdict of `jepsen-lite check` for a parsed history and one model.
struct CheckDecision {
  /// Minimum fraction of operations that must have a known outcome. Below it, the verdict is
  /// `invalid` unless a violation was found.
  static let definiteShare = 0.1

  let arguments: CheckArguments
  let hasTimes: Bool
  let searchBytes: Int?

  func verdict(_ history: [HistoryOperation], _ model: CheckModel) throws(UsageError) -> Verdict {
    let initial = try initial(history, model)
    var checked = history
    if model == .register, arguments.ignoresNilReads { checked.removeAll(where: \.isNilRead) }
    return Self.invalidatingIfVacuous(
      decide(checked, model, initial: initial), history, checked: checked, model)
  }

  private func decide(
    _ history: [HistoryOperation], _ model: CheckModel, initial: HistoryValue?
  ) -> Verdict {
    var bounds = LinearizabilityChecker.Bounds(seconds: arguments.seconds)
    if let searchBytes { bounds.bytes = searchBytes }
    guard let model = LinearizabilityChecker.Model(rawValue: model.rawValue) else {
      let level = arguments.isolation
      return switch model {
      case .string: StringModel.check(history, initial: initial?.text ?? "", bounds)
      case .rwRegister:
        RWRegisterChecker.check(history, initial: initial, level: level, seconds: bounds.seconds)
      default: ListAppendChecker.check(history, level: level, seconds: bounds.seconds)
      }
    }
    // The checker keeps its default `failedCas`, because the reader has already applied
    // `--failed-cas`.
    var checker = LinearizabilityChecker(bounds: bounds, initial: initial)
    checker.allowsNegativeBalances = arguments.isOverdraftAllowed
    if model == .locks, arguments.leaseSeconds != nil, !hasTimes {
      return Self.checkUntimedLeases(history, checker)
    }
    checker.lockLeaseNanoseconds = arguments.leaseSeconds.map { UInt64($0 * 1e9) }
    return checker.check(history, model: model)
  }

  /// Without times, any lease may or may not have expired. The verdict must hold in both cases.
  private static func checkUntimedLeases(
    _ history: [HistoryOperation], _ checker: LinearizabilityChecker
  ) -> Verdict {
    let held = checker.check(history, model: .locks)
    guard held.status == .violated else { return held }
    var checker = checker
    checker.lockLeaseNanoseconds = 0
    let expired = checker.check(history, model: .locks)
    guard expired.status != .violated else { return expired }
    return Verdict(
      held.name, .unknown, method: held.method,
      text: "\(held.text). The history has no times, so the lease may have expired.")
  }

  /// Returns the value of `--initial`. Throws if `model` cannot start with it.
  func initial(
    _ history: [HistoryOperation], _ model: CheckModel
  ) throws(UsageError) -> HistoryValue? {
    guard let text = arguments.initial else { return nil }
    let value: HistoryValue?
    do throws(HistoryProblem) {
      value = try HistoryValue.typed(text, like: model == .string ? [] : history)
    } catch {
      throw UsageError("invalid --initial value: \(error.text); pass text, a number or JSON")
    }
    guard let value else { return nil }
    switch (model, value) {
    case (.register, _), (.rwRegister, _), (.bank, .map), (.string, .text): return value
    case (.counter, _) where value.integer != nil: return value
    case (.counter, _):
      throw UsageError("--initial must be an integer for a counter, not \(text)")
    case (.string, _): throw UsageError("--initial must be text for a string, not \(text)")
    case (.bank, _):
      throw UsageError(
        "--initial must be a map of balances for a bank, such as {\"a\":10,\"b\":10},"
          + " not \(text)")
    case (.list, _), (.set, _), (.scan, _), (.ids, _), (.locks, _), (.listAppend, _):
      throw UsageError(
        "--initial applies only to registers, strings, counters and banks; the"
          + " \(model.rawValue) model starts empty, so record any initial contents as operations")
    }
  }

  /// Replaces `verdict` with `invalid` if the history has too few observations to prove anything. A
  /// violation is always kept.
  ///
  /// - Parameter checked: The operations of `history` that the model was given.
  private static func invalidatingIfVacuous(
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
