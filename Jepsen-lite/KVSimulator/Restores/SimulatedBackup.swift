import KVBackup
import KVBackupClient
import KVBase
import KVLog
import KVRecovery
import KVState

/// A complete backup in memory.
struct SimulatedBackup: Sendable {
  private static let pagesPerFile = 3

  let manifest: BackupManifest
  private let directory: MemoryDirectory
  /// The IDs of the sagas that a recovery has reported.
  private(set) var suspects: [Bytes] = []

  init(in directory: MemoryDirectory) throws {
    manifest = try BackupManifest(in: directory)
    self.directory = directory
  }

  /// Runs the recovery of `kvnode recover` on stopped nodes, whose stores it changes.
  init(recovering nodes: [SimulatedNode]) throws {
    let recovery = try KVRecovery.Recovery(
      nodes.map { try Survivor($0.state.stores(with: $0.log.store), $0.configuration) })
    let directory = MemoryDirectory()
    try recovery.writeBackup(in: directory, nowMilliseconds: 0) { _ in }
    try self.init(in: directory)
    suspects = recovery.report.sagas.map(\.id)
  }

  func rows(of partition: PartitionID, _ plane: Plane) throws -> [BackupPage.Row] {
    var file = try BackupFileReader(partition, plane, of: manifest, in: directory)
    var rows: [BackupPage.Row] = []
    while let page = try file.next() { rows += page.rows }
    return rows
  }

  /// Splits every file into a few pages, so that a replica can have a part of its rows.
  var source: BackupSource {
    var source = BackupSource(name: directory.path, manifest: manifest) { partition, plane in
      var rest = try rows(of: partition, plane)[...]
      let count = rest.count / Self.pagesPerFile + 1
      return {
        var page = BackupPage()
        while page.rows.count < count, let row = rest.popFirst() { page.append(row) }
        return page.rows.isEmpty ? nil : page
      }
    }
    source.pageBytes = Int(manifest.totals.bytes) / manifest.partitions.count / Self.pagesPerFile
    return source
  }
}
