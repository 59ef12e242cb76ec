package import KVBase
internal import KVDriver
package import KVFiles
package import KVNodeContract

extension DataDirectory: DirectoryFiles {
  /// Maximum size of the `history` file, in bytes. A valid `DirectoryHistory` is always smaller.
  private static let historyBytes = 64 << 10

  /// Reads the `history` file. Returns an empty history if the file does not exist yet.
  func history() throws(StorageError) -> DirectoryHistory {
    guard let bytes = try Files.read(path + "/history", limit: Self.historyBytes) else {
      return DirectoryHistory()
    }
    do throws(WireError) {
      return try DirectoryHistory(decoding: Bytes(bytes))
    } catch {
      throw .damaged("\(path)/history can't be read (\(error)): \(DirectoryAdvice.lostData)")
    }
  }

  package func save(_ learned: DirectoryIdentity) throws(StorageError) {
    var directory = self
    try directory.setClusterID(learned.clusterID, version: learned.version)
  }

  package func save(_ history: DirectoryHistory) throws(StorageError) {
    try Files.replace("history", in: path, with: history.encoded)
  }
}
