internal import KVBase
internal import KVCommand

/// Persists a group's progress and client sessions.
///
/// Writing a session row for every client in every batch would account for half of the bytes that a
/// small put writes. Instead, a batch stores its session changes in its progress row, and the
/// session rows are written only at checkpoints. A group's progress rows form a ring of slots: each
/// batch uses the next slot, and a checkpoint uses the first. The row with the highest index is the
/// current one. The rows after `sessionsThrough` form the journal, which is replayed at startup.
struct SessionJournal {
  /// Number of progress rows per group, and so the maximum number of batches between checkpoints.
  private static let slots: UInt8 = 128

  /// Slot of the current progress row. The initial value makes the first batch a checkpoint.
  private var slot = SessionJournal.slots - 1
  /// The session rows are up to date through this index.
  private var sessionsThrough = LogIndex.zero
  /// Clients whose sessions differ from their stored rows, without duplicates.
  private var dirty: [ClientID] = []

  /// Adds a batch's progress row and, at a checkpoint, the session rows. Then clears the per-batch
  /// change tracking in `sessions`.
  mutating func write<Batch: StateBatch>(
    _ progress: GroupProgress, _ sessions: inout SessionTable, key: StateKey,
    into batch: inout Batch, scratch: inout RowScratch
  ) {
    for client in sessions.changed {
      guard let position = sessions.index(of: client) else { continue }
      if sessions.markDirty(at: position) { dirty.append(client) }
    }
    // The journal cannot record an eviction, so an eviction forces a checkpoint.
    let isCheckpoint = slot + 1 >= Self.slots || !sessions.evicted.isEmpty
    if isCheckpoint {
      writeRows(&sessions, key, into: &batch, scratch: &scratch)
      sessionsThrough = progress.index
    }
    slot = isCheckpoint ? 0 : slot + 1
    let changes = isCheckpoint ? [] : sessions.changed
    scratch.value.removeAll()
    GroupMetaFormat.encode(
      progress, sessionsThrough: sessionsThrough, changeCount: changes.count,
      into: &scratch.value)
    for client in changes {
      guard let position = sessions.index(of: client) else {
        preconditionFailure("\(client) was evicted in a batch that is not a checkpoint")
      }
      SessionFormat.encodeChange(sessions.sessions[position], into: &scratch.value)
    }
    sessions.batchEnded()
    scratch.key.removeAll()
    key.appendProgress(slot: slot, to: &scratch.key)
    batch.put(
      key: Bytes(scratch.key.bytes), header: Bytes(), value: Bytes(scratch.value.bytes))
  }

  private mutating func writeRows<Batch: StateBatch>(
    _ sessions: inout SessionTable, _ key: StateKey, into batch: inout Batch,
    scratch: inout RowScratch
  ) {
    for client in sessions.evicted { batch.delete(key: key.session(client)) }
    for client in dirty {
      guard let position = sessions.index(of: client) else { continue }
      sessions.markClean(at: position)
      scratch.value.removeAll()
      SessionFormat.encode(sessions.sessions[position], into: &scratch.value)
      batch.put(key: key.session(client), header: Bytes(), value: Bytes(scratch.value.bytes))
    }
    dirty.removeAll(keepingCapacity: true)
  }

  /// Finds the current progress row in `rows`, which must not be empty, and replays the journal
  /// into `sessions`. `sessions` must already contain the stored session rows.
  mutating func restore(
    _ rows: [(suffix: Bytes, value: Bytes)], _ sessions: inout SessionTable
  ) throws(WireError) -> GroupProgress {
    var journal: [ProgressRow] = []
    var present = 0
    for row in rows {
      journal.append(try GroupMetaFormat.progressRow(row.value))
      guard row.suffix.count == 3 else { throw .invalid("progress row: its key has no slot") }
      if journal[journal.count - 1].progress.index >= journal[present].progress.index {
        present = journal.count - 1
        slot = row.suffix[2]
      }
    }
    let progress = journal[present].progress
    sessionsThrough = journal[present].sessionsThrough
    sessions.floorMilliseconds = progress.sessionFloorMilliseconds
    journal.removeAll { $0.progress.index <= sessionsThrough }
    journal.sort { $0.progress.index < $1.progress.index }
    guard slot < Self.slots, journal.count == Int(slot) else {
      throw .invalid("session journal: rows are missing")
    }
    for change in journal.flatMap(\.changes) {
      let position = try sessions.replay(change)
      if sessions.markDirty(at: position) { dirty.append(change.client) }
    }
    return progress
  }
}

/// Reusable buffers for encoding a row's key and value.
struct RowScratch {
  var key = ByteWriter(capacity: 256)
  var value = ByteWriter(capacity: 256)
}
