internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// A row of the keyspace `idempotencyKeys`: the result of the transaction that first used a key.
///
/// The row's key is u32 keyspace, u8 whether the transaction is a claim, the user (u16 length,
/// bytes) and the idempotency key. Its value is u64 fingerprint and the result.
///
/// Below `ClusterVersion.sixth`, the row whose key is only the u32 keyspace has the number of the
/// other rows, as a u64. From then on, the first expiry in the keyspace deletes that counter.
struct IdempotencyRow {
  static var keyLengths: ClosedRange<Int> {
    8...7 + IdempotencyKey.userBytes + IdempotencyKey.keyBytes
  }

  var fingerprint: UInt64
  var result: CommandResult

  static func counterName(_ keyspace: KeyspaceID) -> KeyName {
    KeyName(.idempotencyKeys, keyspace.rowPrefix)
  }

  static func name(_ id: IdempotencyKey, of transaction: Transaction) -> KeyName {
    name(id, in: transaction.keyspace, isClaim: transaction.isEmpty)
  }

  static func name(_ id: IdempotencyKey, in keyspace: KeyspaceID, isClaim: Bool) -> KeyName {
    var writer = ByteWriter(capacity: 7 + id.user.count + id.key.count)
    writer.append(keyspace.rawValue)
    writer.append(isClaim)
    writer.append(short: StateFault.idempotencyKeyShared.isPlanted ? Bytes() : id.user)
    writer.append(raw: id.key)
    return KeyName(.idempotencyKeys, writer.take())
  }

  static func count(from reader: inout ByteReader) throws(WireError) -> Int {
    let count = try reader.read(UInt64.self)
    guard count < 1 << 32 else { throw .invalid("number of idempotency keys") }
    return Int(count)
  }

  var encoded: Bytes {
    var writer = ByteWriter(capacity: 64)
    writer.append(fingerprint)
    result.encode(into: &writer)
    return writer.take()
  }
}

extension IdempotencyRow {
  init(from reader: inout ByteReader) throws(WireError) {
    fingerprint = try reader.read(UInt64.self)
    result = try CommandResult(from: &reader)
  }
}

extension BackupPage.Row {
  /// Removes the log indexes from the result of an idempotency key, because a restored cluster has
  /// other logs. Any other row stays as it is.
  package var withoutLogIndexes: Self {
    guard keyspace == .idempotencyKeys, var record = try? RecordFormat.decode(value),
      var row = try? GroupState.decode(record.value, IdempotencyRow.init(from:)),
      case .transaction(var result) = row.result, !result.indexes.isEmpty
    else { return self }
    result.indexes = []
    row.result = .transaction(result)
    record.value = row.encoded
    return Self(keyspace, key, record)
  }
}

/// The apply rules of an idempotency key. The rows bypass the `RecordOverlay`, so they do not count
/// against a transaction's limits, and are also written if one of its operations fails.
struct IdempotencyTable {
  private let id: IdempotencyKey
  private let name: KeyName
  private let context: EntryContext
  private let stored: Record?

  /// Reads the row of one key.
  init(
    _ id: IdempotencyKey, under name: KeyName, _ context: EntryContext,
    _ source: inout RecordSource<some StateStore>
  ) throws(Interruption) {
    self.id = id
    self.name = name
    self.context = context
    stored = try source.record(name.keyspace, name.key)
  }

  /// Returns the result that replaces the execution of the transaction, if there is one.
  func response(_ source: inout RecordSource<some StateStore>) throws(Interruption)
    -> CommandResult?
  {
    guard let stored else {
      guard context.rules < .sixth else { return nil }
      let isFull: Bool = try Self.count(name.owner, &source) >= context.idempotencyKeyLimit
      return isFull ? .transactionRefused(.tooManyIdempotencyKeys) : nil
    }
    guard !stored.deadline.isDue(at: context.elapsedMilliseconds),
      !StateFault.idempotencyKeyIgnored.isPlanted
    else { return nil }
    let row = try source.decode(stored.value, IdempotencyRow.init(from:))
    guard row.fingerprint == id.fingerprint || StateFault.idempotencyReuseIgnored.isPlanted
    else {
      return .transactionRefused(.idempotencyKeyReused)
    }
    guard case .transaction(var result) = row.result else { return row.result }
    // Callers compute the remaining times of the returned records from this time.
    result.elapsedMilliseconds = context.elapsedMilliseconds
    return .transaction(result)
  }

  /// Returns the writes that store a result. A refusal is not stored, so that a retry can run.
  func writes(storing result: CommandResult, _ source: inout RecordSource<some StateStore>)
    throws(Interruption) -> [OverlaySlot]
  {
    var row = IdempotencyRow(fingerprint: id.fingerprint, result: result)
    switch result {
    case .transaction(var outcome):
      if outcome.approximateSize > TwoPhaseLimits.storedResultBytes { outcome.results = nil }
      row.result = .transaction(outcome)
    case .transactionFailed: break
    default: return []
    }
    var record = Record(version: context.version, value: row.encoded)
    record.deadline = context.deadline(after: id.milliseconds)
    let slot = OverlaySlot(
      name: name, record: record, isStored: stored != nil, storedDeadline: stored?.deadline ?? 0,
      write: .replacement)
    guard stored == nil, context.rules < .sixth else { return [slot] }
    return [slot, try Self.counter(name.owner, adding: 1, context, &source)]
  }

  /// Returns the writes that subtract the rows among `expired` from their counters.
  static func writes(
    after expired: [OverlaySlot], _ context: EntryContext,
    _ source: inout RecordSource<some StateStore>
  ) throws(Interruption) -> [OverlaySlot] {
    var owners = expired.filter { $0.name.keyspace == .idempotencyKeys }.map(\.name.owner)
    var writes: [OverlaySlot] = []
    while let owner = owners.first {
      writes.append(try counter(owner, adding: -owners.count { $0 == owner }, context, &source))
      owners.removeAll { $0 == owner }
    }
    return writes
  }

  private static func count(_ keyspace: KeyspaceID, _ source: inout RecordSource<some StateStore>)
    throws(Interruption) -> Int
  {
    let name = IdempotencyRow.counterName(keyspace)
    guard let stored = try source.record(name.keyspace, name.key) else { return 0 }
    return try source.decode(stored.value, IdempotencyRow.count(from:))
  }

  /// A counter that reaches 0 is deleted, so an empty table has no rows.
  private static func counter(
    _ keyspace: KeyspaceID, adding delta: Int, _ context: EntryContext,
    _ source: inout RecordSource<some StateStore>
  ) throws(Interruption) -> OverlaySlot {
    let before = try count(keyspace, &source)
    var record: Record?
    if before + delta > 0, context.rules < .sixth {
      var writer = ByteWriter(capacity: 8)
      writer.append(UInt64(before + delta))
      record = Record(version: context.version, value: writer.take())
    }
    return OverlaySlot(
      name: IdempotencyRow.counterName(keyspace), record: record, isStored: before > 0,
      storedDeadline: 0, write: .replacement)
  }
}
