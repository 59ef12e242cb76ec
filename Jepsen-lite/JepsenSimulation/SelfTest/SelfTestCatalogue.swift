internal import KVSimulator

/// Every planted fault, with the runs that should catch it. The first is the simulation that
/// `Planting` recommends.
enum SelfTestCatalogue {
  static let all: [SelfTestFault] = Planting.table.map { row in
    SelfTestFault(
      row.name, texts[row.name] ?? "", [.simulation(profile: row.profile)] + (runs[row.name] ?? []))
  }

  /// The runs on real processes. The other faults need a coincidence that only the simulator
  /// produces often enough.
  static let runs: [String: [SelfTestBackend]] = [
    "commitAtHighestMatch": [.run(workload: "register", nemesis: "isolate-leader")],
    "acknowledgeBeforeCommit": [.run(workload: "register", nemesis: "isolate-leader")],
    "skippedSync": [.run(workload: "register", nemesis: "power-loss-all")],
    "readWithoutMajority": [.run(workload: "register", nemesis: "clock-rate-beyond")],
    "readFromFollower": [
      .run(workload: "register", nemesis: "isolate-leader"),
      .run(workload: "transactions", nemesis: "isolate-leader"),
    ],
    "conditionIgnored": [.run(workload: "register", nemesis: "none")],
    "sessionsIgnored": [.run(workload: "counter", nemesis: "reset-connections")],
    "appliedTwice": [.run(workload: "counter", nemesis: "none")],
    "entrySkippedOnOneReplica": [.run(workload: "register", nemesis: "none")],
    "deleteLostOnRestart": [.run(workload: "register", nemesis: "kill-all")],
    "contextCoversUnseen": [
      .run(
        workload: "set", nemesis: "isolate-follower",
        extra: ["--mode", "ap", "--level", "one", "--conflict", "siblings"])
    ],
    "claimCoversUnseen": [
      .run(
        workload: "set", nemesis: "none",
        extra: ["--mode", "ap", "--level", "one", "--conflict", "siblings"])
    ],
    "readWithoutWriteBack": [
      .run(workload: "register", nemesis: "two-slow-disks", extra: ["--mode", "ap"])
    ],
    "transactionTorn": [.run(workload: "fencing", nemesis: "none")],
    "sagaNotToldOfWrite": [.run(workload: "txn-sagas", nemesis: "none")],
    "expiryByLogTime": [.run(workload: "expiry", nemesis: "clock-jump")],
    "oldDeadlineObeyed": [.run(workload: "expiry", nemesis: "none")],
    "watchRepeatsChange": [.run(workload: "watch", nemesis: "none")],
  ]

  /// Faults that overlap for a whole run, which no nemesis injects. A run names them in place of a
  /// nemesis.
  static let overlappingFaults: [String: [String]] = [
    // The third replica has each write long before a majority does.
    "two-slow-disks": ["slow-disk n1 by 150 ms", "slow-disk n2 by 150 ms"]
  ]

  /// The text of the schedule that `name` stands for, or `nil` if it names a nemesis.
  static func schedule(named name: String, seconds: Int) -> String? {
    overlappingFaults[name]?.map { "at 1 s: \($0) for \(seconds - 2) s\n" }.joined()
  }

  private static let texts: [String: String] = [
    "voteBeforePersist": "a vote is granted before it is durable",
    "voteForgottenOnRestart": "a node forgets its vote when it restarts",
    "voteWithoutComparingLogs": "a vote is granted even if the candidate's log is behind",
    "electionWithoutMajority": "a candidate becomes leader with only its own vote",
    "votesTwice": "a replica votes twice in a term",
    "campaignsOnce": "a replica does not campaign again after a failed pre-vote",
    "campaignsBeforeDurable": "a replica starts an election before its last vote is durable",
    "countLeaderBeforeDurable":
      "a leader counts its own copy of an entry toward the majority before the copy is durable",
    "commitOldTermByCounting": "a leader commits entries of older terms by counting replicas",
    "commitAtHighestMatch": "an entry is committed once one replica has it, without a majority",
    "acknowledgeBeforeCommit": "a write is acknowledged to the client before it is committed",
    "acknowledgeBeforeDurable": "a follower acknowledges entries before they are durable",
    "truncateOnEveryAppend": "a follower truncates its log on an append even if no entry conflicts",
    "leaderRewritesEntry": "a leader writes an entry of its log a second time",
    "lostAppendNotRepeated": "a leader does not resend lost append requests",
    "appliedBeforeDurable": "entries are applied before they are durable in the local log",
    "backlogUnbounded": "a follower keeps accepting entries although its apply backlog is full",
    "fullDiskPausesForever": "a follower keeps refusing entries after its disk has space again",
    "skippedSync": "the log never syncs",
    "failedSyncIgnored": "a failed sync is treated as successful",
    "persistedBeforeSync": "log writes are reported as durable before they are synced",
    "neededSegmentRecycled": "a log segment is recycled while a replica still needs it",
    "rewriteCutShort":
      "log entries are lost while they are copied out of an old segment to free its space",
    "uncommittedReplayed": "a restarted node applies log entries that are not committed",
    "compactedPastFlush": "log entries are discarded before their effects are flushed to disk",
    "installBeforeDurable": "an installed snapshot is used before it is durable",
    "lostDiskAdmitted": "a node that has lost its disk may rejoin under its old ID",
    "copyJudgedByStartCount":
      "detection of rolled-back disks compares only how often a node started, not log positions",
    "positionsForgotten":
      "a restarted node forgets its peers' log positions, so a peer's rollback goes unnoticed",
    "formsWithoutAsking":
      "a node with an empty disk participates without waiting for its peers' approval",
    "snapshotLacksVoter": "a snapshot's configuration omits one voter",
    "leaseReadAfterLease": "lease reads are served after the lease has expired",
    "readWithoutMajority": "a leader serves reads without confirming leadership with a majority",
    "readBeforeOwnTermCommit": "a new leader serves reads before committing an entry of its term",
    "readFromFollower": "a follower serves linearizable reads",
    "refusedPartitionEmpty": "a scan reports a partition that its node cannot serve as empty",
    "sessionReadTooEarly": "a session read is served by a replica that lags behind the session",
    "ageFromArrival": "a follower ignores network delay when it computes how stale its data is",
    "echoBeforeConfirmation":
      "a leader tells followers that they are up to date before verifying that it still leads",
    "conditionIgnored": "the condition of a conditional write is ignored",
    "sessionsIgnored": "a retried mutation is applied again",
    "evictedWithoutFloor":
      "a retry from an evicted client session is executed instead of being rejected",
    "lastUseForgotten":
      "a restart loses the last-use times of client sessions, so replicas evict different ones",
    "creationTimeUnchecked": "a leader accepts client IDs with a timestamp far in the future",
    "fingerprintIgnored": "a command that reuses a sequence number gets the old command's result",
    "forgetSessionsInSnapshot": "a snapshot omits the client sessions",
    "snapshotMissesRecords": "a snapshot lacks some of the records",
    "snapshotsMixed": "a resumed snapshot transfer mixes chunks of two snapshots",
    "appliedTwice": "some entries are applied twice",
    "entrySkippedOnOneReplica": "one replica skips the effect of some entries",
    "oneEffectLost": "one replica skips the effect of exactly one entry",
    "digestCoversGeneration": "a state digest includes a number that is local to the node",
    "learnerNotVerified": "a learner becomes a voter before its state is compared",
    "deleteLostOnRestart": "deletes are skipped when a node replays its log",
    "linkNeverReconnects": "a link that has failed once is never dialed again",
    "linkWithoutBackoff": "a failed link is redialed immediately, without back-off",
    "silentPeerUnnoticed": "a connection to a silent peer is never closed",
    "helloAwaitedTooLong": "a link waits for HELLO beyond its timeout",
    "helloInsteadOfPing": "a node sends a second HELLO instead of PING",
    "hintCountedAsCopy": "a hint stored for a replica counts toward the write quorum",
    "purgedBeforeExpiry": "values are purged a minute before they expire",
    "deletionForgottenByAge": "tombstones are purged after two seconds, even if not replicated",
    "committedBeforeExchange": "anti-entropy declares replicas in sync before they converge",
    "fenceIgnored":
      "an ap replica accepts writes older than the cutoff time that it promised to enforce",
    "fencedBeforeDurable":
      "an ap replica confirms a cutoff time for old writes before the cutoff is durable",
    "fenceJudgedAtReplay":
      "log replay rejects ap writes as too old although they were valid when logged",
    "markAboveOpenWrite":
      "a replica tells anti-entropy that its writes have finished while one is still in flight",
    "exchangeDeletes":
      "anti-entropy deletes a replica's values just because another replica lacks them",
    "versionGivenAgain": "the hybrid clock resets at a restart, so versions can be reused",
    "contextCoversUnseen": "a causal context also covers siblings that the client never read",
    "claimCoversUnseen":
      "an update overwrites siblings that its client never read, if they share its coordinator",
    "floorNotSeen": "a merge keeps old values that the sending replica has overwritten or deleted",
    "commitNotTakenFirst":
      "a replica handles a message before recording the anti-entropy progress in that message",
    "pieceMergedAsWhole": "one sibling of a record is merged as if it were the whole record",
    "clockOfOneWorker": "a node answers a clock query with the clock of only one of its workers",
    "writeWithoutClocks":
      "a quorum write gets its timestamp without first reading the other replicas' clocks",
    "readWithoutWriteBack": "a read returns before read repair has reached a majority",
    "scanWithoutWriteBack": "a scan returns before read repair has reached a majority",
    "readBeforeApplied": "a read does not wait for acknowledged writes to be applied",
    "updateCountedForever":
      "an update that a replica never acknowledges counts against the in-flight limit forever",
    "futureClockAccepted": "a client's timestamp is accepted no matter how far in the future it is",
    "versionTimeStalls": "version time stops while it is ahead of the wall clock",
    "allWithQuorumClocks": "a write at level all reads the clocks of only a majority",
    "replicaTakenForAnother": "a new replica adopts the ID of an earlier replica on the same node",
    "staleMapObeyed": "a restarted node adds and removes replicas based on a stale cluster map",
    "epochIgnored": "ap replicas accept writes from coordinators with an outdated replica set",
    "joinerNotFilled": "old ap replicas are removed before the new one has copied their data",
    "removedDiskAdmitted": "a removed data directory is admitted after its node ID was reused",
    "joinedMapNotReplayed": "a restart recovers an older map than an ap replica has joined",
    "oversizedRecordNotSent": "a record that exceeds one message is not replicated",
    "lostReplicasMadeAnew":
      "a node that lost its disk recreates its replicas, empty and under their old IDs",
    "configurationAtApply": "elections use the last applied configuration, not the last appended",
    "removedReplicaVotes": "the vote of a removed replica counts",
    "gossipDecidesOwnership": "members are left out of quorums when gossip reports them as down",
    "clustersMerged":
      "a node of another cluster is accepted as a member because it has that member's address",
    "jointQuorumIgnored":
      "during a replica move, writes succeed without a quorum of the new replicas",
    "oldQuorumSizeKept":
      "while the replication factor changes, the quorum of the new replicas has the old size",
    "sagasJudgedEarly":
      "a newly elected saga coordinator reports running sagas as finished before loading them",
    "sagaStepRepeated": "a participant forgets which saga steps it has executed",
    "undoneTwice": "a duplicated compensation is applied again",
    "fenceForgotten": "a cancelled saga step takes effect when it arrives late",
    "lockLeftBehind": "a lock is not released when its saga ends",
    "pivotNotAwaited":
      "a saga continues past its pivot (point of no return) before the pivot step has completed",
    "rowRemovedEarly":
      "a participant forgets an executed step while duplicates of it may still arrive",
    "silenceTakenForRefusal": "a saga step that timed out is treated as refused",
    "pendingShown": "readers see a saga's uncommitted write to a locked key",
    "watermarkPassesLive": "a coordinator reports a running saga as finished",
    "ageForgotten":
      "a restarted saga loses its original start time, which sets its priority in conflicts",
    "reservationForgotten": "a contended key is not reserved for the oldest waiting saga",
    "markOfSaga": "late cleanup of a saga attempt removes the next attempt's write intent",
    "diedWithoutRow":
      "a participant forgets that it rejected a conflicting step, so a duplicate can take effect",
    "undoOverwrites": "a compensation restores the old value, overwriting later writes",
    "fullKeyWaits": "a step waits for a full key while its saga holds other keys",
    "leftEffectUnreported": "a step that was left in place is reported as compensated",
    "compensationErased": "restoring an earlier step's value erases a custom compensation",
    "unlockKeepsVersion": "a released lock publishes the value under an old version",
    "ownLockNotPublished": "a coordinator releases its own lock without publishing the value",
    "stuckSagasBlockAll": "the saved values of stuck sagas block all other sagas",
    "lockShared": "a saga can add to a counter that another saga has locked",
    "abortForgetsLastStep":
      "aborting a saga compensates the acknowledged steps but not the step in flight",
    "pivotTakenForRefused":
      "a saga's pivot step (point of no return) is treated as refused when it only timed out",
    "versionGivenAnew":
      "each retry of a saga's ap write gets a new version, so the write can take effect twice",
    "retentionByLogTime": "ended sagas are purged early when a leader's wall clock jumps ahead",
    "elapsedCountedTwice": "a new leader adds the time before its election to the elapsed time",
    "idStartsAnew": "a duplicate start request runs a saga again after the saga's record is purged",
    "upgradeHoldIgnored": "the cluster version rises although a node holds the upgrade",
    "lateReleaseAccepted":
      "a backup's cut is accepted although writes were committed during its hold",
    "tooFewViewsAccepted":
      "a backup is accepted with the views of only a minority of the ap replicas",
    "revocationIgnored": "an open connection keeps permissions that were revoked",
    "sessionSharedByUsers": "a user can use and end another user's client session",
    "sagaStepsUnchecked": "only the first step of a saga is authorized",
    "diskReadsUnbounded": "client reads from disk start at once, however many are running",
    "lookupsUnbounded": "lookups for entries that wait to be applied ignore their memory limit",
    "batchesUnbounded": "apply batches ignore their size limit",
    "heldReadsUnbounded": "a connection's unanswered cp reads ignore their memory limit",
    "recordCacheStale": "a point read returns a cached value that has been replaced or deleted",
    "flushSkipsDeferred": "a flush of the state store omits the writes that are still buffered",
    "transactionTorn": "a failed transaction keeps the writes of its earlier operations",
    "comparisonsIgnored": "a transaction runs its first branch without evaluating its comparisons",
    "idempotencyKeyIgnored": "a transaction that is repeated with its idempotency key runs again",
    "idempotencyReuseIgnored": "a reused idempotency key returns another request's result",
    "idempotencyKeyShared": "a user's idempotency key collides with that of another user",
    "fullKeyTableSkipped": "a transaction runs although its idempotency key cannot be stored",
    "userActsForOthers": "a user's certificate suffices to act for another user",
    "sagaNotToldOfWrite": "a saga's compensation overwrites a transaction's write",
    "expiryByLogTime": "records expire early when a leader's wall clock jumps ahead",
    "overdueHiddenLocally": "a read hides an overdue record before its expiry is committed",
    "oldDeadlineObeyed": "a record expires at a deadline that a later write has replaced",
    "endedLeaseRenewed": "a lease is renewed after it has ended",
    "watchIgnoresHistory": "a watch continues from a position that a restore has discarded",
    "restoreKeepsVersions": "versions and fencing tokens repeat after a restore from copies",
    "versionBaseIgnored": "versions and fencing tokens repeat after a restore from a backup",
    "loadingGroupServesReads": "a group serves reads while a restore loads its rows",
    "sealedGroupTakesRows": "delayed rows change a keyspace after its restore",
    "stagedKeyspaceServed": "a lagging replica serves a part of a restored keyspace",
    "lostSagaRunsAgain": "a saga whose record was lost runs again after a recovery",
    "watchSkipsGap": "a watch skips the changes that a node no longer has",
    "watchRepeatsChange": "a watch delivers the changes at its cursor again",
    "lockTakenWithoutKey": "a waiter takes a lock although its own key has expired",
    "fencingTokenIgnored": "a fenced write does not compare its fencing token",
    "revisionShared": "two writes to a history keyspace get the same revision",
    "ownWritesUnseen": "a read in a transaction misses the transaction's earlier writes",
    "nestedDuplicateAllowed": "a nested transaction may change a key for a second time",
    "compactedChangesSkipped": "a watch from a compacted revision skips to the retained changes",
    "floorChangesTrimmed": "a compaction also removes the changes of its own revision",
    "compactionLowersRevision": "a compaction lowers the keyspace's revision",
    "countStopsAtLimit": "the count of a range stops at the limit",
    "deletedKeysForgotten": "a read of an old revision misses keys that were deleted later",
    "leaseLeavesKeys": "an expired lease of a history keyspace leaves its keys",
    "electionEndsLeases": "an election ends all leases",
    "restoreKeepsRevisions": "revisions repeat after a restore",
    "reusedNameRestarts": "revisions repeat when a keyspace's name is used again",
    "historyExpiresOnFullDisk": "expiry copies values into a history while the disks are full",
    "progressAheadOfEvents": "a watch reports a revision before the events up to it",
    "futureWatchStartsEarly": "a watch from a future revision delivers earlier events",
    "watchSkipsRevisions": "a watch by revision skips the events that the feed lacks",
    "redisJobSkipsBarrier": "Redis commands run before an earlier native write is applied",
    "writeOvertakesRedisJob": "a native write precedes Redis commands that have not seen it",
    "expiryOvertakesRedisJob": "an expiry precedes Redis commands that still saw the key",
    "redisReadUnconfirmed": "a leader answers a Redis read without confirming its leadership",
    "redisReadsUncommitted": "a Redis read returns writes that have not committed",
    "redisAttemptsOverlap": "a retry of a Redis call runs while its first attempt is unapplied",
    "redisReplyForgotten": "a retry of a Redis call runs again, because no session has its result",
    "orphanKept": "the pages of a deleted Redis collection are never reclaimed",
    "emptyRetryUnrecorded": "a delayed Redis call can run after its retry has found nothing to do",
    "watchMissesUnapplied": "a Redis transaction misses unapplied writes to its watched keys",
    "heldElementLost": "a popped element never returns, although its delivery is unconfirmed",
  ]
}
