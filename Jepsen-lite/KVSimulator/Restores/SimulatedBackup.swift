import KVBackup
import KVBase
import KVCommand
import KVLeaderless
import KVLog
import KVRecovery
import KVState

/// The manifest and the cp rows of a backup.
struct SimulatedBackup {
  private(set) var manifest: BackupManifest
  /// Indexed by partition.
  private(set) var rows: [[BackupPage.Row]] = []
  /// The IDs of the sagas that a recovery has reported.
  private(set) var suspects: [Bytes] = []

  /// Reads a view of each partition's leader at one instant. `BackupOperator` tests how a client
  /// obtains such views. Returns `nil` if a partition has no leader.
  init?(of nodes: [SimulatedNode], _ map: ClusterMap, _ world: World) throws {
    manifest = BackupManifest(createdMilliseconds: 0, map: map.forBackup)
    for at in manifest.partitions.indices {
      let group = GroupID(UInt32(at + 1))
      guard let leader = world.leader(of: at + 1),
        let view = try nodes[leader.node].state.machines(of: group).beginBackup(of: group)
      else { return nil }
      var state = ByteReader(view.state)
      manifest.partitions[at].cp = try GroupMetaFormat.progress(from: &state)
      rows.append([])
      var start: KeyName?
      repeat {
        let (page, next) = try view.page(from: start)
        // As in `VerifiedBackup`: the group may not yet have deleted a dropped keyspace.
        rows[at] += page.rows.filter { !map.dropped.contains($0.owner) }
        start = next
      } while start != nil
    }
  }

  /// Runs the recovery of `kvnode recover` on stopped nodes, whose stores it changes.
  init(recovering nodes: [SimulatedNode]) throws {
    let recovery = try KVRecovery.Recovery(
      nodes.map { try Survivor($0.state.stores(with: $0.log.store), $0.configuration) })
    let directory = MemoryDirectory()
    try recovery.writeBackup(in: directory, nowMilliseconds: 0) { _ in }
    manifest = try BackupManifest(in: directory)
    suspects = recovery.report.sagas.map(\.id)
    for at in manifest.partitions.indices {
      var file = try BackupFileReader(PartitionID(UInt16(at)), .cp, of: manifest, in: directory)
      rows.append([])
      while let page = try file.next() { rows[at] += page.rows }
    }
  }
}
