internal import JepsenHistory
internal import JepsenTransactions
internal import KVText

/// Finds signs that a verdict covers less than the user expects, or rests on a wrong convention.
enum CheckWarnings {
  /// Aliases of models that check another property than the original does.
  private static let differences = [
    "mutex": "mutex is checked as locks: unlike in Knossos, only the holder's release frees a lock",
    "set-full": "set-full is checked as a linearizable set, so a stale read is a violation",
  ]

  static func all(
    _ recorded: RecordedHistory, _ model: CheckModel, _ verdict: Verdict,
    _ arguments: CheckArguments
  ) -> [String] {
    let history = recorded.operations
    var warnings = recorded.warnings + unsuccessfulKinds(history)
    warnings += unusedFlags(recorded, model, arguments)
    if let warning = arguments.modelName.flatMap({ differences[$0] }) { warnings.append(warning) }
    if model == .register, recorded.hasEvents, !arguments.isGiven("nil-read"),
      verdict.witness?.operations.contains(where: \.isNilRead) == true
    {
      warnings.append(
        "the witness has a read of nil, which Knossos accepts in every state; for its verdict, pass"
          + " --nil-read ignored")
    }
    if model == .set || model == .counter, arguments.model == nil, recorded.hasEvents,
      verdict.status == .violated
    {
      warnings.append(
        "the \(model.rawValue) was checked for linearizability, so a stale read is a violation;"
          + " Maelstrom's g-set, g-counter and pn-counter workloads allow stale reads")
    }
    if model == .bank, let warning = unreadTransfers(history) { warnings.append(warning) }
    if model == .register, verdict.status == .violated, arguments.initial == nil,
      let warning = likelyInitialValue(history)
    {
      warnings.append(warning)
    }
    if verdict.status == .unknown, verdict.text.contains("memory limit reached") {
      warnings.append(
        "a search reached its memory limit; pass a larger --memory (searches may use up to half"
          + " of it, or 2GiB without the flag)")
    }
    return warnings
  }

  private static func unusedFlags(
    _ recorded: RecordedHistory, _ model: CheckModel, _ arguments: CheckArguments
  ) -> [String] {
    let searches =
      model == .listAppend
      ? arguments.isolation == .snapshotIsolation : ![.scan, .ids, .locks].contains(model)
    let scopes: [(flag: String, applies: Bool, scope: String)] = [
      ("no-overdraft", model == .bank, "--model bank"), ("lease", model == .locks, "--model locks"),
      ("nil-read", model == .register, "--model register"),
      ("independent", recorded.hasEvents, "Jepsen's events"),
      ("failed-cas", recorded.operations.contains { $0.kind == .cas }, "a history with a cas"),
      ("seconds", searches, "models that need a search"),
      ("isolation", model.isTransactional, "--model list-append and --model rw-register"),
    ]
    let unused = scopes.filter { !$0.applies && arguments.isGiven($0.flag) }
    return unused.map { "ignored --\($0.flag), which applies only to \($0.scope)" }
      + (arguments.hasRepeatedFlag ? ["a flag was given more than once; used its last value"] : [])
  }

  /// Returns a warning for each kind of operation that was attempted and never succeeded. The
  /// verdict holds for such a history, but it covers less than the workload intended.
  private static func unsuccessfulKinds(_ history: [HistoryOperation]) -> [String] {
    let byKind = OutcomeCounts.byKind(history)
    return HistoryOperation.Kind.allCases.compactMap { kind in
      guard let counts = byKind[kind], counts.ok == 0 else { return nil }
      return "0 of \(counts.total) \(kind.rawValue) operations succeeded"
    }
  }

  private static func unreadTransfers(_ history: [HistoryOperation]) -> String? {
    let read = Set(history.lazy.filter { $0.kind == .read }.map(\.key))
    guard let transfer = history.first(where: { $0.kind == .transfer && !read.contains($0.key) })
    else { return nil }
    return "key \(transfer.key.prefix(80).escaped) has transfers but no reads; each key is a"
      + " separate bank, so a bank's transfers and reads must have the same key"
  }

  /// Many tools start a register at 0 or at the empty string instead of leaving it absent.
  private static func likelyInitialValue(_ history: [HistoryOperation]) -> String? {
    let candidates: [(value: HistoryValue, argument: String)] = [(0, "0"), ("", "'\"\"'")]
    for (value, argument) in candidates {
      let uses = history.lazy.filter { $0.value == value }
      guard uses.contains(where: { $0.kind == .read && $0.outcome == .ok }),
        uses.allSatisfy({ $0.kind == .read })
      else { continue }
      return "a read returned \(value.json), which no operation wrote; if registers start with"
        + " this value, pass --initial \(argument)"
    }
    return nil
  }
}
