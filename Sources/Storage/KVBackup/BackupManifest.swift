package import KVBase
package import KVCommand
package import KVState

/// Describes a backup. It is written last, so a directory without it is an incomplete backup.
///
/// Encoding: the magic bytes, u8 format version, u64 creation time, the cluster map, then for each
/// partition of the map its `GroupProgress` and its `APProgress` (each after a u32 length) and two
/// file summaries, then a u64 XXH3-64 of all preceding bytes.
package struct BackupManifest: Hashable, Sendable {
  /// The expected contents of a data file.
  package struct FileSummary: Hashable, Sendable {
    package var rows: UInt64 = 0
    package var bytes: UInt64 = 0
    /// The checksum of the file's last page, which covers all earlier pages.
    package var checksum: UInt64 = 0

    package init() {}
  }

  package struct Partition: Hashable, Sendable {
    /// The state of the Raft group. No record or saga has a version above its `recordVersion`.
    package var cp = GroupProgress()
    /// The merged state of the ap replicas: their highest stable time, timestamp and clock ceiling,
    /// and all of their purge points. The other fields are unused.
    package var ap = APProgress()
    package var cpFile = FileSummary()
    package var apFile = FileSummary()

    package init() {}

    package func file(_ plane: Plane) -> FileSummary { plane == .cp ? cpFile : apFile }
  }

  package static let fileName = "manifest"
  package static let maximumBytes = 64 << 20
  private static let magic: Bytes = "KVBACKUP"
  private static let formatVersion: UInt8 = 1

  /// The wall time of the cut, in milliseconds since 1970.
  package var createdMilliseconds: UInt64
  /// The source cluster's map. A restore takes its keyspaces, users, roles and partition count.
  package var map: ClusterMap
  package var partitions: [Partition]

  package init(createdMilliseconds: UInt64, map: ClusterMap) {
    self.createdMilliseconds = createdMilliseconds
    self.map = map
    partitions = Array(repeating: Partition(), count: map.partitions)
  }

  /// Identifies the backup, because it covers the checksums of all files.
  package var id: UInt64 { XXH3.hash(encoded) }

  package var totals: (rows: UInt64, bytes: UInt64) {
    let files = partitions.flatMap { [$0.cpFile, $0.apFile] }
    let rows: UInt64 = files.reduce(0) { $0 &+ $1.rows }
    return (rows, files.reduce(0) { $0 &+ $1.bytes })
  }

  package var encoded: Bytes {
    var writer = ByteWriter()
    var row = ByteWriter()
    writer.append(raw: Self.magic)
    writer.append(Self.formatVersion)
    writer.append(createdMilliseconds)
    map.encode(into: &row)
    writer.append(sized: row.take())
    for partition in partitions {
      GroupMetaFormat.encode(partition.cp, into: &row)
      writer.append(sized: row.take())
      APRowFormat.encode(partition.ap, into: &row)
      writer.append(sized: row.take())
      for file in [partition.cpFile, partition.apFile] {
        for number in [file.rows, file.bytes, file.checksum] { writer.append(number) }
      }
    }
    writer.append(writer.checksum(from: 0))
    return writer.take()
  }

  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    guard try reader.read(count: Self.magic.count) == Self.magic else {
      throw .invalid("manifest: it is not from a kvstore backup")
    }
    let end = bytes.count - 8
    let expected = bytes.load(UInt64.self, at: end)
    let found = XXH3.hash(bytes[0..<end])
    guard expected == found else { throw .checksum(expected: expected, found: found) }
    let format = try reader.read(UInt8.self)
    guard format == Self.formatVersion else {
      throw .unknownValue(what: "backup format version", value: UInt64(format))
    }
    let created = try reader.read(UInt64.self)
    var row = ByteReader(try Self.row(&reader))
    self.init(createdMilliseconds: created, map: try ClusterMap(from: &row))
    for at in partitions.indices {
      row = ByteReader(try Self.row(&reader))
      partitions[at].cp = try GroupMetaFormat.progress(from: &row)
      partitions[at].ap = try APRowFormat.progress(try Self.row(&reader))
      partitions[at].cpFile = try Self.summary(&reader)
      partitions[at].apFile = try Self.summary(&reader)
    }
    _ = try reader.read(UInt64.self)
    try reader.finish()
  }

  private static func row(_ reader: inout ByteReader) throws(WireError) -> Bytes {
    try reader.readSized(limit: maximumBytes, what: "manifest entry")
  }

  private static func summary(_ reader: inout ByteReader) throws(WireError) -> FileSummary {
    var file = FileSummary()
    file.rows = try reader.read(UInt64.self)
    file.bytes = try reader.read(UInt64.self)
    file.checksum = try reader.read(UInt64.self)
    return file
  }
}
