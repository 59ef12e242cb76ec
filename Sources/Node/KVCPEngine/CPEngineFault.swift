internal import KVBase

/// The planted faults of the cp engine.
package enum CPEngineFault: String, PlantedFault {
  /// An unconditional put is acknowledged to the client as soon as it is proposed.
  case acknowledgeBeforeCommit
  /// The leaders of a cluster that was restored from copies assign versions for a second time.
  case restoreKeepsVersions
  /// A lagging replica serves reads of a restored keyspace of which it has only some rows.
  case stagedKeyspaceServed
  /// A follower that cannot apply entries keeps accepting new ones.
  case backlogUnbounded
  /// A follower keeps refusing entries after its disk has space again.
  case fullDiskPausesForever
  /// Keys of a history keyspace keep expiring on full disks, which copies their values.
  case historyExpiresOnFullDisk
  /// The log is compacted up to the applied index, although the state is not yet flushed that
  /// far.
  case compactedPastFlush
  /// A follower serves linearizable reads from its local state.
  case readFromFollower
  /// A replica serves a `session` read before it has applied everything that the session has
  /// seen.
  case sessionReadTooEarly
  /// A leader accepts any timestamp in a client ID, even one far in the future.
  case creationTimeUnchecked
  /// A new replica installs a snapshot that was taken before the replica joined the group. The
  /// snapshot lists an earlier replica on the same node, and after a restart the new replica
  /// wrongly adopts that earlier replica's ID.
  case replicaTakenForAnother
  /// A new leader of a saga coordinator partition tells participants which sagas have ended
  /// before it has loaded the list of running sagas.
  case sagasJudgedEarly
  /// A leader hides an overdue record from a read without waiting for its expiry entry.
  case overdueHiddenLocally
  /// The unanswered cp reads of one connection may exceed their memory limit.
  case heldReadsUnbounded
  /// A Redis job starts before a native write or an entry of an earlier term is applied.
  case redisJobSkipsBarrier
  /// A native write is proposed while a Redis job that has not seen it is running.
  case writeOvertakesRedisJob
  /// An expiry is proposed while a Redis job with an earlier time is running.
  case expiryOvertakesRedisJob
  /// A Redis call without an effect is answered without confirming the leadership.
  case redisReadUnconfirmed
  /// A Redis call without an effect is answered before the entries that it saw have committed.
  case redisReadsUncommitted
  /// A retry of a Redis call runs while the entry of an earlier attempt is not applied yet.
  case redisAttemptsOverlap
}
