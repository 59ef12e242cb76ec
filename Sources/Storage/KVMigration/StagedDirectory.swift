internal import KVBase
internal import KVFiles
internal import KVLog

/// The files of a new log, kept in the old log's directory under a name prefix. They are thus on
/// the same file system as their final names, even if `log` is a link or a mount point.
final class StagedDirectory: SegmentDirectory {
  static let prefix = "migrated-"
  private let directory: PosixDirectory

  init(_ directory: PosixDirectory) { self.directory = directory }

  var path: String { directory.path }

  func list() throws(StorageError) -> [String] {
    try directory.list().filter { $0.hasPrefix(Self.prefix) }
      .map { String($0.dropFirst(Self.prefix.count)) }
  }

  func open(_ name: String) throws(StorageError) -> PosixFile {
    try directory.open(Self.prefix + name)
  }

  func create(_ name: String, size: Int) throws(StorageError) -> PosixFile {
    try directory.create(Self.prefix + name, size: size)
  }

  func rename(_ name: String, to newName: String) throws(StorageError) {
    try directory.rename(Self.prefix + name, to: Self.prefix + newName)
  }

  func remove(_ name: String) throws(StorageError) { try directory.remove(Self.prefix + name) }

  func sync() throws(StorageError) { try directory.sync() }

  func removeAll() throws(StorageError) { for name in try list() { try remove(name) } }
}
