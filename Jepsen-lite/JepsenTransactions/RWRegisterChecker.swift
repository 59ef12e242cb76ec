package import JepsenHistory

/// Checks the isolation of transactions on registers. It looks for a forbidden dependency cycle
/// first, and then searches for a valid order. Jepsen-lite/docs/checkers.md has the rules.
package enum RWRegisterChecker {
  /// - Parameters:
  ///   - history: Transactions, and plain reads and writes, in any order. No value is written to
  ///     the same key twice, and `initial` is never written.
  ///   - seconds: The time limit of the search.
  package static func check(
    _ history: [HistoryOperation], initial: HistoryValue? = nil,
    level: Isolation = .strictSerializable, seconds: Double? = nil
  ) -> Verdict {
    let deadline = Deadline(seconds)
    let table: RegisterVersions
    do {
      table = try RegisterVersions(history, initial: initial, level)
    } catch {
      return TransactionVerdict.invalid(error, level)
    }
    let size = TransactionVerdict.size(table.isCommitted, keys: table.registers.count)
    guard level.hasStableReads else {
      // Any topological order of the dependencies can serve as the order of the versions.
      return violation(history, table) ?? TransactionVerdict.passed(size: size, level)
    }
    let result = search(history, table, deadline)
    if result == nil, let verdict = violation(history, table) { return verdict }
    return SearchVerdict(history: history, level: level, seconds: seconds)
      .verdict(result ?? .refuted([]), size: size) { kept, limit in
        let part = addingWrites(to: kept) { $0.value != initial }
        return search(part, initial: initial, level, limit)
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

  /// Searches for an order that `level` permits. The level must have stable reads. Returns `nil` if
  /// the history has an anomaly that needs no search.
  static func search(
    _ history: [HistoryOperation], initial: HistoryValue?, _ level: Isolation, _ deadline: Deadline
  ) -> CommitOrderSearch.Result? {
    do {
      return search(history, try RegisterVersions(history, initial: initial, level), deadline)
    } catch {
      return .undecided(error.text)
    }
  }

  private static func search(
    _ history: [HistoryOperation], _ table: RegisterVersions, _ deadline: Deadline
  ) -> CommitOrderSearch.Result? {
    guard table.anomalies.all.isEmpty else { return nil }
    if table.level == .snapshotIsolation {
      let halves = SnapshotReduction.split(history, table)
      let result = search(halves, initial: nil, .serializable, deadline)
      guard case .refuted(let deadlock)? = result else { return result }
      return .refuted(deadlock.map { $0 / 2 })
    }
    let inference: RegisterDependencies.Inference = table.level.usesRealTime ? .readers : .none
    let dependencies = RegisterDependencies(history, table, inference)
    let graph = dependencies.graph
    guard dependencies.anomalies.all.isEmpty, !graph.hasCycle else { return nil }
    var search = CommitOrderSearch(history, table, graph)
    return search.run(deadline)
  }

  /// Reports the anomalies that need the least inference, because they are the easiest to follow.
  private static func violation(
    _ history: [HistoryOperation], _ table: RegisterVersions
  ) -> Verdict? {
    for inference in RegisterDependencies.Inference.allCases
    where inference == .none || table.level.usesRealTime {
      let dependencies = RegisterDependencies(history, table, inference)
      if let verdict = TransactionVerdict.violation(
        history, dependencies.anomalies, dependencies.graph, dependencies, table.level)
      {
        return verdict
      }
    }
    return nil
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
