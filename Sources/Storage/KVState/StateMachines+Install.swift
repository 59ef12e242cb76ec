package import KVBase
internal import KVCommand

/// The progress of a snapshot installation.
struct Installation<Loader: StateLoader> {
  let generation: Generation
  let loader: Loader
  /// Total size of the accepted chunks.
  var bytes = 0
  /// The size of the loader's files before the last accepted chunk.
  var fileBytes: Int = 0
  var header: SnapshotHeader?
  var index = LogIndex.zero
  var term = Term.zero
  var nextSequence: UInt32 = 0
  var digest: UInt64 = 0
  var recordCount: UInt64 = 0
  var sessionCount: UInt32 = 0
  var lastSuffix = Bytes()
  var deadlines = DeadlineBounds()
  var heads: [HistoryHead] = []
  var databases = DatabaseTable()
  /// Whether the last chunk has been accepted.
  var isComplete = false
}

/// The key-value pairs of an accepted snapshot chunk that still have to be written to the bulk
/// loader.
package struct PendingRows<Loader: StateLoader> {
  fileprivate let loader: Loader
  fileprivate let prefix: [UInt8]
  fileprivate let records: [(suffix: Bytes, value: Bytes)]

  /// Writes the key-value pairs to the bulk loader, which may block on file I/O. May be called on
  /// any thread, but must finish before the next chunk is accepted.
  package func write() throws(StorageError) {
    for record in records {
      try loader.append(key: Bytes(prefix + record.suffix.array), value: record.value)
    }
  }
}

/// The state of an installed snapshot, loaded from the store and ready to replace the group's
/// current state (`StateMachines.activate`).
package struct PreparedGeneration: Sendable {
  let state: GroupState
  package var group: GroupID { state.group }
  package var generation: Generation { state.generation }
}

extension StateMachines {
  /// Starts installing a snapshot into a new, empty copy of the group's state, numbered
  /// `generation`. The current copy stays in use. Deletes anything that an earlier, unfinished
  /// installation left behind.
  package func beginInstall(_ group: GroupID, generation: Generation) throws(StorageError) {
    guard groups[group]?.generation != generation else {
      throw .misuse(
        "cannot install a snapshot of \(group): it would overwrite the live state (generation "
          + "\(generation))")
    }
    // If the group is open, leftovers can only come from the installation in `installs`. Avoid an
    // unnecessary range delete: it would keep the bulk-loaded file out of the store's last level,
    // so the file would need compacting.
    if let earlier = installs[group] { try abandonInstall(group, generation: earlier.generation) }
    if groups[group] == nil {
      let range = StateKey(group, generation).range
      try deleteRange(from: range.from, to: range.to, lookingIn: .memory)
    }
    installs[group] = Installation(generation: generation, loader: store.makeLoader())
  }

  /// Deletes the group's current rows to make room for a snapshot. The same batch marks the state
  /// as discarded, so a crash leaves either all rows or that mark.
  package func discardState(of group: GroupID) throws(StorageError) {
    guard let old = groups[group] else { return }
    var state = GroupState(
      group: group, generation: old.generation, configuration: old.configuration, meta: old.meta,
      limits: limits)
    state.progress = old.progress
    state.progress.isDiscarded = true
    state.dropped = old.dropped
    state.markAllChanged()
    var batch = Store.Batch()
    batch.deleteRange(from: state.key.range.from, to: state.key.range.to)
    state.writeRows(into: &batch)
    groups.set(group, to: state)
    // As in `activate`, readers must learn of the change before the rows are gone.
    publish(state)
    try store.write(&batch)
  }

  /// Returns the bulk loader of the group's snapshot installation, if there is one. The caller must
  /// call its `ingest` between `sealInstall` and the flush, or `discard` if the installation ends
  /// in any other way.
  package func loader(of group: GroupID) -> Store.Loader? { installs[group]?.loader }

  /// The size of the files of the group's incoming snapshot. The store's size
  /// estimates do not include them yet.
  package func loadedBytes(of group: GroupID) -> Int {
    installedBytes.withLock { $0[group] ?? 0 }
  }

  /// For tests: accepts a snapshot chunk and writes it at once, which the driver does in two steps.
  package func installChunk(_ group: GroupID, generation: Generation, chunk: Bytes)
    throws(StorageError)
  {
    try acceptChunk(group, generation: generation, chunk: chunk)?.write()
  }

  /// Accepts one chunk of a snapshot. A malformed or out-of-order chunk throws `.damaged` and
  /// changes nothing. A chunk that was already accepted is ignored.
  package func acceptChunk(
    _ group: GroupID, generation: Generation, chunk bytes: Bytes
  ) throws(StorageError) -> PendingRows<Store.Loader>? {
    guard var install = installs[group], install.generation == generation else {
      throw .misuse(
        "unexpected snapshot chunk for \(group): no matching installation is in progress (state "
          + "generation \(generation))")
    }
    var batch = Store.Batch()
    do throws(WireError) {
      var chunk = try SnapshotFormat.decode(bytes)
      if StateFault.snapshotsMixed.isPlanted { install.disguise(&chunk) }
      guard try install.accept(chunk, group: group) else { return nil }
      let prefix = StateKey(group, generation).prefix
      install.bytes += bytes.count
      install.fileBytes = install.loader.fileBytes
      installs[group] = install
      guard install.bytes <= batchedSnapshotBytes else {
        return PendingRows(loader: install.loader, prefix: prefix, records: chunk.records)
      }
      for record in chunk.records {
        batch.put(
          key: Bytes(prefix + record.suffix.array), header: Bytes(), value: record.value)
      }
    } catch {
      throw .damaged("snapshot of \(group): \(error)")
    }
    if !batch.isEmpty { try store.write(&batch) }
    return nil
  }

  /// For tests: calls `sealInstall`, then ingests and flushes, which the driver does later or on
  /// another thread.
  package func finishInstall(
    _ group: GroupID, generation: Generation
  ) throws(StorageError) -> GroupStatus {
    let status = try sealInstall(group, generation: generation)
    try loader(of: group)?.ingest()
    try store.flush()
    return status
  }

  /// Finishes a snapshot installation and checks that the snapshot is complete. The new state is
  /// durable once its bulk loader has ingested and the store has been flushed. The group keeps
  /// serving from its old state until `activate`.
  package func sealInstall(
    _ group: GroupID, generation: Generation
  ) throws(StorageError) -> GroupStatus {
    guard let install = installs[group], install.generation == generation else {
      throw .misuse(
        "cannot finish a snapshot of \(group): no matching installation is in progress (state "
          + "generation \(generation))")
    }
    guard install.isComplete, let head = install.header else {
      throw .damaged("snapshot of \(group) is incomplete")
    }
    var state = GroupState(
      group: group, generation: generation, configuration: head.configuration, meta: head.meta,
      limits: limits)
    state.progress = head.progress
    state.dropped = head.dropped
    state.deadlines = install.deadlines
    state.histories = HistoryTable(install.heads)
    state.databases = install.databases
    state.sessions.cutoffMilliseconds = head.progress.sessionCutoffMilliseconds
    state.markAllChanged()
    var batch = Store.Batch()
    // The applied index is written only now, after the snapshot's data. Its presence marks the new
    // state as complete, so that it can be opened.
    state.writeRows(into: &batch)
    try store.write(&batch)
    var status = state.status
    status.sessionCount = Int(head.sessionCount)
    return status
  }

  /// Abandons a snapshot installation, complete or not, and deletes its data. This costs at most
  /// one range delete regardless of size; the store's background threads free the space.
  package func abandonInstall(_ group: GroupID, generation: Generation) throws(StorageError) {
    // Never delete the live state. It can have the same generation number if the group was removed
    // and recreated since the installation started.
    guard groups[group]?.generation != generation else { return }
    if installs[group]?.generation == generation { installs[group] = nil }
    let range = StateKey(group, generation).range
    try deleteRange(from: range.from, to: range.to, lookingIn: .memory)
  }

  /// Loads the in-memory part of an installed snapshot's state, mostly its client sessions. That
  /// data does not change between `sealInstall` and `activate`, so any thread may call this.
  /// Returns `nil` if the installed state has been deleted in the meantime.
  package func prepareActivation(
    _ group: GroupID, generation: Generation
  ) throws(StorageError) -> PreparedGeneration? {
    try load(group, generation, from: store.makeView()).map { PreparedGeneration(state: $0) }
  }

  /// For tests: calls `prepareActivation` and activates the result immediately.
  package func activate(_ group: GroupID, generation: Generation) throws(StorageError) {
    guard let prepared = try prepareActivation(group, generation: generation) else {
      throw .misuse(
        "cannot switch \(group) to a received snapshot: its data is missing (state generation "
          + "\(generation))")
    }
    try activate(prepared)
  }

  /// Switches the group to the state of the installed snapshot, and deletes all other copies
  /// (generations) of the group's state.
  package func activate(_ prepared: PreparedGeneration) throws(StorageError) {
    let state = prepared.state
    let group = state.group
    groups.set(group, to: state)
    installs[group] = nil
    // Publish the new state to readers before deleting the old state. `beginRead` relies on this
    // order to detect a view that lacks data.
    publish(state)
    try deleteOtherGenerations(of: state.key, group, lookingIn: .memory)
  }
}

extension Installation {
  /// Planted fault: makes a chunk of another snapshot look like a chunk of this one.
  fileprivate func disguise(_ chunk: inout SnapshotChunk) {
    guard chunk.sequence > 0 else { return }
    chunk.index = index
    chunk.term = term
    chunk.digestBefore = digest
  }

  /// Validates a chunk against the earlier chunks and records it. Returns false if the chunk was
  /// already accepted.
  fileprivate mutating func accept(
    _ chunk: SnapshotChunk, group: GroupID
  ) throws(WireError) -> Bool {
    guard chunk.group == group else {
      throw .invalid("snapshot: the chunk belongs to a different group")
    }
    if chunk.sequence > 0 || nextSequence > 0 {
      guard nextSequence == 0 || (chunk.index == index && chunk.term == term) else {
        throw .invalid("snapshot: the chunk belongs to a different snapshot")
      }
      if chunk.sequence < nextSequence { return false }
    }
    guard chunk.sequence == nextSequence, chunk.digestBefore == digest, !isComplete else {
      throw .invalid("snapshot: the chunk does not follow the previous chunk")
    }
    if let head = chunk.header {
      guard chunk.sequence == 0, head.progress.index == chunk.index,
        head.progress.term == chunk.term
      else { throw .invalid("snapshot: the header does not match its chunk") }
      self.header = head
      index = chunk.index
      term = chunk.term
    } else if chunk.sequence == 0 {
      throw .invalid("snapshot: the first chunk has no header")
    }
    for record in chunk.records { try accept(record.suffix, record.value) }
    // Copy the key, because a slice would keep the whole chunk alive.
    lastSuffix = lastSuffix.detached()
    recordCount += UInt64(chunk.records.count)
    nextSequence += 1
    digest = chunk.digest
    if let total = chunk.total {
      guard total == recordCount, sessionCount == header?.sessionCount else {
        throw .invalid("snapshot: records are missing")
      }
      isComplete = true
    }
    return true
  }

  private mutating func accept(_ suffix: Bytes, _ value: Bytes) throws(WireError) {
    guard lastSuffix < suffix else { throw .invalid("snapshot: keys are not in ascending order") }
    lastSuffix = suffix
    if suffix[0] == StateKey.Kind.session.rawValue {
      _ = try SessionFormat.decode(value, client: try StateKey.client(inSuffix: suffix))
      sessionCount += 1
    } else {
      try StateKey.checkRecord(suffix: suffix)
      let keyspace = KeyspaceID(suffix.load(UInt32.self, at: 1))
      let row = BackupPage.Row(keyspace: keyspace, key: suffix[5..<suffix.count], value: value)
      let record = try row.checkedRecord()
      if let head = row.head(in: record) { heads.append(head) }
      databases.load(row, record)
      if let scheduled = row.deadlineRow { deadlines.inserted(scheduled) }
    }
  }
}
