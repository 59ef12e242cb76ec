internal import JepsenHistory

/// Checks that watchers receive every change once, and in order within each partition.
///
/// The changes of a key are its acknowledged writes and everything that any watcher received. Each
/// watcher must have received a run of them without a gap, so the watchers also agree on writes
/// with an unknown outcome. A `transfer` is a transaction that puts several keys. A `delete` has a
/// version only if it found a record.
struct WatchCheck {
  private struct Change {
    var value: String?
    /// The acknowledged write, or the first watcher that received the change.
    var source: HistoryOperation
  }

  private struct Attempt: Hashable {
    var key: String
    var value: String?
  }

  private var changes: [String: [UInt64: Change]] = [:]
  /// For writes with an unknown outcome, the number that no event has accounted for.
  private var unknown: [Attempt: Int] = [:]
  /// For each key, the earliest start of a deletion with an unknown outcome.
  private var firstUnknownDelete: [String: UInt64] = [:]
  private var partitions: [String: Int] = [:]

  static func verdict(_ history: [HistoryOperation]) -> Verdict {
    Verdict("watches deliver each change once and in order", method: "comparing versions") {
      () throws(Violation) in
      var check = WatchCheck()
      return try check.run(history)
    }
  }

  private mutating func run(
    _ history: [HistoryOperation]
  ) throws(Violation) -> (isExercised: Bool, summary: String) {
    for operation in history { add(write: operation) }
    let watchers = history.compactMap { operation in WatchLog(operation).map { (operation, $0) } }
    for (watcher, log) in watchers {
      try Self.checkOrder(log, watcher)
      for event in (log.listing ?? []) + log.events { try add(event, watcher) }
    }
    for (watcher, log) in watchers { try checkGaps(log, watcher) }
    let logs = watchers.map(\.1)
    let total = changes.values.reduce(0) { $0 + $1.count }
    let delivered = Set(logs.flatMap(\.events)).count
    let listed = logs.count { $0.listing?.isEmpty == false && !$0.events.isEmpty }
    let resumptions = logs.reduce(0) { $0 + $1.resumptions }
    let errors = logs.compactMap(\.error)
    return (
      delivered * 2 > total && listed > 0 && resumptions > 0 && errors.count < logs.count,
      "\(logs.count) watchers received \(delivered) of \(total) changes as events; \(listed) "
        + "started with initial records; \(resumptions) resumptions from tokens; \(errors.count) "
        + "ended with an error" + (errors.first.map { ", such as '\($0)'" } ?? "")
    )
  }

  private mutating func add(write operation: HistoryOperation) {
    let attempts: [Attempt] =
      switch operation.kind {
      case .write, .delete: [Attempt(key: operation.key, value: operation.value?.text)]
      case .transfer:
        (operation.value?.mapFields ?? []).map { Attempt(key: $0.name, value: $0.value.text) }
      default: []
      }
    for attempt in attempts {
      if operation.outcome == .unknown {
        unknown[attempt, default: 0] += 1
        guard attempt.value == nil else { continue }
        firstUnknownDelete[attempt.key] = min(
          operation.startNanoseconds, firstUnknownDelete[attempt.key] ?? .max)
      } else if operation.outcome == .ok, let version = operation.index {
        changes[attempt.key, default: [:]][version] = Change(
          value: attempt.value, source: operation)
      }
    }
  }

  private mutating func add(
    _ event: WatchLog.Event, _ watcher: HistoryOperation
  ) throws(Violation) {
    partitions[event.key] = event.partition
    if let known = changes[event.key]?[event.version] {
      guard known.value != event.value else { return }
      throw Violation(
        event.key, [known.source, watcher],
        "a watcher received \(event.summary), but that version is \(known.value ?? "a deletion")")
    }
    let attempt = Attempt(key: event.key, value: event.value)
    guard unknown[attempt, default: 0] > 0 else {
      throw Violation(
        event.key, [watcher], "a watcher received \(event.summary), which no write explains")
    }
    unknown[attempt, default: 0] -= 1
    changes[event.key, default: [:]][event.version] = Change(value: event.value, source: watcher)
  }

  private static func checkOrder(_ log: WatchLog, _ watcher: HistoryOperation) throws(Violation) {
    var ofKey: [String: UInt64] = [:]
    var ofPartition: [Int: UInt64] = [:]
    let listing = log.listing ?? []
    for (position, event) in (listing + log.events).enumerated() {
      guard event.version > (ofKey[event.key] ?? 0),
        event.version >= (ofPartition[event.partition] ?? 0)
      else {
        throw Violation(
          event.key, [watcher], "a watcher received \(event.summary) twice or out of order")
      }
      ofKey[event.key] = event.version
      if position >= listing.count { ofPartition[event.partition] = event.version }
    }
  }

  private func checkGaps(_ log: WatchLog, _ watcher: HistoryOperation) throws(Violation) {
    let listed = Set((log.listing ?? []).map(\.key))
    let received = Dictionary(grouping: (log.listing ?? []) + log.events, by: \.key)
    let reached = Dictionary(log.events.map { ($0.partition, $0.version) }, uniquingKeysWith: max)
    for (key, all) in changes.sorted(by: { $0.key < $1.key }) {
      let versions = (received[key] ?? []).map(\.version)
      // A watch that failed must have no gap before its last version in the partition. It may have
      // stopped between two changes of that version.
      let end = log.error == nil ? .max : partitions[key].flatMap { reached[$0] } ?? 0
      var required = all.keys.filter { $0 < end }.sorted()
      if log.listing != nil {
        let first = versions.first ?? .max
        let earlier = required.last { $0 < first }
        // A key that was not listed must have been absent, so the change before its first event
        // must be a deletion. An unknown deletion may have happened before any watcher saw it.
        let mayBeDeleted =
          unknown[Attempt(key: key), default: 0] > 0
          && (firstUnknownDelete[key] ?? .max) < (all[first]?.source.endNanoseconds ?? .max)
        let wasAbsent = earlier.flatMap { all[$0]?.value } == nil || mayBeDeleted
        required.removeAll { $0 < first && (listed.contains(key) || wasAbsent || $0 != earlier) }
      }
      guard let missed = Set(required).subtracting(versions).min(), let change = all[missed]
      else { continue }
      let event = WatchLog.Event(key: key, version: missed, partition: 0, value: change.value)
      throw Violation(key, [change.source, watcher], "a watcher missed \(event.summary)")
    }
  }
}
