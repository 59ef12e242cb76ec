import GoldenBytes
import KVBackup
import KVBase
import KVCommand
import KVState
import Testing

@testable import KVArchive

@Suite struct ArchiveTests {
  private final class Memory: ArchiveOutput, StoredArchive {
    let name = "memory"
    let bytes: Locked<[UInt8]>

    init(_ bytes: [UInt8] = []) { self.bytes = Locked(bytes) }

    var size: Int { bytes.withLock { $0.count } }
    func read(_ range: Range<Int>) -> [UInt8] { bytes.withLock { Array($0[range]) } }
    func write(_ more: [UInt8]) { bytes.withLock { $0 += more } }
    func commit() {}
    func discard() {}
  }

  private static let map = ClusterMap(
    forming: 7, members: [MemberRecord(node: NodeID(1), directoryID: 3, address: "a:1")],
    replicaSets: Array(
      repeating: ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))]), count: 2),
    defaultMode: .cp)
  private static let partition = PartitionID(0)

  private func key(_ isEncrypted: Bool, _ last: String = "f") throws -> BackupKey? {
    isEncrypted ? try BackupKey("0123456789abcdef0123456789abcde" + last, path: "key") : nil
  }

  private func row(_ valueBytes: Int) -> BackupPage.Row {
    BackupPage.Row(
      keyspace: .default, key: "k", value: Bytes([UInt8](repeating: 65, count: valueBytes)))
  }

  /// Writes one cp row, after a finished and an unfinished copy with the `abandoned` rows.
  private func archive(
    _ key: BackupKey?, valueBytes: Int = 2, salt: UInt8 = 1, abandoned: [BackupPage.Row] = []
  ) throws -> [UInt8] {
    let output = Memory()
    let seal = ChunkSeal(key: key, salt: Bytes([UInt8](repeating: salt, count: 32)))
    let writer = ArchiveWriter(to: output, seal: seal)
    for isFinished in abandoned.isEmpty ? [] : [true, false] {
      try writer.startFile(Self.partition, .cp)
      for row in abandoned { try writer.append(row) }
      if isFinished { _ = try writer.finishFile() }
    }
    var manifest = BackupManifest(createdMilliseconds: 1000, map: Self.map)
    try writer.startFile(Self.partition, .cp)
    try writer.append(row(valueBytes))
    manifest.partitions[0].cpFile = try writer.finishFile()
    try writer.startFile(Self.partition, .ap)
    manifest.partitions[0].apFile = try writer.finishFile()
    try writer.finish(manifest)
    return output.bytes.withLock { $0 }
  }

  private func rows(_ reader: ArchiveReader, _ plane: Plane = .cp) throws -> [BackupPage.Row] {
    let next = try reader.pages(of: Self.partition, plane)
    var rows: [BackupPage.Row] = []
    while let page = try next() { rows += page.rows }
    return rows
  }

  /// Returns the verdicts of the sequential reader and of the reader by ranges.
  private func verdicts(_ bytes: [UInt8], _ key: BackupKey?) -> [Bool] {
    let stored = Memory(bytes)
    let manifest = try? stored.stream.verify(key: key) { _, _ in }
    return [manifest != nil, (try? rows(ArchiveReader(stored, key: key))) != nil]
  }

  @Test(arguments: [false, true])
  func theLastCopyOfAFileIsReadBack(isEncrypted: Bool) throws {
    let key = try key(isEncrypted)
    let large = row(BackupPage.targetBytes)
    let bytes = try archive(key, valueBytes: 100_000, abandoned: [large, large])
    #expect(verdicts(bytes, key) == [true, true])
    let reader = try ArchiveReader(Memory(bytes), key: key)
    #expect(try rows(reader, .ap).isEmpty)
    let isEqual = try [rows(reader), rows(reader)] == [[row(100_000)], [row(100_000)]]
    #expect(isEqual)
    #expect(bytes[200..<300].allSatisfy { $0 == 65 } == !isEncrypted)
  }

  @Test(arguments: [false, true], -1...9)
  func theContentCanEndAnywhereNearTheEndOfAChunk(isEncrypted: Bool, excess: Int) throws {
    let key = try key(isEncrypted)
    let rest = try archive(key, valueBytes: 0).count - ChunkSeal.headerBytes - ChunkSeal.tagBytes
    let bytes = try archive(key, valueBytes: ChunkSeal.contentBytes - rest + excess)
    #expect(verdicts(bytes, key) == [true, true])
    #expect(verdicts(bytes.dropLast(ChunkSeal.tagBytes), key) == [false, false])
  }

  @Test(arguments: [false, true])
  func everyTruncationFlippedBitAndExtensionIsRefused(isEncrypted: Bool) throws {
    let key = try key(isEncrypted)
    let intact = try archive(key)
    #expect(verdicts(intact, key) == [true, true])
    #expect(verdicts(intact + [0], key) == [false, false])
    for at in intact.indices {
      var flipped = intact
      flipped[at] ^= 1 << (at % 8)
      #expect(verdicts(flipped, key) == [false, false], "flip at \(at)")
      #expect(verdicts(Array(intact[..<at]), key) == [false, false], "cut at \(at)")
    }
  }

  /// The exchanged chunks have equal content, so only their seals can reveal the change.
  @Test(arguments: [false, true])
  func aChunkIsValidOnlyAtItsPositionInItsArchive(isEncrypted: Bool) throws {
    let key = try key(isEncrypted)
    let intact = try archive(key, valueBytes: 300_000)
    let other = try archive(key, valueBytes: 300_000, salt: 2)
    let start = ChunkSeal.headerBytes + ChunkSeal.sealedBytes
    let second = start..<start + ChunkSeal.sealedBytes
    let third = second.upperBound..<second.upperBound + ChunkSeal.sealedBytes
    for replacement in [intact[third], other[second]] {
      let hasEqualBytes = replacement.prefix(100) == intact[second].prefix(100)
      #expect(hasEqualBytes == !isEncrypted)
      var changed = intact
      changed.replaceSubrange(second, with: replacement)
      #expect(verdicts(changed, key) == [false, false])
    }
  }

  @Test(arguments: [false, true])
  func anArchiveThatReplacesAnotherIsRefused(isEncrypted: Bool) throws {
    let key = try key(isEncrypted)
    let (stored, other) = (Memory(try archive(key)), try archive(key, salt: 2))
    let reader = try ArchiveReader(stored, key: key)
    #expect(try rows(reader).count == 1)
    stored.bytes.withLock { $0 = other }
    #expect(throws: StorageError.self) { try rows(reader) }
  }

  /// Equal headers would mean equal derived keys, and therefore reused nonces.
  @Test func eachArchiveHasItsOwnHeader() throws {
    func header() throws -> [UInt8] {
      let output = Memory()
      let writer = ArchiveWriter(to: output, key: try key(true))
      try writer.startFile(Self.partition, .cp)
      try writer.append(row(ChunkSeal.contentBytes))
      _ = try writer.finishFile()
      return output.read(0..<ChunkSeal.headerBytes)
    }
    #expect(try header() != header())
  }

  @Test func aKeyThatDoesNotMatchIsNamedAsTheReason() throws {
    let cases = try [
      (key(true), key(true, "0"), "wrong encryption key"), (key(true), nil, "is encrypted"),
      (nil, key(true), "is not encrypted"),
    ]
    for (written, given, reason) in cases {
      let stored = Memory(try archive(written))
      let error = #expect(throws: StorageError.self) { try ArchiveReader(stored, key: given) }
      #expect(error?.description.contains(reason) == true)
    }
  }

  @Test func archivesHaveTheirGoldenBytes() throws {
    let samples = try [("plain", archive(nil)), ("encrypted", archive(key(true)))]
    let problems = try GoldenBytes.problems(
      "archive", version: 1, samples.map { ($0, Bytes($1).hexadecimal) })
    #expect(problems.isEmpty, "\(problems)")
  }
}
