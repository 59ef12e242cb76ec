import Foundation
import KVBase
import KVCommand
import KVRocks
import KVState
import Testing

/// Ingesting rows as a sorted file, and reclaiming the space of removed rows.
@Suite struct StateLoaderTests {
  @Test(arguments: StoreKind.allCases)
  func rowsAppearWhenTheyAreIngestedAndOutliveAnEarlierDelete(_ kind: StoreKind) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      var random = SeededRandom(seed: 1)
      let store = fixture.store
      try store.put("b", "old")
      try store.write { $0.deleteRange(from: "a", to: "z") }
      let loader = store.makeLoader()
      let dropped = store.makeLoader()
      for key in ["a", "c"] as [Bytes] { try loader.append(key: key, value: key) }
      try dropped.append(key: "d", value: "d")
      dropped.discard()
      let before = try store.makeView()
      try loader.ingest()
      try dropped.ingest()
      #expect(try before.all().isEmpty)
      try store.flush()
      let crashed = try fixture.crashed(&random)
      #expect(try crashed.store.makeView().all() == [Pair("a", "a"), Pair("c", "c")])
    }
    try body(kind.make())
  }

  /// RocksDB returns an empty value for such a read, which must not be mistaken for the record.
  @Test func aMemoryOnlyReadOfAnUnopenedFileIsIncomplete() throws {
    var random = SeededRandom(seed: 1)
    let fixture = try RocksFixture()
    // More files than RocksDB opens at startup.
    let keys = (0..<24).map { Bytes("k\($0)") }
    for key in keys {
      let loader = fixture.store.makeLoader()
      try loader.append(key: key, value: "value")
      try loader.ingest()
    }
    let reopened = try fixture.crashed(&random)
    for key in keys {
      #expect(try reopened.store.get(key, tier: .memory) == .incomplete)
      #expect(try reopened.store.get(key, tier: .all) == .value("value"))
    }
  }

  @Test func aCrashLeavesNoLoaderFile() throws {
    func files(_ fixture: RocksFixture) throws -> Int {
      try FileManager.default.contentsOfDirectory(atPath: fixture.directory.path).count {
        $0.hasPrefix("loading")
      }
    }
    var random = SeededRandom(seed: 1)
    let fixture = try RocksFixture()
    let loader = fixture.store.makeLoader()
    try loader.append(key: "a", value: "1")
    #expect(try files(fixture) == 1 && files(fixture.crashed(&random)) == 0)
    loader.discard()
    #expect(try files(fixture) == 0)
  }

  @Test func aLargeSnapshotIsIngestedAndItsSpaceFreedWithItsReplica() throws {
    let group = GroupID(1)
    let partition = PartitionID(0)
    let source = StateMachines(store: MemoryState())
    try source.createGroup(group)
    var log = StateTestLog(group)
    for key in 0..<200 {
      _ = try source.apply(
        .mutate(keyspace: .default, key: Bytes("k\(key)"), .put(value: "value")), to: &log)
    }
    let image = try source.snapshot(group)
    let fixture = try RocksFixture()
    let machines = StateMachines(store: fixture.store)
    machines.batchedSnapshotBytes = 1024
    try machines.createGroup(group)
    try machines.install(image, group, Generation(2))
    #expect(try machines.snapshot(group) == image)
    try machines.remove(group)
    // A replica may be removed while its installation is being flushed. That is not an error.
    #expect(try machines.prepareActivation(group, generation: Generation(2)) == nil)
    #expect(machines.approximateBytes(of: partition) > 0)
    for range in StateKey.ranges(of: partition) {
      try fixture.store.compact(from: range.from, to: range.to)
    }
    #expect(machines.approximateBytes(of: partition) == 0)
  }
}
