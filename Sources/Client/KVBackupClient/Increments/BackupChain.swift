package import KVBackup
internal import KVBase
package import KVCommand
internal import KVState

/// A backup and all the bases that it needs. See
/// Sources/Client/KVBackupClient/Increments/README.md.
package struct BackupChain: Sendable {
  package static let maximumIncrements: Int = 24

  /// The newest backup is first, and the last one is full.
  package private(set) var links: [BackupSource]

  /// `open` returns the backup that it finds for the base of the previous link.
  package init(_ newest: BackupSource, open: (BackupManifest.Base) throws -> BackupSource) throws {
    links = [newest]
    while let increment: BackupSource = links.last, let base = increment.manifest.base {
      guard links.count <= Self.maximumIncrements else {
        throw StorageError.damaged(
          "\(newest.name) has more than \(Self.maximumIncrements) increments")
      }
      let found: BackupSource = try open(base)
      guard found.manifest.id == base.id,
        found.manifest.partitions.count == newest.manifest.partitions.count
      else {
        throw StorageError.damaged(
          "\(found.name) is not the base of \(increment.name), but another backup with its name;"
            + " give the original with --base")
      }
      links.append(found)
    }
  }

  /// The full backup of the newest link's cut.
  package var merged: BackupSource {
    guard links.count > 1 else { return links[0] }
    let manifest: BackupManifest = links[0].manifest.full
    return BackupSource(name: links[0].name, manifest: manifest) { partition, plane in
      // The small files are merged first, so that a row of the full backup meets one comparison.
      var rows = try SortedRows(links[0], partition, plane)
      for link in links.dropFirst() {
        rows = try SortedRows(rows, over: try SortedRows(link, partition, plane))
      }
      let expected = manifest.partitions[Int(partition.rawValue)].file(plane)
      var encoder = DataFileEncoder()
      return {
        var page = BackupPage()
        while let row: BackupPage.Row = rows.first, row.value.isEmpty || page.hasRoom(for: row) {
          if !row.value.isEmpty { page.append(row.detached()) }
          _ = try rows.pop()
        }
        guard page.rows.isEmpty else {
          _ = encoder.encode(page)
          return page
        }
        guard encoder.summary == expected else {
          throw StorageError.damaged(
            "\(links[0].name) and its bases do not yield the rows of \(partition) that were read")
        }
        return nil
      }
    }
  }

  /// Reads and checks every merged file. `progress` receives the rows so far and their share.
  package func verify(progress: (Int, Double?) -> Void) throws {
    let source: BackupSource = merged
    let total = Double(max(1, source.manifest.totals.rows))
    var rows: Int = 0
    for partition in source.manifest.map.partitionIDs {
      for plane in [Plane.cp, .ap] {
        let next: () throws -> BackupPage? = try source.pages(of: partition, plane)
        while let page: BackupPage = try next() {
          rows += page.rows.count
          progress(rows, Double(rows) / total)
        }
      }
    }
  }

  /// Returns the reason why the cluster with `map` cannot add an increment, if there is one.
  package func refusal(ofIncrementIn map: ClusterMap) -> String? {
    let own: ClusterMap = links[0].manifest.map
    guard own.clusterID == map.clusterID, own.partitions == map.partitions else {
      return "\(links[0].name) is a backup of another cluster"
    }
    guard links.count > Self.maximumIncrements else { return nil }
    return "\(links[0].name) already has the maximum of \(Self.maximumIncrements) increments"
  }
}
