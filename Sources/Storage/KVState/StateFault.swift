internal import KVBase

/// The planted faults of the state machines.
package enum StateFault: String, PlantedFault {
  /// The configuration in a snapshot omits one voter.
  case snapshotLacksVoter
  /// The condition of a conditional put is ignored.
  case conditionIgnored
  /// A retry is executed again, because client sessions are neither recorded nor checked.
  case sessionsIgnored
  /// A client session is evicted without recording the eviction. If that client retries, it is
  /// treated as a new client instead of being rejected as expired.
  case evictedWithoutFloor
  /// A restart loses the last-use times of client sessions, so replicas evict different sessions.
  case lastUseForgotten
  /// Retries are matched by sequence number alone, so a different command gets the first
  /// command's result.
  case fingerprintIgnored
  /// A snapshot omits the client sessions, so a later retry takes effect twice.
  case forgetSessionsInSnapshot
  /// A snapshot omits some records.
  case snapshotMissesRecords
  /// A snapshot transfer resumes from chunks that were received for a different snapshot, because
  /// indexes and digests are not compared.
  case snapshotsMixed
  /// Every eighth entry is applied twice.
  case appliedTwice
  /// One replica skips the effect of some entries.
  case entrySkippedOnOneReplica
  /// One replica skips the effect of exactly one entry; see `targets`.
  case oneEffectLost
  /// The digest of a replica's state includes the generation, which is local to each node.
  case digestCoversGeneration
  /// Deletes are skipped when a node replays its log after a restart.
  case deleteLostOnRestart
  /// Tombstones are purged after two seconds, even if some replica has not received them.
  case deletionForgottenByAge
  /// A participant does not remember which saga steps it has already executed.
  case sagaStepRepeated
  /// A transaction keeps its earlier writes although a later operation has failed.
  case transactionTorn
  /// A transaction runs its first branch without evaluating its comparisons.
  case comparisonsIgnored
  /// A repeated transaction runs again although its idempotency key is stored.
  case idempotencyKeyIgnored
  /// Another request with a used idempotency key gets the first request's result.
  case idempotencyReuseIgnored
  /// Users share their idempotency keys.
  case idempotencyKeyShared
  /// While the table of idempotency keys is full, transactions run without storing their keys.
  case fullKeyTableSkipped
  /// A transaction writes a key without telling the sagas, whose compensation then overwrites it.
  case sagaNotToldOfWrite
  /// Deadlines are measured in log time, which jumps with a leader's wall clock.
  case expiryByLogTime
  /// A record expires at a deadline that a later write has replaced.
  case oldDeadlineObeyed
  /// A lease can be renewed after its deadline, and a renewal is confirmed after its end.
  case endedLeaseRenewed
  /// The driver looks up the records that entries wait for regardless of the memory limit.
  case lookupsUnbounded
  /// An apply batch takes further entries regardless of its size limit.
  case batchesUnbounded
  /// The record cache keeps a value that has been replaced or deleted.
  case recordCacheStale
  /// A flush of the state store omits the writes that are still buffered.
  case flushSkipsDeferred
  /// A group that was restored from a backup ignores its version base.
  case versionBaseIgnored
  /// A group serves reads while a restore loads its rows.
  case loadingGroupServesReads
  /// A group stores delayed rows of a keyspace whose restore it has completed.
  case sealedGroupTakesRows
  /// The result of a Redis call is not kept in the client's session, so a retry runs again.
  case redisReplyForgotten
  /// The pages of a collection that has lost its head are never deleted.
  case orphanKept
}
