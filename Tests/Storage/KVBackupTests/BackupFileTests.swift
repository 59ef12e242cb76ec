import GoldenBytes
import KVBackup
import KVBase
import KVCommand
import KVState
import Testing

@testable import KVLog

@Suite struct BackupFileTests {
  private typealias Rows = [BackupPage.Row]

  private static let map = ClusterMap(
    forming: 7, members: [MemberRecord(node: NodeID(1), directoryID: 3, address: "a:1")],
    replicaSets: Array(
      repeating: ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))]), count: 3),
    defaultMode: .cp)
  private static let files: [(PartitionID, Plane)] = [
    (PartitionID(0), .cp), (PartitionID(0), .ap), (PartitionID(1), .cp), (PartitionID(1), .ap),
  ]

  /// The first three files have equal sizes and different contents. The last one is empty.
  private static func rows(ofFile file: Int, valueBytes: Int) -> Rows {
    (0..<(file == 3 ? 0 : 3)).map {
      BackupPage.Row(
        keyspace: .default, key: Bytes([UInt8($0) + 97]),
        value: Bytes([UInt8](repeating: UInt8(file), count: valueBytes)))
    }
  }

  @discardableResult
  private func write(into directory: MemoryDirectory, valueBytes: Int = 2) throws -> BackupManifest
  {
    var manifest = BackupManifest(createdMilliseconds: 1000, map: Self.map)
    manifest.partitions[0].cp.index = LogIndex(9)
    manifest.partitions[1].ap.stable = HybridTime(5)
    for (at, (partition, plane)) in Self.files.enumerated() {
      var writer = try BackupFileWriter(partition, plane, in: directory)
      for row in Self.rows(ofFile: at, valueBytes: valueBytes) { try writer.append(row) }
      let summary = try writer.finish()
      if plane == .cp {
        manifest.partitions[at / 2].cpFile = summary
      } else {
        manifest.partitions[at / 2].apFile = summary
      }
    }
    try manifest.write(in: directory)
    return manifest
  }

  private func contents(valueBytes: Int = 2) throws -> [String: [UInt8]] {
    let directory = MemoryDirectory()
    try write(into: directory, valueBytes: valueBytes)
    return try directory.contents()
  }

  private func isAccepted(_ files: [String: [UInt8]]) -> Bool {
    let directory = MemoryDirectory(files: files)
    return (try? BackupManifest(in: directory).verify(in: directory) { _ in }) != nil
  }

  @Test func aSlowClockStillLeavesRoomForLaterVersions() {
    let manifest = BackupManifest(createdMilliseconds: 1000, map: Self.map)
    let step = manifest.startStep(highestVersion: 900_000, wallMilliseconds: 500)
    #expect(step == .start(backup: manifest.id, versionBase: 1_400_000))
  }

  @Test func aLargeFileIsSyncedWhileItIsWritten() throws {
    let directory = MemoryDirectory()
    var writer = try BackupFileWriter(PartitionID(0), .cp, in: directory)
    directory.inject(.failedSync)
    let row = Self.rows(ofFile: 0, valueBytes: 1 << 20)[0]
    #expect(throws: StorageError.self) { for _ in 0..<16 { try writer.append(row) } }
  }

  @Test(arguments: [2, BackupPage.targetBytes / 2 - 20, BackupPage.targetBytes + 1])
  func rowsAndManifestAreReadBack(valueBytes: Int) throws {
    let directory = MemoryDirectory()
    let manifest = try write(into: directory, valueBytes: valueBytes)
    #expect(try BackupManifest(in: directory) == manifest)
    for (at, (partition, plane)) in Self.files.enumerated() {
      var reader = try BackupFileReader(partition, plane, of: manifest, in: directory)
      var rows: Rows = []
      while let page = try reader.next() { rows += page.rows }
      let isEqual = rows == Self.rows(ofFile: at, valueBytes: valueBytes)
      #expect(isEqual)
    }
  }

  @Test func everyFileHasItsGoldenBytes() throws {
    let samples = try contents().filter { !$0.value.isEmpty }.sorted { $0.key < $1.key }
    let problems = try GoldenBytes.problems(
      "backup", version: 1, samples.map { ($0.key, Bytes($0.value).hexadecimal) })
    #expect(problems.isEmpty, "\(problems)")
  }

  @Test func everyTruncationFlippedByteExtensionAndMissingFileIsRefused() throws {
    let intact = try contents()
    #expect(isAccepted(intact))
    for (name, bytes) in intact {
      var variants: [[UInt8]?] = [nil, bytes + [0]]
      for at in bytes.indices {
        variants.append(Array(bytes[..<at]))
        for mask: UInt8 in [1, 0x80] {
          var flipped = bytes
          flipped[at] ^= mask
          variants.append(flipped)
        }
      }
      for variant in variants {
        var files = intact
        files[name] = variant
        #expect(!isAccepted(files), "\(name)")
      }
    }
  }

  @Test(arguments: ["partition-0000.ap", "partition-0001.cp"])
  func swappedFilesAreRefused(other: String) throws {
    var files = try contents()
    (files["partition-0000.cp"], files[other]) = (files[other], files["partition-0000.cp"])
    #expect(!isAccepted(files))
  }

  @Test func swappedPagesAreRefused() throws {
    var files = try contents(valueBytes: BackupPage.targetBytes)
    let bytes = try #require(files["partition-0000.cp"])
    let size = bytes.count / 3
    files["partition-0000.cp"] = Array(
      bytes[size..<2 * size] + bytes[..<size] + bytes[(2 * size)...])
    #expect(!isAccepted(files))
  }

  @Test func afterACrashThereIsNoManifestOrACompleteBackup() throws {
    var random = SeededRandom(seed: 1)
    for operations in 0... {
      let directory = MemoryDirectory()
      directory.inject(.powerCut(afterOperations: operations))
      let isComplete = (try? write(into: directory)) != nil
      for survival in [MemorySurvival.nothing, .prefix, .sectors, .everything] {
        let files = try directory.afterPowerLoss(survival, &random).contents()
        #expect(isAccepted(files) == (files[BackupManifest.fileName] != nil))
        #expect(isAccepted(files) || !isComplete)
      }
      if isComplete { break }
    }
  }

  @Test func aRowThatNoFrameCanCarryIsRefused() throws {
    #expect(throws: StorageError.self) {
      try write(into: MemoryDirectory(), valueBytes: BackupPage.rowValueBytes + 1)
    }
  }

  @Test func discardingRemovesOnlyTheFilesOfTheBackup() throws {
    let directory = MemoryDirectory(files: ["notes": [1]])
    try write(into: directory)
    try BackupManifest.discard(in: directory)
    #expect(try directory.list() == ["notes"])
  }
}
