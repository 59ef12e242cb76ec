package import KVBase
package import KVCommand
internal import KVLeaderless
internal import KVSaga

/// A change of a `TwoPhaseTable`, on which the group's leader acts. The first entry of a term
/// reports every run and part again.
package enum TwoPhaseEvent: Sendable {
  /// The entry at this log index has begun the run.
  case begun(TransactionRun, TransactionPlan, at: LogIndex)
  case unfinished(TransactionRun)
  case ended(RunID)
  case locked(RunID, Footprint)
  case unlocked(RunID)
  case send(TwoPhaseMessage, to: PartitionID)
}

/// The runs that a group coordinates, and the parts that it has prepared. Both are kept in memory,
/// and as rows of the keyspace `transactions`.
///
/// A row's key is u8 kind (1 for a run, 2 for a part), the `RunID` and a u8 sequence number. A part
/// can exceed the size of a value, so its encoding continues in further rows.
package struct TwoPhaseTable: Sendable {
  private enum Kind: UInt8 { case run = 1, part }

  /// The order of these two differs after a restart, so no apply rule may depend on it.
  package private(set) var runs: [TransactionRun] = []
  package private(set) var parts: [PreparedPart] = []
  var events: [TwoPhaseEvent] = []

  var isEmpty: Bool { runs.isEmpty && parts.isEmpty }

  func run(_ id: RunID) -> TransactionRun? { runs.first { $0.id == id } }
  func part(_ id: RunID) -> PreparedPart? { parts.first { $0.run == id } }

  mutating func termStarted() {
    events += runs.map(TwoPhaseEvent.unfinished) + parts.map { .locked($0.run, $0.locks) }
  }

  // MARK: Locks

  /// Whether an entry must have no effect. `writes` are those that it has prepared, which also show
  /// the records that it would expire or delete with a lease.
  @inline(never) func blocks(_ command: Command, writing writes: [OverlaySlot]) -> Bool {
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
    if let keys = command.body.footprint, parts.conflict(with: keys) { return true }
    return !TwoPhaseFault.lockedKeyExpires.isPlanted
      && writes.contains { parts.conflict(with: Footprint($0.name.keyspace, writing: $0.name.key)) }
  }

  private var hasRoomForPart: Bool {
    parts.count < TwoPhaseLimits.parts
      && parts.reduce(0) { $0 + $1.bytes } < TwoPhaseLimits.partBytes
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
    Self.write(encoded, as: .run, run.id, to: &records, of: key)
    if let at = runs.firstIndex(where: { $0.id == run.id }) {
      runs[at] = copy
    } else {
      runs.append(copy)
    }
    return copy
  }

  mutating func store(_ part: PreparedPart, in records: inout BatchRecords, of key: StateKey)
    throws(StorageError)
  {
    let encoded = part.encoded
    let copy = try Self.decode(encoded, PreparedPart.init(from:))
    Self.write(encoded, as: .part, part.run, to: &records, of: key)
    parts.append(copy)
    events.append(.locked(copy.run, copy.locks))
  }

  mutating func removeRun(_ id: RunID, in records: inout BatchRecords, of key: StateKey) {
    runs.removeAll { $0.id == id }
    records.store(nil, .transactions, Self.name(.run, id, offset: 0), of: key)
    events.append(.ended(id))
  }

  mutating func removePart(_ id: RunID, in records: inout BatchRecords, of key: StateKey) {
    guard let at = parts.firstIndex(where: { $0.run == id }) else { return }
    for offset in stride(from: 0, to: parts.remove(at: at).bytes, by: Limits.valueBytes) {
      records.store(nil, .transactions, Self.name(.part, id, offset: offset), of: key)
    }
    events.append(.unlocked(id))
  }

  private static func name(_ kind: Kind, _ id: RunID, offset: Int) -> Bytes {
    var writer = ByteWriter(capacity: 12)
    writer.append(kind.rawValue)
    id.encode(into: &writer)
    writer.append(UInt8(offset / Limits.valueBytes))
    return writer.take()
  }

  private static func write(
    _ encoded: Bytes, as kind: Kind, _ id: RunID, to records: inout BatchRecords, of key: StateKey
  ) {
    for offset in stride(from: 0, to: encoded.count, by: Limits.valueBytes) {
      let value = encoded[offset..<min(encoded.count, offset + Limits.valueBytes)]
      let record = Record(version: .zero, value: value)
      records.store(record, .transactions, name(kind, id, offset: offset), of: key, isBlind: true)
    }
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
    var items: [(kind: UInt8, encoded: ByteWriter)] = []
    for row in try view.records(of: .transactions, in: key) {
      guard row.key.count == 12, row.key[11] == 0 || !items.isEmpty else {
        throw .damaged("invalid row \(row.key) of a transaction in \(key.group)")
      }
      if row.key[11] == 0 { items.append((row.key[0], ByteWriter())) }
      let value = try RecordFormat.record(row.value, of: key.group, row.key).value
      items[items.count - 1].encoded.append(raw: value)
    }
    for var item in items {
      if item.kind == Kind.run.rawValue {
        runs.append(try Self.decode(item.encoded.take(), TransactionRun.init(from:)))
      } else {
        parts.append(try Self.decode(item.encoded.take(), PreparedPart.init(from:)))
      }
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
