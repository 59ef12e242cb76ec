import KVBase
import KVCPEngine
import KVCommand
import KVLeaderless
import KVPlacement

/// Checks the result of an atomic read against the ledgers, without regard to its two rounds.
///
/// An entry takes effect when the first replica applies it. The read must equal a transaction on
/// the states of all partitions at one instant, which is when its newest view took effect. No
/// prepared part may then write the keys that the result depends on.
///
/// The read may omit records of that state if they expire later. It must have waited for that, and
/// no write of its keys may precede the last of these expiries. Neither may the expiry of a record
/// that it returns, unless so many have expired that the wall clocks may have decided their order.
struct AtomicReadCheck {
  let transaction: Transaction
  let result: TransactionResult
  /// The number of records that have expired after the newest view, once `problem` has run.
  var expired: Int = 0

  /// `ledgers` and `minimumIndexes` are indexed by group.
  mutating func problem(
    _ ledgers: [PartitionLedger], _ locks: TwoPhaseLedger, minimumIndexes: [UInt64]
  )
    -> String?
  {
    var instant: UInt64 = 0
    for mark in result.indexes {
      guard mark.position.rawValue >= minimumIndexes[group(mark)],
        let time: UInt64 = locks.time(of: mark)
      else { return "its view \(mark) is outdated or was never applied" }
      instant = max(instant, time)
    }
    var state = ReferenceState()
    var lastExpiry: UInt64 = instant
    var firstMissed: UInt64 = .max
    let isOrderExact: Bool = expiries(in: ledgers) < CPLimits.completeReadChecks
    for mark in result.indexes {
      let index: LogIndex = max(mark.position, locks.lastIndex(of: mark.partition, before: instant))
      // A lock on a range also covers the keys that belong to other partitions.
      let own: [KeyRange] = neededKeys.filter {
        guard let key: Bytes = $0.onlyKey else { return true }
        return Ring.partition(of: key, partitions: ledgers.count - 1) == mark.partition
      }
      if let run = locks.writer(of: own, in: transaction.keyspace, mark.partition, at: index) {
        return "run \(run) may write its keys at entry \(index) of \(mark.partition)"
      }
      let ledger: PartitionLedger = ledgers[group(mark)]
      func time(of index: LogIndex?) -> UInt64? {
        index.flatMap { locks.time(of: PartitionMark(mark.partition, at: $0)) }
      }
      let records: [KeyName: Record] = ledger[index]?.state.records ?? [:]
      for name in records.keys.sorted() where contains(name, own) {
        let expiry: UInt64? = time(of: ledger.expiry(of: name, from: index))
        if isOmitted(name) {
          guard let expiry else { return "it omits \(name.key), which has not expired" }
          if expiry > instant { expired += 1 }
          lastExpiry = max(lastExpiry, expiry)
        } else if isOrderExact, let expiry, expiry > instant {
          firstMissed = min(firstMissed, expiry)
        }
      }
      state.records.merge(records) { first, _ in first }
      let write: Change? = ledger.changes(after: index, through: ledger.lastIndex).first {
        $0.kind != .expire && contains(KeyName($0.keyspace, $0.key), own)
      }
      firstMissed = min(firstMissed, time(of: write?.index) ?? .max)
    }
    guard firstMissed >= lastExpiry else {
      return "it has an expiry at \(lastExpiry) ns without a change at \(firstMissed) ns"
    }
    state.records = state.records.filter { !isOmitted($0.key) }
    let moment = ReferenceState.Moment(version: .zero, elapsed: 0)
    guard case .transaction(let expected) = state.run(transaction, at: moment) else {
      return "the reference execution fails"
    }
    let isEqual: Bool =
      expected.succeeded == result.succeeded && comparable(expected) == comparable(result)
    return isEqual ? nil : "the state at \(instant) ns gives \(expected)"
  }

  private func group(_ mark: PartitionMark) -> Int {
    Int(GroupID(partition: mark.partition).rawValue)
  }

  private func contains(_ name: KeyName, _ ranges: [KeyRange]) -> Bool {
    name.keyspace == transaction.keyspace && ranges.contains { $0.contains(name.key) }
  }

  /// The number of records in the read's views that have expired by now.
  private func expiries(in ledgers: [PartitionLedger]) -> Int {
    let ranges: [KeyRange] = transaction.usedRanges
    return result.indexes.reduce(0) { sum, mark in
      let ledger: PartitionLedger = ledgers[group(mark)]
      let own: Int? = ledger[mark.position]?.state.records.keys.count {
        contains($0, ranges) && ledger.expiry(of: $0, from: mark.position) != nil
      }
      return sum + (own ?? 0)
    }
  }

  /// Whether an operation reports that the key is absent.
  private func isOmitted(_ name: KeyName) -> Bool {
    let ranges = neededKeys.dropFirst(transaction.comparisons.count)
    return name.keyspace == transaction.keyspace
      && zip(ranges, result.results ?? []).contains { range, found in
        guard range.contains(name.key) else { return false }
        guard case .page(let records, _) = found else { return found == .record(nil) }
        return !records.contains { $0.key == name.key }
      }
  }

  /// The keys of the comparisons and of the branch that ran. A full page ends at its last record.
  private var neededKeys: [KeyRange] {
    let branch: [TransactionOperation] = result.succeeded ? transaction.then : transaction.otherwise
    var ranges: [KeyRange] = transaction.comparisons.map { KeyRange(key: $0.key) }
    for (operation, found) in zip(branch, result.results ?? []) {
      ranges += Transaction(then: [operation]).usedRanges
      guard case .range(_, _, let descending, _) = operation,
        case .page(let records, more: true) = found, let last: Bytes = records.last?.key
      else { continue }
      if descending {
        ranges[ranges.count - 1].from = last
      } else {
        ranges[ranges.count - 1].to = KeyOrder.successor(of: last)
      }
    }
    return ranges
  }

  /// Each partition has its own elapsed time, so only the presence of a deadline is compared. The
  /// records after a full page are not part of the snapshot.
  private func comparable(_ whole: TransactionResult) -> [OperationResult] {
    zip(whole.results ?? [], result.results ?? []).map { own, reported in
      var own: OperationResult = own
      own.updateRecords { _, record in record.deadline = min(record.deadline, 1) }
      guard case .page(let records, _) = own, case .page(_, more: true) = reported else {
        return own
      }
      return .page(records, more: true)
    }
  }
}
