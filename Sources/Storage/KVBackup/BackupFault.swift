internal import KVBase

/// The planted faults of backups.
package enum BackupFault: String, PlantedFault {
  /// A cut is accepted although a group committed other entries between its hold and its release.
  case lateReleaseAccepted
  /// A cut is accepted with the ap views of fewer than a majority of a partition's replicas.
  case tooFewViewsAccepted
  /// The backup that a recovery builds omits the ID of a saga whose record was lost.
  case lostSagaRunsAgain
}
