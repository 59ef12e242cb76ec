import KVBase
import KVRocks
import TestSupport
import Testing

@testable import KVState

@Suite struct RangeEstimatorTests {
  private final class Rows {
    private let directory: TemporaryDirectory
    private var opened: RocksStore?
    private var random = SeededRandom(seed: 1)
    private(set) var readBytes = 0

    init() throws {
      directory = try TemporaryDirectory()
      opened = try RocksStore(path: directory.path)
    }

    // RocksDB must close before its directory is deleted.
    deinit { opened = nil }

    func store() throws -> RocksStore { try #require(opened) }

    /// A compaction starts a new file for each replica, so all keys must belong to the same one.
    private func key(_ prefix: String, _ number: Int) -> Bytes {
      Bytes(String(repeating: "r", count: StateKey.prefixSize) + "\(prefix)\(1_000_000 + number)")
    }

    func put(_ prefix: String, _ numbers: Range<Int>, bytes: Int, isRandom: Bool = true) throws {
      var batch = MemoryBatch()
      for number in numbers {
        var value = ByteWriter()
        while value.count < bytes { value.append(isRandom ? random.next() : 0) }
        batch.put(key: key(prefix, number), header: Bytes(), value: value.take())
      }
      try store().write(&batch)
    }

    func delete(_ prefix: String, _ numbers: some Sequence<Int>) throws {
      var batch = MemoryBatch()
      for number in numbers { batch.delete(key: key(prefix, number)) }
      try store().write(&batch)
    }

    func estimate() throws -> DataSize {
      var estimator = try RangeEstimator(store())
      defer { readBytes = estimator.readBytes }
      return try estimator.size(from: "a", to: "z", samples: 4) {
        DataSize(keys: 1, bytes: UInt64($1.count))
      }
    }

    func expect(keys: UInt64, bytes: UInt64, at line: SourceLocation = #_sourceLocation) throws {
      let size = try estimate()
      #expect((keys / 2...keys * 2).contains(size.keys), sourceLocation: line)
      #expect((bytes / 2...bytes * 2).contains(size.bytes), sourceLocation: line)
    }
  }

  @Test func rowsInTheMemtablesAreCountedExactly() throws {
    let rows = try Rows()
    #expect(try rows.estimate() == DataSize())
    try rows.put("k", 0..<3000, bytes: 64)
    try rows.delete("k", 0..<1000)
    #expect(try rows.estimate() == DataSize(keys: 2000, bytes: 128_000))
  }

  @Test(arguments: [true, false]) func aLargeRangeIsSampled(isRandom: Bool) throws {
    let rows = try Rows()
    try rows.put("k", 0..<20_000, bytes: 400, isRandom: isRandom)
    try rows.store().compact(from: "a", to: "z")
    try rows.expect(keys: 20_000, bytes: 8_000_000)
    #expect(rows.readBytes < 2_000_000)
  }

  @Test func overwrittenAndDeletedRowsDoNotCount() throws {
    let rows = try Rows()
    for _ in 0..<4 {
      try rows.put("k", 0..<10_000, bytes: 200)
      try rows.store().flush()
    }
    try rows.expect(keys: 10_000, bytes: 2_000_000)
    try rows.delete("k", (0..<10_000).filter { $0 % 4 != 0 })
    try rows.expect(keys: 2500, bytes: 500_000)
    try rows.delete("k", 0..<9000)
    try rows.expect(keys: 250, bytes: 50_000)
  }

  @Test func appendedRowsCountBeforeTheirFlush() throws {
    let rows = try Rows()
    try rows.put("k", 0..<4000, bytes: 200)
    try rows.store().flush()
    try rows.put("k", 4000..<20_000, bytes: 200)
    try rows.expect(keys: 20_000, bytes: 4_000_000)
  }

  @Test func prefixesWithDifferentValueSizesAreSampledSeparately() throws {
    let rows = try Rows()
    try rows.put("blob/", 0..<100, bytes: 40_000)
    try rows.put("index/", 0..<20_000, bytes: 16)
    try rows.store().flush()
    try rows.expect(keys: 20_100, bytes: 4_320_000)
  }
}
