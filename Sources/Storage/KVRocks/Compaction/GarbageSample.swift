internal import CRocksDB
internal import KVBase
internal import KVState

/// Counts the point tombstones that the iterators of the calling thread skip. It counts nothing
/// after `RocksStore.disablePerfCounters`.
@safe
struct TombstoneCounter: ~Copyable {
  private let raw: OpaquePointer
  private var seen: UInt64 = 0

  init() {
    // The call never returns null.
    unsafe raw = rocksdb_perfcontext_create()
    _ = take()
  }

  deinit { unsafe rocksdb_perfcontext_destroy(raw) }

  /// Returns the number of tombstones since the previous call.
  mutating func take() -> Int {
    let total = unsafe rocksdb_perfcontext_metric(
      raw, Int32(rocksdb_internal_delete_skipped_count))
    defer { seen = total }
    return Int(clamping: total &- seen)
  }
}

/// The live and the deleted rows at the start of a key range.
struct GarbageSample {
  /// A sample ends after this many rows, not counting point tombstones, or after `byteLimit`.
  static let rowLimit = 256
  private static let byteLimit = 4 << 20

  private(set) var liveRows = 0
  private(set) var liveBytes = 0
  private(set) var deletedRows = 0
  /// The key before which the sample ends.
  private(set) var end: Bytes

  /// Reads files, but leaves the block cache as it is.
  init(_ database: Database, from: Bytes, to: Bytes) throws(StorageError) {
    end = to
    let options = ReadOptionsHandle()
    let uncached = ReadOptionsHandle()
    unsafe rocksdb_readoptions_set_fill_cache(options.raw, 0)
    unsafe rocksdb_readoptions_set_fill_cache(uncached.raw, 0)
    try options.withBounds(from: from, to: to) { () throws(StorageError) in
      var tombstones = TombstoneCounter()
      let rows = RocksIterator(database, options, descending: false, hidesDeletedRanges: false)
      var bytes = 0
      while rows.isValid, liveRows + deletedRows < Self.rowLimit, bytes < Self.byteLimit {
        let key = rows.key
        let size = key.count + rows.value.count
        bytes += size
        if try database.get(key, uncached) == .absent {
          deletedRows += 1
        } else {
          liveRows += 1
          liveBytes += size
        }
        rows.advance()
      }
      if let text = rows.error { throw RocksError.failure("scan", text) }
      if rows.isValid { end = rows.key }
      deletedRows += tombstones.take()
    }
  }

  /// Estimates the share of garbage in the range, from 0 to 1. `fileBytes` is the size on disk of
  /// the sampled part, which reveals large deleted rows among small live ones.
  func share(fileBytes: Int) -> Double {
    guard deletedRows > 0 else { return 0 }
    // A sample starts at a deleted row, so that row is not evidence of others.
    let byRows = Double(deletedRows - 1) / Double(deletedRows + liveRows)
    // Sizes on disk are accurate only to about one block per file.
    let excess = max(0, fileBytes - liveBytes - (64 << 10))
    return max(byRows, Double(excess) / Double(max(1, fileBytes)))
  }
}
