internal import JepsenHistory

/// Checks that no record expires early or returns, and that all have expired by the final reads.
///
/// Each key has one `write`, whose value is its time to live in milliseconds. A `cas` restarts the
/// time to live of the key or its lease, or makes the key permanent if its value is `permanent`.
/// It is a mismatch if the key has expired.
struct ExpiryCheck {
  static let permanent = HistoryValue.text("permanent")

  let finalFrom: UInt64
  private var liveReads = 0
  private var expiredDuringLoad = 0
  private var finalReads = 0

  static func verdict(_ history: [HistoryOperation], finalFrom: UInt64) -> Verdict {
    Verdict("records expire on time and stay expired", method: "comparing times") {
      () throws(Violation) in
      var check = ExpiryCheck(finalFrom: finalFrom)
      let keys = Dictionary(grouping: history, by: \.key).sorted { $0.key < $1.key }
      for (key, operations) in keys { try check.run(key, operations) }
      return (
        check.liveReads > 0 && check.expiredDuringLoad > 0 && check.finalReads > 0,
        "\(keys.count) keys; \(check.liveReads) operations found a key alive; "
          + "\(check.expiredDuringLoad) keys were found expired during the load; "
          + "\(check.finalReads) final reads"
      )
    }
  }

  private init(finalFrom: UInt64) { self.finalFrom = finalFrom }

  private mutating func run(_ key: String, _ operations: [HistoryOperation]) throws(Violation) {
    let present = operations.filter { $0.outcome == .ok && ($0.kind != .read || $0.value != nil) }
    guard let first = present.first else { return }
    guard let write = operations.first(where: { $0.kind == .write && $0.mayHaveApplied }) else {
      throw Violation(key, [first], "\(key) exists although it was not written")
    }
    // A key may be absent merely because its write has not been applied yet.
    let expired = operations.filter { operation in
      (operation.outcome == .mismatch
        || operation.outcome == .ok && operation.kind == .read && operation.value == nil)
        && present.contains { $0.precedes(operation) }
    }
    let grants = [write] + present.filter { $0.kind == .cas }
    for absent in expired {
      let end = absent.endNanoseconds ?? .max
      if let back = present.first(where: absent.precedes) {
        throw Violation(key, [write, absent, back], "\(key) returned after it had expired")
      }
      if let grant = grants.first(where: { end < Self.earliestExpiry($0) }) {
        throw Violation(
          key, [grant, absent],
          "\(key) expired early: it was absent before the time to live of \(grant.summary) ended")
      }
    }
    let mayBePermanent = operations.contains { $0.value == Self.permanent && $0.mayHaveApplied }
    let last = operations.filter { $0.startNanoseconds >= finalFrom && $0.outcome == .ok }
    if !mayBePermanent, let alive = last.first(where: { $0.value != nil }) {
      throw Violation(key, [write, alive], "\(key) had not expired by the end of the run")
    }
    liveReads += present.count { $0.kind != .write }
    if expired.contains(where: { $0.startNanoseconds < finalFrom }) { expiredDuringLoad += 1 }
    finalReads += last.count
  }

  private static func earliestExpiry(_ grant: HistoryOperation) -> UInt64 {
    guard let milliseconds = grant.value?.integer else { return .max }
    return grant.startNanoseconds + ClockDrift.shortestNanoseconds(of: milliseconds)
  }
}
