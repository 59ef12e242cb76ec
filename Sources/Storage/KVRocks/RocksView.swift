internal import CRocksDB
internal import Glibc
package import KVBase
package import KVState
internal import Synchronization

/// A RocksDB snapshot, which is released when this object is deallocated.
@safe
private final class RocksSnapshot: @unchecked Sendable {
  let database: Database
  let raw: OpaquePointer?

  init(_ database: Database) {
    self.database = database
    unsafe raw = rocksdb_create_snapshot(database.handle.raw)
  }

  deinit {
    // The release takes RocksDB's lock, which an ingestion holds during a sync.
    let address = unsafe UInt(bitPattern: raw)
    database.gate.runOutsideIngestions { [database] in
      unsafe rocksdb_release_snapshot(database.handle.raw, OpaquePointer(bitPattern: address))
    }
  }
}

/// Reads a snapshot, which its forks share.
@safe
package final class RocksView: StateView, @unchecked Sendable {
  // A RocksDB snapshot is safe to read from several threads, and only `idleScanner` changes then.
  private let database: Database
  private let snapshot: RocksSnapshot
  private let options = ReadOptionsHandle()
  /// For the point reads of scans. A scan's own options would ignore range tombstones.
  private let uncached = ReadOptionsHandle()
  /// Taken before the snapshot, so the view shares only unchanged rows with the cache.
  private let ticket: UInt64
  /// The rows that each scan is expected to read, if rows may share buffers.
  private let rowsPerScan: Int?
  /// The scanner of the last scan, unless a scan is using it.
  private let idleScanner = Locked<BlockScanner?>(nil)
  private var cancellation: ReadCancellation?

  convenience init(_ database: Database, ticket: UInt64, rowsPerScan: Int? = nil) {
    self.init(RocksSnapshot(database), ticket, rowsPerScan: rowsPerScan)
  }

  private init(_ snapshot: RocksSnapshot, _ ticket: UInt64, rowsPerScan: Int?) {
    database = snapshot.database
    self.snapshot = snapshot
    self.ticket = ticket
    self.rowsPerScan = rowsPerScan
    unsafe rocksdb_readoptions_set_snapshot(options.raw, snapshot.raw)
    unsafe rocksdb_readoptions_set_snapshot(uncached.raw, snapshot.raw)
    unsafe rocksdb_readoptions_set_fill_cache(uncached.raw, 0)
  }

  deinit {
    guard idleScanner.withLock({ $0 != nil }) else { return }
    // An iterator's release takes RocksDB's lock too.
    database.gate.runOutsideIngestions { [snapshot, idleScanner] in
      withExtendedLifetime(snapshot) { idleScanner.withLock { $0 = nil } }
    }
  }

  package func fork(forScansOf rows: Int?) -> RocksView {
    RocksView(snapshot, ticket, rowsPerScan: rows)
  }

  /// The C API cannot interrupt one step of an iterator, which skips all consecutive deleted rows.
  /// `ScanGaps` has long runs of those compacted.
  package func observe(_ cancellation: ReadCancellation) { self.cancellation = cancellation }

  package func get(_ key: Bytes) throws(StorageError) -> Bytes? {
    try cancellation?.check()
    let hash = XXH3.hash(key)
    switch database.recent.withLock({ $0.cache.get(key, hash: hash, unchangedSince: ticket) }) {
    case .value(let value)?: return value
    case .absent?: return nil
    case .incomplete?, nil: break
    }
    let value = try get(key, options)
    database.cache(key, hash: hash, value, ticket: ticket)
    return value
  }

  private func get(
    _ key: Bytes, _ options: borrowing ReadOptionsHandle
  ) throws(StorageError) -> Bytes? {
    switch try database.get(key, options) {
    case .value(let value): value
    case .absent: nil
    case .incomplete:
      throw .io("RocksDB read: unexpected status \"incomplete\" for a read that may use the disk")
    }
  }

  /// Rows and errors come from an iterator that ignores range tombstones, because only that kind
  /// reports every failed read. A point read decides whether a range tombstone covers a row, unless
  /// `RangeTombstones` or `LiveKeys` already shows that none does.
  package func scan(
    from: Bytes, to: Bytes, descending: Bool, visit: (_ key: Bytes, _ value: Bytes) -> Bool
  ) throws(StorageError) {
    guard from < to else { return }
    try cancellation?.check()
    database.scans.add(1, ordering: .relaxed)
    let isExact = !database.rangeTombstones.withLock { $0.mayCover(from: from, to: to) }
    if let rowsPerScan, isExact, !from.isEmpty {
      let idle = idleScanner.withLock { $0?.descending == descending ? $0.take() : nil }
      let scanner = unsafe idle ?? BlockScanner(database, at: snapshot.raw, descending: descending)
      try scanner.scan(
        from: from, to: to, expectedRows: rowsPerScan, until: cancellation, visit: visit)
      return idleScanner.withLock { $0 = scanner }
    }
    let options = ReadOptionsHandle()
    unsafe rocksdb_readoptions_set_snapshot(options.raw, snapshot.raw)
    unsafe rocksdb_readoptions_set_fill_cache(options.raw, 0)
    try options.withBounds(from: from, to: to) { () throws(StorageError) in
      var gaps = ScanGaps(database, from..<to, descending: descending, iterators: isExact ? 1 : 2)
      var live = isExact ? LiveKeys.all : LiveKeys(database, options, descending: descending)
      // If both iterators filled the cache, the second would mark each block as read again.
      unsafe rocksdb_readoptions_set_fill_cache(options.raw, rowsPerScan == nil ? 0 : 1)
      let rows = RocksIterator(database, options, descending: descending, hidesDeletedRanges: false)
      while rows.isValid {
        try cancellation?.check()
        let key = rows.key
        let isKnownLive = live.isAt(key)
        let isLive = isKnownLive ? true : try get(key, uncached) != nil
        if isLive { gaps.reached(key) } else { gaps.skippedRow() }
        if isLive, !visit(key, rows.value) { return }
        if isKnownLive { live.advance() }
        rows.advance()
      }
      if let text = rows.error { throw RocksError.failure("scan", text) }
      gaps.reached(descending ? from : to)
    }
  }
}

/// Follows a scan with an iterator that applies range tombstones, which saves a point read per row.
///
/// After an unreported read error, that iterator could show a key whose tombstone it has missed.
/// Such a key is never accepted, for one of two reasons:
/// - If a file is damaged, the scan's own iterator fails at the same block before it reaches the
///   key. This iterator must move first, so that the scan's cannot pass on a cached copy of the
///   block that is evicted in between.
/// - A transient error, such as `EMFILE`, may hit this iterator only. It comes from a system call
///   on this thread, so it sets `errno`, and no further key is confirmed. A harmless `errno` costs
///   only time.
private struct LiveKeys: ~Copyable {
  /// It is `nil` if no range tombstone can cover a row of the scan.
  private let iterator: RocksIterator?
  private var isReliable: Bool

  static var all: LiveKeys { LiveKeys() }

  private init() {
    iterator = nil
    isReliable = true
  }

  init(_ database: Database, _ options: borrowing ReadOptionsHandle, descending: Bool) {
    errno = 0
    iterator = RocksIterator(database, options, descending: descending, hidesDeletedRanges: true)
    isReliable = errno == 0
  }

  func isAt(_ key: Bytes) -> Bool {
    switch iterator {
    case .some(let iterator): isReliable && iterator.isAt(key)
    case .none: true
    }
  }

  mutating func advance() {
    errno = 0
    switch iterator {
    case .some(let iterator): iterator.advance()
    case .none: break
    }
    if errno != 0 { isReliable = false }
  }
}
