internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// Adds the `HistoryRow`s of each change to a batch. Its buffers are reused.
struct HistoryWriter {
  private var row = ByteWriter()
  private var value = ByteWriter()

  /// Gives a change its revision, and stamps `record`. Returns `Change.event`, which is `nil` if
  /// the keyspace has no history.
  @inline(never) mutating func add(
    _ kind: Change.Kind, _ name: KeyName, from before: Record?, to record: inout Record?,
    of state: inout GroupState, _ batch: inout ApplyBatch<Record>
  ) -> Bytes? {
    guard let position = state.histories.assign(kind, in: name.keyspace, state.progress) else {
      return nil
    }
    let revision = position.revision
    let old = before?.stamp ?? RevisionStamp()
    var new = RevisionStamp(modified: revision)
    if let lease = record?.stamp.lease { new = old.written(at: revision, lease: lease) }
    record?.stamp = new
    index(name, from: old, to: new, state.key, &batch)
    if let before {
      begin(.past, name, old.modified.rawValue, stamp: old, state.key)
      let past = PastRecord(end: revision, endedBy: kind, value: before.value)
      let tail = past.encodeHeader(into: &value)
      put(tail, &batch)
    }
    begin(.change, name, revision.rawValue, ordinal: position.ordinal, state.key)
    let change = ChangeRow(
      kind: kind, elapsedMilliseconds: state.progress.elapsedMilliseconds, replaced: old.modified,
      key: name.key)
    let tail = change.encodeHeader(into: &value)
    put(tail, &batch)
    let event = RevisionEvent(
      kind, RevisionedRecord(key: name.key, value: Bytes(), stamp: new),
      previous: before?.revisioned(name.key))
    var encoded = ByteWriter(capacity: event.encodedSize)
    event.encode(into: &encoded)
    return encoded.take()
  }

  /// Updates a key's span and its attachment to a lease. An absent key has no writes.
  mutating func index(
    _ name: KeyName, from old: RevisionStamp, to new: RevisionStamp, _ key: StateKey,
    _ batch: inout ApplyBatch<Record>
  ) {
    if old.writes == 0 || new.writes == 0 {
      begin(.span, name, 0, key)
      KeySpan(created: max(old.created, new.created), deleted: new.writes == 0 ? new.modified : 0)
        .encode(into: &value)
      put(Bytes(), &batch)
    }
    guard old.lease != new.lease else { return }
    if old.lease != 0 {
      begin(.attachment, name, old.lease.rawValue, key)
      batch.delete(key: Bytes(row.bytes))
    }
    if new.lease != 0 {
      begin(.attachment, name, new.lease.rawValue, key)
      put(Bytes(), &batch)
    }
  }

  /// Adds the row in the buffers, whose value ends with `tail`.
  private func put(_ tail: Bytes, _ batch: inout ApplyBatch<Record>) {
    batch.put(key: Bytes(row.bytes), header: Bytes(value.bytes), value: tail)
  }

  /// Fills the buffers with a row's key and the header of its record.
  private mutating func begin(
    _ kind: HistoryRow, _ name: KeyName, _ number: Int64, ordinal: UInt32 = 0,
    stamp: RevisionStamp = RevisionStamp(), _ key: StateKey
  ) {
    row.removeAll()
    key.appendRecord(.history, Bytes(), to: &row)
    kind.appendKey(name.keyspace, name.key, number, ordinal: ordinal, to: &row)
    var record = Record(version: .zero, value: Bytes())
    record.stamp = stamp
    value.removeAll()
    RecordFormat.appendHeader(of: record, to: &value)
  }
}
