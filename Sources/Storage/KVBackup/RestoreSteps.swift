package import KVBase
package import KVCommand
internal import KVState

/// The steps of a restore that depend on the manifest. See
/// Sources/Client/KVBackupClient/Restores/README.md.
extension BackupManifest {
  /// The ID under which the map records a restore that converts the backup. Release 0.3.0 takes it
  /// for another backup's, and so does not continue that restore with unconverted rows.
  package var convertedID: UInt64 { ~id }
  /// Likewise for a conversion that keeps the sagas, which release 0.4.0 cannot continue.
  package var renumberedID: UInt64 { ~id ^ 1 }

  /// The time keeps new versions above those that the source cluster issued after the backup.
  package func startStep(highestVersion: UInt64, wallMilliseconds: UInt64, as id: UInt64? = nil)
    -> RestoreEntry.Step
  {
    let base = GroupProgress.versionThreshold(
      after: highestVersion, wallMilliseconds: wallMilliseconds)
    return .start(backup: id ?? self.id, versionBase: base)
  }

  package func installStep(access: AccessTable) -> RestoreEntry.Step {
    .install(map.keyspaces, dropped: map.dropped, next: map.nextKeyspace, access: access)
  }

  /// `dropped` is from the new cluster's map. Without a partition, the step suits records from any
  /// of the backup's partitions.
  package func activationStep(
    of partition: PartitionID?, _ state: RestoreState, dropped: KeyspaceIDSet
  ) -> RestoreEntry.Step {
    let stored = partition.map { [partitions[Int($0.rawValue)].cp] } ?? partitions.map(\.cp)
    return .activate(
      RestoreEntry.Activation(
        versionBase: state.versionBase,
        logTimeMilliseconds: stored.map(\.logTimeMilliseconds).max() ?? 0,
        elapsedMilliseconds: stored.map(\.elapsedMilliseconds).max() ?? 0, dropped: dropped))
  }
}
