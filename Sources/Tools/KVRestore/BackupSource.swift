package import KVBackup
package import KVBase
internal import KVFiles
package import KVState

/// A complete backup whose data files can be read in any order, and more than once.
package struct BackupSource: Sendable {
  /// The location, for messages.
  package let name: String
  package let manifest: BackupManifest

  package init(directory: String) throws(StorageError) {
    name = directory
    manifest = try BackupManifest(in: PosixDirectory(directory, isReadOnly: true))
  }

  /// Opens a data file, and returns a function that reads and checks its next page. That function
  /// blocks, and returns `nil` once the whole file has matched the manifest.
  package func pages(of partition: PartitionID, _ plane: Plane) throws -> () throws -> BackupPage? {
    var reader = try BackupFileReader(
      partition, plane, of: manifest, in: PosixDirectory(name, isReadOnly: true))
    return { try reader.next() }
  }
}
