import KVBase
import KVState
import TestSupport
import Testing

@testable import KVRocks

/// The write buffer and the record cache in front of RocksDB.
@Suite struct RecentRowsTests {
  private func filled(_ count: Int) -> Bytes { Bytes([UInt8](repeating: 7, count: count)) }

  @Test(arguments: Effort.sample(1, of: 0..<6 as Range<UInt64>))
  func theStoreAgreesWithTheInMemoryOne(seed: UInt64) throws {
    var comparison = try StoreComparison(seed: seed)
    #expect(try comparison.firstDifference(steps: 5_000) == nil)
  }

  @Test func rewritesOfARowReachRocksDBOnce() throws {
    let fixture = try RocksFixture()
    for count in 1...500 { try fixture.store.put("progress", filled(count)) }
    #expect(fixture.store.database.sequence == 0)
    #expect(try fixture.store.makeView().get("progress") == filled(500))
    #expect(fixture.store.database.sequence == 1)
  }

  @Test func theBufferHoldsALimitedNumberOfRows() throws {
    let fixture = try RocksFixture()
    for row in 0...WriteBuffer.rowLimit { try fixture.store.put(Bytes("\(row)"), "v") }
    #expect(fixture.store.database.sequence == WriteBuffer.rowLimit)
  }

  @Test(arguments: [KeyspaceID.default, .idempotencyKeys, .sagaArchive])
  func theCacheOmitsTheIDsOfRequests(keyspace: KeyspaceID) throws {
    let fixture = try RocksFixture()
    let key: Bytes = StateKey(GroupID(1), Generation(1)).record(keyspace, "id")
    #expect(try fixture.store.get(key, tier: .all) == .absent)
    let cached: StateLookup? = fixture.store.database.recent.withLock {
      $0.cache.get(key, hash: XXH3.hash(key))
    }
    #expect(cached == (keyspace == .default ? .absent : nil))
  }

  @Test func aReadOfAViewFillsTheCacheAndHitsShareItsMemory() throws {
    let fixture = try RocksFixture()
    let store = fixture.store
    let large = filled(RecordCache.rowByteLimit)
    try store.put("small", "old")
    try store.put("large", large)
    func cached(_ key: Bytes) -> StateLookup? {
      store.database.recent.withLock { $0.cache.get(key, hash: XXH3.hash(key)) }
    }
    let view = try store.makeView()
    #expect(cached("small") == nil)
    for key: Bytes in ["small", "large", "none"] { _ = try view.get(key) }
    #expect(cached("large") == nil && cached("none") == .absent)
    guard case .value(let first)? = cached("small"),
      case .value(let second) = try store.get("small", tier: .memory)
    else { throw StorageError.io("the value is not cached") }
    #expect(first.sharesBuffer(with: second))
    #expect(try view.get("small")?.sharesBuffer(with: first) == true)
    try store.put("small", "new")
    #expect(try view.get("small") == "old")
    #expect(first == "old" && cached("small") == .value("new"))
  }

  @Test func theCacheStaysWithinItsCapacityAndKeepsItsHotRows() {
    var cache = RecordCache(capacityBytes: 64 << 10)
    let keys = (0..<2_000).map { Bytes("\($0)") }
    for key in keys {
      cache.fill(key, hash: XXH3.hash(key), with: filled(1_000), ticket: cache.ticket)
      #expect(cache.get(keys[0], hash: XXH3.hash(keys[0])) != nil)
    }
    let held = keys.count { cache.get($0, hash: XXH3.hash($0)) != nil }
    #expect((50...57).contains(held))
    var disabled = RecordCache(capacityBytes: 0)
    disabled.fill("k", hash: 1, with: nil, ticket: 0)
    #expect(disabled.get("k", hash: 1) == nil)
  }

  @Test(arguments: [1, RecordCache.rangeLimit, RecordCache.rangeLimit + 1])
  func aRangeDeletionDropsOnlyItsOwnRows(deletions: Int) {
    var cache = RecordCache(capacityBytes: 64 << 10)
    for key: Bytes in ["a", "b", "c"] {
      cache.fill(key, hash: XXH3.hash(key), with: key, ticket: cache.ticket)
    }
    for number in 0..<deletions {
      var batch = MemoryBatch()
      batch.deleteRange(from: number == 0 ? "b" : "x", to: number == 0 ? "c" : "y")
      cache.suspend(for: batch)
      cache.resume()
      #expect(cache.get("c", hash: XXH3.hash("c" as Bytes)) == .value("c"))
    }
    let kept: [Bytes] = ["a", "b"].filter { cache.get($0, hash: XXH3.hash($0)) != nil }
    #expect(kept == (deletions > RecordCache.rangeLimit ? [] : ["a"]))
  }

  @Test func aDirectWriteRefillsOnlyTheRowsThatWereCached() {
    var cache = RecordCache(capacityBytes: 64 << 10)
    for key: Bytes in ["twice", "deleted"] {
      cache.fill(key, hash: XXH3.hash(key), with: "old", ticket: cache.ticket)
    }
    var batch = MemoryBatch()
    for key: Bytes in ["twice", "deleted", "other"] {
      batch.put(key: key, header: Bytes(), value: "first")
    }
    batch.put(key: "twice", header: Bytes(), value: "last")
    batch.delete(key: "deleted")
    let evicted = cache.suspend(for: batch)
    cache.resume()
    cache.refill(evicted, of: batch)
    let found = ["twice", "deleted", "other"].map { (key: Bytes) in
      cache.get(key, hash: XXH3.hash(key))
    }
    #expect(found[0] == .value("last") && found[1] != .value("first") && found[2] == nil)
  }

  @Test func probesSkipRocksDBOnlyWhileMostOfThemNeedAFile() throws {
    var random = SeededRandom(seed: 1)
    let fixture = try RocksFixture()
    try fixture.store.put("cold", "value")
    try fixture.store.flush()
    let reopened = try fixture.crashed(&random)
    defer { withExtendedLifetime(reopened) {} }
    let store = reopened.store
    // This row stays in the memtable, because it is too large for the record cache.
    let large = filled(RecordCache.rowByteLimit)
    try store.put("large", large)
    try store.writer.drain()
    func hits(_ key: Bytes, of count: Int) throws -> Int {
      try (0..<count).count { _ in try store.probe(key) != .incomplete }
    }
    #expect(try hits("cold", of: 1_000) == 0)
    #expect(try hits("large", of: MissPredictor.samplingInterval) == 1)
    #expect(try store.get("large", tier: .memory) == .value(large))
    _ = try store.get("cold", tier: .all)
    #expect(try hits("cold", of: 10) == 10)
    _ = try hits("large", of: MissPredictor.threshold * MissPredictor.samplingInterval)
    #expect(try hits("large", of: 10) == 10)
  }

  /// One thread counts up in two keys. The others read, drain and fill the cache.
  @Test func concurrentReadersNeverSeeAnOlderValue() throws {
    let fixture = try RocksFixture()
    let store = fixture.store
    let written = Locked(0)
    let last = 4_000
    @Sendable func write() throws {
      for number in 1...last {
        try store.write {
          if number.isMultiple(of: 7) { $0.deleteRange(from: "a", to: "c") }
          for key: Bytes in ["a", "b"] { $0.put(key: key, header: "", value: Bytes("\(number)")) }
        }
        written.withLock { $0 = number }
      }
    }
    @Sendable func read(throughViews: Bool) throws {
      var seen = 0
      while seen < last {
        seen = max(seen, written.withLock { $0 })
        for key: Bytes in ["a", "b"] {
          var value = throughViews ? try store.makeView().get(key) : nil
          if !throughViews, case .value(let found) = try store.get(key, tier: .all) {
            value = found
          }
          let number = value?.text.flatMap { Int($0) } ?? 0
          try #require(number >= seen)
          seen = number
        }
      }
    }
    let counts = onThreads([
      {
        try write()
        return 1
      },
      {
        try read(throughViews: false)
        return 1
      },
      {
        try read(throughViews: true)
        return 1
      },
    ])
    #expect(counts == [1, 1, 1])
  }
}
