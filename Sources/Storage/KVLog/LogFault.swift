internal import KVBase

/// The planted faults of the log.
package enum LogFault: String, PlantedFault {
  case voteForgottenOnRestart = "a node forgets its vote when it restarts"
  case skippedSync = "the log never syncs"
  case failedSyncIgnored = "a failed sync is treated as successful"
  case neededSegmentRecycled = "a log segment is recycled while a replica still needs it"
  case rewriteCutShort =
    "log entries are lost while they are copied out of an old segment to free its space"
}
