internal import CRocksDB
internal import Glibc
package import KVBase
internal import KVState

/// Bulk-loads key-value pairs by writing them to an SST file that RocksDB then ingests. They bypass
/// the memtables, and also bypass compaction if the store has no other data in their key range.
///
/// Everything goes into a single file. If the store does have data in the range, ingested files can
/// land in level 0, and too many level 0 files would stall writes.
package final class RocksLoader: StateLoader {
  private static let namePrefix = "loading-"

  private let store: RocksStore
  private let path: String
  /// The writer of the SST file, or `nil` if no file is open.
  private var writer: TableWriterHandle?

  init(_ store: RocksStore, directory: String, number: UInt64) {
    self.store = store
    path = "\(directory)/\(Self.namePrefix)\(number)"
  }

  deinit { discard() }

  /// Deletes loader files that a crash left in the store's directory.
  static func removeLeftoverFiles(in directory: String) {
    for path in RocksFiles.matching(namePrefix + "*", in: directory) { unsafe unlink(path) }
  }

  package func append(key: Bytes, value: Bytes) throws(StorageError) {
    if writer == nil { try open() }
    try unsafe RocksError.check("SST file write") { message in
      unsafe key.withCharacters { keyStart, keyCount in
        unsafe value.withCharacters {
          unsafe rocksdb_sstfilewriter_put(writer?.raw, keyStart, keyCount, $0, $1, message)
        }
      }
    }
  }

  private func open() throws(StorageError) {
    writer = TableWriterHandle(store.database.handle.options)
    // An existing file with this name may be a hard link to one of the store's SST files, so unlink
    // it instead of overwriting it.
    unsafe unlink(path)
    try unsafe RocksError.check("SST file open") {
      unsafe rocksdb_sstfilewriter_open(writer?.raw, path, $0)
    }
  }

  package func ingest() throws(StorageError) {
    guard writer != nil else { return }
    defer { discard() }
    try finish()
    // Flush first. Otherwise RocksDB itself flushes the memtables that overlap the file, and blocks
    // all writers while it does.
    try store.flush()
    try ingestFile()
  }

  /// Makes RocksDB attempt compactions again after one has run out of space.
  ///
  /// RocksDB then admits a compaction only if twice its input would fit, even if all of the input
  /// is deleted. It lifts that rule once the input of the last admitted compaction would fit. This
  /// method therefore compacts a file that holds only a tombstone, after all other keys.
  func resetSpaceEstimate() throws(StorageError) {
    let key = Bytes([0xFF, 0xFF])
    defer { discard() }
    try open()
    try unsafe RocksError.check("SST file write") { message in
      unsafe key.withCharacters {
        unsafe rocksdb_sstfilewriter_delete(writer?.raw, $0, $1, message)
      }
    }
    try finish()
    try ingestFile()
    store.compactFiles(from: key, to: key)
  }

  private func finish() throws(StorageError) {
    try unsafe RocksError.check("SST file finish") {
      unsafe rocksdb_sstfilewriter_finish(writer?.raw, $0)
    }
  }

  private func ingestFile() throws(StorageError) {
    store.gate.beginIngestion()
    defer { store.gate.endIngestion() }
    // A buffered row would otherwise hide the file's row, and later overwrite it.
    try store.writer.drain()
    store.database.recent.withLock { $0.cache.suspend(for: nil) }
    defer { store.database.recent.withLock { $0.cache.resume() } }
    let options = unsafe rocksdb_ingestexternalfileoptions_create()
    defer { unsafe rocksdb_ingestexternalfileoptions_destroy(options) }
    unsafe rocksdb_ingestexternalfileoptions_set_move_files(options, 1)
    try unsafe RocksError.check("ingestion") { message in
      unsafe path.withCString {
        unsafe rocksdb_ingest_external_file(store.database.handle.raw, [$0], 1, options, message)
      }
    }
  }

  package func discard() {
    guard writer != nil else { return }
    writer = nil
    unsafe unlink(path)
  }
}
