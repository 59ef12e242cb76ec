import Foundation
import KVBase
import KVState
import TestSupport
import Testing

@testable import KVRocks

@Suite final class RocksCompactorTests {
  private static let everything = RocksCompactor.Scope(
    rows: true, replicas: true, compresses: false)
  private static let replica = StateKey(GroupID(1), Generation(1))
  private static let kept = KeyspaceID(1)
  private static let junk = KeyspaceID(2)

  private let temporary: TemporaryDirectory
  private var directory: URL { temporary.url }
  private var random = SeededRandom(seed: 1)

  init() throws { temporary = try TemporaryDirectory() }

  private func open() throws -> RocksStore { try RocksStore(path: directory.path) }

  private func key(_ row: Int, _ keyspace: KeyspaceID = junk) -> Bytes {
    Self.replica.record(keyspace, Bytes("k\(100_000 + row)"))
  }

  /// Writes rows that can't be compressed to a file.
  private func fill(
    _ store: RocksStore, _ rows: Range<Int>, bytes: Int, in keyspace: KeyspaceID = junk
  ) throws {
    var value = ByteWriter()
    while value.count < bytes { value.append(random.next()) }
    let bytes = value.take()
    try store.write {
      for row in rows { $0.put(key: key(row, keyspace), header: "", value: bytes) }
    }
    try store.flush()
  }

  /// Returns a store with 2 MiB of junk, and a compactor that has finished its survey.
  private func filled() throws -> (RocksStore, RocksCompactor) {
    let store = try open()
    try fill(store, 0..<10, bytes: 8, in: Self.kept)
    try fill(store, 0..<32, bytes: 64 << 10)
    var compactor = RocksCompactor(store)
    try compactor.runPass(Self.everything)
    try #require(compactor.fileBytes > 2 << 20)
    return (store, compactor)
  }

  private func removeJunk(_ store: RocksStore, isDrop: Bool) throws {
    let range = Self.replica.records(of: Self.junk)
    try store.write { batch in
      if isDrop { return batch.deleteRange(from: range.from, to: range.to) }
      for row in 0..<32 { batch.delete(key: key(row)) }
    }
  }

  private func deletedRows(_ store: RocksStore) throws -> Int {
    try GarbageSample(store.database, from: key(5_000), to: key(9_000)).deletedRows
  }

  @Test(arguments: [false, true], [false, true])
  func frequentScansCauseAMerge(areFrequent: Bool, isAllowed: Bool) throws {
    let store = try open()
    for _ in 0..<4 { try fill(store, 0..<100, bytes: 100) }
    var compactor = RocksCompactor(store)
    let scope = RocksCompactor.Scope(
      rows: false, replicas: false, compresses: false, merges: isAllowed)
    for _ in 0..<40 {
      let view = try store.makeView()
      for _ in 0..<(areFrequent ? 100 : 20) {
        try view.scan(from: key(500), to: key(501), descending: false) { _, _ in true }
      }
      try compactor.runPass(scope)
    }
    #expect(store.filesByLevel[0] == (areFrequent && isAllowed ? 0 : 4))
    #expect(try store.makeView().all().count == 100)
  }

  enum PointReads: CaseIterable { case frequent, occasional, cached, ofApplies, betweenFlushes }

  @Test(arguments: PointReads.allCases)
  func onlyFrequentUncachedGetsCauseAMerge(reads: PointReads) throws {
    let store = try open()
    for _ in 0..<4 { try fill(store, 0..<100, bytes: 100) }
    var compactor = RocksCompactor(store)
    let scope = RocksCompactor.Scope(rows: false, replicas: false, compresses: false, merges: true)
    _ = try store.get(key(0), tier: .all)
    let count = reads == .occasional ? 80 : 400
    for pass in 0..<(reads == .betweenFlushes ? 14 : 40) {
      if reads == .betweenFlushes, pass % 2 == 1 { try fill(store, 0..<100, bytes: 100) }
      for row in pass * count..<(pass + 1) * count {
        let key = key(reads == .cached ? 0 : row)
        _ = try reads == .ofApplies ? store.get(key, tier: .all) : store.probe(key)
      }
      try compactor.runPass(scope)
    }
    #expect(store.filesByLevel[0] == [.frequent: 0, .betweenFlushes: 11][reads, default: 4])
    #expect(try store.makeView().all().count == 100)
  }

  @Test(arguments: [false, true])
  func deletedDataIsFreed(isDrop: Bool) throws {
    let (store, surveyed) = try filled()
    var compactor = surveyed
    try removeJunk(store, isDrop: isDrop)
    try compactor.runPass(RocksCompactor.Scope(rows: !isDrop, replicas: false, compresses: false))
    #expect(compactor.fileBytes < 10_000 && compactor.reclaimedBytes > 2_000_000)
    #expect(try store.makeView().all().count == 10)
    #expect(compactor.compactedRanges == (isDrop ? 1 : 0))
  }

  @Test(arguments: [false, true])
  func dataThatWasDeletedBeforeARestartIsFreed(isDrop: Bool) throws {
    try removeJunk(filled().0, isDrop: isDrop)
    var compactor = RocksCompactor(try open())
    try #require(compactor.fileBytes > 2 << 20)
    try compactor.runPass(Self.everything)
    #expect(compactor.fileBytes < 10_000)
  }

  @Test func largeRowsAmongSmallOnesAreFreed() throws {
    let (store, surveyed) = try filled()
    var compactor = surveyed
    try store.write { batch in
      for row in 0..<32 {
        for small in 0..<20 {
          batch.put(key: Bytes(key(row).array + [UInt8(small)]), header: "", value: "v")
        }
      }
    }
    try removeJunk(store, isDrop: false)
    try compactor.runPass(Self.everything)
    #expect(compactor.fileBytes < 100_000)
  }

  @Test func aFewDeletionsCauseNoCompaction() throws {
    let (store, surveyed) = try filled()
    var compactor = surveyed
    let before = compactor.fileBytes
    try store.write { for row in [0, 15, 31] { $0.delete(key: key(row)) } }
    try compactor.runPass(Self.everything)
    #expect(compactor.fileBytes == before)
  }

  @Test(arguments: [3, 100], [false, true])
  func aCompactionWaitsForTheEndOfDeletions(deletingPasses: Int, slowsScans: Bool) throws {
    let (store, surveyed) = try filled()
    var compactor = surveyed
    var scope = Self.everything
    scope.waitsForDeletions = true
    let cost = slowsScans ? DeletedSpan.mostSkippedRows * CompactionBudget.bytesPerSkippedRow : 0
    store.database.deleted.withLock {
      $0.note(.rows, from: key(0), to: key(32), sequence: 1, skipCost: cost)
    }
    let freeingPass = try (0..<100).first { pass in
      if pass < deletingPasses { try removeJunk(store, isDrop: false) }
      try compactor.runPass(scope)
      return compactor.fileBytes < 10_000
    }
    #expect(freeingPass == (slowsScans ? 0 : min(deletingPasses, DeletedSpan.mostWaitedPasses)))
  }

  @Test func aCompactionWaitsForOlderViews() throws {
    let (store, surveyed) = try filled()
    var compactor = surveyed
    let before = compactor.fileBytes
    do {
      let view = try store.makeView()
      try removeJunk(store, isDrop: true)
      try compactor.runPass(Self.everything)
      #expect(try compactor.fileBytes == before && view.all().count == 42)
    }
    try compactor.runPass(Self.everything)
    #expect(compactor.fileBytes < 10_000)
  }

  @Test func aReplicaThatLeftIsCompactedOnlyWithinTheScope() throws {
    let (store, surveyed) = try filled()
    var compactor = surveyed
    let range = StateKey.range(of: GroupID(1))
    try store.write { $0.deleteRange(from: range.from, to: range.to) }
    try compactor.runPass(RocksCompactor.Scope(rows: true, replicas: false, compresses: false))
    #expect(compactor.fileBytes > 2 << 20)
    try compactor.runPass(Self.everything)
    #expect(compactor.fileBytes == 0)
  }

  @Test func aReplicaThatIsArrivingIsNotCompacted() throws {
    let store = try open()
    var compactor = RocksCompactor(store)
    let range = StateKey.range(of: GroupID(1))
    try store.write { $0.deleteRange(from: range.from, to: range.to) }
    try fill(store, 0..<32, bytes: 64 << 10)
    let before = compactor.fileBytes
    try compactor.runPass(Self.everything)
    #expect(compactor.fileBytes == before)
  }

  /// The survey samples only the start of a keyspace, so only a scan finds these rows.
  @Test(arguments: [false, true], [false, true])
  func deletedRowsThatAScanCrossesAreRemoved(isRange: Bool, descending: Bool) throws {
    do {
      let store = try open()
      try fill(store, 4_000..<6_000, bytes: 8)
      try store.write { batch in
        if isRange { return batch.deleteRange(from: key(5_000), to: key(5_500)) }
        for row in 5_000..<5_500 { batch.delete(key: key(row)) }
      }
    }
    let store = try open()
    var compactor = RocksCompactor(store)
    try compactor.runPass(Self.everything)
    try #require(try deletedRows(store) >= 256)
    #expect(try store.makeView().all(descending: descending).count == 1_500)
    try compactor.runPass(Self.everything)
    #expect(try deletedRows(store) == 0)
  }

  @Test func aSmallStoreIsCompressed() throws {
    let store = try open()
    var compactor = RocksCompactor(store)
    let value = Bytes(String(repeating: "text", count: 16 << 10))
    try store.write { for row in 0..<80 { $0.put(key: key(row), header: "", value: value) } }
    try store.flush()
    try #require(compactor.fileBytes > 5 << 20)
    try compactor.runPass(RocksCompactor.Scope(rows: false, replicas: false, compresses: true))
    #expect(compactor.fileBytes < 1 << 20)
  }

  @Test func aFailedCompactionIsReportedAndRemainsDue() throws {
    let store = try open()
    var compactor = RocksCompactor(store)
    let large = Bytes(String(repeating: "v", count: 8 << 10))
    try store.write { $0.put(key: key(0, Self.kept), header: "", value: large) }
    try fill(store, 0..<32, bytes: 64 << 10)
    try removeJunk(store, isDrop: true)
    // The file's first block has the live row, which only the compaction reads.
    let files = RocksFiles.matching("*.sst", in: directory.path)
    let file = try FileHandle(forWritingTo: URL(filePath: try #require(files.min())))
    try file.write(contentsOf: [UInt8](repeating: 0xAA, count: 16))
    try file.close()
    let scope = RocksCompactor.Scope(rows: false, replicas: false, compresses: false)
    for _ in 0..<2 {
      let error = #expect(throws: StorageError.self) { try compactor.runPass(scope) }
      #expect(error?.description.contains("Corruption") == true)
    }
    #expect(store.database.deleted.withLock { $0.take { _ in true } }.count == 1)
  }

  @Test func rangeDeletionsComeBeforeRows() throws {
    let (store, compactor) = try filled()
    try store.write { $0.delete(key: key(0, Self.kept)) }
    try removeJunk(store, isDrop: true)
    #expect(compactor.takeDueSpans(Self.everything).map(\.kind) == [.range, .rows])
  }

  @Test func aFailingSpanDoesNotHoldUpTheOthers() throws {
    let store = try open()
    var compactor = RocksCompactor(store)
    try fill(store, 0..<4, bytes: 8 << 10, in: Self.kept)
    let damaged = try #require(RocksFiles.matching("*.sst", in: directory.path).first)
    try fill(store, 0..<32, bytes: 64 << 10)
    let file = try FileHandle(forWritingTo: URL(filePath: damaged))
    try file.write(contentsOf: [UInt8](repeating: 0xAA, count: 16))
    try file.close()
    store.database.deleted.withLock {
      $0.noteRange(from: key(0, Self.kept), to: key(4, Self.kept), sequence: 1)
    }
    try removeJunk(store, isDrop: true)
    let scope = RocksCompactor.Scope(rows: false, replicas: false, compresses: false)
    #expect(throws: StorageError.self) { try compactor.runPass(scope) }
    #expect(compactor.fileBytes < 100_000)
    #expect(compactor.takeDueSpans(scope).map(\.from) == [key(0, Self.kept)])
  }

  @Test func aShortRunOfDeletionsDoesNotRewriteItsWholeSpan() throws {
    let store = try open()
    var compactor = RocksCompactor(store)
    try compactor.runPass(Self.everything)
    try fill(store, 8_000..<9_000, bytes: 1 << 10)
    try store.compact(from: key(8_000), to: key(9_000))
    let distant = try #require(RocksFiles.matching("*.sst", in: directory.path).max())
    try fill(store, 5_000..<6_000, bytes: 1 << 10)
    try store.write { for row in 5_000..<5_200 { $0.delete(key: key(row)) } }
    store.database.deleted.withLock { $0.noteRow(key(8_999), sequence: 1) }
    try compactor.runPass(Self.everything)
    #expect(try deletedRows(store) == 0 && FileManager.default.fileExists(atPath: distant))
    #expect(compactor.takeDueSpans(Self.everything).isEmpty)
    try store.write { $0.delete(key: key(8_500)) }
    try store.writer.drain()
    #expect(compactor.takeDueSpans(Self.everything).map(\.from) == [key(5_456)])
  }

  /// Each run has its own files, and more than two samples of live rows separate it from the next.
  /// RocksDB would otherwise remove one run together with another.
  @Test(
    arguments: Effort.sample(
      3, of: [[0, 1], [1, 0], [2, 0, 3, 1], (0..<24).map { $0 * 7 % 24 }]))
  func everyRunOfDeletionsInAnAreaIsRemoved(runs: [Int]) throws {
    var options = RocksOptions()
    options.levelZeroCompactionTrigger = 30
    let store = try RocksStore(path: directory.path, options: options)
    var compactor = RocksCompactor(store)
    try compactor.runPass(Self.everything)
    let deleted = runs.map { $0 * 1_000..<$0 * 1_000 + 200 }
    for run in deleted {
      try fill(store, run.lowerBound..<run.lowerBound + 1_000, bytes: 8)
      try store.compact(from: key(run.lowerBound), to: key(run.upperBound))
      try store.write { for row in run { $0.delete(key: key(row)) } }
      try store.flush()
    }
    for _ in 0..<2 * runs.count { try compactor.runPass(Self.everything) }
    let remaining = try deleted.filter {
      try GarbageSample(store.database, from: key($0.lowerBound), to: key($0.upperBound))
        .deletedRows > 0
    }
    #expect(remaining == [] && compactor.takeDueSpans(Self.everything).isEmpty)
  }

  @Test func rowsThatAViewKeptAreCompactedAgain() throws {
    let (store, surveyed) = try filled()
    var compactor = surveyed
    try store.write { $0.delete(key: key(0)) }
    var view = try store.makeView()
    try removeJunk(store, isDrop: false)
    try compactor.runPass(Self.everything)
    #expect(try compactor.takeDueSpans(Self.everything).isEmpty && view.all().count == 41)
    view = try store.makeView()
    try compactor.runPass(Self.everything)
    #expect(try compactor.fileBytes < 10_000 && view.all().count == 10)
    #expect(store.database.deleted.withLock { $0.take { _ in true } }.isEmpty)
  }

  @Test(arguments: [false, true])
  func aMassDeletionDoesNotWaitForTheCursor(hasView: Bool) throws {
    let store = try open()
    var compactor = RocksCompactor(store)
    try fill(store, 0..<20_000, bytes: 8)
    try store.write { for row in 0..<100 { $0.delete(key: key(row * 200)) } }
    try compactor.runPass(Self.everything)
    var view = hasView ? try store.makeView() : nil
    try store.write { for row in 5_000..<5_500 { $0.delete(key: key(row)) } }
    if view != nil { try compactor.runPass(Self.everything) }
    view = nil
    try compactor.runPass(Self.everything)
    #expect(try deletedRows(store) == 0)
  }

  @Test func everyDeletedKeyIsSampledWhileDeletionsContinue() throws {
    var unsampled = UnsampledKeys(key(0))
    var pending: Set<Int> = [0]
    for step in 0..<500 {
      // Later deletions hit only the lowest keys, and must not starve the others.
      let deleted = step < 300 ? Int(random.next() % 300) : 0
      unsampled.formUnion(UnsampledKeys(key(deleted)))
      pending.insert(deleted)
      let start = try #require(unsampled.next)
      let row = try #require((0...320).first { key($0) >= start })
      unsampled.remove(start..<key(row + 10))
      pending.subtract(row..<row + 10)
      #expect(pending.allSatisfy { unsampled.contains(key($0)) })
    }
    #expect(pending.isSubset(of: [0]))
  }

  @Test func aViewIsReleasedOnlyAfterAnIngestion() throws {
    let store = try open()
    var view: RocksView? = try store.makeView()
    #expect(try view?.get("a") == nil)
    store.gate.beginIngestion()
    view = nil
    #expect(store.property("rocksdb.num-snapshots") == 1)
    store.gate.endIngestion()
    #expect(store.property("rocksdb.num-snapshots") == 0)
  }

  @Test func aCancelledCompactionIsNotASuccess() throws {
    let (store, _) = try filled()
    store.cancelCompactions()
    #expect(throws: RocksError.compactionCancelled) { try store.compact(from: "a", to: "z") }
  }

  @Test func resettingTheSpaceEstimateLeavesNothingBehind() throws {
    let (store, compactor) = try filled()
    let before = compactor.fileBytes
    try store.makeLoader().resetSpaceEstimate()
    #expect(compactor.fileBytes == before && store.beginWrites())
  }

  @Test(arguments: [50, 100, 256, 639, 640, 8192] as [UInt64])
  func aCompactionFitsInHalfOfTheReserve(mebibytes: UInt64) throws {
    var options = RocksOptions()
    options.fitCompactions(in: mebibytes << 20)
    #expect(options.usualCompactionBytes <= Int(mebibytes << 20) / 2)
    #expect((options == RocksOptions()) == (mebibytes == 640))
    _ = try RocksStore(path: directory.path, options: options)
    let saved = try #require(RocksFiles.matching("OPTIONS-*", in: directory.path).max())
    let text = try String(contentsOfFile: saved, encoding: .utf8)
    let step = try #require(text.firstMatch(of: /\smax_compaction_bytes=(\d+)/))
    #expect(try #require(UInt64(step.1)) <= (mebibytes << 20) / 2)
  }

  @Test func aFullCompactionNeedsRoom() throws {
    let (_, compactor) = try filled()
    try compactor.requireRoom(freeBytes: compactor.fileBytes)
    let error = #expect(throws: StorageError.self) {
      try compactor.requireRoom(freeBytes: compactor.fileBytes / 2)
    }
    #expect(error?.description.contains("add disk space") == true)
  }

  @Test func memoryOnlyReadsReadNoFileAfterARestart() throws {
    do {
      let store = try open()
      try fill(store, 0..<2_000, bytes: 4 << 10)
      try store.compact(from: "a", to: "z")
    }
    let store = try open()
    func readCalls() throws -> Int {
      let text = try String(contentsOfFile: "/proc/thread-self/io", encoding: .utf8)
      let line = try #require(text.split(separator: "\n").first { $0.hasPrefix("syscr") })
      return try #require(Int(line.dropFirst("syscr: ".count)))
    }
    let first = try readCalls()
    let second = try readCalls()
    for row in stride(from: 0, to: 2_000, by: 7) {
      #expect(try store.get(key(row), tier: .memory) == .incomplete)
      #expect(try store.mayContain(from: key(row), to: key(row + 1), tier: .memory))
    }
    #expect(try readCalls() - second == second - first)
    let found = try store.get(key(7), tier: .all)
    #expect(try found != .absent && store.get(key(7), tier: .memory) == found)
  }

  @Test func anIngestionWaitsForTheWritesOfEveryWorker() throws {
    let gate = IngestionGate()
    let hasBegun = Locked(false)
    #expect(gate.beginWrites() && gate.beginWrites())
    gate.endWrites()
    Thread.detachNewThread {
      gate.beginIngestion()
      hasBegun.withLock { $0 = true }
    }
    while !gate.isIngesting { usleep(100) }
    usleep(20_000)
    #expect(!hasBegun.withLock { $0 })
    gate.endWrites()
    while !hasBegun.withLock({ $0 }) { usleep(100) }
  }

  @Test func noWritesBeginDuringAnIngestion() throws {
    let store = try open()
    store.gate.beginIngestion()
    #expect(!store.beginWrites())
    store.gate.endIngestion()
    #expect(store.beginWrites())
  }
}
