internal import JepsenHistory

/// Checks the locks of the client library and the writes that their fencing tokens guard.
///
/// An `acquire` has the token as its result. A `release` has the token as its value, and as its
/// result the last time at which the holder knew its lease to be valid. A `write` raises the guard
/// to a token. A `cas` is a fenced write, and is a mismatch if the guard refused it. A
/// `read` returns the token of the last fenced write.
enum LeasedLockCheck {
  static func verdict(_ history: [HistoryOperation]) -> Verdict {
    Verdict("locks exclude and fence their holders", method: "comparing tokens and times") {
      () throws(Violation) in
      var holders = 0
      var fenced = 0
      let locks = Dictionary(grouping: history, by: \.key).sorted { $0.key < $1.key }
      for (lock, operations) in locks {
        holders += try checkHolders(lock, operations)
        fenced += try checkGuard(lock, operations)
      }
      let accepted = history.count { $0.kind == .cas && $0.outcome == .ok }
      return (
        holders > 1 && accepted > 0 && fenced > 0,
        "\(holders) holders; \(accepted) fenced writes were accepted, and \(fenced) were refused "
          + "after a later holder had raised the guard"
      )
    }
  }

  private static func token(_ operation: HistoryOperation) -> Int64 {
    (operation.kind == .acquire ? operation.result : operation.value)?.integer ?? 0
  }

  /// Returns the number of holders.
  private static func checkHolders(
    _ lock: String, _ operations: [HistoryOperation]
  ) throws(Violation) -> Int {
    let done = operations.filter { $0.outcome == .ok }
    let releases = Dictionary(grouping: done.filter { $0.kind == .release }, by: token)
    let holders = done.filter { $0.kind == .acquire }.sorted { token($0) < token($1) }
    // Among the holders with lower tokens: the last to ask for the lock, and the last to hold it.
    var latest: HistoryOperation?
    var longest: (holder: HistoryOperation, until: UInt64)?
    for (position, holder) in holders.enumerated() {
      if position > 0, token(holders[position - 1]) == token(holder) {
        throw Violation(
          lock, [holders[position - 1], holder], "token \(token(holder)) was issued twice")
      }
      if let latest, holder.precedes(latest) {
        throw Violation(
          lock, [holder, latest], "token \(token(latest)) was issued after \(token(holder))")
      }
      if let longest, (holder.endNanoseconds ?? .max) < longest.until {
        throw Violation(
          lock, [longest.holder, holder],
          "token \(token(holder)) got \(lock) while the lease of token \(token(longest.holder)) "
            + "was valid")
      }
      if holder.startNanoseconds >= (latest?.startNanoseconds ?? 0) { latest = holder }
      let until = UInt64(clamping: releases[token(holder)]?.first?.result?.integer ?? 0)
      if until > (longest?.until ?? 0) { longest = (holder, until) }
    }
    return holders.count
  }

  /// Returns the number of writes that the guard refused after it had been raised.
  private static func checkGuard(
    _ lock: String, _ operations: [HistoryOperation]
  ) throws(Violation) -> Int {
    let writes = operations.filter { $0.kind == .write || $0.kind == .cas }
    let accepted = writes.filter { $0.outcome == .ok }.sorted { ($0.index ?? 0) < ($1.index ?? 0) }
    for (older, newer) in zip(accepted, accepted.dropFirst())
    where token(newer) < token(older) || newer.precedes(older) {
      throw Violation(
        lock, [older, newer],
        "the guard of \(lock) accepted the tokens \(token(older)) and \(token(newer)) out of order")
    }
    let stored = Set(writes.filter { $0.kind == .cas && $0.mayHaveApplied }.map { "\(token($0))" })
    for read in operations where read.kind == .read && read.outcome == .ok {
      guard let value = read.value?.text, !stored.contains(value) else { continue }
      throw Violation(lock, [read], "\(lock) has the value \(value), whose write was refused")
    }
    var fenced = 0
    for refused in writes where refused.outcome == .mismatch {
      let higher = writes.filter { $0.mayHaveApplied && token($0) > token(refused) }
      guard higher.contains(where: { !refused.precedes($0) }) else {
        throw Violation(
          lock, [refused], "the guard of \(lock) refused token \(token(refused)), the highest")
      }
      if higher.contains(where: { $0.precedes(refused) }) { fenced += 1 }
    }
    return fenced
  }
}
