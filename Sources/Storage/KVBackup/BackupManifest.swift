package import KVBase
package import KVCommand
package import KVState

/// Describes a backup. It is written last, so a directory without it is an incomplete backup.
///
/// Encoding: the magic bytes, u8 format version, u64 creation time, the cluster map, then for each
/// partition of the map its `GroupProgress` and its `APProgress` (each after a u32 length) and two
/// file summaries, then a u64 XXH3-64 of all preceding bytes. Only an increment has format 2, which
/// adds these fields before the checksum: the base's u64 ID, its name after a u16 length, and the
/// summaries of the full files.
package struct BackupManifest: Hashable, Sendable {
  /// The expected contents of a data file.
  package struct FileSummary: Hashable, Sendable {
    package var rows: UInt64 = 0
    package var bytes: UInt64 = 0
    /// The checksum of the file's last page, which covers all earlier pages.
    package var checksum: UInt64 = 0

    package init() {}

    fileprivate init(from reader: inout ByteReader) throws(WireError) {
      rows = try reader.read()
      bytes = try reader.read()
      checksum = try reader.read()
    }

    fileprivate func encode(into writer: inout ByteWriter) {
      for number in [rows, bytes, checksum] { writer.append(number) }
    }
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

  /// The backup against which an increment stores its changes. See
  /// Sources/Client/KVBackupClient/Increments/README.md.
  package struct Base: Hashable, Sendable {
    private static let nameBytes: Int = 1024

    package let id: UInt64
    /// The last component of the base's path.
    package let name: String
    /// The cp and the ap file of each partition, as a full backup would have written them.
    fileprivate var fullFiles: [FileSummary] = []

    /// Returns `nil` unless the name stays inside the folder in which a reader looks for it.
    package init?(id: UInt64, name: String) {
      guard !["", ".", ".."].contains(name), name.utf8.count <= Self.nameBytes,
        !name.utf8.contains(where: { $0 == UInt8(ascii: "/") || $0 == 0 })
      else { return nil }
      self.id = id
      self.name = name
    }

    fileprivate init(from reader: inout ByteReader, files: Int) throws(WireError) {
      let id: UInt64 = try reader.read()
      let name: Bytes = try reader.readShort(limit: Self.nameBytes, what: "name of the base")
      guard let text = String(validating: name.array, as: UTF8.self),
        let base = Base(id: id, name: text)
      else { throw .invalid("name of the base") }
      self = base
      for _ in 0..<files { fullFiles.append(try FileSummary(from: &reader)) }
    }
  }

  package static let fileName = "manifest"
  package static let maximumBytes = 64 << 20
  private static let magic: Bytes = "KVBACKUP"
  private static let fullFormat: UInt8 = 1
  private static let incrementFormat: UInt8 = 2

  /// The wall time of the cut, in milliseconds since 1970.
  package var createdMilliseconds: UInt64
  /// The source cluster's map. A restore takes its keyspaces, users, roles and partition count.
  package var map: ClusterMap
  /// Their summaries describe the stored files, which in an increment have only the changes.
  package var partitions: [Partition]
  /// `nil` for a full backup.
  package private(set) var base: Base?

  package init(createdMilliseconds: UInt64, map: ClusterMap) {
    self.createdMilliseconds = createdMilliseconds
    self.map = map
    partitions = Array(repeating: Partition(), count: map.partitions)
  }

  /// Identifies the backup, because it covers the checksums of all files.
  package var id: UInt64 { XXH3.hash(encoded) }

  /// Returns the position of a file in `files`.
  package static func fileNumber(_ partition: PartitionID, _ plane: Plane) -> Int {
    2 * Int(partition.rawValue) + (plane == .cp ? 0 : 1)
  }

  /// The cp and the ap file of each partition.
  package private(set) var files: [FileSummary] {
    get { partitions.flatMap { [$0.cpFile, $0.apFile] } }
    set {
      for at in partitions.indices {
        partitions[at].cpFile = newValue[2 * at]
        partitions[at].apFile = newValue[2 * at + 1]
      }
    }
  }

  /// Turns the manifest of a full backup into that of an increment with the given files.
  package func increment(over base: Base, storing stored: [FileSummary]) -> BackupManifest {
    var increment: BackupManifest = self
    increment.base = base
    increment.base?.fullFiles = files
    increment.files = stored
    return increment
  }

  /// The manifest that a full backup of the same cut has.
  package var full: BackupManifest {
    var full: BackupManifest = self
    if let base: Base = full.base.take() { full.files = base.fullFiles }
    return full
  }

  package var totals: (rows: UInt64, bytes: UInt64) {
    let rows: UInt64 = files.reduce(0) { $0 &+ $1.rows }
    return (rows, files.reduce(0) { $0 &+ $1.bytes })
  }

  package var encoded: Bytes {
    var writer = ByteWriter()
    var row = ByteWriter()
    writer.append(raw: Self.magic)
    writer.append(base == nil ? Self.fullFormat : Self.incrementFormat)
    writer.append(createdMilliseconds)
    map.encode(into: &row)
    writer.append(sized: row.take())
    for partition in partitions {
      GroupMetaFormat.encode(partition.cp, into: &row)
      writer.append(sized: row.take())
      APRowFormat.encode(partition.ap, into: &row)
      writer.append(sized: row.take())
      for file in [partition.cpFile, partition.apFile] { file.encode(into: &writer) }
    }
    if let base {
      writer.append(base.id)
      writer.append(short: Bytes(base.name))
      for file in base.fullFiles { file.encode(into: &writer) }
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
    guard format == Self.fullFormat || format == Self.incrementFormat else {
      throw .unknownValue(what: "backup format version", value: UInt64(format))
    }
    let created = try reader.read(UInt64.self)
    var row = ByteReader(try Self.row(&reader))
    self.init(createdMilliseconds: created, map: try ClusterMap(from: &row))
    for at in partitions.indices {
      row = ByteReader(try Self.row(&reader))
      partitions[at].cp = try GroupMetaFormat.progress(from: &row)
      partitions[at].ap = try APRowFormat.progress(try Self.row(&reader))
      partitions[at].cpFile = try FileSummary(from: &reader)
      partitions[at].apFile = try FileSummary(from: &reader)
    }
    if format == Self.incrementFormat {
      base = try Base(from: &reader, files: 2 * partitions.count)
    }
    _ = try reader.read(UInt64.self)
    try reader.finish()
  }

  private static func row(_ reader: inout ByteReader) throws(WireError) -> Bytes {
    try reader.readSized(limit: maximumBytes, what: "manifest entry")
  }
}
