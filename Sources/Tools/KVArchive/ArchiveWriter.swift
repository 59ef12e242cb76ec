package import KVBackup
package import KVBase
package import KVState
internal import KVTLS

/// The destination of an archive's bytes.
package protocol ArchiveOutput: AnyObject {
  func write(_ bytes: [UInt8]) throws
  /// Makes the archive durable and visible.
  func commit() throws
  /// Removes an unfinished archive, as far as that is possible.
  func discard()
}

/// The content of an archive's chunks. It holds a whole backup, and can be written without seeking.
///
/// Each data file is `fileMarker`, its u32 number and its pages. A file that was started again
/// appears again, and its last copy counts. The end is `endMarker`, the manifest with a u32 length,
/// the u64 offset of each file's marker, and the u64 offset of `endMarker`. A marker cannot be
/// mistaken for the length of a page.
enum ArchiveFormat {
  static let fileMarker = UInt32.max - 1
  static let endMarker = UInt32.max
  static let maximumFiles = 2 << 16
}

/// Writes a backup as one archive. It only ever appends, so no chunk number is sealed twice.
package final class ArchiveWriter {
  private let output: any ArchiveOutput
  private let seal: ChunkSeal
  /// The content of the chunk that is not full yet.
  private var pending = ByteWriter()
  private var chunks = 0
  private var file = DataFileEncoder()
  /// The offset of each file's last copy, by its number.
  private var offsets: [Int: UInt64] = [:]

  package convenience init(to output: any ArchiveOutput, key: BackupKey?) {
    self.init(to: output, seal: ChunkSeal(key: key, salt: Crypto.randomBytes(32)))
  }

  init(to output: any ArchiveOutput, seal: ChunkSeal) {
    self.output = output
    self.seal = seal
  }

  private var offset: UInt64 { UInt64(chunks * ChunkSeal.contentBytes + pending.count) }

  package func startFile(_ partition: PartitionID, _ plane: Plane) throws {
    let number = BackupManifest.fileNumber(partition, plane)
    file = DataFileEncoder()
    offsets[number] = offset
    var marker = ByteWriter()
    marker.append(ArchiveFormat.fileMarker)
    marker.append(UInt32(number))
    try write(marker.take())
  }

  package func append(_ row: BackupPage.Row) throws {
    if let bytes = try file.append(row) { try write(bytes) }
  }

  package func finishFile() throws -> BackupManifest.FileSummary {
    if let bytes = file.flush() { try write(bytes) }
    return file.summary
  }

  package func finish(_ manifest: BackupManifest) throws {
    var end = ByteWriter()
    end.append(ArchiveFormat.endMarker)
    end.append(sized: manifest.encoded)
    for number in 0..<2 * manifest.partitions.count {
      guard let offset = offsets[number] else {
        preconditionFailure("file \(number) of \(manifest.partitions.count) partitions is missing")
      }
      end.append(offset)
    }
    end.append(offset)
    try write(end.take())
    try flush()
    try output.commit()
  }

  package func discard() { output.discard() }

  private func write(_ bytes: Bytes) throws {
    var rest = ByteReader(bytes)
    while !rest.isAtEnd {
      let room = ChunkSeal.contentBytes - pending.count
      pending.append(raw: try rest.read(count: min(room, rest.remaining)))
      if pending.count == ChunkSeal.contentBytes { try flush() }
    }
  }

  private func flush() throws {
    if chunks == 0 { try output.write(seal.header.array) }
    let sealed = seal.seal(pending.take(), number: chunks)
    chunks += 1
    try output.write(sealed)
  }
}
