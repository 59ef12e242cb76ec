internal import KVBase

/// The planted faults of backups and restores.
package enum BackupFault: String, PlantedFault {
  case lateReleaseAccepted =
    "a backup's cut is accepted although writes were committed during its hold"
  case tooFewViewsAccepted =
    "a backup is accepted with the views of only a minority of the ap replicas"
  case snapshotGroupsUnchecked = "a snapshot checks only the hold of the meta group"
  case snapshotOfOldKeyspace = "a snapshot takes the keyspace's ID from a map before its cut"
  case snapshotKeepsEarlierRuns = "a snapshot keeps the partitions that an earlier cut has copied"
  case incrementOmitsDeletions = "an increment does not record the rows that only its base has"
  case lostSagaRunsAgain = "a saga whose record was lost runs again after a recovery"
  case abortTakenForData =
    "after an interrupted abort, a restore reports that the empty cluster has data"
  case repeatedRestoreSkipsRows =
    "a repeated restore assumes that the interrupted one has loaded all rows"
}
