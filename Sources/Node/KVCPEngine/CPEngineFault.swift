internal import KVBase

/// The planted faults of the cp engine.
package enum CPEngineFault: String, PlantedFault {
  case acknowledgeBeforeCommit = "a write is acknowledged to the client before it is committed"
  case restoreKeepsVersions = "versions and fencing tokens repeat after a restore from copies"
  case stagedKeyspaceServed = "a lagging replica serves a part of a restored keyspace"
  case replacedDatabaseServed = "a leader with an outdated map runs commands in a replaced database"
  case backlogUnbounded = "a follower keeps accepting entries although its apply backlog is full"
  case fullDiskPausesForever = "a follower keeps refusing entries after its disk has space again"
  case historyExpiresOnFullDisk = "expiry copies values into a history while the disks are full"
  case compactedPastFlush = "log entries are discarded before their effects are flushed to disk"
  case readFromFollower = "a follower serves linearizable reads"
  case sessionReadTooEarly = "a session read is served by a replica that lags behind the session"
  case creationTimeUnchecked = "a leader accepts client IDs with a timestamp far in the future"
  case replicaTakenForAnother = "a new replica adopts the ID of an earlier replica on the same node"
  case sagasJudgedEarly =
    "a newly elected saga coordinator reports running sagas as finished before loading them"
  case overdueHiddenLocally = "a read hides an overdue record before its expiry is committed"
  case heldReadsUnbounded = "a connection's unanswered cp reads ignore their memory limit"
  case redisJobSkipsBarrier = "Redis commands run before an earlier native write is applied"
  case writeOvertakesRedisJob = "a native write precedes Redis commands that have not seen it"
  case expiryOvertakesRedisJob = "an expiry precedes Redis commands that still saw the key"
  case redisReadUnconfirmed = "a leader answers a Redis read without confirming its leadership"
  case redisReadsUncommitted = "a Redis read returns writes that have not committed"
  case redisAttemptsOverlap = "a retry of a Redis call runs while its first attempt is unapplied"
  case absentVoterForgotten = "only a leader keeps the log that an absent voter needs"
  case transferLogDropped = "the entries after a snapshot are compacted during its transfer"
}
