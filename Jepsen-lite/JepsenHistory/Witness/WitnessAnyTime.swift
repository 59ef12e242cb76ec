extension LinearizabilityChecker.Bounds {
  /// Tighter limits for checking one subhistory, because shrinking a witness requires many such
  /// checks.
  var forSubhistory: Self { Self(maximumSteps: 200_000, seconds: nil, bytes: min(bytes, 64 << 20)) }
}

/// Shrinks the witness of a list or set violation by dropping operations from it.
///
/// Dropping a read only removes information. A dropped append or add, even a refused one, is
/// treated as an operation that may have taken effect once, at any time. It matters only if a read
/// that remains in the witness contains its element.
struct AnyTimeWitness {
  private let history: [HistoryOperation]
  private let positions: [Int]
  private let update: HistoryOperation.Kind
  private let bounds: LinearizabilityChecker.Bounds

  init(
    _ history: [HistoryOperation], _ positions: [Int], update: HistoryOperation.Kind,
    _ bounds: LinearizabilityChecker.Bounds
  ) {
    self.history = history
    self.positions = positions
    self.update = update
    self.bounds = bounds
  }

  /// If `outcome` is a violation, returns it with a smaller witness where possible. Any other
  /// outcome is returned unchanged.
  func reduce(
    _ outcome: ModelOutcome, decide: ([HistoryOperation]) -> ModelOutcome
  ) -> ModelOutcome {
    guard case .violated(var finding, let method) = outcome, !finding.isReduced else {
      return outcome
    }
    let deadline = Deadline(bounds.seconds.map { _ in 3 })
    let updates = updatesByElement()
    var reducer = WitnessReducer(maximumWork: 3_000_000)
    let shown = Array(Set(finding.operations)).sorted()
    let found = reducer.reduce(shown, firstSize: shown.count) { kept in
      if deadline.hasExpired { return nil }
      if update == .append, kept.count == 1, isExplainedAlone(kept[0], updates) { return false }
      return switch decide(part(kept, updates)) {
      case .violated: true
      case .passed: false
      case .undecided, .invalid: nil
      }
    }
    if let found { finding.operations = found.positions }
    if finding.explanation.isEmpty || finding.operations.count < shown.count {
      finding.explanation = [finding.text]
    }
    finding.explanation.append(
      "The violation holds no matter when any other elements were "
        + "\(update == .append ? "appended" : "added").")
    finding.explanation.append(
      SearchExplanation.necessity(finding.operations.count, found?.isIrreducible ?? false))
    return .violated(finding, method: method)
  }

  /// Returns whether the operation at `position` is consistent when all others are dropped. Dropped
  /// appends may occur in any order. A read is therefore consistent as long as each of its elements
  /// was appended often enough.
  private func isExplainedAlone(_ position: Int, _ updates: [HistoryValue: [Int]]) -> Bool {
    guard history[position].kind == .read else { return true }
    var counts: [HistoryValue: Int] = [:]
    for element in history[position].elements ?? [] {
      counts[element, default: 0] += 1
      if (counts[element] ?? 0) > (updates[element]?.count ?? 0) { return false }
    }
    return true
  }

  private func updatesByElement() -> [HistoryValue: [Int]] {
    var updates: [HistoryValue: [Int]] = [:]
    for position in positions where history[position].kind == update {
      if let element = history[position].value { updates[element, default: []].append(position) }
    }
    return updates
  }

  private func part(_ kept: [Int], _ updates: [HistoryValue: [Int]]) -> [HistoryOperation] {
    /// For each element, the highest number of times that it occurs in any one read of the witness.
    var read: [HistoryValue: Int] = [:]
    var order: [HistoryValue] = []
    for position in kept where history[position].kind == .read {
      var counts: [HistoryValue: Int] = [:]
      for element in history[position].elements ?? [] {
        let count = counts[element, default: 0] + 1
        counts[element] = count
        let known = read[element]
        if known == nil { order.append(element) }
        if (known ?? 0) < count { read[element] = count }
      }
    }
    var part = kept.map { history[$0] }
    let isKept = Set(kept)
    for element in order {
      var left = read[element] ?? 0
      for position in updates[element] ?? [] where left > 0 && !isKept.contains(position) {
        var optional = history[position]
        optional.startNanoseconds = 0
        optional.endNanoseconds = nil
        optional.outcome = .unknown
        part.append(optional)
        left -= 1
      }
    }
    return part
  }
}
