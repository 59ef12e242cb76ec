package import KVBackup
package import KVBase
package import KVState

/// A complete backup whose data files can be read in any order, and more than once.
package struct BackupSource: Sendable {
  package typealias Opener = @Sendable (PartitionID, Plane) throws -> () throws -> BackupPage?

  /// The location, for messages.
  package let name: String
  package let manifest: BackupManifest
  /// The size at which a page of converted rows ends. The simulator lowers it, because its backups
  /// would otherwise have one page for each partition.
  package var pageBytes = BackupPage.targetBytes
  private let open: Opener

  package init(name: String, manifest: BackupManifest, open: @escaping Opener) {
    self.name = name
    self.manifest = manifest
    self.open = open
  }

  /// Throws for an increment, whose changes must not be taken for the whole data.
  func fullManifest() throws -> BackupManifest {
    guard manifest.base == nil else {
      throw StorageError.foreign("\(name) is an increment, and was opened without its base")
    }
    return manifest
  }

  /// Opens a data file, and returns a function that reads and checks its next page. That function
  /// blocks, and returns `nil` once the whole file has matched the manifest.
  package func pages(of partition: PartitionID, _ plane: Plane) throws -> () throws -> BackupPage? {
    try open(partition, plane)
  }
}
