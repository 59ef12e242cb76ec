import Foundation
import KVBase
import KVRocks
import KVState
import TestSupport
import Testing

/// The contract that both the real and the in-memory state store must satisfy.
@Suite struct StateStoreContract {
  @Test(arguments: StoreKind.allCases)
  func aPutIsReadBackAndADeleteRemovesIt(_ kind: StoreKind) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      let store = fixture.store
      #expect(try store.get("a", tier: .all) == .absent)
      try store.write {
        $0.put(key: "a", header: "head-", value: "value")
        $0.put(key: "b", header: Bytes(), value: "only value")
        $0.put(key: "c", header: "only header", value: Bytes())
        $0.put(key: "d", header: Bytes(), value: Bytes())
      }
      #expect(try store.get("a", tier: .all) == .value("head-value"))
      #expect(try store.get("a", tier: .memory) == .value("head-value"))
      #expect(try store.get("b", tier: .all) == .value("only value"))
      #expect(try store.get("c", tier: .all) == .value("only header"))
      #expect(try store.get("d", tier: .all) == .value(Bytes()))
      try store.put("a", "second")
      #expect(try store.get("a", tier: .all) == .value("second"))
      try store.write { $0.delete(key: "a") }
      try store.write { $0.delete(key: "never there") }
      #expect(try store.get("a", tier: .all) == .absent)
      #expect(try store.makeView().get("a") == nil)
      #expect(try store.makeView().get("b") == "only value")
    }
    try body(kind.make())
  }

  @Test(arguments: StoreKind.allCases)
  func aBatchIsAppliedInOrder(_ kind: StoreKind) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      var batch = F.Store.Batch()
      #expect(batch.isEmpty)
      batch.put(key: "a", header: Bytes(), value: "1")
      batch.delete(key: "a")
      batch.put(key: "b", header: Bytes(), value: "1")
      batch.deleteRange(from: "a", to: "c")
      batch.put(key: "bb", header: Bytes(), value: "2")
      #expect(!batch.isEmpty)
      try fixture.store.write(&batch)
      #expect(try fixture.store.makeView().all() == [Pair("bb", "2")])
      batch.removeAll()
      #expect(batch.isEmpty)
      try fixture.store.write(&batch)
      #expect(try fixture.store.makeView().all() == [Pair("bb", "2")])
    }
    try body(kind.make())
  }

  @Test(arguments: StoreKind.allCases)
  func aRangeIsHalfOpenAndCanBeScannedInBothDirections(_ kind: StoreKind) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      let store = fixture.store
      let keys: [Bytes] = [
        "a", "b", Bytes([0x62, 0]), "ba", "c", Bytes([0xFF]), Bytes([0xFF, 1]),
      ]
      for key in keys { try store.put(key, key) }
      let pairs = keys.map { Pair($0, $0) }
      let view = try store.makeView()
      #expect(try view.all() == pairs)
      #expect(try view.all(descending: true) == pairs.reversed())
      #expect(try view.all(from: "b", to: "c") == Array(pairs[1...3]))
      #expect(try view.all(from: "b", to: "c", descending: true) == pairs[1...3].reversed())
      #expect(try view.all(from: "b", to: "c", limit: 2) == Array(pairs[1...2]))
      #expect(
        try view.all(from: "b", to: "c", descending: true, limit: 1) == Array(pairs[3...3]))
      #expect(try view.all(from: "b", to: "b").isEmpty)
      #expect(try view.all(from: "c", to: "b").isEmpty)
      #expect(try view.all(from: "aa", to: "az").isEmpty)
      try store.write { $0.deleteRange(from: "b", to: "c") }
      #expect(try store.makeView().all() == [pairs[0], pairs[4], pairs[5], pairs[6]])
      try store.write { $0.deleteRange(from: "z", to: "a") }
      #expect(try store.makeView().all().count == 4)
    }
    try body(kind.make())
  }

  @Test(arguments: StoreKind.allCases)
  func aForkOutlivesItsViewAndTheCancellationOfAnother(_ kind: StoreKind) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      let store = fixture.store
      try store.put("k", "old")
      let saved = try store.makeView().fork(forScansOf: nil)
      try store.put("k", "new")
      try store.flush()
      let cancelled = saved.fork(forScansOf: 2)
      let cancellation = ReadCancellation()
      cancelled.observe(cancellation)
      cancellation.cancel()
      #expect(throws: StorageError.self) { try cancelled.get("k") }
      let fork = saved.fork(forScansOf: 2)
      #expect(try fork.all(from: "a", to: "z") == [Pair("k", "old")] && fork.get("k") == "old")
    }
    try body(kind.make())
  }

  @Test(arguments: StoreKind.allCases)
  func aViewDoesNotChange(_ kind: StoreKind) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      let store = fixture.store
      for i in 0..<200 { try store.put(Bytes("k\(1000 + i)"), "old") }
      let view = try store.makeView()
      let before = try view.all()
      for i in 0..<300 { try store.put(Bytes("k\(900 + i)"), "new") }
      try store.write { $0.deleteRange(from: "k1050", to: "k1100") }
      try store.flush()
      #expect(try view.all() == before)
      #expect(try view.get("k1060") == "old")
      #expect(try store.get("k1060", tier: .all) == .absent)
      #expect(try store.makeView().get("k1000") == "new")
    }
    try body(kind.make())
  }

  /// A view, and the database behind it, outlive the store.
  @Test(arguments: StoreKind.allCases)
  func aViewOutlivesItsStore(_ kind: StoreKind) throws {
    func view<F: StoreFixture>(_ fixture: F) throws -> any StateView {
      try fixture.store.put("a", "1")
      return try fixture.store.makeView()
    }
    #expect(try view(kind.make()).get("a") == "1")
  }

  @Test(arguments: StoreKind.allCases)
  func flushedWritesSurviveACrash(_ kind: StoreKind) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      var random = SeededRandom(seed: 3)
      let store = fixture.store
      try store.put("a", "1")
      try store.flush()
      try store.put("a", "2")
      try store.put("b", "2")
      #expect(try store.get("a", tier: .persisted) == .value("1"))
      #expect(try store.get("b", tier: .persisted) == .absent)
      try store.flush()
      try store.flush()
      #expect(try store.get("a", tier: .persisted) == .value("2"))
      let after = try fixture.crashed(&random)
      #expect(try after.store.makeView().all() == [Pair("a", "2"), Pair("b", "2")])
    }
    try body(kind.make())
  }

  /// Each batch writes two keys. After a crash, all batches up to some point are complete, and all
  /// later ones are absent.
  @Test(arguments: StoreKind.allCases, 0..<6 as Range<UInt64>)
  func aCrashLeavesAPrefixOfTheBatches(_ kind: StoreKind, _ seed: UInt64) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      var random = SeededRandom(seed: seed)
      let batches = 1 + Int(random.below(900))
      let flushedAt = Int(random.below(UInt64(batches)))
      for i in 1...batches {
        try fixture.store.write {
          $0.put(key: "last", header: Bytes(), value: Bytes("\(i)"))
          $0.put(
            key: Bytes("key \(i)"), header: Bytes("\(i) "),
            value: Bytes([UInt8](repeating: 7, count: Int(random.below(512)))))
        }
        if i == flushedAt { try fixture.store.flush() }
      }
      let after = try fixture.crashed(&random)
      var last = 0
      if case .value(let text) = try after.store.get("last", tier: .all) {
        last = Int(text.text ?? "") ?? -1
      }
      #expect(last >= flushedAt && last <= batches, "\(kind), seed \(seed)")
      for i in 1...batches {
        let found = try after.store.get(Bytes("key \(i)"), tier: .all)
        #expect((found != .absent) == (i <= last), "\(kind), seed \(seed), batch \(i) of \(last)")
      }
    }
    try body(kind.make())
  }

  /// Compares puts, deletes, range deletes, flushes, crashes, views and scans with an array.
  @Test(arguments: StoreKind.allCases, Effort.sample(2, of: 0..<8 as Range<UInt64>))
  func theStoreBehavesLikeADictionary(_ kind: StoreKind, _ seed: UInt64) throws {
    func body<F: StoreFixture>(_ start: F) throws {
      var random = SeededRandom(seed: seed)
      var fixture = start
      var model: [Bytes: Bytes] = [:]
      var views: [(view: F.Store.View, model: [Bytes: Bytes], of: F)] = []
      func key() -> Bytes { Bytes("\(100 + random.below(400))") }
      for step in 0..<400 {
        switch random.below(20) {
        case 0:
          try fixture.store.flush()
        case 1:
          try fixture.store.flush()
          fixture = try fixture.crashed(&random)
        case 2:
          views.append((try fixture.store.makeView(), model, fixture))
          if views.count > 4 { views.removeFirst() }
        case 3:
          let from = key()
          let to = key()
          let expected = model.filter { $0.key >= from && $0.key < to }
            .map { Pair($0.key, $0.value) }.sorted { $0.key < $1.key }
          let view = try fixture.store.makeView()
          #expect(try view.all(from: from, to: to) == expected, "seed \(seed), step \(step)")
          let backwards = try view.all(from: from, to: to, descending: true)
          #expect(backwards == expected.reversed(), "seed \(seed), step \(step)")
        case 4:
          let probe = key()
          let expected = model[probe].map(StateLookup.value) ?? .absent
          #expect(try fixture.store.get(probe, tier: .all) == expected)
        default:
          var batch = F.Store.Batch()
          for _ in 0..<random.below(20) { change(&batch, &model) }
          try fixture.store.write(&batch)
        }
      }
      for (view, model, _) in views {
        let expected = model.map { Pair($0.key, $0.value) }.sorted { $0.key < $1.key }
        #expect(try view.all() == expected, "seed \(seed)")
      }
      func change(_ batch: inout F.Store.Batch, _ model: inout [Bytes: Bytes]) {
        let at = key()
        switch random.below(12) {
        case 0, 1, 2:
          batch.delete(key: at)
          model[at] = nil
        case 3:
          let to = key()
          batch.deleteRange(from: at, to: to)
          model = model.filter { $0.key < at || $0.key >= to }
        default:
          let value = Bytes("\(random.next())")
          batch.put(key: at, header: "h", value: value)
          model[at] = Bytes([UInt8(ascii: "h")] + value.array)
        }
      }
    }
    try body(kind.make())
  }

  /// The cache is empty after reopening. A memory-only read reports that, and does not wait for a
  /// file.
  @Test func aMemoryReadOfAColdBlockIsIncomplete() throws {
    var random = SeededRandom(seed: 1)
    let fixture = try RocksFixture()
    try fixture.store.put("cold", "value")
    try fixture.store.flush()
    let after = try fixture.crashed(&random)
    #expect(try after.store.get("cold", tier: .memory) == .incomplete)
    #expect(try after.store.get("cold", tier: .all) == .value("value"))
    #expect(try after.store.get("cold", tier: .memory) == .value("value"))
    let duplicate = MemoryState()
    try duplicate.put("cold", "value")
    duplicate.missesMemory = true
    #expect(try duplicate.get("cold", tier: .memory) == .incomplete)
    #expect(try duplicate.get("cold", tier: .all) == .value("value"))
  }

  @Test func aStoreThatCannotBeOpenedReportsTheCause() throws {
    let fixture = try RocksFixture()
    try fixture.store.put("a", "1")
    #expect {
      try RocksStore(path: "/proc/no such directory")
    } throws: { error in
      guard case .io(let text)? = error as? StorageError else { return false }
      return text.contains("RocksDB open")
    }
  }

  /// RocksDB stalls the writing thread when the second-to-last memtable is full. The node must
  /// refuse proposals well before that.
  @Test func pressureIsReportedWhenHalfOfTheMemtablesAwaitAFlush() throws {
    var options = RocksOptions()
    options.memtableBytes = 64 << 10
    options.maximumMemtables = 12
    // No flush starts before this many memtables are full.
    options.mergedMemtables = 11
    let temporary = try TemporaryDirectory()
    let store = try RocksStore(path: temporary.path, options: options)
    let value = Bytes([UInt8](repeating: 7, count: 1000))
    var waiting: UInt64 = 0
    var written = 0
    while waiting < 6, written < 10_000 {
      if waiting <= 2 { #expect(!store.isUnderPressure) }
      try store.put(Bytes("k\(written)"), value)
      written += 1
      waiting = store.property("rocksdb.num-immutable-mem-table")
    }
    #expect(waiting == 6)
    // The store samples its pressure every few milliseconds.
    usleep(50_000)
    #expect(store.property("rocksdb.num-immutable-mem-table") == 6)
    #expect(store.isUnderPressure)
  }

  @Test(arguments: StoreKind.allCases)
  func sizesAreEstimatedAndAnIdleStoreHasNoPressure(_ kind: StoreKind) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      let value = Bytes((0..<1000).map { UInt8(truncatingIfNeeded: $0 &* 7919 >> 3) })
      for i in 0..<200 { try fixture.store.put(Bytes("k\(i)"), value) }
      try fixture.store.flush()
      #expect(fixture.store.approximateBytes(from: "k", to: "l") > 10_000)
      #expect(fixture.store.approximateBytes(from: "x", to: "y") == 0)
      #expect(fixture.store.isUnderPressure == false)
    }
    try body(kind.make())
  }
}
