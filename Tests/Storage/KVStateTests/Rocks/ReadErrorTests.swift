import Foundation
import KVBase
import KVRocks
import KVState
import TestSupport
import Testing

/// A read that fails inside RocksDB must produce an error, never a result with missing rows.
@Suite final class ReadErrorTests {
  /// More files than RocksDB opens at startup.
  private static let files = 24
  private static let rowsPerFile = 20
  /// The rows of a file in the middle of the level.
  private static let middle = 12 * rowsPerFile..<13 * rowsPerFile

  private let temporary: TemporaryDirectory
  private var directory: URL { temporary.url }

  init() throws { temporary = try TemporaryDirectory() }

  private func key(_ row: Int) -> Bytes { Bytes("k\(1000 + row)") }

  /// The value identifies its row in a file. A file's rows span several blocks.
  private func value(_ row: Int) -> Bytes {
    Bytes("row \(row)." + String(repeating: "v", count: 1000))
  }

  private func open() throws -> RocksStore {
    var options = RocksOptions()
    options.compresses = false
    options.maximumOpenFiles = 20
    return try RocksStore(path: directory.path, options: options)
  }

  /// Returns a store whose last level has `files` files, with none of their rows in the cache.
  private func filledStore() throws -> RocksStore {
    do {
      let store = try open()
      for file in 0..<Self.files {
        let loader = store.makeLoader()
        for row in file * Self.rowsPerFile..<(file + 1) * Self.rowsPerFile {
          try loader.append(key: key(row), value: value(row))
        }
        try loader.ingest()
      }
    }
    return try open()
  }

  private func locate(_ row: Int) throws -> (file: URL, offset: Int) {
    let files = try FileManager.default.contentsOfDirectory(
      at: directory, includingPropertiesForKeys: nil)
    let places = try files.filter { $0.pathExtension == "sst" }.compactMap { file in
      try Data(contentsOf: file).range(of: Data(value(row).array)).map { (file, $0.lowerBound) }
    }
    return try #require(places.first)
  }

  private func flipBit(inRow row: Int) throws {
    let (file, offset) = try locate(row)
    let handle = try FileHandle(forWritingTo: file)
    try handle.seek(toOffset: UInt64(offset))
    try handle.write(contentsOf: [value(row)[0] ^ 1])
    try handle.close()
  }

  private func expectScanToFail(_ store: RocksStore, descending: Bool, with text: String) {
    for isShort in [false, true] {
      let error = #expect(throws: StorageError.self) {
        let view = try isShort ? store.makeView(forScansOf: 3) : store.makeView()
        try view.scan(from: isShort ? "0" : "", to: "z", descending: descending) { _, _ in true }
      }
      #expect(error?.description.contains(text) != false, "\(String(describing: error))")
    }
  }

  @Test(arguments: [false, true], [false, true])
  func aScanFailsWhenItEntersADamagedFile(descending: Bool, hasTombstone: Bool) throws {
    let store = try filledStore()
    if hasTombstone { try store.write { $0.deleteRange(from: "a", to: "b") } }
    try flipBit(inRow: descending ? Self.middle.upperBound - 1 : Self.middle.lowerBound)
    expectScanToFail(store, descending: descending, with: "Corruption")
  }

  /// Seeking to each next key would not help here, because the seek lands on the deleted key and
  /// then steps into the damaged file.
  @Test(arguments: [false, true])
  func aScanFailsIfTheKeyBeforeADamagedFileIsDeleted(descending: Bool) throws {
    let store = try filledStore()
    try store.write {
      $0.delete(key: key(descending ? Self.middle.upperBound : Self.middle.lowerBound - 1))
    }
    try flipBit(inRow: descending ? Self.middle.upperBound - 1 : Self.middle.lowerBound)
    expectScanToFail(store, descending: descending, with: "Corruption")
  }

  @Test(arguments: [false, true])
  func aScanFailsAtDamageUnderARangeTombstoneOfTheSameLevel(descending: Bool) throws {
    let store = try filledStore()
    // The view keeps the compaction from dropping the deleted rows. Before RocksDB 9.10, that works
    // only if its sequence number is not 0, which takes a write.
    try store.put("a", "1")
    let view = try store.makeView()
    try store.write { $0.deleteRange(from: key(100), to: key(300)) }
    try store.compact(from: "a", to: "z")
    try flipBit(inRow: 200)
    withExtendedLifetime(view) {
      expectScanToFail(store, descending: descending, with: "Corruption")
    }
  }

  @Test(arguments: [false, true])
  func aScanFailsAtAFileThatCannotBeOpened(descending: Bool) throws {
    let store = try filledStore()
    let file = try locate(Self.middle.lowerBound).file
    let hidden = file.appendingPathExtension("hidden")
    try FileManager.default.moveItem(at: file, to: hidden)
    expectScanToFail(store, descending: descending, with: "IO error")
    try FileManager.default.moveItem(at: hidden, to: file)
    #expect(try store.makeView().all(descending: descending).count == Self.files * Self.rowsPerFile)
  }

  /// RocksDB tries the extension "ldb" if a file is missing. The scan thus sees a failed system
  /// call, and has to decide the remaining rows with point reads.
  @Test(arguments: [false, true], [false, true])
  func aScanHidesExactlyTheDeletedRanges(descending: Bool, afterFailedCall: Bool) throws {
    let store = try filledStore()
    try store.write {
      $0.deleteRange(from: key(10), to: key(50))
      $0.deleteRange(from: key(400), to: key(450))
      for row in [30, 420] { $0.put(key: key(row), header: Bytes(), value: value(row)) }
    }
    if afterFailedCall {
      let file = try locate(Self.middle.lowerBound).file
      try FileManager.default.moveItem(
        at: file, to: file.deletingPathExtension().appendingPathExtension("ldb"))
    }
    let rows = [0..<10, 30..<31, 50..<400, 420..<421, 450..<Self.files * Self.rowsPerFile].joined()
    let pairs = rows.map { Pair(key($0), value($0)) }
    #expect(
      try store.makeView().all(descending: descending) == (descending ? pairs.reversed() : pairs))
  }

  /// Returns a store whose only live row, row 1, is in an uncached level 0 file. Skipping the
  /// cached row 0 in the last level, which is under a range tombstone, makes RocksDB seek again.
  private func storeThatSeeksAgain() throws -> RocksStore {
    let store = try open()
    let loader = store.makeLoader()
    try loader.append(key: key(0), value: value(0))
    try loader.ingest()
    #expect(try store.get(key(0), tier: .all) == .value(value(0)))
    try store.put(key(1), value(1))
    try store.flush()
    try store.write { $0.deleteRange(from: key(0), to: key(1)) }
    return store
  }

  @Test func aRangeTombstoneDoesNotHideAnUncachedRowFromMayContain() throws {
    #expect(try storeThatSeeksAgain().mayContain(from: "a", to: "z", tier: .memory))
  }

  @Test func aRangeTombstoneDoesNotHideDamageInAHigherLevel() throws {
    let store = try storeThatSeeksAgain()
    try flipBit(inRow: 1)
    #expect(throws: StorageError.self) { try store.mayContain(from: "a", to: "z", tier: .all) }
    expectScanToFail(store, descending: false, with: "Corruption")
  }

  /// Closes a store after a flush. Returns its MANIFEST and the offset of the flush's record.
  private func manifestAfterAFlush() throws -> (file: URL, bytes: Data, record: Int) {
    do {
      let store = try open()
      try store.put(key(0), value(0))
      try store.flush()
    }
    let current = try Data(contentsOf: directory.appendingPathComponent("CURRENT"))
    let file = directory.appendingPathComponent(String(decoding: current.dropLast(), as: UTF8.self))
    let bytes = try Data(contentsOf: file)
    let records = sequence(first: 0) { at -> Int? in
      let next = at + 7 + Int(bytes[at + 4]) + 256 * Int(bytes[at + 5])
      return next < bytes.count ? next : nil
    }
    // Only the record of a new file contains a key.
    let inRecord = try #require(bytes.range(of: Data(key(0).array))).lowerBound
    return (file, bytes, try #require(records.filter { $0 < inRecord }.last))
  }

  @Test func everyFlippedBitInTheHeaderOfAManifestRecordFailsTheOpen() throws {
    let (file, bytes, record) = try manifestAfterAFlush()
    for bit in 0..<7 * 8 {
      var damaged = bytes
      damaged[record + bit / 8] ^= 1 << (bit % 8)
      try damaged.write(to: file)
      try #require(throws: StorageError.self, "bit \(bit)") { _ = try open() }
    }
    try bytes.write(to: file)
    #expect(try open().get(key(0), tier: .all) == .value(value(0)))
  }

  @Test(arguments: [3, 7, 20])
  func aTornManifestRecordIsNotDamage(writtenBytes: Int) throws {
    let (file, bytes, record) = try manifestAfterAFlush()
    try bytes.prefix(record + writtenBytes).write(to: file)
    #expect(try open().get(key(0), tier: .all) == .absent)
  }

  @Test func mayContainIsFalseForARangeWithoutRows() throws {
    let store = try filledStore()
    #expect(try !store.mayContain(from: "l", to: "z", tier: .memory))
    #expect(try !store.mayContain(from: "k1000a", to: "k1001", tier: .all))
  }
}
