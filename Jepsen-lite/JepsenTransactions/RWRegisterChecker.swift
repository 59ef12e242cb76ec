package import JepsenHistory

/// Checks that transactions on registers are strictly serializable. It looks for a dependency cycle
/// first, and then searches for a serial order. docs/testing/checkers.md has the rules.
package enum RWRegisterChecker {
  private static let searchMethod = "search for a serial order"
  /// Limits on the reduction of a witness that has no cycle.
  private static let reductionSeconds = 10.0
  private static let reductionTransactions = 2_000_000

  /// - Parameters:
  ///   - history: Transactions, and plain reads and writes, in any order. No value is written to
  ///     the same key twice, and `initial` is never written.
  ///   - seconds: The time limit of the search.
  package static func check(
    _ history: [HistoryOperation], initial: HistoryValue? = nil, seconds: Double? = nil
  ) -> Verdict {
    let deadline = Deadline(seconds)
    let table: RegisterVersions
    do {
      table = try RegisterVersions(history, initial: initial)
    } catch {
      return TransactionVerdict.invalid(error)
    }
    let size = TransactionVerdict.size(table.isCommitted, keys: table.registers.count)
    switch search(history, table, deadline) {
    case nil: return explain(history, table)
    case .found?:
      return Verdict(
        TransactionVerdict.name, .passed, method: searchMethod,
        text: "\(size): a serial order exists.")
    case .undecided(let reason)?:
      return Verdict(
        TransactionVerdict.name, .unknown, method: searchMethod,
        text: "\(size): no dependency cycle was found, but the search for a serial order was"
          + " inconclusive (\(reason)).")
    case .refuted(let deadlock)?:
      let limit = Deadline(seconds.map { min($0, reductionSeconds) })
      let kind = Anomaly.Kind.noSerialOrder
      return Verdict(
        TransactionVerdict.name, .violated, method: searchMethod,
        text: "\(kind.rawValue): \(kind.meaning).",
        witness: witness(history, near: deadlock, initial: initial, limit))
    }
  }

  /// Returns the operations of a witness as a history that can be checked by itself. Each value
  /// that the witness reads from another transaction becomes a write that may happen at any time.
  package static func standalone(
    _ witness: Witness, in history: [HistoryOperation]
  ) -> [HistoryOperation] {
    let written = writes(history)
    return addingWrites(to: witness.operations) { written.contains($0) }
  }

  /// Returns `nil` if the history has an anomaly that needs no search.
  private static func search(
    _ history: [HistoryOperation], _ table: RegisterVersions, _ deadline: Deadline
  ) -> CommitOrderSearch.Result? {
    let dependencies = RegisterDependencies(history, table, .readers)
    let graph = dependencies.graph
    guard dependencies.anomalies.all.isEmpty, !graph.hasCycle else { return nil }
    var search = CommitOrderSearch(history, table, graph)
    return search.run(deadline)
  }

  /// Reports the anomalies that need the least inference, because they are the easiest to follow.
  private static func explain(_ history: [HistoryOperation], _ table: RegisterVersions) -> Verdict {
    for inference in RegisterDependencies.Inference.allCases {
      let dependencies = RegisterDependencies(history, table, inference)
      if let verdict = TransactionVerdict.violation(
        history, dependencies.anomalies, dependencies.graph, dependencies)
      {
        return verdict
      }
    }
    preconditionFailure("the cycle among \(history.count) transactions was not found again")
  }

  /// Shrinks a history that has no serial order. Returns `nil` at the limits of the reduction.
  private static func witness(
    _ history: [HistoryOperation], near deadlock: [Int], initial: HistoryValue?, _ limit: Deadline
  ) -> Witness? {
    let center = history[deadlock.first ?? 0].startNanoseconds
    let distances = history.map {
      max($0.startNanoseconds, center) - min($0.startNanoseconds, center)
    }
    let origin = deadlock.first ?? 0
    let candidates = history.indices.sorted {
      (distances[$0], abs($0 - origin)) < (distances[$1], abs($1 - origin))
    }
    var reducer = WitnessReducer(maximumWork: reductionTransactions)
    let found = reducer.reduce(candidates) { kept in
      guard !limit.hasExpired else { return nil }
      let part = addingWrites(to: kept.map { history[$0] }) { $0.value != initial }
      guard let table = try? RegisterVersions(part, initial: initial) else { return nil }
      return switch search(part, table, limit) {
      case nil, .refuted?: true
      case .found?: false
      case .undecided?: nil
      }
    }
    guard let found else { return nil }
    let operations = found.positions.map { history[$0].asTransaction }
    return Witness(
      key: operations.first?.keys.first ?? "", operations: operations,
      explanation: [
        "No serial order of these transactions respects real time and returns the values that they"
          + " read. This holds whenever the writers of any other values committed.",
        SearchExplanation.necessity(operations.count, found.isIrreducible),
      ])
  }

  private static func writes(_ history: [HistoryOperation]) -> Set<RegisterStep> {
    Set(history.lazy.filter(\.mayHaveHappened).flatMap { $0.registerSteps ?? [] }.filter(\.isWrite))
  }

  private static func addingWrites(
    to operations: [HistoryOperation], ifWritten isWritten: (RegisterStep) -> Bool
  ) -> [HistoryOperation] {
    var present = writes(operations)
    var added: [HistoryOperation] = []
    for operation in operations where operation.outcome == .ok {
      for step in operation.registerSteps ?? [] {
        let write = RegisterStep(isWrite: true, key: step.key, value: step.value)
        guard isWritten(write), present.insert(write).inserted else { continue }
        added.append(
          HistoryOperation(
            process: operation.process, kind: .txn, key: "",
            value: RegisterStep.transaction([write]), startNanoseconds: 0, endNanoseconds: nil,
            outcome: .unknown))
      }
    }
    return operations + added
  }
}
