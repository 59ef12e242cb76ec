internal import CRocksDB
package import KVBase
package import KVState
internal import Synchronization

/// The state store on RocksDB, with one column family and no write-ahead log. After a crash the
/// store contains a prefix of the written batches, because memtables are flushed in the order in
/// which they were filled.
///
/// A `WriteBuffer` and a `RecordCache` are in front of RocksDB. Point reads consult both. Every
/// other method that depends on the latest writes drains the buffer first.
package final class RocksStore: StateStore, Sendable {
  let database: Database
  let writer: RocksWriter
  var gate: IngestionGate { database.gate }
  private let pressure: PressureGauge
  private let path: String
  let options: RocksOptions
  private let loaders = Atomic<UInt64>(0)
  private let misses = Locked(MissPredictor())

  /// Opens the store in the directory `path`, creating it if necessary.
  package init(path: String, options: RocksOptions = RocksOptions()) throws(StorageError) {
    database = Database(try DatabaseHandle.open(path, options), at: path, options)
    writer = RocksWriter(database)
    self.path = path
    self.options = options
    if !options.isReadOnly { RocksLoader.removeLeftoverFiles(in: path) }
    pressure = PressureGauge(options)
  }

  /// Disables RocksDB's performance counters on the calling thread. They cost a thread-local lookup
  /// for every key comparison.
  package static func disablePerfCounters() { rocksdb_set_perf_level(1) }

  package func get(_ key: Bytes, tier: ReadTier) throws(StorageError) -> StateLookup {
    if tier == .persisted { return try database.get(key, database.readPersisted) }
    let hash = XXH3.hash(key)
    var ticket: UInt64 = 0
    if let recent = recent(key, hash, &ticket) { return recent }
    return try search(key, hash, tier, ticket: ticket)
  }

  package func probe(_ key: Bytes) throws(StorageError) -> StateLookup {
    let hash = XXH3.hash(key)
    var ticket: UInt64 = 0
    if let recent = recent(key, hash, &ticket) { return recent }
    database.gets.add(1, ordering: .relaxed)
    if misses.withLock({ $0.skipsRead() }) { return .incomplete }
    let found = try search(key, hash, .memory, ticket: ticket)
    misses.withLock { $0.record(isMiss: found == .incomplete) }
    return found
  }

  /// Looks in front of RocksDB, and takes the `RecordCache.ticket` for a `search`.
  private func recent(_ key: Bytes, _ hash: UInt64, _ ticket: inout UInt64) -> StateLookup? {
    database.recent.withLock { recent in
      ticket = recent.cache.ticket
      return recent.cache.get(key, hash: hash) ?? recent.buffer.get(key, hash: hash)
    }
  }

  private func search(
    _ key: Bytes, _ hash: UInt64, _ tier: ReadTier, ticket: UInt64
  ) throws(StorageError) -> StateLookup {
    let found =
      try tier == .all
      ? database.get(key, database.readAll) : database.get(key, database.readMemory)
    switch found {
    // RocksDB 7 reports success with an empty value if the key may be in a file that is not open.
    // Treat that as a read that needs the disk.
    case .value(let value) where value.isEmpty && tier == .memory: return .incomplete
    case .value(let value): database.cache(key, hash: hash, value, ticket: ticket)
    case .absent: database.cache(key, hash: hash, nil, ticket: ticket)
    case .incomplete: break
    }
    return found
  }

  package func write(_ batch: inout MemoryBatch) throws(StorageError) {
    try writer.write(batch, mayBuffer: !pressure.cached)
    pressure.charge(bytes: batch.byteCount)
  }

  package func beginWrites() -> Bool { !pressure.isDelaying && gate.beginWrites() }
  package func endWrites() { gate.endWrites() }

  /// Returns the first key in the range, even if a range tombstone covers it.
  func firstKey(from: Bytes, to: Bytes) throws(StorageError) -> Bytes? {
    let options = ReadOptionsHandle()
    unsafe rocksdb_readoptions_set_fill_cache(options.raw, 0)
    return try options.withBounds(from: from, to: to) { () throws(StorageError) -> Bytes? in
      let rows = RocksIterator(database, options, descending: false, hidesDeletedRanges: false)
      if let text = rows.error { throw RocksError.failure("seek", text) }
      return rows.isValid ? rows.key : nil
    }
  }

  /// Rows under a range tombstone count as present until a compaction removes them.
  package func mayContain(from: Bytes, to: Bytes, tier: ReadTier) throws(StorageError) -> Bool {
    guard from < to else { return false }
    try writer.drain()
    let options = ReadOptionsHandle(tier)
    return try options.withBounds(from: from, to: to) { () throws(StorageError) in
      let rows = RocksIterator(database, options, descending: false, hidesDeletedRanges: false)
      if rows.isValid { return true }
      guard let text = rows.error else { return false }
      guard RocksError.isIncomplete(text) else { throw RocksError.failure("seek", text) }
      return true
    }
  }

  package func makeView() throws(StorageError) -> RocksView {
    RocksView(database, ticket: try writer.drain())
  }

  package func makeView(forScansOf rows: Int) throws(StorageError) -> RocksView {
    RocksView(database, ticket: try writer.drain(), rowsPerScan: max(1, rows))
  }

  package func makeLoader() -> RocksLoader {
    RocksLoader(self, directory: path, number: loaders.add(1, ordering: .relaxed).newValue)
  }

  /// Compacts a key range to free the space of deleted rows. Otherwise the space stays in use until
  /// later writes push the tombstones down to those rows. Blocks.
  package func compact(from: Bytes, to: Bytes) throws(StorageError) {
    try writer.drain()
    // The C API discards the status, but every failed compaction or flush increments this counter.
    let errors = database.backgroundErrors
    compactFiles(from: from, to: to)
    if database.isClosing { throw RocksError.compactionCancelled }
    try writer.checkWritable()
    if database.backgroundErrors > errors { throw RocksError.compactionFailed }
  }

  /// Makes running and later calls of `compact` fail promptly.
  package func cancelCompactions() {
    database.closing.store(true, ordering: .releasing)
    unsafe rocksdb_disable_manual_compaction(database.handle.raw)
  }

  func compactFiles(from: Bytes, to: Bytes) {
    let options = unsafe rocksdb_compactoptions_create()
    defer { unsafe rocksdb_compactoptions_destroy(options) }
    unsafe rocksdb_compactoptions_set_exclusive_manual_compaction(options, 0)
    // kForceOptimized: include the last level, except for the files that this call has written.
    unsafe rocksdb_compactoptions_set_bottommost_level_compaction(options, 3)
    unsafe from.withCharacters { fromStart, fromCount in
      unsafe to.withCharacters {
        unsafe rocksdb_compact_range_opt(database.handle.raw, options, fromStart, fromCount, $0, $1)
      }
    }
  }

  package func flush() throws(StorageError) {
    if !StateFault.flushSkipsDeferred.isPlanted { try writer.drain() }
    let options = unsafe rocksdb_flushoptions_create()
    defer { unsafe rocksdb_flushoptions_destroy(options) }
    unsafe rocksdb_flushoptions_set_wait(options, 1)
    try unsafe RocksError.check("flush") { message in
      unsafe rocksdb_flush(database.handle.raw, options, message)
    }
  }

  /// The value is cached for a few milliseconds, so it is cheap enough to check before every
  /// proposal. It is not refreshed during an ingestion, which can hold RocksDB's lock for a sync.
  package var isUnderPressure: Bool {
    let wasUnderPressure = pressure.cached
    guard !gate.isIngesting else { return wasUnderPressure }
    guard pressure.read(database) else { return false }
    // A read that takes a view drains the buffer, and must not wait for a write stall. The buffer
    // is therefore emptied if writes are still fast. If that fails, so does the next write.
    if !wasUnderPressure, property("rocksdb.is-write-stopped") == 0,
      property("rocksdb.actual-delayed-write-rate") == 0
    {
      _ = try? writer.drain()
    }
    return true
  }

  /// The bytes per second to which the `WriteThrottle` limits writes, or 0 without a limit.
  package var writeRateLimit: Int { pressure.rateLimit }

  /// The number of SST files in each level. May block on RocksDB's lock.
  package var filesByLevel: [Int] {
    var counts: [Int] = []
    while let count = database.fileCount(inLevel: counts.count) { counts.append(count) }
    return counts
  }

  /// Returns an integer property of RocksDB, such as "rocksdb.block-cache-usage", or 0 if the
  /// property does not exist.
  package func property(_ name: String) -> UInt64 { database.property(name) }

  /// Counts SST files only, because the C API cannot estimate the size of a range in the memtables.
  package func approximateBytes(from: Bytes, to: Bytes) -> Int {
    guard from < to else { return 0 }
    var size: UInt64 = 0
    var message: UnsafeMutablePointer<CChar>?
    unsafe from.withCharacters { fromStart, fromCount in
      unsafe to.withCharacters { toStart, toCount in
        var fromStart = unsafe fromStart
        var fromCount = fromCount
        var toStart = unsafe toStart
        var toCount = toCount
        unsafe rocksdb_approximate_sizes(
          database.handle.raw, 1, &fromStart, &fromCount, &toStart, &toCount, &size, &message)
      }
    }
    return unsafe RocksError.take(message) == nil ? Int(clamping: size) : 0
  }
}

/// The RocksDB handles. The store and its views share this object, so that the database outlives
/// all of them.
@safe
final class Database: @unchecked Sendable {
  // RocksDB's handles are thread-safe, and the other properties are synchronized.
  let handle: DatabaseHandle
  let writeOptions = WriteOptionsHandle()
  let readAll = ReadOptionsHandle(.all)
  let readMemory = ReadOptionsHandle(.memory)
  let readPersisted = ReadOptionsHandle(.persisted)
  let deleted = Locked(DeletedSpans())
  let rangeTombstones: Locked<RangeTombstones>
  /// The number of scans since `RocksCompactor` last looked.
  let scans = Atomic<Int>(0)
  /// The same for the calls of `probe` that missed the record cache.
  let gets: Atomic<Int> = Atomic(0)
  let recent: Locked<RecentRows>
  let gate = IngestionGate()
  let closing = Atomic<Bool>(false)

  init(_ handle: consuming DatabaseHandle, at path: String, _ options: RocksOptions) {
    rangeTombstones = Locked(RangeTombstones(handle, at: path))
    self.handle = handle
    recent = Locked(
      RecentRows(
        buffer: WriteBuffer(byteLimit: options.writeBufferBytes),
        cache: RecordCache(capacityBytes: options.recordCacheBytes)))
  }

  var isClosing: Bool { closing.load(ordering: .acquiring) }
  /// The sequence number of the last write.
  var sequence: UInt64 { unsafe rocksdb_get_latest_sequence_number(handle.raw) }
  /// The number of compactions and flushes that have failed.
  var backgroundErrors: UInt64 { property("rocksdb.background-errors") }

  /// Reads a key. A value in an SST block is pinned, so that it is copied only once.
  func get(
    _ key: Bytes, _ options: borrowing ReadOptionsHandle
  ) throws(StorageError) -> StateLookup {
    var message: UnsafeMutablePointer<CChar>?
    let raw = unsafe options.raw
    let pinned = unsafe key.withCharacters {
      unsafe rocksdb_get_pinned(handle.raw, raw, $0, $1, &message)
    }
    if let text = unsafe RocksError.take(message) {
      if RocksError.isIncomplete(text) { return .incomplete }
      throw RocksError.failure("read", text)
    }
    guard let pinned = unsafe pinned else { return .absent }
    defer { unsafe rocksdb_pinnableslice_destroy(pinned) }
    var count = 0
    let start = unsafe rocksdb_pinnableslice_value(pinned, &count)
    return unsafe .value(Bytes(copying: start, count: count))
  }

  /// Offers the result of a read to the record cache. See `RecordCache.fill`.
  func cache(_ key: Bytes, hash: UInt64, _ value: Bytes?, ticket: UInt64) {
    guard !StateKey.isOfRequestID(key) else { return }
    recent.withLock { $0.cache.fill(key, hash: hash, with: value, ticket: ticket) }
  }

  /// Returns `nil` beyond the last level. RocksDB offers this property only as text.
  func fileCount(inLevel level: Int) -> Int? {
    let name: String = "rocksdb.num-files-at-level\(level)"
    guard let text = unsafe rocksdb_property_value(handle.raw, name) else { return nil }
    defer { unsafe rocksdb_free(text) }
    return Int(unsafe String(cString: text))
  }

  /// Returns an integer property of RocksDB, or 0 if the property does not exist.
  func property(_ name: String) -> UInt64 {
    var value: UInt64 = 0
    return unsafe rocksdb_property_int(handle.raw, name, &value) == 0 ? value : 0
  }
}
