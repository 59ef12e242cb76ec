/// Every planted fault, with the runs that should catch it. Some faults need a coincidence that
/// only the simulator produces often enough. The others are also caught on real processes.
enum SelfTestCatalogue {
  static let all: [SelfTestFault] =
    elections + commit + disk + members + reads + state + links
    + apKeyspaces + moves + sagas + driver

  private static let elections = [
    SelfTestFault(
      "voteBeforePersist", "a vote is granted before it is durable",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "voteForgottenOnRestart", "a node forgets its vote when it restarts",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "voteWithoutComparingLogs", "a vote is granted even if the candidate's log is behind",
      [.simulation(profile: "network")]),
    SelfTestFault(
      "electionWithoutMajority", "a candidate becomes leader with only its own vote",
      [.simulation(profile: "lease")]),
    SelfTestFault(
      "votesTwice", "a replica votes twice in a term",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "campaignsOnce", "a replica does not campaign again after a failed pre-vote",
      [.simulation(profile: "network")]),
    SelfTestFault(
      "campaignsBeforeDurable", "a replica starts an election before its last vote is durable",
      [.simulation(profile: "disk-queue")]),
  ]

  private static let commit = [
    SelfTestFault(
      "countLeaderBeforeDurable",
      "a leader counts its own copy of an entry toward the majority before the copy is durable",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "commitOldTermByCounting", "a leader commits entries of older terms by counting replicas",
      [.simulation(profile: "figure-8")]),
    SelfTestFault(
      "commitAtHighestMatch", "an entry is committed once one replica has it, without a majority",
      [.simulation(profile: "network"), .run(workload: "register", nemesis: "isolate-leader")]),
    SelfTestFault(
      "acknowledgeBeforeCommit", "a write is acknowledged to the client before it is committed",
      [.simulation(profile: "network"), .run(workload: "register", nemesis: "isolate-leader")]),
    SelfTestFault(
      "acknowledgeBeforeDurable", "a follower acknowledges entries before they are durable",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "truncateOnEveryAppend",
      "a follower truncates its log on an append even if no entry conflicts",
      [.simulation(profile: "network")]),
    SelfTestFault(
      "leaderRewritesEntry", "a leader writes an entry of its log a second time",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "lostAppendNotRepeated", "a leader does not resend lost append requests",
      [.simulation(profile: "network")]),
    SelfTestFault(
      "appliedBeforeDurable", "entries are applied before they are durable in the local log",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "backlogUnbounded", "a follower keeps accepting entries although its apply backlog is full",
      [.simulation(profile: "pressure")]),
  ]

  private static let disk = [
    SelfTestFault(
      "skippedSync", "the log never syncs",
      [.simulation(profile: "crash-votes"), .run(workload: "register", nemesis: "power-loss-all")]),
    SelfTestFault(
      "failedSyncIgnored", "a failed sync is treated as successful",
      [.simulation(profile: "disk")]),
    SelfTestFault(
      "persistedBeforeSync", "log writes are reported as durable before they are synced",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "neededSegmentRecycled", "a log segment is recycled while a replica still needs it",
      [.simulation(profile: "disk")]),
    SelfTestFault(
      "rewriteCutShort",
      "log entries are lost while they are copied out of an old segment to free its space",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "compactedPastFlush", "log entries are discarded before their effects are flushed to disk",
      [.simulation(profile: "snapshot")]),
    SelfTestFault(
      "installBeforeDurable", "an installed snapshot is used before it is durable",
      [.simulation(profile: "snapshot")]),
  ]

  private static let members = [
    SelfTestFault(
      "lostDiskAdmitted", "a node that has lost its disk may rejoin under its old ID",
      [.simulation(profile: "disk")]),
    SelfTestFault(
      "copyJudgedByStartCount",
      "detection of rolled-back disks compares only how often a node started, not log positions",
      [.simulation(profile: "restored")]),
    SelfTestFault(
      "positionsForgotten",
      "a restarted node forgets its peers' log positions, so a peer's rollback goes unnoticed",
      [.simulation(profile: "restored")]),
    SelfTestFault(
      "formsWithoutAsking",
      "a node with an empty disk participates without waiting for its peers' approval",
      [.simulation(profile: "disk")]),
    SelfTestFault(
      "snapshotLacksVoter", "a snapshot's configuration omits one voter",
      [.simulation(profile: "snapshot")]),
  ]

  private static let reads = [
    SelfTestFault(
      "leaseReadAfterLease", "lease reads are served after the lease has expired",
      [.simulation(profile: "lease")]),
    SelfTestFault(
      "readWithoutMajority", "a leader serves reads without confirming leadership with a majority",
      [.simulation(profile: "lease"), .run(workload: "register", nemesis: "clock-rate-beyond")]),
    SelfTestFault(
      "readBeforeOwnTermCommit", "a new leader serves reads before committing an entry of its term",
      [.simulation(profile: "lease")]),
    SelfTestFault(
      "readFromFollower", "a follower serves linearizable reads",
      [.simulation(profile: "lease"), .run(workload: "register", nemesis: "isolate-leader")]),
    SelfTestFault(
      "sessionReadTooEarly", "a session read is served by a replica that lags behind the session",
      [.simulation(profile: "cp")]),
    SelfTestFault(
      "ageFromArrival", "a follower ignores network delay when it computes how stale its data is",
      [.simulation(profile: "stale")]),
    SelfTestFault(
      "echoBeforeConfirmation",
      "a leader tells followers that they are up to date before verifying that it still leads",
      [.simulation(profile: "succession")]),
  ]

  private static let state = [
    SelfTestFault(
      "conditionIgnored", "the condition of a conditional write is ignored",
      [.simulation(profile: "cp"), .run(workload: "register", nemesis: "none")]),
    SelfTestFault(
      "sessionsIgnored", "a retried mutation is applied again",
      [.simulation(profile: "sessions"), .run(workload: "counter", nemesis: "reset-connections")]),
    SelfTestFault(
      "evictedWithoutFloor",
      "a retry from an evicted client session is executed instead of being rejected",
      [.simulation(profile: "sessions")]),
    SelfTestFault(
      "lastUseForgotten",
      "a restart loses the last-use times of client sessions, so replicas evict different ones",
      [.simulation(profile: "sessions")]),
    SelfTestFault(
      "creationTimeUnchecked", "a leader accepts client IDs with a timestamp far in the future",
      [.simulation(profile: "sessions")]),
    SelfTestFault(
      "fingerprintIgnored", "a command that reuses a sequence number gets the old command's result",
      [.simulation(profile: "sessions")]),
    SelfTestFault(
      "forgetSessionsInSnapshot", "a snapshot omits the client sessions",
      [.simulation(profile: "snapshot")]),
    SelfTestFault(
      "snapshotMissesRecords", "a snapshot lacks some of the records",
      [.simulation(profile: "snapshot")]),
    SelfTestFault(
      "snapshotsMixed", "a resumed snapshot transfer mixes chunks of two snapshots",
      [.simulation(profile: "snapshot")]),
    SelfTestFault(
      "appliedTwice", "some entries are applied twice",
      [.simulation(profile: "cp"), .run(workload: "counter", nemesis: "none")]),
    SelfTestFault(
      "entrySkippedOnOneReplica", "one replica skips the effect of some entries",
      [.simulation(profile: "cp"), .run(workload: "register", nemesis: "none")]),
    SelfTestFault(
      "oneEffectLost", "one replica skips the effect of exactly one entry",
      [.simulation(profile: "cp")]),
    SelfTestFault(
      "deleteLostOnRestart", "deletes are skipped when a node replays its log",
      [.simulation(profile: "disk"), .run(workload: "register", nemesis: "kill-all")]),
  ]

  private static let links = [
    SelfTestFault(
      "linkNeverReconnects", "a link that has failed once is never dialed again",
      [.simulation(profile: "links")]),
    SelfTestFault(
      "linkWithoutBackoff", "a failed link is redialed immediately, without back-off",
      [.simulation(profile: "links")]),
    SelfTestFault(
      "silentPeerUnnoticed", "a connection to a silent peer is never closed",
      [.simulation(profile: "links")]),
    SelfTestFault(
      "helloAwaitedTooLong", "a link waits for HELLO beyond its timeout",
      [.simulation(profile: "links")]),
    SelfTestFault(
      "helloInsteadOfPing", "a node sends a second HELLO instead of PING",
      [.simulation(profile: "links")]),
  ]

  private static let apKeyspaces = [
    SelfTestFault(
      "hintCountedAsCopy", "a hint stored for a replica counts toward the write quorum",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "deletionForgottenByAge", "tombstones are purged after two seconds, even if not replicated",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "committedBeforeExchange", "anti-entropy declares replicas in sync before they converge",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "fenceIgnored",
      "an ap replica accepts writes older than the cutoff time that it promised to enforce",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "fencedBeforeDurable",
      "an ap replica confirms a cutoff time for old writes before the cutoff is durable",
      [.simulation(profile: "ap")]),
    SelfTestFault(
      "fenceJudgedAtReplay",
      "log replay rejects ap writes as too old although they were valid when logged",
      [.simulation(profile: "ap-clocks")]),
    SelfTestFault(
      "markAboveOpenWrite",
      "a replica tells anti-entropy that its writes have finished while one is still in flight",
      [.simulation(profile: "ap")]),
    SelfTestFault(
      "exchangeDeletes",
      "anti-entropy deletes a replica's values just because another replica lacks them",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "versionGivenAgain", "the hybrid clock resets at a restart, so versions can be reused",
      [.simulation(profile: "ap")]),
    SelfTestFault(
      "contextCoversUnseen", "a causal context also covers siblings that the client never read",
      [
        .simulation(profile: "ap-siblings"),
        .run(
          workload: "set", nemesis: "isolate-follower",
          extra: ["--mode", "ap", "--level", "one", "--conflict", "siblings"]),
      ]),
    SelfTestFault(
      "claimCoversUnseen",
      "an update overwrites siblings that its client never read, if they share its coordinator",
      [
        .simulation(profile: "ap-siblings"),
        .run(
          workload: "set", nemesis: "none",
          extra: ["--mode", "ap", "--level", "one", "--conflict", "siblings"]),
      ]),
    SelfTestFault(
      "floorNotSeen",
      "a merge keeps old values that the sending replica has overwritten or deleted",
      [.simulation(profile: "ap-siblings")]),
    SelfTestFault(
      "commitNotTakenFirst",
      "a replica handles a message before recording the anti-entropy progress in that message",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "pieceMergedAsWhole", "one sibling of a record is merged as if it were the whole record",
      [.simulation(profile: "ap-siblings")]),
    SelfTestFault(
      "writeWithoutClocks",
      "a quorum write gets its timestamp without first reading the other replicas' clocks",
      [.simulation(profile: "ap")]),
    SelfTestFault(
      "readWithoutWriteBack", "a read returns before read repair has reached a majority",
      [
        .simulation(profile: "ap"),
        .run(workload: "register", nemesis: "flapping", extra: ["--mode", "ap"]),
      ]),
    SelfTestFault(
      "readBeforeApplied", "a read does not wait for acknowledged writes to be applied",
      [.simulation(profile: "ap-periodic")]),
    SelfTestFault(
      "updateCountedForever",
      "an update that a replica never acknowledges counts against the in-flight limit forever",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "futureClockAccepted", "timestamps are accepted no matter how far in the future they are",
      [.simulation(profile: "ap-clocks")]),
  ]

  private static let moves = [
    SelfTestFault(
      "replicaTakenForAnother",
      "a new replica adopts the ID of an earlier replica on the same node",
      [.simulation(profile: "replaced")]),
    SelfTestFault(
      "staleMapObeyed", "a restarted node adds and removes replicas based on a stale cluster map",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "epochIgnored", "ap replicas accept writes from coordinators with an outdated replica set",
      [.simulation(profile: "ap-members")]),
    SelfTestFault(
      "joinerNotFilled", "old ap replicas are removed before the new one has copied their data",
      [.simulation(profile: "ap-members")]),
    SelfTestFault(
      "lostReplicasMadeAnew",
      "a node that lost its disk recreates its replicas, empty and under their old IDs",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "configurationAtApply", "elections use the last applied configuration, not the last appended",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "removedReplicaVotes", "the vote of a removed replica counts",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "gossipDecidesOwnership", "members are left out of quorums when gossip reports them as down",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "clustersMerged",
      "a node of another cluster is accepted as a member because it has that member's address",
      [.simulation(profile: "addresses")]),
    SelfTestFault(
      "jointQuorumIgnored",
      "during a replica move, writes succeed without a quorum of the new replicas",
      [.simulation(profile: "ap-members")]),
  ]

  private static let sagas = [
    SelfTestFault(
      "sagasJudgedEarly",
      "a newly elected saga coordinator reports running sagas as finished before loading them",
      [.simulation(profile: "sagas")]),
    SelfTestFault(
      "sagaStepRepeated", "a participant forgets which saga steps it has executed",
      [.simulation(profile: "sagas")]),
    SelfTestFault(
      "undoneTwice", "a duplicated compensation is applied again",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "fenceForgotten", "a cancelled saga step takes effect when it arrives late",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "lockLeftBehind", "a lock is not released when its saga ends",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "pivotNotAwaited",
      "a saga continues past its pivot (point of no return) before the pivot step has completed",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "rowRemovedEarly",
      "a participant forgets an executed step while duplicates of it may still arrive",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "silenceTakenForRefusal", "a saga step that timed out is treated as refused",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "pendingShown", "readers see a saga's uncommitted write to a locked key",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "watermarkPassesLive", "a coordinator reports a running saga as finished",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "ageForgotten",
      "a restarted saga loses its original start time, which sets its priority in conflicts",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "reservationForgotten", "a contended key is not reserved for the oldest waiting saga",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "markOfSaga", "late cleanup of a saga attempt removes the next attempt's write intent",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "diedWithoutRow",
      "a participant forgets that it rejected a conflicting step, so a duplicate can take effect",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "undoOverwrites", "a compensation restores the old value, overwriting later writes",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "lockShared", "a saga can add to a counter that another saga has locked",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "abortForgetsLastStep",
      "aborting a saga compensates the acknowledged steps but not the step in flight",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "pivotTakenForRefused",
      "a saga's pivot step (point of no return) is treated as refused when it only timed out",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "versionGivenAnew",
      "each retry of a saga's ap write gets a new version, so the write can take effect twice",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "idStartsAnew",
      "a duplicate start request runs a saga again after the saga's record is purged",
      [.simulation(profile: "saga-rules")]),
  ]

  private static let driver = [
    SelfTestFault(
      "diskReadsUnbounded", "client reads from disk start at once, however many are running",
      [.simulation(profile: "cp")]),
    SelfTestFault(
      "lookupsUnbounded", "lookups for entries that wait to be applied ignore their memory limit",
      [.simulation(profile: "pressure")]),
  ]
}
