internal import CRocksDB
internal import Glibc
internal import KVBase

/// A RocksDB iterator that moves in one direction. It starts at the first row in that direction.
@safe
struct RocksIterator: ~Copyable {
  private let raw: OpaquePointer
  private let descending: Bool

  /// - Parameter hidesDeletedRanges: Whether to apply range tombstones. In RocksDB 7.8, the code
  ///   that does so can discard a read error, even if no tombstone exists. The iterator then
  ///   continues without the rest of that level, and `error` stays `nil`.
  init(
    _ database: Database, _ options: borrowing ReadOptionsHandle, descending: Bool,
    hidesDeletedRanges: Bool
  ) {
    self.init(
      unpositionedIn: database, options, descending: descending,
      hidesDeletedRanges: hidesDeletedRanges)
    rewind()
  }

  /// The iterator is invalid until `rewind`.
  init(
    unpositionedIn database: Database, _ options: borrowing ReadOptionsHandle, descending: Bool,
    hidesDeletedRanges: Bool
  ) {
    unsafe rocksdb_readoptions_set_ignore_range_deletions(options.raw, hidesDeletedRanges ? 0 : 1)
    // The call copies the options and never returns null.
    unsafe raw = rocksdb_create_iterator(database.handle.raw, options.raw)
    self.descending = descending
  }

  deinit { unsafe rocksdb_iter_destroy(raw) }

  /// False at the end of the range and after an error. `key`, `value` and `advance` require true.
  var isValid: Bool { unsafe rocksdb_iter_valid(raw) != 0 }

  var error: String? {
    var message: UnsafeMutablePointer<CChar>?
    unsafe rocksdb_iter_get_error(raw, &message)
    return unsafe RocksError.take(message)
  }

  var key: Bytes {
    var count = 0
    let start = unsafe rocksdb_iter_key(raw, &count)
    return unsafe Bytes(copying: start, count: count)
  }

  var value: Bytes {
    var count = 0
    let start = unsafe rocksdb_iter_value(raw, &count)
    return unsafe Bytes(copying: start, count: count)
  }

  /// The size of the current key and value together.
  var byteCount: Int {
    var key = 0
    var value = 0
    _ = unsafe (rocksdb_iter_key(raw, &key), rocksdb_iter_value(raw, &value))
    return key + value
  }

  /// Appends the current key and value, and returns the offsets at which they end.
  func append(to writer: inout ByteWriter) -> (key: Int, value: Int) {
    var count = 0
    let key = unsafe rocksdb_iter_key(raw, &count)
    unsafe writer.append(raw: UnsafeRawBufferPointer(start: key, count: count))
    let keyEnd = writer.count
    let value = unsafe rocksdb_iter_value(raw, &count)
    unsafe writer.append(raw: UnsafeRawBufferPointer(start: value, count: count))
    return (keyEnd, writer.count)
  }

  /// Compares the current key with `key` without copying it.
  func isAt(_ key: Bytes) -> Bool {
    var count = 0
    guard isValid, let own = unsafe rocksdb_iter_key(raw, &count), count == key.count else {
      return false
    }
    return unsafe key.withCharacters { start, _ in unsafe memcmp(own, start ?? own, count) == 0 }
  }

  func rewind() {
    if descending {
      unsafe rocksdb_iter_seek_to_last(raw)
    } else {
      unsafe rocksdb_iter_seek_to_first(raw)
    }
  }

  func advance() {
    if descending { unsafe rocksdb_iter_prev(raw) } else { unsafe rocksdb_iter_next(raw) }
  }
}
