internal import JepsenHistory
internal import KVText

/// Finds signs that a verdict covers less than the user expects, or rests on a wrong convention.
enum CheckWarnings {
  static func all(
    _ recorded: RecordedHistory, _ model: CheckModel, _ verdict: Verdict,
    _ arguments: CheckArguments
  ) -> [String] {
    let history = recorded.operations
    var warnings = recorded.warnings + unsuccessfulKinds(history)
    if model != .bank, !arguments.isOverdraftAllowed {
      warnings.append("ignored --no-overdraft, which applies only to --model bank")
    }
    if model != .locks, arguments.leaseSeconds != nil {
      warnings.append("ignored --lease, which applies only to --model locks")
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

  /// Returns a warning for each kind of operation that was attempted and never succeeded. The
  /// verdict holds for such a history, but it covers less than the workload intended.
  private static func unsuccessfulKinds(_ history: [HistoryOperation]) -> [String] {
    HistoryOperation.Kind.allCases.compactMap { kind in
      let counts = OutcomeCounts(history.lazy.filter { $0.kind == kind })
      guard counts.total > 0, counts.ok == 0 else { return nil }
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
