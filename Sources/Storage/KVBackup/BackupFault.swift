internal import KVBase

/// The planted faults of backups and restores.
package enum BackupFault: String, PlantedFault {
  case lateReleaseAccepted =
    "a backup's cut is accepted although writes were committed during its hold"
  case tooFewViewsAccepted =
    "a backup is accepted with the views of only a minority of the ap replicas"
  case lostSagaRunsAgain = "a saga whose record was lost runs again after a recovery"
  case abortTakenForData =
    "after an interrupted abort, a restore reports that the empty cluster has data"
  case repeatedRestoreSkipsRows =
    "a repeated restore assumes that the interrupted one has loaded all rows"
}
