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
  /// See `ApplyResult.newDeadlines`.
  var newDeadlines: Int = 0
  private var changes: [Change] = []
  private var history = HistoryWriter()
  private var row = ByteWriter(capacity: 64)

  mutating func removeAll() {
    batch.removeAll()
    reader.requests = []
    reader.readBytes = 0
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
    at progress: GroupProgress, isFirst: Bool, event: Bytes? = nil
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
    if let event { changes[changes.count - 1].event = event }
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
    var record = record
    let kind: Change.Kind = record == nil ? .delete : .put
    let event = history.add(kind, name, from: before, to: &record, of: &state, &batch)
    store(record, name.keyspace, name.key, of: state.key)
    reader.writes.note(state.group, name.keyspace, name.key, record)
    reschedule(name, from: before?.deadline ?? 0, to: record?.deadline ?? 0, of: &state)
    state.databases.replace(name, deadline: before?.deadline, by: record?.deadline)
    if let id = before?.head?.id, id != 0 {
      RedisApplier.abandon(id, in: name.keyspace, &state, &self)
    }
    publish(
      kind, name.keyspace, name.key, value: record?.value ?? Bytes(),
      at: state.progress, isFirst: false, event: event)
  }

  /// Updates the deadline index for a record. A deadline of 0 has no row.
  mutating func reschedule(
    _ name: KeyName, from old: ExpiryDeadline, to new: ExpiryDeadline, of state: inout GroupState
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
    if row.queue.kind.isPaced { newDeadlines += 1 }
  }

  mutating func writeSagas(of state: inout GroupState) {
    for change in state.sagas.takeChanges() {
      var record = change.value.map { Record(version: state.progress.recordVersion, value: $0) }
      record?.deadline = change.deadline
      store(record, change.keyspace, change.key, of: state.key)
      guard change.isReadBack else { continue }
      reader.writes.note(state.group, change.keyspace, change.key, record)
      reschedule(
        KeyName(change.keyspace, change.key), from: change.oldDeadline, to: change.deadline,
        of: &state)
    }
  }

  /// Deletes a keyspace's records, history, leases, idempotency keys, Redis rows and deadlines.
  mutating func drop(_ keyspace: KeyspaceID, of state: inout GroupState) {
    let key = state.key
    let range = state.key.records(of: keyspace)
    batch.deleteRange(from: range.from, to: range.to)
    func deleteRows(in rows: KeyspaceID) {
      batch.deleteRange(
        from: key.record(rows, keyspace.rowPrefix),
        to: key.record(rows, KeyspaceID(keyspace.rawValue + 1).rowPrefix))
    }
    // An aborted restore can leave rows without their head or their summary.
    let mayBePartial = state.progress.restoreAttempt > Epoch(0)
    if mayBePartial || state.histories[keyspace] != nil { deleteRows(in: .history) }
    if mayBePartial || state.databases.contains(keyspace) { deleteRows(in: .redis) }
    state.histories.remove(keyspace)
    state.databases[keyspace] = nil
    for kind in DeadlineRow.Kind.allCases
    where clear(DeadlineRow.Queue(kind: kind, keyspace: keyspace), of: &state) {
      if let rows = kind.keyspace, rows != .history, rows != .redis { deleteRows(in: rows) }
    }
  }

  /// Deletes the rows of a queue of the deadline index. Returns false if it was empty.
  @discardableResult
  mutating func clear(_ queue: DeadlineRow.Queue, of state: inout GroupState) -> Bool {
    guard state.deadlines.advance(queue, to: nil) else { return false }
    batch.deleteRange(
      from: state.key.record(.deadlines, DeadlineRow(queue: queue, deadline: 0).encoded),
      to: state.key.record(.deadlines, queue.end))
    return true
  }

  // MARK: Transactions and expiries

  /// Commits the effects of the group's current entry. They must be the entry's first writes.
  mutating func commit(_ effects: EntryEffects, to state: inout GroupState) {
    let version = state.progress.recordVersion
    for own in effects.history { commit(own, to: &state) }
    if let (keyspace, summary) = effects.redis?.counted { state.databases[keyspace] = summary }
    // In a history keyspace, the entry's expiries precede its other changes.
    var expiries: [Bytes?] = []
    for slot in effects.writes where slot.hasExpired && slot.replaced != nil {
      var none: Record?
      expiries.append(
        history.add(.expire, slot.name, from: slot.replaced, to: &none, of: &state, &batch))
    }
    expiries.reverse()
    for var slot in effects.writes where slot.isStored || slot.record != nil {
      let keyspace = slot.name.keyspace
      let key = slot.name.key
      let kind: Change.Kind = slot.record != nil ? .put : slot.hasExpired ? .expire : .delete
      var event = slot.hasExpired && slot.replaced.take() != nil ? expiries.removeLast() : nil
      // A new lifetime is a change only if it ends a lease that the record's stamp shows.
      let lease = slot.replaced?.stamp.lease
      let isChange = slot.write != .lifetime || (lease != nil && lease != 0)
      if isChange, kind != .expire, !state.histories.isEmpty {
        let name = slot.name
        let before = slot.replaced
        event = history.add(kind, name, from: before, to: &slot.record, of: &state, &batch)
      }
      let record = slot.record
      // History rows copy every version anyway.
      let isCopied = (record?.value.count ?? 0) <= Self.copiedBytes || event != nil
      store(record, keyspace, key, of: state.key, isBlind: isCopied)
      reader.writes.note(state.group, keyspace, key, record)
      reschedule(slot.name, from: slot.storedDeadline, to: record?.deadline ?? 0, of: &state)
      state.databases.replace(
        slot.name, deadline: slot.isStored ? slot.storedDeadline : nil, by: record?.deadline)
      guard isChange else {
        if !keyspace.isInternal {
          state.transactions.events.append(.lifetimeSet(keyspace, key: key))
        }
        continue
      }
      publish(
        kind, keyspace, key, value: record?.value ?? Bytes(), at: state.progress, isFirst: true,
        event: event)
    }
    for slot in effects.writes where !StateFault.sagaNotToldOfWrite.isPlanted {
      let keyspace = slot.name.keyspace
      let key = slot.name.key
      if slot.write == .lifetime {
        state.sagas.lifetimeSet(slot.name, at: version)
      } else {
        state.sagas.written(keyspace, key, isAddition: slot.write == .addition, at: version)
      }
    }
    if let sweep = effects.sagas?.value { state.sagas.commit(sweep, at: version) }
    writeSagas(of: &state)
    for keys in effects.contested { state.transactions.events.append(.contested(keys)) }
    for row in effects.staleRows { store(nil, .deadlines, row.encoded, of: state.key) }
    for (queue, first) in effects.scannedQueues { state.deadlines.advance(queue, to: first) }
    if let redis = effects.redis { RedisApplier.commit(redis, to: &state, &self) }
  }

  private mutating func commit(_ effects: HistoryEffects, to state: inout GroupState) {
    let keyspace = effects.head.keyspace
    state.histories.commit(effects.head)
    if let change = effects.lastChange {
      state.histories.resume(keyspace, after: change, of: state.progress.index)
    }
    for row in effects.trimmedRows { store(nil, .history, row, of: state.key) }
    for imported in effects.imported {
      var record = Record(version: state.progress.recordVersion, value: imported.value)
      record.stamp = imported.stamp
      store(record, keyspace, imported.key, of: state.key, isBlind: true)
      reader.writes.note(state.group, keyspace, imported.key, record)
      let name = KeyName(keyspace, imported.key)
      history.index(name, from: RevisionStamp(), to: record.stamp, state.key, &batch)
      publish(.put, keyspace, name.key, value: record.value, at: state.progress, isFirst: true)
    }
  }
}
