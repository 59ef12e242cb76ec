package import JepsenHistory
internal import JepsenSupport

/// A wait for a state that the cluster must reach. Its limit counts only the time in which the
/// machine let the cluster run, so a busy machine can cause no violation.
package struct ClusterWait: Sendable {
  /// The wait ends undecided once the stalls amount to this multiple of its limit.
  private static let stallFactor = 2

  private let limit: Duration
  private let monitor: StallMonitor
  private let start: StallAccount

  package init(_ limit: Duration, _ monitor: StallMonitor) {
    self.limit = limit
    self.monitor = monitor
    start = monitor.account
  }

  /// Whether the cluster has had all the time that the limit grants it.
  package var isConclusive: Bool { monitor.account.usable - start.usable >= limit }
  package var isOver: Bool { isConclusive || stalled >= limit * Self.stallFactor }
  private var stalled: Duration { monitor.account.stalled - start.stalled }

  /// Repeats `attempt` until `isDone` accepts its result, and returns the last result. The last
  /// attempt starts after the wait is over, because an earlier one may describe an old state.
  package func poll<Found>(_ attempt: () async -> Found, until isDone: (Found) -> Bool) async
    -> Found
  {
    while true {
      let isLast = isOver || Task.isCancelled
      let found = await attempt()
      if isLast || isDone(found) { return found }
      try? await Task.sleep(for: HarnessLimits.convergencePoll)
    }
  }

  /// Repeats a check until it passes or the wait is over.
  package func verdict(of check: () async -> Verdict) async -> Verdict {
    conclude(await poll(check) { $0.status == .passed })
  }

  /// Takes the last result of a check that more time could have satisfied.
  package func conclude(_ verdict: Verdict) -> Verdict {
    isConclusive ? verdict : verdict.undecided(after: stalled)
  }
}

extension Verdict {
  package init(_ inspection: Inspection) {
    self.init(
      inspection.name,
      inspection.isPassed ? .passed : inspection.couldCheck ? .violated : .unknown,
      method: "querying the nodes", text: inspection.text)
  }

  /// Attributes a failure to the machine's stalls, if there were any. This suits only checks of
  /// progress, because no delay excuses a wrong result.
  package func undecided(after stalled: Duration) -> Verdict {
    guard status != .passed, stalled > .zero else { return self }
    var verdict = self
    if status == .violated { verdict.status = .unknown }
    verdict.wasMachineBusy = true
    verdict.text = StallAccount.explanation(stalled) + ": " + text
    return verdict
  }
}
