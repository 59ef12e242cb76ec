internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport

/// Decides whether a run was a meaningful test. A run in which too few operations completed or too
/// few faults took effect is invalid rather than passed.
struct RunValidity {
  var counts: RecordedCounts
  var seconds: Double
  var requiredRate: Double
  /// The requested nemeses, excluding `none` and those that only change membership.
  var nemeses: [String]
  var faults: [FaultRecord]
  var finalReadsFailed: Int
  /// Whether the harness was interrupted during the load or the faults.
  var wasInterrupted: Bool
  /// Whether the history reached the maximum size that can be checked, which stops the load.
  var wasFull: Bool
  var otherProblems: [String]
  /// The client operations that started during the load.
  var history: [HistoryOperation] = []
  /// The kinds of operation that the workload performs.
  var kinds: [HistoryOperation.Kind] = []
  /// The time for which the machine stalled the cluster during the load.
  var stalled = Duration.zero

  /// Minimum percentage of operations that must have a definite outcome.
  static let minimumDefinitePercent = 50

  var verdict: Verdict {
    var problems: [String] = []
    let rate = seconds > 0 ? Double(counts.completed) / seconds : 0
    if rate < requiredRate {
      problems.append(
        "only \(Tenths.text(rate)) operations completed per second; the minimum is "
          + "\(Tenths.text(requiredRate)), by default a fifth of --rate, so lower --rate or "
          + "--min-rate if the machine is slow or busy"
      )
    }
    if counts.all > 0,
      (counts.all - counts.unknown) * 100 < counts.all * Self.minimumDefinitePercent
    {
      problems.append("\(counts.unknown) of \(counts.all) operations have an unknown outcome")
    }
    problems += kindProblems
    let wasStarved = !problems.isEmpty && !wasInterrupted && stalled > .seconds(seconds / 2)
    problems += faultProblems
    if finalReadsFailed > 0 { problems.append("\(finalReadsFailed) of the final reads failed") }
    problems += otherProblems
    if wasInterrupted { problems.append("the load ended early: the run was interrupted") }
    let name = "the run is a test"
    guard problems.isEmpty else {
      return Verdict(
        name, .invalid, method: "counting",
        text: problems.joined(separator: "; ") + "." + ineffectiveFaultsText
      ).undecided(after: wasStarved ? stalled : .zero)
    }
    let effective = faults.count(where: \.tookEffect)
    let text =
      "\(counts.completed) of \(counts.all) operations completed "
      + "(\(Tenths.text(rate)) per second), \(counts.refused) refused, \(counts.unknown) unknown; "
      + "\(effective) of \(faults.count) faults took effect"
      + (wasFull ? "; the load ended early: the history reached its size limit" : "") + "."
      + ineffectiveFaultsText
    return Verdict(name, .passed, method: "counting", text: text)
  }

  // MARK: Operation kinds

  /// Reports the kinds of operation that had too few successes. Without this check, reads alone
  /// could reach the required rate, and a run without successful writes would pass.
  private var kindProblems: [String] {
    guard !kinds.isEmpty else { return [] }
    var minimums = OutcomeMinimums()
    minimums.definiteShare = 0
    minimums.answered = 0
    minimums.okPerKind = 10
    minimums.okSharePerKind = 0.01
    minimums.kinds = kinds
    let verdict = OutcomeCounts.verdict(history, minimums)
    return verdict.status == .invalid ? [verdict.text] : []
  }

  // MARK: Faults

  /// Returns how many faults of one kind may have no effect, out of `tried`, before the run is
  /// invalid. At least one must take effect regardless.
  static func allowedMisses(of tried: Int) -> Int { max(1, tried / 4) }

  /// Reports each nemesis that was never injected, never took effect, or too often had no effect.
  ///
  /// The faults of `mix` or of a schedule are checked both together and by kind. A kind that
  /// occurred only once is not checked separately.
  private var faultProblems: [String] {
    var problems: [String] = []
    for nemesis in nemeses {
      let isMixture = [NemesisCatalog.mix.name, NemesisCatalog.schedule].contains(nemesis)
      let tried = isMixture ? faults : faults.filter { $0.nemesis == nemesis }
      if tried.isEmpty { problems.append("\(nemesis) was never injected") }
      if let problem = Self.problem(nemesis, tried) { problems.append(problem) }
      guard isMixture else { continue }
      var kinds: [String] = []
      for fault in faults where !kinds.contains(fault.nemesis) { kinds.append(fault.nemesis) }
      for kind in kinds where !nemeses.contains(kind) {
        let ofKind = faults.filter { $0.nemesis == kind }
        guard ofKind.count > 1, let problem = Self.problem(kind, ofKind) else { continue }
        problems.append(problem)
      }
    }
    return problems
  }

  private static func problem(_ name: String, _ tried: [FaultRecord]) -> String? {
    let effective = tried.count(where: \.tookEffect)
    if effective == 0 {
      return tried.isEmpty ? nil : "none of the \(tried.count) \(name) faults took effect"
    }
    guard tried.count - effective > allowedMisses(of: tried.count) else { return nil }
    return "only \(effective) of the \(tried.count) \(name) faults took effect"
  }

  /// A sentence that lists the faults with no demonstrable effect. Empty if there are none.
  private var ineffectiveFaultsText: String {
    let missed = faults.filter { !$0.tookEffect }
    guard !missed.isEmpty else { return "" }
    return " Faults without effect: "
      + missed.map { fault in
        "\(fault.nemesis) at \(Tenths.text(Double(fault.startNanoseconds) / 1e9)) s "
          + "(\(fault.summary): \(fault.proof))"
      }.joined(separator: "; ") + "."
  }

  // MARK: Unexpected node exits

  /// Returns the verdict on unexpected node behavior, or `nil` if there was none.
  ///
  /// A crash is a violation, because the node detected a bug in itself. Continuing to run after a
  /// failed sync is also a violation, because acknowledged data may not be durable. An exit for an
  /// unrelated reason only makes the run invalid.
  static func verdict(ofEnds ends: [NodeFinding]) -> Verdict? {
    guard !ends.isEmpty else { return nil }
    return Verdict(
      "nodes end only by faults", ends.contains(where: \.isViolation) ? .violated : .invalid,
      method: "monitoring the node processes", text: ends.map(\.text).joined(separator: "; ") + ".")
  }
}
