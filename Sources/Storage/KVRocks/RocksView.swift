internal import CRocksDB
package import KVBase
internal import KVState

/// A RocksDB snapshot, which is released when this object is deallocated.
@safe
package final class RocksView: StateView, @unchecked Sendable {
  // A RocksDB snapshot is safe to read from several threads, and these properties are immutable.
  private let database: Database
  private let snapshot: OpaquePointer?
  private let options = ReadOptionsHandle()

  init(_ database: Database) {
    self.database = database
    unsafe snapshot = rocksdb_create_snapshot(database.handle.raw)
    unsafe rocksdb_readoptions_set_snapshot(options.raw, snapshot)
  }

  deinit {
    unsafe rocksdb_readoptions_set_snapshot(options.raw, nil)
    unsafe rocksdb_release_snapshot(database.handle.raw, snapshot)
  }

  package func get(_ key: Bytes) throws(StorageError) -> Bytes? {
    switch try database.get(key, options) {
    case .value(let value): value
    case .absent: nil
    case .incomplete:
      throw .io("RocksDB read: unexpected status \"incomplete\" for a read that may use the disk")
    }
  }

  package func scan(
    from: Bytes, to: Bytes, descending: Bool, visit: (_ key: Bytes, _ value: Bytes) -> Bool
  ) throws(StorageError) {
    guard from < to else { return }
    let options = ReadOptionsHandle()
    unsafe rocksdb_readoptions_set_snapshot(options.raw, snapshot)
    // Keep long scans from evicting the cached blocks that point reads need.
    unsafe rocksdb_readoptions_set_fill_cache(options.raw, 0)
    let raw = unsafe options.raw
    // RocksDB does not copy the bounds, so they must stay valid for the iterator's lifetime.
    try unsafe from.withCharacters { (fromStart, fromCount) throws(StorageError) in
      try unsafe to.withCharacters { (toStart, toCount) throws(StorageError) in
        unsafe rocksdb_readoptions_set_iterate_lower_bound(raw, fromStart, fromCount)
        unsafe rocksdb_readoptions_set_iterate_upper_bound(raw, toStart, toCount)
        try unsafe iterate(raw, descending: descending, visit: visit)
      }
    }
  }

  private func iterate(
    _ options: OpaquePointer, descending: Bool, visit: (Bytes, Bytes) -> Bool
  ) throws(StorageError) {
    guard let created = unsafe rocksdb_create_iterator(database.handle.raw, options) else {
      throw .io("RocksDB iterator: creation failed")
    }
    let iterator = unsafe IteratorHandle(created)
    if descending {
      unsafe rocksdb_iter_seek_to_last(iterator.raw)
    } else {
      unsafe rocksdb_iter_seek_to_first(iterator.raw)
    }
    while unsafe rocksdb_iter_valid(iterator.raw) != 0 {
      var keyCount = 0
      var valueCount = 0
      let key = unsafe rocksdb_iter_key(iterator.raw, &keyCount)
      let value = unsafe rocksdb_iter_value(iterator.raw, &valueCount)
      let shouldContinue = unsafe visit(
        Bytes(copying: key, count: keyCount), Bytes(copying: value, count: valueCount))
      guard shouldContinue else { break }
      if descending {
        unsafe rocksdb_iter_prev(iterator.raw)
      } else {
        unsafe rocksdb_iter_next(iterator.raw)
      }
    }
    let raw = unsafe iterator.raw
    try unsafe RocksError.check("scan") { message in unsafe rocksdb_iter_get_error(raw, message) }
  }
}
