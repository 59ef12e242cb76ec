internal import CRocksDB
internal import Glibc
package import KVBase
internal import KVState

/// Bulk-loads key-value pairs by writing them to SST files that RocksDB then ingests. The files
/// have the usual size, because a compaction needs room to rewrite whole files.
///
/// RocksDB puts a file in the last level unless a range tombstone or another file spans its keys.
/// Files in a higher level would stall writes and join one huge compaction. The loader therefore
/// ingests a few files at a time, and compacts them into the last level if they land above it. That
/// usually also removes the obstacle for the remaining files.
package final class RocksLoader: StateLoader {
  private struct File {
    let path: String
    var keys: ClosedRange<Bytes>
    var bytes: Int = 0
  }

  private static let namePrefix = "loading-"
  private static let filesPerIngestion: Int = 4
  /// The pause between two ingestions. Workers resume their held work at their next tick.
  private static let pauseMicroseconds: UInt32 = 15_000

  private let store: RocksStore
  private let pathPrefix: String
  private var files: [File] = []
  /// The writer of the last file, or `nil` if that file is complete.
  private var writer: TableWriterHandle?

  init(_ store: RocksStore, directory: String, number: UInt64) {
    self.store = store
    pathPrefix = "\(directory)/\(Self.namePrefix)\(number)-"
  }

  deinit { discard() }

  package var fileBytes: Int { files.reduce(0) { $0 + $1.bytes } }

  /// Deletes loader files that a crash left in the store's directory.
  static func removeLeftoverFiles(in directory: String) {
    for path in RocksFiles.matching(namePrefix + "*", in: directory) { unsafe unlink(path) }
  }

  package func append(key: Bytes, value: Bytes) throws(StorageError) {
    if writer == nil { try open(at: key) }
    try unsafe RocksError.check("SST file write") { message in
      unsafe key.withCharacters { keyStart, keyCount in
        unsafe value.withCharacters {
          unsafe rocksdb_sstfilewriter_put(writer?.raw, keyStart, keyCount, $0, $1, message)
        }
      }
    }
    files[files.count - 1].keys = files[files.count - 1].keys.lowerBound...key
    var bytes: UInt64 = 0
    unsafe rocksdb_sstfilewriter_file_size(writer?.raw, &bytes)
    files[files.count - 1].bytes = Int(bytes)
    if bytes >= store.options.targetFileBytes { try finish() }
  }

  private func open(at key: Bytes) throws(StorageError) {
    let path: String = pathPrefix + String(files.count)
    files.append(File(path: path, keys: key...key))
    writer = TableWriterHandle(store.database.handle.options)
    // An existing file with this name may be a hard link to one of the store's SST files, so unlink
    // it instead of overwriting it.
    unsafe unlink(path)
    try unsafe RocksError.check("SST file open") {
      unsafe rocksdb_sstfilewriter_open(writer?.raw, path, $0)
    }
  }

  package func ingest() throws(StorageError) {
    guard let end: Bytes = files.last?.keys.upperBound else { return }
    defer { discard() }
    try finish()
    // Flush first. Otherwise RocksDB itself flushes the memtables that overlap the file, and blocks
    // all writers while it does.
    try store.flush()
    // A single file burdens level 0 no more than a flush does.
    guard files.count > 1 else { return try ingest(files[...]) }
    var rest: ArraySlice<File> = files[...]
    var count: Int = 1
    while let start: Bytes = rest.first?.keys.lowerBound {
      guard !store.database.isClosing else { throw RocksError.compactionCancelled }
      try ingest(rest.prefix(count))
      moveToLastLevel(rest.prefix(count), clearing: start...end)
      rest = rest.dropFirst(count)
      count = Self.filesPerIngestion
      if !rest.isEmpty { usleep(Self.pauseMicroseconds) }
    }
  }

  /// A failed compaction leaves the rows intact, and `RocksCompactor` reports it.
  private func moveToLastLevel(_ ingested: ArraySlice<File>, clearing keys: ClosedRange<Bytes>) {
    let settled: [ClosedRange<Bytes>] = LiveFiles(store.database).lastLevel.map(\.keys)
    guard !ingested.allSatisfy({ settled.contains($0.keys) }) else { return }
    // A compaction descends only to the last level that has a key in its range.
    let bounds: [Bytes] = settled.flatMap { [$0.lowerBound, $0.upperBound] }
    store.compactFiles(
      from: bounds.last { $0 <= keys.lowerBound } ?? keys.lowerBound,
      to: bounds.first { $0 >= keys.upperBound } ?? keys.upperBound)
  }

  /// Makes RocksDB attempt compactions again after one has run out of space.
  ///
  /// RocksDB then admits a compaction only if twice its input would fit, even if all of the input
  /// is deleted. It lifts that rule once the input of the last admitted compaction would fit. This
  /// method therefore compacts a file that holds only a tombstone, after all other keys.
  func resetSpaceEstimate() throws(StorageError) {
    let key = Bytes([0xFF, 0xFF])
    defer { discard() }
    try open(at: key)
    try unsafe RocksError.check("SST file write") { message in
      unsafe key.withCharacters {
        unsafe rocksdb_sstfilewriter_delete(writer?.raw, $0, $1, message)
      }
    }
    try finish()
    try ingest(files[...])
    store.compactFiles(from: key, to: key)
  }

  private func finish() throws(StorageError) {
    guard writer != nil else { return }
    defer { writer = nil }
    try unsafe RocksError.check("SST file finish") {
      unsafe rocksdb_sstfilewriter_finish(writer?.raw, $0)
    }
  }

  private func ingest(_ batch: ArraySlice<File>) throws(StorageError) {
    guard let first: File = batch.first, let last: File = batch.last else { return }
    let keys: ClosedRange<Bytes> = first.keys.lowerBound...last.keys.upperBound
    store.gate.beginIngestion()
    defer { store.gate.endIngestion() }
    // A buffered row would otherwise hide the file's row, and later overwrite it.
    try store.writer.drain()
    store.database.recent.withLock { $0.cache.suspend(ingesting: keys) }
    defer { store.database.recent.withLock { $0.cache.resume() } }
    let options = unsafe rocksdb_ingestexternalfileoptions_create()
    defer { unsafe rocksdb_ingestexternalfileoptions_destroy(options) }
    unsafe rocksdb_ingestexternalfileoptions_set_move_files(options, 1)
    let paths: [UnsafePointer<CChar>?] = unsafe batch.map { unsafe UnsafePointer(strdup($0.path)) }
    defer { for at in 0..<batch.count { unsafe free(UnsafeMutablePointer(mutating: paths[at])) } }
    try unsafe RocksError.check("ingestion") {
      unsafe rocksdb_ingest_external_file(
        store.database.handle.raw, paths, batch.count, options, $0)
    }
  }

  package func discard() {
    writer = nil
    for file in files { unsafe unlink(file.path) }
    files = []
  }
}
