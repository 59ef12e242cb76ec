internal import JepsenHistory
internal import KVBase

/// A way to read all accounts without a transaction. The history records such an audit as a `txn`
/// with this `result`.
enum PlainAudit: String, CaseIterable {
  case multiGet = "multi-get"
  case scan
}

/// Checks that every audit of a bank has the opening total, and that no balance is negative. Each
/// `write` opens an account, and each `txn` is an audit.
enum AuditCheck {
  /// - Parameter ofSagas: Whether sagas make the transfers. An audit may see half of a saga.
  static func verdict(_ history: [HistoryOperation], ofSagas: Bool, finalFrom: UInt64) -> Verdict {
    func balances(_ operation: HistoryOperation) -> [Int64] {
      (operation.registerSteps ?? []).map { $0.value?.integer ?? 0 }
    }
    let openings = history.filter { $0.kind == .write }
    let total = openings.flatMap(balances).reduce(0, &+)
    let done = history.filter { $0.outcome == .ok }
    let audits = done.filter { $0.kind == .txn }
    let wrong = audits.filter { balances($0).reduce(0, &+) != total }
    let transfers = history.filter { $0.kind == .transfer && $0.startNanoseconds < finalFrom }
    let times = transfers.filter { $0.result == "completed" }
      .map { ($0.endNanoseconds ?? $0.startNanoseconds) - $0.startNanoseconds }.sorted()
    let attempted: [HistoryValue?] = PlainAudit.allCases.map { .text($0.rawValue) }
      .filter { method in history.contains { $0.kind == .txn && $0.result == method } }
    let plain: String =
      attempted.isEmpty
      ? ""
      : " (\(wrong.count { $0.result != nil }) of \(audits.count { $0.result != nil }) plain reads)"
    let summary =
      "\(wrong.count) of \(audits.count) audits had a total other than \(total)\(plain); "
      + "\(times.count) of \(transfers.count) transfers completed, in a median of "
      + "\((times.quantile(0.5) ?? 0) / 1_000_000) ms, and "
      + "\(transfers.count { $0.outcome != .ok }) got an error or no reply"
    let name = "exact totals with \(ofSagas ? "sagas" : "transactions")"
    var verdict = Verdict(name, method: "audits") { () throws(Violation) in
      guard openings.allSatisfy({ $0.outcome == .ok }) else {
        return (false, "an account could not be opened")
      }
      if let audit = wrong.first { throw Violation(audit.key, [audit], summary) }
      if let read = done.first(where: { balances($0).contains { $0 < 0 } }) {
        throw Violation(read.key, [read], "a balance is negative")
      }
      for method in [nil] + attempted
      where !audits.contains(where: { $0.result == method && $0.startNanoseconds >= finalFrom }) {
        return (false, "the final \(method?.text ?? "audit") failed")
      }
      return (!times.isEmpty, summary)
    }
    if let sum = wrong.first.map({ balances($0).reduce(0, &+) }) {
      verdict.witness?.explanation = ["These balances add up to \(sum) instead of \(total)."]
    }
    verdict.isGuaranteed = !ofSagas
    return verdict
  }
}
