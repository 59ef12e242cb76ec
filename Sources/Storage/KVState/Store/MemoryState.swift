package import KVBase

/// An in-memory substitute for `KVRocks.RocksStore`, for tests and the simulator.
package final class MemoryState: StateStore, Sendable {
  private struct Contents: Sendable {
    var current = OrderedMap()
    /// The contents that are guaranteed to survive a crash.
    var flushed = OrderedMap()
    /// The batches written since the last flush, in order.
    var unflushed: [[MemoryBatch.Operation]] = []
    var isUnderPressure = false
    var missesMemory = false
    var isIngesting = false
    var failure: StorageError?
  }

  private let contents = Locked(Contents())

  package init() {}

  private init(flushed: OrderedMap) {
    contents.withLock {
      $0.current = flushed
      $0.flushed = flushed
    }
  }

  package func get(_ key: Bytes, tier: ReadTier) throws(StorageError) -> StateLookup {
    contents.withLock { contents in
      if tier == .memory, contents.missesMemory { return .incomplete }
      if StateFault.recordCacheStale.isPlanted, let old = contents.flushed[key] {
        return .value(old)
      }
      let map = tier == .persisted ? contents.flushed : contents.current
      return map[key].map(StateLookup.value) ?? .absent
    }
  }

  package func write(_ batch: inout MemoryBatch) throws(StorageError) {
    let operations = (0..<batch.count).map { batch[$0].detached }
    try contents.withLock { (contents) throws(StorageError) in
      if let failure = contents.failure { throw failure }
      contents.current.apply(operations)
      contents.unflushed.append(operations)
    }
  }

  package func beginWrites() -> Bool { !isIngesting }

  package func mayContain(from: Bytes, to: Bytes, tier: ReadTier) throws(StorageError) -> Bool {
    let (map, misses) = contents.withLock { ($0.current, $0.missesMemory) }
    if tier == .memory, misses { return true }
    var found = false
    map.scan(from: from, to: to, descending: false) { _, _ in
      found = true
      return false
    }
    return found
  }

  package func makeView() throws(StorageError) -> MemoryStateView {
    MemoryStateView(contents.withLock { $0.current })
  }

  package func makeLoader() -> MemoryLoader { MemoryLoader(self) }

  package func flush() throws(StorageError) {
    try contents.withLock { (contents) throws(StorageError) in
      if let failure = contents.failure { throw failure }
      if StateFault.flushSkipsDeferred.isPlanted { return }
      contents.flushed = contents.current
      contents.unflushed = []
    }
  }

  /// Set by a test or the simulator.
  package var isUnderPressure: Bool {
    get { contents.withLock { $0.isUnderPressure } }
    set { contents.withLock { $0.isUnderPressure = newValue } }
  }

  package func approximateBytes(from: Bytes, to: Bytes) -> Int {
    var bytes = 0
    contents.withLock { $0.current }.scan(from: from, to: to, descending: false) {
      bytes += $0.count + $1.count
      return true
    }
    return bytes
  }
}

/// Controls for tests and the simulator.
extension MemoryState {
  /// Number of batches that a crash may lose.
  package var unflushedBatches: Int { contents.withLock { $0.unflushed.count } }

  /// The key and the total size of each row that the last unflushed batch put, in order.
  package var lastBatchRows: [(key: Bytes, bytes: Int)] {
    contents.withLock { $0.unflushed.last ?? [] }.compactMap {
      if case .put(let key, let value) = $0 { (key, key.count + value.count) } else { nil }
    }
  }

  /// Returns the store as it would be after a crash in which the oldest `count` unflushed batches
  /// survived.
  package func crash(keeping count: Int) -> MemoryState {
    contents.withLock { contents in
      precondition(
        count >= 0 && count <= contents.unflushed.count,
        "cannot keep \(count) of \(contents.unflushed.count) unflushed batches in a crash")
      var flushed = contents.flushed
      for operations in contents.unflushed[..<count] { flushed.apply(operations) }
      return MemoryState(flushed: flushed)
    }
  }

  /// While true, reads from the `memory` tier return `incomplete`.
  package var missesMemory: Bool {
    get { contents.withLock { $0.missesMemory } }
    set { contents.withLock { $0.missesMemory = newValue } }
  }

  /// While true, `beginWrites` returns false.
  package var isIngesting: Bool {
    get { contents.withLock { $0.isIngesting } }
    set { contents.withLock { $0.isIngesting = newValue } }
  }

  /// Makes all later writes and flushes throw `error`.
  package func fail(with error: StorageError) {
    contents.withLock { $0.failure = error }
  }
}

package final class MemoryLoader: StateLoader {
  package var fileBytes: Int { 0 }
  private let store: MemoryState
  private var batch = MemoryBatch()

  init(_ store: MemoryState) { self.store = store }

  package func append(key: Bytes, value: Bytes) {
    batch.put(key: key, header: Bytes(), value: value)
  }

  package func ingest() throws(StorageError) {
    if !batch.isEmpty { try store.write(&batch) }
    discard()
  }

  package func discard() { batch.removeAll() }
}

package final class MemoryStateView: StateView, @unchecked Sendable {
  private let map: OrderedMap
  /// It is set before another thread uses the view.
  private var cancellation: ReadCancellation?

  init(_ map: OrderedMap) { self.map = map }

  package func observe(_ cancellation: ReadCancellation) { self.cancellation = cancellation }

  package func fork(forScansOf _: Int?) -> MemoryStateView {
    MemoryStateView(map)
  }

  package func get(_ key: Bytes) throws(StorageError) -> Bytes? {
    try cancellation?.check()
    return map[key]
  }

  package func scan(
    from: Bytes, to: Bytes, descending: Bool, visit: (_ key: Bytes, _ value: Bytes) -> Bool
  ) throws(StorageError) {
    try cancellation?.check()
    map.scan(from: from, to: to, descending: descending, visit: visit)
  }
}

extension MemoryBatch.Operation {
  /// A copy that does not keep the batch's buffer alive.
  fileprivate var detached: Self {
    switch self {
    case .put(let key, let value): .put(key: key.detached(), value: value.detached())
    case .delete(let key): .delete(key: key.detached())
    case .deleteRange(let from, let to): .deleteRange(from: from.detached(), to: to.detached())
    }
  }
}

extension OrderedMap {
  fileprivate mutating func apply(_ operations: [MemoryBatch.Operation]) {
    for operation in operations {
      switch operation {
      case .put(let key, let value): set(key, to: value)
      case .delete(let key): remove(key)
      case .deleteRange(let from, let to): removeRange(from: from, to: to)
      }
    }
  }
}
