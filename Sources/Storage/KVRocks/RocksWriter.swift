internal import CRocksDB
internal import KVBase
internal import KVState

/// The rows that the store keeps in front of RocksDB. A key's current state is in the buffer if the
/// buffer has the key, and otherwise in RocksDB. The cache always agrees with that state.
struct RecentRows: Sendable {
  var buffer: WriteBuffer
  var cache: RecordCache
}

/// Writes batches to RocksDB through the `WriteBuffer`. Any thread may call its methods.
///
/// The buffer holds only whole batches, and `drain` passes all of it to RocksDB in one atomic
/// write. RocksDB therefore always has a prefix of the batches.
///
/// There are two locks. This type's lock orders all changes, and is held while RocksDB writes. The
/// lock of `Database.recent` is taken inside it and never while RocksDB writes, so a point read
/// does not wait for a stalled write.
final class RocksWriter: @unchecked Sendable {
  private struct State {
    /// Whether RocksDB has rejected a write. Later batches are then not buffered, so that their
    /// caller receives the error.
    var hasFailed = false
    /// The deletions in `pending`, for `DeletedSpans`. `to` is `nil` for a single row.
    var deletions: [(from: Bytes, to: Bytes?)] = []
  }

  private let database: Database
  private let state = Locked(State())
  /// Guarded by the lock of `state`, and empty while that lock is free.
  private let pending = WriteBatchHandle()

  init(_ database: Database) { self.database = database }

  /// RocksDB flushes its memtables when it closes. A failure only loses rows that the log has.
  deinit { _ = try? drain() }

  func write(_ batch: MemoryBatch, mayBuffer: Bool) throws(StorageError) {
    try state.withLock { (state) throws(StorageError) in
      let mayBuffer = mayBuffer && !state.hasFailed && !batch.deletesRanges
      if mayBuffer, buffer(batch) { return }
      try drain(&state)
      if mayBuffer, buffer(batch) { return }
      let evicted: [Int] = database.recent.withLock { $0.cache.suspend(for: batch) }
      var isWritten: Bool = false
      defer {
        database.recent.withLock { [isWritten] recent in
          recent.cache.resume()
          if isWritten { recent.cache.refill(evicted, of: batch) }
        }
      }
      for position in 0..<batch.count { add(batch[position], &state) }
      try writePending(&state)
      isWritten = true
    }
  }

  /// Passes all earlier batches to RocksDB. Returns a `RecordCache.ticket` for any read of RocksDB
  /// that starts afterward.
  @discardableResult
  func drain() throws(StorageError) -> UInt64 {
    try state.withLock { (state) throws(StorageError) in
      try drain(&state)
      return database.recent.withLock { $0.cache.ticket }
    }
  }

  /// Throws the background error, if there is one, after which RocksDB accepts no more writes.
  func checkWritable() throws(StorageError) {
    do throws(StorageError) {
      let empty = WriteBatchHandle()
      try unsafe RocksError.check("compaction or flush") { message in
        unsafe rocksdb_write(database.handle.raw, database.writeOptions.raw, empty.raw, message)
      }
    } catch {
      state.withLock { $0.hasFailed = true }
      throw error
    }
  }

  /// Returns false if the batch does not fit.
  private func buffer(_ batch: MemoryBatch) -> Bool {
    database.recent.withLock { recent in
      guard recent.buffer.hasRoom(for: batch) else { return false }
      for position in 0..<batch.count {
        switch batch[position] {
        case .put(let key, let value): recent.set(key, to: value)
        case .delete(let key): recent.set(key, to: nil)
        case .deleteRange: preconditionFailure("a range deletion cannot be buffered")
        }
      }
      return true
    }
  }

  private func drain(_ state: inout State) throws(StorageError) {
    let isEmpty = database.recent.withLock { recent in
      recent.buffer.forEach { add($0, &state) }
      return recent.buffer.isEmpty
    }
    guard !isEmpty else { return }
    // Readers find the rows in the buffer until RocksDB has them.
    try writePending(&state)
    database.recent.withLock { $0.buffer.removeAll() }
  }

  private func add(_ operation: MemoryBatch.Operation, _ state: inout State) {
    switch operation {
    case .put(let key, let value):
      unsafe key.withCharacters { keyStart, keyCount in
        unsafe value.withCharacters {
          unsafe rocksdb_writebatch_put(pending.raw, keyStart, keyCount, $0, $1)
        }
      }
    case .delete(let key):
      if DeletedSpans.tracks(key) { state.deletions.append((key, nil)) }
      unsafe key.withCharacters { unsafe rocksdb_writebatch_delete(pending.raw, $0, $1) }
    case .deleteRange(let from, let to):
      state.deletions.append((from, to))
      database.rangeTombstones.withLock { $0.note(from: from, to: to) }
      unsafe from.withCharacters { fromStart, fromCount in
        unsafe to.withCharacters {
          unsafe rocksdb_writebatch_delete_range(pending.raw, fromStart, fromCount, $0, $1)
        }
      }
    }
  }

  private func writePending(_ state: inout State) throws(StorageError) {
    defer {
      unsafe rocksdb_writebatch_clear(pending.raw)
      state.deletions.empty()
    }
    state.hasFailed = true
    try unsafe RocksError.check("write") { message in
      unsafe rocksdb_write(database.handle.raw, database.writeOptions.raw, pending.raw, message)
    }
    state.hasFailed = false
    guard !state.deletions.isEmpty else { return }
    let sequence = database.sequence
    let deletions = state.deletions
    database.deleted.withLock { spans in
      for (from, to) in deletions {
        if let to {
          spans.noteRange(from: from, to: to, sequence: sequence)
        } else {
          spans.noteRow(from, sequence: sequence)
        }
      }
    }
  }
}

extension RecentRows {
  fileprivate mutating func set(_ key: Bytes, to value: Bytes?) {
    let hash = XXH3.hash(key)
    buffer.set(key, hash: hash, to: value)
    cache.update(key, hash: hash, to: value)
  }
}
