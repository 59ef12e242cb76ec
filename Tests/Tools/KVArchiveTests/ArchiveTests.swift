import GoldenBytes
import KVBackup
import KVBase
import KVState
import Testing

@testable import KVArchive

@Suite struct ArchiveTests: ArchiveSamples {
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
    let stored = Memory(try archive(key))
    let other = try archive(key, salt: 2)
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
