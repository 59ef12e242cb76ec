internal import CRocksDB
internal import KVBase
internal import KVState

/// Runs the scans of one snapshot, in ranges that no range tombstone covers. The scans share an
/// iterator, and consecutive rows share a buffer. An iterator for each partition and a buffer for
/// each row would cost as much as reading the rows.
///
/// The iterator refers to the bounds in `options`, which may change before a seek. Only one thread
/// may use a scanner at a time, and none may use it after an error.
@safe
final class BlockScanner: @unchecked Sendable {
  /// Consecutive rows share a buffer up to this size, which one row can therefore keep alive.
  private static let blockBytes = 8 << 10
  private static let emptyBound: StaticString = ""

  let descending: Bool
  private let rows: RocksIterator
  private let options: ReadOptionsHandle
  private let database: Database
  /// The end offsets of the keys and values in the current block.
  private var ends: [(key: Int, value: Int)] = []

  init(_ database: Database, at snapshot: OpaquePointer?, descending: Bool) {
    let options = ReadOptionsHandle()
    unsafe rocksdb_readoptions_set_snapshot(options.raw, snapshot)
    // The event loop may release the last view, and must not delete the files that it pinned.
    unsafe rocksdb_readoptions_set_background_purge_on_iterator_cleanup(options.raw, 1)
    // An iterator that is created without bounds ignores later ones.
    let start = unsafe UnsafeRawPointer(Self.emptyBound.utf8Start)
    let empty = unsafe start.assumingMemoryBound(to: CChar.self)
    unsafe rocksdb_readoptions_set_iterate_lower_bound(options.raw, empty, 0)
    unsafe rocksdb_readoptions_set_iterate_upper_bound(options.raw, empty, 0)
    rows = RocksIterator(
      unpositionedIn: database, options, descending: descending, hidesDeletedRanges: false)
    self.database = database
    self.descending = descending
    self.options = options
  }

  /// `from` must not be empty. After `expectedRows`, each block has at most twice the rows of the
  /// previous one, so a scan that stops has copied few rows in vain.
  func scan(
    from: Bytes, to: Bytes, expectedRows: Int, until cancellation: ReadCancellation?,
    visit: (_ key: Bytes, _ value: Bytes) -> Bool
  ) throws(StorageError) {
    try options.withBounds(from: from, to: to) { () throws(StorageError) in
      var gaps = ScanGaps(database, from..<to, descending: descending, iterators: 1)
      let bound = descending ? from : to
      var rowLimit = expectedRows
      rows.rewind()
      while try isAtRow() {
        try cancellation?.check()
        let block = readBlock(rowLimit: rowLimit)
        gaps.reached(try isAtRow() ? rows.key : bound)
        var start = 0
        for end in ends {
          guard visit(block[start..<end.key], block[end.key..<end.value]) else { return }
          start = end.value
        }
        if ends.count == rowLimit { rows.advance() }
        rowLimit = 2 * ends.count
      }
      gaps.reached(bound)
    }
  }

  private func isAtRow() throws(StorageError) -> Bool {
    if rows.isValid { return true }
    if let text = rows.error { throw RocksError.failure("scan", text) }
    return false
  }

  /// Copies at least one row. The iterator stays on the last of them if there are `rowLimit`,
  /// because the scan probably ends there. Otherwise it moves past them.
  private func readBlock(rowLimit: Int) -> Bytes {
    var block = ByteWriter(capacity: min(rows.byteCount * rowLimit, Self.blockBytes))
    ends.empty()
    repeat {
      ends.append(rows.append(to: &block))
      if ends.count == rowLimit { break }
      rows.advance()
    } while rows.isValid && block.count + rows.byteCount <= Self.blockBytes
    return block.take()
  }
}
