internal import CRocksDB
internal import KVBase
internal import KVState

/// Each of these noncopyable types owns a RocksDB C API handle and frees it.

@safe
struct DatabaseHandle: ~Copyable {
  let raw: OpaquePointer
  /// The options that the database was opened with.
  let options: OptionsHandle

  init(_ opened: OpaquePointer, _ options: consuming OptionsHandle) {
    unsafe raw = opened
    self.options = options
  }

  deinit { unsafe rocksdb_close(raw) }
}

@safe
struct WriteOptionsHandle: ~Copyable {
  let raw: OpaquePointer

  /// Disables RocksDB's write-ahead log, because the node's own log serves that purpose.
  init() {
    unsafe raw = rocksdb_writeoptions_create()
    unsafe rocksdb_writeoptions_disable_WAL(raw, 1)
  }

  deinit { unsafe rocksdb_writeoptions_destroy(raw) }
}

@safe
struct ReadOptionsHandle: ~Copyable {
  let raw: OpaquePointer
  init() { unsafe raw = rocksdb_readoptions_create() }

  init(_ tier: ReadTier) {
    self.init()
    // The values of kReadAllTier, kBlockCacheTier and kPersistedTier in rocksdb/options.h.
    let number: Int32 =
      switch tier {
      case .all: 0
      case .memory: 1
      case .persisted: 2
      }
    unsafe rocksdb_readoptions_set_read_tier(raw, number)
    // RocksDB 7.8 ignores the tier when it loads a partition of an index, but it checks the
    // deadline before every file read. A deadline in the past therefore prevents those reads.
    if tier == .memory { unsafe rocksdb_readoptions_set_deadline(raw, 1) }
  }

  /// Limits the iterators that `body` creates to `from` ≤ key < `to`. They must not outlive `body`,
  /// because RocksDB does not copy the bounds.
  func withBounds<Value>(
    from: Bytes, to: Bytes, _ body: () throws(StorageError) -> Value
  ) throws(StorageError) -> Value {
    try unsafe from.withCharacters { (fromStart, fromCount) throws(StorageError) in
      try unsafe to.withCharacters { (toStart, toCount) throws(StorageError) in
        unsafe rocksdb_readoptions_set_iterate_lower_bound(raw, fromStart, fromCount)
        unsafe rocksdb_readoptions_set_iterate_upper_bound(raw, toStart, toCount)
        return try body()
      }
    }
  }

  deinit { unsafe rocksdb_readoptions_destroy(raw) }
}

@safe
struct WriteBatchHandle: ~Copyable {
  let raw: OpaquePointer
  init() { unsafe raw = rocksdb_writebatch_create() }
  deinit { unsafe rocksdb_writebatch_destroy(raw) }
}

@safe
struct OptionsHandle: ~Copyable {
  let raw: OpaquePointer
  init() { unsafe raw = rocksdb_options_create() }
  deinit { unsafe rocksdb_options_destroy(raw) }
}

@safe
struct TableWriterHandle: ~Copyable {
  let raw: OpaquePointer

  init(_ options: borrowing OptionsHandle) {
    let environment = unsafe rocksdb_envoptions_create()
    defer { unsafe rocksdb_envoptions_destroy(environment) }
    unsafe raw = rocksdb_sstfilewriter_create(environment, options.raw)
  }

  deinit { unsafe rocksdb_sstfilewriter_destroy(raw) }
}

extension Bytes {
  /// Passes the bytes as a `char` pointer and a length. The pointer is valid only inside `body`.
  func withCharacters<R, E: Error>(
    _ body: (UnsafePointer<CChar>?, Int) throws(E) -> R
  ) throws(E) -> R {
    try unsafe withUnsafeBytes { (buffer) throws(E) -> R in
      try unsafe body(buffer.baseAddress?.assumingMemoryBound(to: CChar.self), buffer.count)
    }
  }

  /// Copies `count` bytes from a buffer that the C API owns.
  init(copying characters: UnsafePointer<CChar>?, count: Int) {
    unsafe self.init(
      [UInt8](UnsafeRawBufferPointer(start: UnsafeRawPointer(characters), count: count)))
  }
}
