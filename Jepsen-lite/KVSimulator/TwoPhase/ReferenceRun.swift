import KVBase
import KVCommand
import KVLeaderless
import KVPlacement

/// The model of one run of a transaction across partitions.
struct ReferenceRun {
  let plan: TransactionPlan
  var parts: [PartitionID: ReferencePart] = [:]
  /// The true time of the decision.
  var decidedAt: UInt64?
  var isCommitted = false
  var hasEnded = false

  /// The result of the undivided transaction on the records of all parts, or `nil` if one is not
  /// prepared. It has the coordinator's elapsed time, and its writes have version 0.
  var expected: CommandResult? {
    guard let now = parts[plan.participants[0]]?.prepared.elapsed else { return nil }
    var state = ReferenceState()
    for partition in plan.participants {
      guard let part = parts[partition] else { return nil }
      for (name, var record) in Array(part.visible) {
        if record.deadline != 0 {
          record.deadline = ExpiryDeadline(record.deadline.rawValue - part.prepared.elapsed + now)
        }
        state.records[name] = record
      }
    }
    return state.run(plan.transaction, at: .init(version: .zero, elapsed: now))
  }

  /// Whether a decision may have this result. The model has no locks of sagas.
  func allows(decision result: CommandResult) -> Bool {
    switch (result, expected) {
    case (.busy, _), (.locked, _), (.transactionFailed(_, _, .locked), _),
      (.transactionRefused(.usedBySaga), _):
      return true
    case (.transaction(var outcome), let expected):
      outcome.indexes = []
      return expected == .transaction(outcome)
    // A cause can name the version of an earlier write of its own branch, which is never stored.
    case (
      .transactionFailed(let branch, let at, .conditionFailed),
      .transactionFailed(let a, let b, .conditionFailed)?
    ):
      return branch == a && at == b
    default: return result == expected
    }
  }

  /// Whether a client may get this result now. Every write must be finished, at an index that the
  /// result covers, and have the version of its finish or none.
  func allows(reply result: TransactionResult, partitions: Int) -> Bool {
    guard decidedAt != nil, case .transaction(let expected)? = expected,
      result.succeeded == expected.succeeded, result.indexes.map(\.partition) == plan.participants,
      isCommitted || plan.operations(succeeded: result.succeeded).allSatisfy(\.isRead)
    else { return false }
    var results = result.results
    for mark in result.indexes {
      guard let part = parts[mark.partition],
        let index = part.hasWrites ? part.finishedAt : part.prepared.version, index <= mark.position
      else { return false }
      for at in plan.positions(in: mark.partition, succeeded: result.succeeded) {
        results?[at].replaceVersion(index, by: .zero) {
          Ring.partition(of: $0, partitions: partitions) == mark.partition
        }
      }
    }
    // A client session omits large results.
    return results == expected.results || results == nil && !plan.transaction.isReadOnly
  }
}
