import KVBackup
import KVBase
import KVCommand
import KVState

@testable import KVArchive

final class Memory: ArchiveOutput, StoredArchive {
  let name = "memory"
  let bytes: Locked<[UInt8]>

  init(_ bytes: [UInt8] = []) { self.bytes = Locked(bytes) }

  var size: Int { bytes.withLock { $0.count } }
  func read(_ range: Range<Int>) -> [UInt8] { bytes.withLock { Array($0[range]) } }
  func write(_ more: [UInt8]) { bytes.withLock { $0 += more } }
  func commit() {}
  func discard() {}
}

/// Writes and reads small archives in memory.
protocol ArchiveSamples {}

extension ArchiveSamples {
  static var map: ClusterMap {
    ClusterMap(
      forming: 7, members: [MemberRecord(node: NodeID(1), directoryID: 3, address: "a:1")],
      replicaSets: Array(
        repeating: ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))]), count: 2),
      defaultMode: .cp)
  }
  static var partition: PartitionID { PartitionID(0) }

  func key(_ isEncrypted: Bool, _ last: String = "f") throws -> BackupKey? {
    isEncrypted ? try BackupKey("0123456789abcdef0123456789abcde" + last, path: "key") : nil
  }

  func row(_ valueBytes: Int) -> BackupPage.Row {
    BackupPage.Row(
      keyspace: .default, key: "k", value: Bytes([UInt8](repeating: 65, count: valueBytes)))
  }

  /// Writes one cp row, after a finished and an unfinished copy with the `abandoned` rows.
  func archive(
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

  func rows(_ reader: ArchiveReader, _ plane: Plane = .cp) throws -> [BackupPage.Row] {
    let next = try reader.pages(of: Self.partition, plane)
    var rows: [BackupPage.Row] = []
    while let page = try next() { rows += page.rows }
    return rows
  }

  /// Returns the verdicts of the sequential reader and of the reader by ranges.
  func verdicts(_ bytes: [UInt8], _ key: BackupKey?) -> [Bool] {
    let stored = Memory(bytes)
    let manifest = try? stored.stream.verify(key: key) { _, _ in }
    return [manifest != nil, (try? rows(ArchiveReader(stored, key: key))) != nil]
  }
}
