internal import KVBase

/// The planted faults of the state machines.
package enum StateFault: String, PlantedFault {
  case snapshotLacksVoter = "a snapshot's configuration omits one voter"
  case conditionIgnored = "the condition of a conditional write is ignored"
  case sessionsIgnored = "a retried mutation is applied again"
  case evictedWithoutFloor =
    "a retry from an evicted client session is executed instead of being rejected"
  case lastUseForgotten =
    "a restart loses the last-use times of client sessions, so replicas evict different ones"
  case fingerprintIgnored = "a command that reuses a sequence number gets the old command's result"
  case forgetSessionsInSnapshot = "a snapshot omits the client sessions"
  case snapshotMissesRecords = "a snapshot lacks some of the records"
  case snapshotsMixed = "a resumed snapshot transfer mixes chunks of two snapshots"
  case appliedTwice = "some entries are applied twice"
  case entrySkippedOnOneReplica = "one replica skips the effect of some entries"
  case oneEffectLost = "one replica skips the effect of exactly one entry"
  case digestCoversGeneration = "a state digest includes a number that is local to the node"
  case deleteLostOnRestart = "deletes are skipped when a node replays its log"
  case deletionForgottenByAge = "tombstones are purged after two seconds, even if not replicated"
  case journalIgnored = "a restarted ap replica does not reload its recent keys, and needs a scrub"
  case sagaStepRepeated = "a participant forgets which saga steps it has executed"
  case transactionTorn = "a failed transaction keeps the writes of its earlier operations"
  case comparisonsIgnored = "a transaction runs its first branch without evaluating its comparisons"
  case idempotencyKeyIgnored = "a transaction that is repeated with its idempotency key runs again"
  case idempotencyReuseIgnored = "a reused idempotency key returns another request's result"
  case idempotencyKeyShared = "a user's idempotency key collides with that of another user"
  case fullKeyTableSkipped = "a transaction runs although its idempotency key cannot be stored"
  case sagaNotToldOfWrite = "a saga's compensation overwrites a transaction's write"
  case expiryByLogTime = "records expire early when a leader's wall clock jumps ahead"
  case oldDeadlineObeyed = "a record expires at a deadline that a later write has replaced"
  case endedLeaseRenewed = "a lease is renewed after it has ended"
  case lookupsUnbounded = "lookups for entries that wait to be applied ignore their memory limit"
  case batchesUnbounded = "apply batches ignore their size limit"
  case recordCacheStale = "a point read returns a cached value that has been replaced or deleted"
  case flushSkipsDeferred = "a flush of the state store omits the writes that are still buffered"
  case versionBaseIgnored = "versions and fencing tokens repeat after a restore from a backup"
  case loadingGroupServesReads = "a group serves reads while a restore loads its rows"
  case sealedGroupTakesRows = "delayed rows change a keyspace after its restore"
  case redisReplyForgotten = "a retry of a Redis call runs again, because no session has its result"
  case orphanKept = "the pages of a deleted Redis collection are never reclaimed"
  case verdictIgnored = "a replica keeps serving although the majority has contradicted it"
  case quarantineForgotten = "a quarantined replica serves again after a restart"
  case discardForgotten = "a replica takes its discarded state for an empty one after a restart"
}

/// The planted faults of an ap replica's catch-up that only unit tests catch.
package enum CatchUpFault: String, PlantedFault {
  case journalRowNotWritten = "the key journal lacks the latest keys after a restart"
  case resumedScrubCommitsTooMuch = "a resumed scrub commits writes that its first part never saw"
}
