package import KVBase
internal import KVDriver
package import KVFiles
package import KVNodeContract

extension DataDirectory: DirectoryFiles {
  /// Maximum size of the `history` file, in bytes. A valid `DirectoryLineage` is always smaller.
  private static let lineageBytes = 64 << 10
  /// Maximum size of the `committed` file, in bytes. Valid `CommitMarks` are always smaller.
  private static let commitMarkBytes = 256 << 10

  func lineage() throws(StorageError) -> DirectoryLineage { try Self.lineage(in: path) }

  /// Reads the `history` file. Returns an empty lineage if the file does not exist yet.
  static func lineage(in path: String) throws(StorageError) -> DirectoryLineage {
    guard let bytes = try Files.read(path + "/history", limit: Self.lineageBytes) else {
      return DirectoryLineage()
    }
    do throws(WireError) {
      return try DirectoryLineage(decoding: Bytes(bytes))
    } catch {
      throw .damaged("\(path)/history can't be read (\(error)): \(DirectoryAdvice.lostData)")
    }
  }

  /// Reads the `committed` file. Returns `nil` if it is missing or damaged, because a leader can
  /// supply the commit indexes instead.
  static func commitMarks(in path: String) throws(StorageError) -> CommitMarks? {
    try Files.read(path + "/committed", limit: Self.commitMarkBytes).flatMap {
      try? CommitMarks(decoding: Bytes($0))
    }
  }

  package func save(_ marks: CommitMarks) throws(StorageError) -> Bool {
    do {
      try Files.overwrite("committed", in: path, with: marks.encoded)
      return true
    } catch {
      if Self.isGone(path) { throw .deleted(path) }
      guard error.isOutOfSpace else { throw error }
      // The next start would take the outdated marks for recent ones, and serve too few records.
      try Files.remove("committed", in: path)
      return false
    }
  }

  package func save(_ learned: DirectoryIdentity) throws(StorageError) {
    var directory = self
    try directory.setClusterID(learned.clusterID, version: learned.version)
  }

  package func save(_ lineage: DirectoryLineage) throws(StorageError) {
    try Files.replace("history", in: path, with: lineage.encoded)
  }
}
