internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// Reads records as the current entry of a batch sees them.
struct BatchReader {
  var requests: [ApplyRequest] = []
  var writes = BatchWrites()
  /// The size of the stored records that were read for the batch.
  var readBytes = 0
  private var row = ByteWriter(capacity: 0)

  /// Looks in the batch, then in `records`, and then in the store. Returns `.some(nil)` if the
  /// record does not exist, and `.none` if `tier` cannot tell.
  mutating func record(
    _ keyspace: KeyspaceID, _ key: Bytes, of stateKey: StateKey, _ records: LookedUpRecords,
    _ store: some StateStore, tier: ReadTier
  ) throws(StorageError) -> Record?? {
    do throws(WireError) {
      if let written = try writes.lookup(stateKey.group, keyspace, key, in: requests) {
        return .some(written)
      }
    } catch {
      throw .damaged(
        "cannot decode a log entry of \(stateKey.group) that was valid earlier in the same batch: "
          + "\(error)")
    }
    row.removeAll()
    stateKey.appendRecord(keyspace, key, to: &row)
    switch try records.get(Bytes(row.bytes), orFrom: store, tier: tier) {
    case .value(let stored):
      readBytes += stored.count
      return .some(try RecordFormat.record(stored, of: stateKey.group, key))
    case .absent: return .some(nil)
    case .incomplete where tier == .memory: return .none
    case .incomplete:
      throw .io(
        "state store read failed: the store returned 'not cached' instead of reading the disk")
    }
  }
}

/// Writes the records of one apply batch. It keeps the deadline index in step with them, and
/// collects the changes that readers can see.
struct BatchRecords {
  /// A record up to this size is cheaper to copy than to track (`ApplyBatch.rewrite`).
  private static var copiedBytes: Int { 256 }

  var batch = ApplyBatch<Record>()
  var reader = BatchReader()
  private var changes: [Change] = []
  private var row = ByteWriter(capacity: 64)

  mutating func removeAll() {
    batch.removeAll()
    (reader.requests, reader.readBytes) = ([], 0)
    reader.writes.removeAll()
    changes = []
  }

  // MARK: Changes

  /// Reports a change by the group's current entry. Every visible change passes through here.
  ///
  /// - Parameter isFirst: Whether the entry cannot have changed the key before. Otherwise the new
  ///   change replaces the earlier one, which is the expiry of the record that it overwrites.
  mutating func publish(
    _ kind: Change.Kind, _ keyspace: KeyspaceID, _ key: Bytes, value: Bytes,
    at progress: GroupProgress, isFirst: Bool
  ) {
    guard !keyspace.isInternal else { return }
    var at = changes.count - 1
    while !isFirst, at >= 0, changes[at].index == progress.index {
      if changes[at].key == key { changes.remove(at: at) }
      at -= 1
    }
    changes.append(
      Change(
        kind, index: progress.index, version: progress.recordVersion, keyspace: keyspace, key: key,
        value: value))
  }

  /// Returns the changes since the last call.
  mutating func takeChanges() -> [Change] {
    defer { changes = [] }
    return changes
  }

  // MARK: Rows

  /// Adds a row to the batch. It `isBlind` if it is no larger than its log entry.
  mutating func store(
    _ record: Record?, _ keyspace: KeyspaceID, _ key: Bytes, of stateKey: StateKey,
    isBlind: Bool = false
  ) {
    row.removeAll()
    stateKey.appendRecord(keyspace, key, to: &row)
    let row = Bytes(row.bytes)
    guard let record else { return batch.delete(key: row) }
    if isBlind { batch.put(key: row, record) } else { batch.rewrite(key: row, record) }
  }

  /// Writes a record that the current entry has read, and publishes the change.
  mutating func replace(
    _ before: Record?, by record: Record?, _ name: KeyName, of state: inout GroupState
  ) {
    store(record, name.keyspace, name.key, of: state.key)
    reader.writes.note(state.group, name.keyspace, name.key, record)
    reschedule(name, from: before?.deadline ?? 0, to: record?.deadline ?? 0, of: &state)
    publish(
      record == nil ? .delete : .put, name.keyspace, name.key, value: record?.value ?? Bytes(),
      at: state.progress, isFirst: false)
  }

  /// Updates the deadline index for a record. A deadline of 0 has no row.
  mutating func reschedule(
    _ name: KeyName, from old: UInt64, to new: UInt64, of state: inout GroupState
  ) {
    guard old != new else { return }
    if old != 0, !StateFault.oldDeadlineObeyed.isPlanted {
      let row = DeadlineRow(name, deadline: old)
      store(nil, .deadlines, row.encoded, of: state.key)
      state.deadlines.deleted(row)
    }
    guard new != 0 else { return }
    let row = DeadlineRow(name, deadline: new)
    store(DeadlineRow.record, .deadlines, row.encoded, of: state.key, isBlind: true)
    state.deadlines.inserted(row)
  }

  mutating func writeSagas(of state: inout GroupState) {
    for change in state.sagas.takeChanges() {
      let record = change.value.map { Record(version: state.progress.recordVersion, value: $0) }
      store(record, change.keyspace, change.key, of: state.key)
    }
  }

  /// Deletes a keyspace's records, leases, idempotency keys and rows of the deadline index.
  mutating func drop(_ keyspace: KeyspaceID, of state: inout GroupState) {
    let (key, range) = (state.key, state.key.records(of: keyspace))
    batch.deleteRange(from: range.from, to: range.to)
    for kind in DeadlineRow.Kind.allCases {
      let queue = DeadlineRow.Queue(kind: kind, keyspace: keyspace)
      guard state.deadlines.advance(queue, to: nil) else { continue }
      batch.deleteRange(
        from: key.record(.deadlines, DeadlineRow(queue: queue, deadline: 0).encoded),
        to: key.record(.deadlines, queue.end))
      guard let rows = kind.keyspace else { continue }
      batch.deleteRange(
        from: key.record(rows, keyspace.rowPrefix),
        to: key.record(rows, KeyspaceID(keyspace.rawValue + 1).rowPrefix))
    }
  }

  // MARK: Transactions and expiries

  /// Commits the effects of the group's current entry. They must be the entry's first writes.
  mutating func commit(_ effects: EntryEffects, to state: inout GroupState) {
    let version = state.progress.recordVersion
    for slot in effects.writes where slot.isStored || slot.record != nil {
      let (keyspace, key, record) = (slot.name.keyspace, slot.name.key, slot.record)
      let isSmall = record?.value.count ?? 0 <= Self.copiedBytes
      store(record, keyspace, key, of: state.key, isBlind: isSmall)
      reader.writes.note(state.group, keyspace, key, record)
      reschedule(slot.name, from: slot.storedDeadline, to: record?.deadline ?? 0, of: &state)
      guard slot.write != .lifetime else { continue }
      publish(
        record != nil ? .put : slot.hasExpired ? .expire : .delete, keyspace, key,
        value: record?.value ?? Bytes(), at: state.progress, isFirst: true)
    }
    for slot in effects.writes where !StateFault.sagaNotToldOfWrite.isPlanted {
      let (keyspace, key) = (slot.name.keyspace, slot.name.key)
      if slot.write == .lifetime {
        state.sagas.lifetimeSet(slot.name, at: version)
      } else {
        state.sagas.written(keyspace, key, isAddition: slot.write == .addition, at: version)
      }
    }
    writeSagas(of: &state)
    for row in effects.staleRows { store(nil, .deadlines, row.encoded, of: state.key) }
    for (queue, first) in effects.scannedQueues { state.deadlines.advance(queue, to: first) }
  }
}
