internal import KVArchive
internal import KVBackupClient
internal import KVFiles

extension ArchiveWriter: BackupTarget {}

/// Writes an encrypted backup as the only file of a directory. It gets its name once it is durable.
final class DirectoryArchive: ArchiveOutput {
  static let fileName = "archive"
  private static let temporaryName = "archive.part"
  /// The file is synced and evicted after this many bytes, which bounds its use of the page cache.
  private static let syncBytes = 4 << 20

  private let directory: PosixDirectory
  private let file: PosixFile
  private var size = 0
  private var syncedSize = 0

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
