internal import KVBase
internal import KVCommand

/// Persists a group's applied index and client sessions.
///
/// Each session has its own row (key-value pair) in the store. Rewriting that row in every batch
/// would account for half of the bytes that a small put writes. Instead, each batch writes one
/// *progress row*, which holds the applied index and the batch's session changes. The session rows
/// are updated only at occasional checkpoints.
///
/// A group has a fixed number of keys, called slots, for its progress rows. A checkpoint uses the
/// first. Later batches rewrite one slot with their accumulated changes until it is full, and then
/// move to the next. The store's write buffer keeps only the last version of a row, so most batches
/// cost no memtable insert. The row with the highest applied index is the current one. The rows
/// after `sessionsThrough` form the *journal*, which is replayed at startup.
struct SessionJournal {
  /// Number of slots for a group's progress rows. The batch after the one that fills the last slot
  /// is a checkpoint.
  private static let slots: UInt8 = 128
  /// The size of the session changes at which a slot is full.
  private static let slotBytes = 512

  /// The slot that the latest batch wrote. The initial value makes the first batch a checkpoint.
  private var slot = SessionJournal.slots - 1
  /// Whether the next batch needs another slot.
  private var isSlotFull = true
  /// The encoded session changes in the slot, oldest first. A client can have several.
  private var changes = ByteWriter()
  private var changeCount = 0
  /// The log index of the last checkpoint, at which all changed sessions were written in full.
  private var sessionsThrough = LogIndex.zero
  /// Clients whose sessions have changed since they were last written in full, without duplicates.
  private var dirty: [ClientID] = []

  /// Adds the applied index and this batch's session changes to the batch. At a checkpoint, writes
  /// all changed sessions in full instead of only their changes. Then clears the per-batch change
  /// tracking in `sessions`.
  mutating func write<Batch: StateBatch>(
    _ progress: GroupProgress, _ sessions: inout SessionTable, key: StateKey,
    into batch: inout Batch, scratch: inout RowScratch
  ) {
    // An eviction cannot be encoded as a session change, so it forces a checkpoint, which deletes
    // the stored session.
    let isCheckpoint = (isSlotFull && slot + 1 >= Self.slots) || !sessions.evicted.isEmpty
    if isSlotFull {
      slot += 1
      changes.removeAll()
      changeCount = 0
    }
    for client in sessions.changed {
      guard let position = sessions.index(of: client) else {
        precondition(
          isCheckpoint,
          "cannot journal the session of \(client) because it was evicted; a batch that evicts a "
            + "session must write a checkpoint of the session table instead")
        continue
      }
      if sessions.markDirty(at: position) { dirty.append(client) }
      sessions.endBatch(at: position, encodingInto: &changes)
      changeCount += 1
    }
    if isCheckpoint {
      writeRows(&sessions, key, into: &batch, scratch: &scratch)
      slot = 0
      sessionsThrough = progress.index
      changes.removeAll()
      changeCount = 0
    }
    sessions.batchEnded()
    scratch.value.removeAll()
    GroupMetaFormat.encode(
      progress, sessionsThrough: sessionsThrough, changeCount: changeCount, into: &scratch.value)
    scratch.key.removeAll()
    key.appendProgress(slot: slot, to: &scratch.key)
    batch.put(
      key: Bytes(scratch.key.bytes), header: Bytes(scratch.value.bytes),
      value: Bytes(changes.bytes))
    isSlotFull = isCheckpoint || changes.count >= Self.slotBytes
    // Do not keep the memory of a large batch for every group.
    if changes.bytes.capacity > 16 * Self.slotBytes, isSlotFull { changes = ByteWriter() }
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

  /// Restores the state at startup and returns the latest `GroupProgress`. `sessions` must contain
  /// the sessions as of the last checkpoint; the later changes are replayed into it. `rows` are the
  /// group's stored `ProgressRow` values and must not be empty.
  mutating func restore(
    _ rows: [(suffix: Bytes, value: Bytes)], _ sessions: inout SessionTable
  ) throws(WireError) -> GroupProgress {
    var journal: [ProgressRow] = []
    var latest = 0
    for row in rows {
      journal.append(try GroupMetaFormat.progressRow(row.value))
      guard row.suffix.count == 3 else {
        throw .invalid("session journal: the key of a journal row has no valid slot number")
      }
      if journal[journal.count - 1].progress.index >= journal[latest].progress.index {
        latest = journal.count - 1
        slot = row.suffix[2]
      }
    }
    let progress = journal[latest].progress
    sessionsThrough = journal[latest].sessionsThrough
    sessions.cutoffMilliseconds = progress.sessionCutoffMilliseconds
    journal.removeAll { $0.progress.index <= sessionsThrough }
    journal.sort { $0.progress.index < $1.progress.index }
    guard slot < Self.slots, journal.count == Int(slot) else {
      throw .invalid("session journal: some changes since the last checkpoint are missing")
    }
    for change in journal.flatMap(\.changes) {
      let position = try sessions.replay(change)
      if sessions.markDirty(at: position) { dirty.append(change.client) }
    }
    return progress
  }
}

/// Reusable buffers for encoding a key and a value for the state store.
struct RowScratch {
  var key = ByteWriter(capacity: 256)
  var value = ByteWriter(capacity: 256)
}
