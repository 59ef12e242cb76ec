import KVBase
import KVCommand
import KVLeaderless

/// The model of a part that was prepared before its run's decision.
struct ReferencePart {
  let transaction: Transaction
  let prepared: ReferenceState.Moment
  /// The records under the part's locks, and those of them that were not overdue.
  private(set) var stored: [KeyName: Record] = [:]
  private(set) var visible: [KeyName: Record] = [:]
  let used: [KeyRange]
  let written: [KeyRange]
  /// The operations that the finish must run. The decision to commit sets them.
  var branch: [TransactionOperation] = []
  var finishedAt: LogIndex?

  init(_ transaction: Transaction, on state: ReferenceState, at moment: ReferenceState.Moment) {
    self.transaction = transaction
    prepared = moment
    used = transaction.usedRanges
    written =
      Transaction(then: (transaction.then + transaction.otherwise).filter { !$0.isRead })
      .usedRanges
    stored = lockedRecords(of: state)
    visible = lockedRecords(of: state.withoutOverdue(at: moment))
  }

  var hasWrites: Bool { !branch.allSatisfy(\.isRead) }

  func lockedRecords(of state: ReferenceState) -> [KeyName: Record] {
    state.records.filter { name, _ in
      name.keyspace == transaction.keyspace && used.contains { $0.contains(name.key) }
    }
  }

  func mayWrite(_ ranges: [KeyRange], in keyspace: KeyspaceID) -> Bool {
    keyspace == transaction.keyspace
      && written.contains { own in
        ranges.contains { own.contains($0.from) || $0.contains(own.from) }
      }
  }
}

extension Transaction {
  /// The keys of the comparisons and of both branches. The checks do not rely on `Footprint`.
  var usedRanges: [KeyRange] {
    comparisons.map { KeyRange(key: $0.key) }
      + (then + otherwise).compactMap { operation -> KeyRange? in
        switch operation {
        case .get(let key), .mutate(let key, _, _), .setLifetime(let key, _): KeyRange(key: key)
        case .range(let range, _, _, _), .deleteRange(let range): range
        default: nil
        }
      }
  }
}
