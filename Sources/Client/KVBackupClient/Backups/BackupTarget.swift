package import KVBackup
package import KVBase
package import KVLog
package import KVState

/// Receives the data files of a backup, one at a time, and then its manifest.
package protocol BackupTarget: AnyObject {
  /// Replaces any earlier copy of the file, whether or not that was finished.
  func startFile(_ partition: PartitionID, _ plane: Plane) throws
  func append(_ row: BackupPage.Row) throws
  func finishFile() throws -> BackupManifest.FileSummary
  func finish(_ manifest: BackupManifest) throws
  /// Removes the data of a failed backup, as far as that is possible.
  func discard()
}

/// Writes an unencrypted backup as separate files.
package final class DirectoryTarget<Directory: SegmentDirectory>: BackupTarget {
  private let directory: Directory
  private let didSync: (Directory.File) -> Void
  private var file: BackupFileWriter<Directory>?

  package init(_ directory: Directory, didSync: @escaping (Directory.File) -> Void = { _ in }) {
    self.directory = directory
    self.didSync = didSync
  }

  package func startFile(_ partition: PartitionID, _ plane: Plane) throws {
    file = try BackupFileWriter(partition, plane, in: directory, didSync: didSync)
  }

  package func append(_ row: BackupPage.Row) throws { try file?.append(row) }

  package func finishFile() throws -> BackupManifest.FileSummary {
    guard let summary = try file?.finish() else { preconditionFailure("no file was started") }
    return summary
  }

  package func finish(_ manifest: BackupManifest) throws { try manifest.write(in: directory) }
  package func discard() { try? BackupManifest.discard(in: directory) }
}
