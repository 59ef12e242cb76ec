package import KVBase

/// The result of a point read.
package enum StateLookup: Sendable, Hashable {
  case value(Bytes)
  case absent
  /// The result cannot be determined from memory. Retry with `.all` on a thread that may block on
  /// file I/O.
  case incomplete
}

/// Which layers of the store a read may access.
package enum ReadTier: Sendable {
  /// Only data in memory. For the event loop thread, which must not block on file I/O.
  case memory
  case all
  /// Only data that is in files and would survive a crash.
  case persisted
}

/// A set of changes that the store applies atomically.
package protocol StateBatch {
  init()
  /// Sets `key` to `header` followed by `value`. The value is passed in two parts so that callers
  /// need not concatenate them first.
  mutating func put(key: Bytes, header: Bytes, value: Bytes)
  mutating func delete(key: Bytes)
  /// Deletes the keys with `from` ≤ key < `to`.
  mutating func deleteRange(from: Bytes, to: Bytes)
  mutating func removeAll()
  var isEmpty: Bool { get }
}

/// Bulk-loads key-value pairs in key order, more cheaply than batches can. Only one thread at a
/// time may use a loader, and that thread may block on file I/O.
///
/// Loaded data is not ordered with respect to batches: after a crash it may be present while an
/// earlier batch of other keys is missing. It is durable after the `flush` that follows `ingest`.
package protocol StateLoader: AnyObject {
  /// Adds a key-value pair. Keys must be in ascending order. Nothing is visible in the store until
  /// `ingest`.
  func append(key: Bytes, value: Bytes) throws(StorageError)
  /// Adds the appended pairs to the store. A reader or a crash may see only the first of them.
  func ingest() throws(StorageError)
  /// The disk space that the appended pairs take.
  var fileBytes: Int { get }
  /// Discards the pairs that have not been ingested.
  func discard()
}

/// An ordered map from bytes to bytes that has no write-ahead log of its own. After a crash it
/// contains a prefix of the written batches, and `flush` extends that prefix.
///
/// `KVRocks.RocksStore` is the real implementation and `MemoryState` is the in-memory one. The
/// tests run `StateStoreContract` against both. Other threads may read, scan and use views while
/// workers write. No two workers write the same key.
package protocol StateStore: AnyObject {
  typealias Batch = MemoryBatch
  associatedtype View: StateView
  associatedtype Loader: StateLoader

  func get(_ key: Bytes, tier: ReadTier) throws(StorageError) -> StateLookup
  /// Like `get` with the `memory` tier, but may return `.incomplete` without a full search if the
  /// key probably needs a file. It suits reads that delay nothing else when they use a thread.
  func probe(_ key: Bytes) throws(StorageError) -> StateLookup
  /// Applies the batch atomically. Does not modify the batch.
  func write(_ batch: inout Batch) throws(StorageError)
  /// Returns false while a loader is ingesting, because `write` would then wait for file I/O,
  /// and briefly when the store limits the rate of writes. Otherwise no ingestion starts until
  /// `endWrites`. Each worker calls these two methods.
  func beginWrites() -> Bool
  func endWrites()
  /// Returns false only if the store has no key with `from` ≤ key < `to`. With the `memory` tier,
  /// returns true if the answer would require reading files.
  func mayContain(from: Bytes, to: Bytes, tier: ReadTier) throws(StorageError) -> Bool
  /// Returns a point-in-time view of the store. Later writes do not affect the view.
  func makeView() throws(StorageError) -> View
  /// Returns a view for scans that will read about `rows` rows each. A key or value may share a
  /// buffer with its neighbors. The blocks that they read stay in the cache.
  func makeView(forScansOf rows: Int) throws(StorageError) -> View
  /// Creates a loader without doing any file I/O.
  func makeLoader() -> Loader
  /// Blocks until all earlier writes are durable.
  func flush() throws(StorageError)
  /// True while writes are stalled or slowed, or are about to be. Callers must apply backpressure
  /// to proposals until it is false.
  var isUnderPressure: Bool { get }
  /// Approximate size of the data with `from` ≤ key < `to`. Data that is not yet in files may be
  /// omitted.
  func approximateBytes(from: Bytes, to: Bytes) -> Int
}

extension StateStore {
  /// The defaults suit a store whose loader does not block writes.
  package func beginWrites() -> Bool { true }
  package func endWrites() {}

  package func probe(_ key: Bytes) throws(StorageError) -> StateLookup {
    try get(key, tier: .memory)
  }

  package func makeView(forScansOf _: Int) throws(StorageError) -> View {
    try makeView()
  }
}

/// A read-only, point-in-time view of a `StateStore`.
package protocol StateView: AnyObject {
  func get(_ key: Bytes) throws(StorageError) -> Bytes?
  /// Visits the records with `from` ≤ key < `to`, in ascending or descending order, until `visit`
  /// returns false.
  func scan(
    from: Bytes, to: Bytes, descending: Bool, visit: (_ key: Bytes, _ value: Bytes) -> Bool
  ) throws(StorageError)
  /// Makes `get` and `scan` throw once the read is cancelled. Must precede the view's first use.
  func observe(_ cancellation: ReadCancellation)
  /// Returns a view of the same state with a cancellation of its own. Without `rows`, it is like
  /// one of `StateStore.makeView()`.
  func fork(forScansOf rows: Int?) -> Self
}

extension StateView {
  /// Scans until `visit` returns false or throws. Returns whether the scan has reached its end, or
  /// the error of `visit`.
  package func scanResult<Failure>(
    from: Bytes, to: Bytes, descending: Bool = false,
    visit: (_ key: Bytes, _ value: Bytes) throws(Failure) -> Bool
  ) throws(StorageError) -> Result<Bool, Failure> {
    var result = Result<Bool, Failure>.success(true)
    try scan(from: from, to: to, descending: descending) { key, value in
      do throws(Failure) {
        if try visit(key, value) { return true }
        result = .success(false)
      } catch {
        result = .failure(error)
      }
      return false
    }
    return result
  }
}
