internal import KVArchive
internal import KVBackup
internal import KVBase
internal import KVFiles
internal import KVState

/// Receives the data files of a backup, one at a time, and then its manifest.
protocol BackupTarget: AnyObject {
  /// Replaces any earlier copy of the file, whether or not that was finished.
  func startFile(_ partition: PartitionID, _ plane: Plane) throws
  func append(_ row: BackupPage.Row) throws
  func finishFile() throws -> BackupManifest.FileSummary
  func finish(_ manifest: BackupManifest) throws
  /// Removes the data of a failed backup, as far as that is possible.
  func discard()
}

extension ArchiveWriter: BackupTarget {}

/// Writes an unencrypted backup as separate files. They are evicted from the page cache, so that
/// they do not displace a local node's data.
final class DirectoryTarget: BackupTarget {
  private let directory: PosixDirectory
  private var file: BackupFileWriter<PosixDirectory>?

  init(_ directory: PosixDirectory) { self.directory = directory }

  func startFile(_ partition: PartitionID, _ plane: Plane) throws {
    file = try BackupFileWriter(partition, plane, in: directory) { $0.evictFromCache() }
  }

  func append(_ row: BackupPage.Row) throws { try file?.append(row) }

  func finishFile() throws -> BackupManifest.FileSummary {
    guard let summary = try file?.finish() else { preconditionFailure("no file was started") }
    return summary
  }

  func finish(_ manifest: BackupManifest) throws { try manifest.write(in: directory) }
  func discard() { try? BackupManifest.discard(in: directory) }
}

/// Writes an encrypted backup as the only file of a directory. It gets its name once it is durable.
final class DirectoryArchive: ArchiveOutput {
  static let fileName = "archive"
  private static let temporaryName = "archive.part"
  /// The file is synced and evicted after this many bytes, which bounds its use of the page cache.
  private static let syncBytes = 4 << 20

  private let directory: PosixDirectory
  private let file: PosixFile
  private var (size, syncedSize) = (0, 0)

  init(_ directory: PosixDirectory) throws {
    self.directory = directory
    file = try directory.create(Self.temporaryName, size: 0)
  }

  func write(_ bytes: [UInt8]) throws {
    try file.write(bytes, at: size)
    size += bytes.count
    guard size - syncedSize >= Self.syncBytes else { return }
    try file.sync()
    file.evictFromCache()
    syncedSize = size
  }

  func commit() throws {
    try file.sync()
    try directory.rename(Self.temporaryName, to: Self.fileName)
    try directory.sync()
  }

  func discard() {
    for name in [Self.fileName, Self.temporaryName] { try? directory.remove(name) }
  }
}
