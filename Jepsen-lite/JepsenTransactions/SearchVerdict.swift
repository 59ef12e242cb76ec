internal import JepsenHistory

/// Reports the search for an order of transactions, which follows the search for cycles.
struct SearchVerdict {
  /// Searches a part of the history. Returns `nil` if that part has an anomaly.
  typealias Search = ([HistoryOperation], Deadline) -> CommitOrderSearch.Result?

  /// Limits on the reduction of a witness that has no cycle.
  private static let reductionSeconds = 10.0
  private static let reductionTransactions = 2_000_000

  let history: [HistoryOperation]
  let level: Isolation
  let seconds: Double?

  private var usesSnapshots: Bool { level == .snapshotIsolation }
  private var order: String { usesSnapshots ? "valid order of snapshots" : "serial order" }

  func verdict(_ result: CommitOrderSearch.Result, size: String, search: Search) -> Verdict {
    let name = level.checkName
    let method = "search for a \(order)"
    switch result {
    case .found: return Verdict(name, .passed, method: method, text: "\(size): a \(order) exists.")
    case .undecided(let reason):
      return Verdict(
        name, .unknown, method: method,
        text: "\(size): no \(usesSnapshots ? "forbidden" : "dependency") cycle was found, but the"
          + " \(method) was inconclusive (\(reason)).")
    case .refuted(let deadlock):
      let kind: Anomaly.Kind = usesSnapshots ? .noSnapshotOrder : .noSerialOrder
      return Verdict(
        name, .violated, method: method, text: "\(kind.rawValue): \(kind.meaning).",
        witness: witness(near: deadlock.first ?? 0, search))
    }
  }

  /// Shrinks a history that has no valid order. Returns `nil` at the limits of the reduction.
  private func witness(near origin: Int, _ search: Search) -> Witness? {
    let limit = Deadline(seconds.map { min($0, Self.reductionSeconds) })
    let center = history[origin].startNanoseconds
    let distances = history.map {
      max($0.startNanoseconds, center) - min($0.startNanoseconds, center)
    }
    let candidates = history.indices.sorted {
      (distances[$0], abs($0 - origin)) < (distances[$1], abs($1 - origin))
    }
    var reducer = WitnessReducer(maximumWork: Self.reductionTransactions)
    let found = reducer.reduce(candidates) { kept in
      guard !limit.hasExpired else { return nil }
      return switch search(kept.map { history[$0] }, limit) {
      case nil, .refuted?: true
      case .found?: false
      case .undecided?: nil
      }
    }
    guard let found else { return nil }
    let operations = found.positions.map { history[$0].asTransaction }
    let timing = level.usesRealTime ? " respects real time and" : ""
    let claim =
      usesSnapshots
      ? "No snapshots explain the reads of these transactions, unless two writers of a key overlap."
      : "No serial order of these transactions\(timing) returns the values that they read."
    return Witness(
      key: operations.first?.keys.first ?? "", operations: operations,
      explanation: [
        "\(claim) This holds whenever the writers of any other values committed.",
        SearchExplanation.necessity(operations.count, found.isIrreducible),
      ])
  }
}
