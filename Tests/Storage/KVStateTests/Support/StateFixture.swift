import Foundation
import KVBase
import KVRocks
import KVState
import TestSupport
import Testing

/// The stores on which every test of the state runs.
enum StoreKind: CaseIterable, CustomStringConvertible {
  case memory, rocks

  func make() throws -> any StoreFixture {
    switch self {
    case .memory: MemoryFixture()
    case .rocks: try RocksFixture()
    }
  }

  var description: String { self == .memory ? "MemoryState" : "RocksStore" }
}

/// A store that can also produce the state that a crash would leave.
protocol StoreFixture: AnyObject {
  associatedtype Store: StateStore
  var store: Store { get }
  /// Returns an empty fixture of the same kind.
  func another() throws -> Self
  /// Returns the store as a crash would leave it. The in-memory store keeps a random number of
  /// unflushed batches.
  func crashed(_ random: inout SeededRandom) throws -> Self
}

final class MemoryFixture: StoreFixture {
  let store: MemoryState
  init(_ store: MemoryState = MemoryState()) { self.store = store }

  func another() -> MemoryFixture { MemoryFixture() }

  func crashed(_ random: inout SeededRandom) -> MemoryFixture {
    let kept = random.below(UInt64(store.unflushedBatches + 1))
    return MemoryFixture(store.crash(keeping: Int(kept)))
  }
}

/// A RocksDB store in its own directory. Its memtables are so small that tests produce files.
final class RocksFixture: StoreFixture {
  /// The wait for background work before a crash. The test fails at its end.
  private static let idleWait = Polling(times: 120_000, every: .milliseconds(1))

  var store: RocksStore {
    guard let opened else { preconditionFailure("the fixture is closed") }
    return opened
  }
  private var opened: RocksStore?
  private let temporary: TemporaryDirectory
  var directory: URL { temporary.url }

  private init(_ temporary: TemporaryDirectory) throws {
    self.temporary = temporary
    var options = RocksOptions()
    options.memtableBytes = 64 << 10
    options.blockCacheBytes = 1 << 20
    options.recordCacheBytes = 16 << 10
    opened = try RocksStore(path: temporary.path, options: options)
  }

  convenience init() throws { try self.init(TemporaryDirectory()) }

  deinit {
    // Close the store first, because RocksDB waits a second for each file that it cannot write.
    opened = nil
  }

  func another() throws -> RocksFixture { try RocksFixture() }

  /// Copies the files while nothing is writing to them. The contents of memory are lost, as if the
  /// process had been killed.
  func crashed(_ random: inout SeededRandom) throws -> RocksFixture {
    let busy = [
      "rocksdb.num-running-flushes", "rocksdb.num-running-compactions",
      "rocksdb.mem-table-flush-pending", "rocksdb.compaction-pending",
    ]
    let isIdle = Self.idleWait.block { busy.allSatisfy { store.property($0) == 0 } }
    try #require(isIdle, "the store's flushes and compactions did not end")
    let copy = try TemporaryDirectory()
    try RunningStore.copy(from: temporary.path, to: copy.path)
    return try RocksFixture(copy)
  }
}

extension StateStore {
  /// Writes one batch.
  func write(_ fill: (inout Batch) -> Void) throws {
    var batch = Batch()
    fill(&batch)
    try write(&batch)
  }

  func put(_ key: Bytes, _ value: Bytes) throws {
    try write { $0.put(key: key, header: Bytes(), value: value) }
  }
}

extension StateView {
  func all(
    from: Bytes = Bytes(), to: Bytes = Bytes([0xFF, 0xFF]), descending: Bool = false,
    limit: Int = .max
  ) throws -> [Pair] {
    var found: [Pair] = []
    try scan(from: from, to: to, descending: descending) {
      found.append(Pair($0, $1))
      return found.count < limit
    }
    return found
  }
}

struct Pair: Hashable, CustomStringConvertible {
  var key: Bytes
  var value: Bytes
  init(_ key: Bytes, _ value: Bytes) {
    self.key = key
    self.value = value
  }
  var description: String { "\(key)=\(value)" }
}
