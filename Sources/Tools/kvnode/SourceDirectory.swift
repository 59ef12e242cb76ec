import Glibc
import KVBase
import KVDriver
import KVFiles
import KVLog
import KVNodeContract
import KVRecovery
import KVRocks
import KVState

/// A survivor's data directory. It is only read: opening a log or a state store writes to it, so
/// recovery works on a copy.
final class SourceDirectory {
  private static let smallFiles = ["history", "committed"]
  private static let chunkBytes = 1 << 20

  private let path: String
  private let identity: Identity
  private let lock: Int32

  /// Keeps nodes from starting on the directory for the lifetime of this object.
  init(_ path: String) throws(StorageError) {
    guard let bytes = try Files.read(path + "/identity", limit: 4096) else {
      throw .foreign("\(path) is not a kvnode data directory: it has no identity file")
    }
    self.path = path
    identity = try IdentityFormat.decode(bytes, file: path + "/identity")
    // `Files.lock` would create the file, and needs write access.
    lock = unsafe open(path + "/LOCK", O_RDONLY | O_CLOEXEC)
    guard lock >= 0 || errno == ENOENT else { throw Self.failure("cannot open \(path)/LOCK") }
    guard lock < 0 || flock(lock, LOCK_SH | LOCK_NB) == 0 else {
      throw .foreign("\(path) is in use by a running kvnode: \(DirectoryAdvice.inUse)")
    }
  }

  deinit { if lock >= 0 { Files.unlock(lock) } }

  /// The files that recovery needs, relative to the directory.
  private func files() throws(StorageError) -> [(name: String, status: stat)] {
    var names = Self.smallFiles
    for folder in ["log", "state"] {
      names += try Files.names(in: "\(path)/\(folder)").map { "\(folder)/\($0)" }
    }
    var files: [(name: String, status: stat)] = []
    for name in names {
      var status = stat()
      if unsafe stat("\(path)/\(name)", &status) == 0 {
        if status.st_mode & S_IFMT == S_IFREG { files.append((name, status)) }
      } else if case let code = errno, code != ENOENT || !Self.smallFiles.contains(name) {
        // A copy without the last log segment could look like an intact, shorter log.
        throw Self.failure("cannot read \(path)/\(name)", code: code)
      }
    }
    return files
  }

  /// RocksDB never modifies a table file, so a hard link can replace its copy. Log segments are
  /// recycled and overwritten.
  private static func isImmutable(_ name: String) -> Bool { name.hasSuffix(".sst") }

  /// The space that `copy` needs on the file system `device`.
  func copiedBytes(onDevice device: UInt64) throws(StorageError) -> UInt64 {
    try files().filter { !Self.isImmutable($0.name) || UInt64($0.status.st_dev) != device }
      .reduce(0) { $0 + UInt64($1.status.st_size) }
  }

  /// Copies the directories into the folder `scratch`, and opens the copies.
  static func openCopies(
    of sources: [SourceDirectory], in scratch: String
  ) throws(StorageError) -> [Survivor<RocksStore, FileLog>] {
    try checkCluster(of: sources)
    return try sources.indices.map { at throws(StorageError) in
      do throws(StorageError) {
        return try sources[at].openCopy(at: "\(scratch)/\(at + 1)")
      } catch {
        throw .io("cannot read the survivor \(sources[at].path): \(error)")
      }
    }
  }

  private static func checkCluster(of sources: [SourceDirectory]) throws(StorageError) {
    for source in sources {
      guard source.identity.clusterID != 0 else {
        throw .foreign("\(source.path) is not the data directory of a cluster member")
      }
      guard source.identity.clusterID == sources[0].identity.clusterID else {
        throw .foreign("\(sources[0].path) and \(source.path) belong to different clusters")
      }
    }
  }

  private func openCopy(at path: String) throws(StorageError) -> Survivor<RocksStore, FileLog> {
    try copy(to: path)
    let log = try FileLog.open(
      directory: path + "/log", nodeID: identity.node, creationDigest: identity.creationDigest)
    let store = try RocksStore(path: path + "/state")
    let stores = NodeStores(
      log: log, machines: StateMachines(store: store), apStates: APStates(store: store))
    var configuration = NodeConfiguration(
      node: identity.node, members: [], directoryID: identity.directoryID)
    // Without these files, more entries count as unconfirmed, but the same entries are applied.
    configuration.commitMarks = try Files.read(path + "/committed", limit: 1 << 20)
      .flatMap { try? CommitMarks(decoding: Bytes($0)) }
    configuration.lineage =
      try Files.read(path + "/history", limit: 1 << 20)
      .flatMap { try? DirectoryLineage(decoding: Bytes($0)) } ?? DirectoryLineage()
    return try Survivor(stores, configuration)
  }

  private func copy(to target: String) throws(StorageError) {
    for folder in ["log", "state"] { try Files.makeDirectory("\(target)/\(folder)") }
    let source = try PosixDirectory(path, isReadOnly: true)
    let copy = try PosixDirectory(target)
    for (name, _) in try files() {
      if Self.isImmutable(name), unsafe link("\(path)/\(name)", "\(target)/\(name)") == 0 {
        continue
      }
      let from = try source.open(name)
      let to = try copy.create(name, size: 0)
      let size = from.size
      for offset in stride(from: 0, to: size, by: Self.chunkBytes) {
        let chunk = try from.read(at: offset, count: min(Self.chunkBytes, size - offset))
        try to.write(chunk.array, at: offset)
      }
    }
  }

  /// Removes a copy, or a folder of copies. Symbolic links are removed but not followed.
  static func removeCopies(at path: String) throws(StorageError) {
    guard unsafe unlink(path) != 0, errno != ENOENT else { return }
    guard errno == EISDIR else { throw failure("cannot remove \(path)") }
    for name in try Files.names(in: path) { try removeCopies(at: "\(path)/\(name)") }
    guard unsafe rmdir(path) == 0 else { throw failure("cannot remove \(path)") }
  }

  private static func failure(_ action: String, code: Int32 = errno) -> StorageError {
    .io("\(action): \(unsafe String(cString: strerror(code)))")
  }
}
