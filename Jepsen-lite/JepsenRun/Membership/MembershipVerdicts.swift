internal import JepsenHistory
internal import JepsenSupport
internal import KVBase

/// Verdicts on a run's membership changes: whether they completed, and how they affected clients.
struct MembershipVerdicts {
  /// Target for the p99 latency during replica moves, as a multiple of the p99 latency before them.
  private static let slowdownTarget = 3.0
  /// Initial period that is excluded from the baseline latency, because clients are still
  /// connecting and opening sessions.
  private static let warmUpNanoseconds: UInt64 = 1_000_000_000

  private let planned: MemberChanges
  private let changes: [FaultRecord]
  private let others: [FaultRecord]

  init(_ planned: MemberChanges, faults: [FaultRecord]) {
    self.planned = planned
    changes = faults.filter(\.changesMembers)
    others = faults.filter { !$0.changesMembers }
  }

  /// Checks that every membership change completed. If `needsOverlap` is true and other faults were
  /// injected, at least one of them must have taken effect during a change.
  func completion(needsOverlap: Bool) -> Verdict {
    func verdict(_ status: Verdict.Status, _ text: String) -> Verdict {
      Verdict("members changed", status, method: "cluster map and node status", text: text)
    }
    if let failed = changes.first(where: { !$0.tookEffect }) {
      return verdict(.invalid, "\(failed.summary): \(failed.proof)")
    }
    guard changes.count == planned.all.count else {
      return verdict(
        .invalid, "only \(changes.count) of \(planned.all.count) membership changes were started")
    }
    let times = changes.map {
      "\($0.summary) in \(Tenths.text(Double($0.endNanoseconds - $0.startNanoseconds) / 1e9)) s"
    }
    let text = "cluster size \(planned.sizes): " + times.joined(separator: ", ")
    guard !others.isEmpty else { return verdict(.passed, text) }
    let hits = others.count { fault in
      fault.tookEffect && changes.contains { $0.span.overlaps(fault.span) }
    }
    return verdict(
      hits == 0 && needsOverlap ? .invalid : .passed,
      "\(text); \(hits) of \(others.count) injected faults took effect while a membership change "
        + "was in progress")
  }

  /// Reports client latency and failed operations during joins and removals. High latency does not
  /// fail the run, because latency depends on the machine. The run fails if an operation failed or
  /// none completed. Returns `nil` if other faults would distort the measurement, if no node joined
  /// or was removed, or if there is no baseline latency.
  func service(_ history: [HistoryOperation]) -> Verdict? {
    let kills = changes.filter { MemberChange.Kind(rawValue: $0.nemesis)?.losesDisks == true }
    let moves = changes.filter { !kills.contains($0) }
    guard others.isEmpty, !moves.isEmpty, let first = changes.first else { return nil }
    func started(during changes: [FaultRecord]) -> Sample {
      Sample(
        history.filter { done in changes.contains { $0.span.contains(done.startNanoseconds) } })
    }
    let before = Sample(
      history.filter {
        $0.startNanoseconds >= Self.warmUpNanoseconds
          && $0.startNanoseconds < first.startNanoseconds
      })
    let during = started(during: moves)
    guard before.p99 > 0 else { return nil }
    let slowdown = during.p99 / before.p99
    var text =
      "before the first membership change: \(before); during joins and removals: \(during); "
      + "p99 latency changed by a factor of \(Tenths.text(slowdown))"
    if !kills.isEmpty { text += "; while a killed node was replaced: \(started(during: kills))" }
    let hasFailed = during.completed == 0 || during.refused + during.unknown > 0
    let isMet = slowdown <= Self.slowdownTarget && !hasFailed
    var verdict = Verdict(
      "service while replicas move", isMet ? .passed : .violated, method: "counting", text: text)
    verdict.isGuaranteed = hasFailed
    return verdict
  }

  private struct Sample: CustomStringConvertible {
    let completed: Int
    let refused: Int
    let unknown: Int
    /// The 99th percentile of latency in milliseconds, or 0 if no operation completed.
    let p99: Double

    init(_ operations: [HistoryOperation]) {
      let latencies = operations.filter { $0.outcome == .ok || $0.outcome == .mismatch }
        .map { ($0.endNanoseconds ?? $0.startNanoseconds) - $0.startNanoseconds }.sorted()
      completed = latencies.count
      unknown = operations.count { $0.outcome == .unknown }
      refused = operations.count - completed - unknown
      p99 = Double(latencies.quantile(0.99) ?? 0) / 1e6
    }

    var description: String {
      "p99 \(Tenths.text(p99)) ms, \(completed) completed, \(refused) refused, \(unknown) unknown"
    }
  }
}

extension FaultRecord {
  fileprivate var span: Range<UInt64> { startNanoseconds..<endNanoseconds }
}
