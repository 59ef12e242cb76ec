package import KVBase
package import KVCommand
internal import KVLeaderless
internal import KVSaga

/// An effect of an entry on transactions across partitions, on which the group's leader acts. The
/// first entry of a term reports every run and part again.
package enum TwoPhaseEvent: Sendable {
  /// The log index is that of the run's first entry.
  indirect case begun(TransactionRun, TransactionPlan, at: LogIndex)
  case unfinished(TransactionRun)
  case ended(RunID)
  case locked(RunID, Footprint)
  case unlocked(RunID)
  case send(TwoPhaseMessage, to: PartitionID)
  /// A lock has stopped a write whose keys the leader could not know, such as the end of a lease.
  case contested(Footprint)
  /// The record has another lifetime, or a write intent no longer suspends its deadline. Neither
  /// is a `Change`.
  case lifetimeSet(KeyspaceID, key: Bytes)
}

/// The runs that a group coordinates, and the parts that it has prepared. Both are kept in memory,
/// and as `NumberedRows`.
package struct TwoPhaseTable: Sendable {
  package private(set) var runs: [TransactionRun] = []
  package private(set) var parts: [PreparedPart] = []
  var events: [TwoPhaseEvent] = []
  var cuts = CutTable()
  private var runRows = NumberedRows(kind: 1)
  private var partRows = NumberedRows(kind: 2)

  var isEmpty: Bool { runs.isEmpty && parts.isEmpty }

  func run(_ id: RunID) -> TransactionRun? { runs.first { $0.id == id } }
  func part(_ id: RunID) -> PreparedPart? { parts.first { $0.run == id } }

  mutating func termStarted() {
    events += runs.map(TwoPhaseEvent.unfinished) + parts.map { .locked($0.run, $0.locks) }
  }

  // MARK: Locks

  /// Whether an entry must have no effect. Its prepared `effects` also show
  /// the records that it would expire or delete with a lease.
  @inline(never) mutating func blocks(_ command: Command, with effects: EntryEffects?) -> Bool {
    switch command.body {
    case .begin(let plan):
      guard hasRoomForPart, hasRoom(for: plan) else { return true }
      if runs.contains(where: { $0.isRetried(by: command.session, plan.transaction) }) {
        return true
      }
    case .twoPhase(let message):
      guard case .prepare = message.step else { return false }
      guard hasRoomForPart, part(message.run) == nil else { return true }
    case .transaction(let transaction):
      if runs.contains(where: { $0.isRetried(by: command.session, transaction) }) { return true }
    case .mutate, .saga, .expire: break
    // The leader has checked a `RedisEntry`, and a batch of expiries skips locked keys.
    default: return false
    }
    guard !parts.isEmpty else { return false }
    let keys =
      if case .prepared(let part, _)? = effects?.vote { Optional(part.locks) } else {
        command.body.footprint
      }
    if let keys, parts.conflict(with: keys) { return true }
    let names: [KeyName] = (effects?.writes ?? []).map(\.name).filter { !$0.keyspace.isInternal }
    guard let first = names.first, !TwoPhaseFault.lockedKeyExpires.isPlanted else { return false }
    let written = Footprint(first.keyspace, writes: names.map { KeyRange(key: $0.key.detached()) })
    guard parts.conflict(with: written) else { return false }
    events.append(.contested(written))
    return true
  }

  private var hasRoomForPart: Bool {
    parts.count < TwoPhaseLimits.parts && partRows.bytes < TwoPhaseLimits.partBytes
  }

  /// Reads get half of the limits, so that they always leave room for writes.
  private func hasRoom(for plan: TransactionPlan) -> Bool {
    let divisor = plan.transaction.isReadOnly ? 2 : 1
    let perParticipant = TwoPhaseLimits.runsPerParticipant / divisor
    guard runs.count >= perParticipant else { return true }
    var counts: [PartitionID: Int] = [:]
    for run in runs {
      for partition in run.participants.dropFirst() { counts[partition, default: 0] += 1 }
    }
    return runs.count < TwoPhaseLimits.runs / divisor
      && plan.participants.allSatisfy { counts[$0, default: 0] < perParticipant }
  }

  // MARK: Rows

  /// Stores a run, and returns a copy that refers to no log entry's buffer.
  mutating func store(_ run: TransactionRun, in records: inout BatchRecords, of key: StateKey)
    throws(StorageError) -> TransactionRun
  {
    let encoded = run.encoded
    let copy = try Self.decode(encoded, TransactionRun.init(from:))
    if let at = runs.firstIndex(where: { $0.id == run.id }) {
      runRows.replace(at: at, by: encoded, in: &records, of: key)
      runs[at] = copy
    } else {
      runs.insert(copy, at: runRows.insert(encoded, in: &records, of: key))
    }
    return copy
  }

  mutating func store(_ part: PreparedPart, in records: inout BatchRecords, of key: StateKey)
    throws(StorageError)
  {
    let encoded = part.encoded
    let copy = try Self.decode(encoded, PreparedPart.init(from:))
    parts.insert(copy, at: partRows.insert(encoded, in: &records, of: key))
    events.append(.locked(copy.run, copy.locks))
  }

  mutating func removeRun(_ id: RunID, in records: inout BatchRecords, of key: StateKey) {
    guard let at = runs.firstIndex(where: { $0.id == id }) else { return }
    runs.remove(at: at)
    runRows.remove(at: at, in: &records, of: key)
    events.append(.ended(id))
  }

  mutating func removePart(_ id: RunID, in records: inout BatchRecords, of key: StateKey) {
    guard let at = parts.firstIndex(where: { $0.run == id }) else { return }
    parts.remove(at: at)
    partRows.remove(at: at, in: &records, of: key)
    events.append(.unlocked(id))
  }

  private static func decode<Value>(
    _ encoded: Bytes, _ body: (inout ByteReader) throws(WireError) -> Value
  ) throws(StorageError) -> Value {
    do throws(WireError) { return try GroupState.decode(encoded, body) } catch {
      throw .damaged("cannot decode the state of a transaction: \(error)")
    }
  }
}

extension TwoPhaseTable {
  package init(_ key: StateKey, in view: some StateView) throws(StorageError) {
    let all = try view.records(of: .transactions, in: key)
    let needs = Bytes([CutTable.rowKind])
    try cuts.load(all.filter { $0.key.hasPrefix(needs) }, of: key.group)
    let rows = all.filter { !$0.key.hasPrefix(needs) }
    for item in try runRows.load(rows, of: key.group) {
      runs.append(try Self.decode(item, TransactionRun.init(from:)))
    }
    for item in try partRows.load(rows, of: key.group) {
      parts.append(try Self.decode(item, PreparedPart.init(from:)))
    }
  }
}

extension CommandBody {
  /// The keys whose locks the command must wait for, or `nil` if it names none.
  package var footprint: Footprint? {
    switch self {
    case .mutate(let keyspace, let key, _) where !TwoPhaseFault.lockedKeyWritten.isPlanted:
      return Footprint(keyspace, writing: key)
    case .saga(let entry) where !TwoPhaseFault.sagaIgnoresLocks.isPlanted:
      guard case .message(let message, _)? = try? SagaEntry(decoding: entry) else { return nil }
      return Footprint(message.operation.keyspace, writing: message.operation.key)
    default: return localTransaction.map { Footprint($0) }
    }
  }

  /// The transaction, or the part of one, that the command runs in its own partition.
  package var localTransaction: Transaction? {
    switch self {
    case .transaction(let transaction): transaction
    case .begin(let plan): plan.part(in: plan.participants[0])
    case .twoPhase(let message): if case .prepare(let part, _) = message.step { part } else { nil }
    default: nil
    }
  }
}
