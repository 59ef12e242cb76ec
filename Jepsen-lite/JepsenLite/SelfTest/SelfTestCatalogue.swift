/// Every planted fault, with the runs that should catch it. Some faults need a coincidence that
/// only the simulator produces often enough. The others are also caught on real processes.
enum SelfTestCatalogue {
  static let all: [SelfTestFault] =
    elections + commit + disk + members + reads + state + links
    + apKeyspaces + moves + sagas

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
      "countLeaderBeforeDurable", "a leader counts its own copy before it is durable",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "commitOldTermByCounting", "a leader commits entries of older terms by counting replicas",
      [.simulation(profile: "figure-8")]),
    SelfTestFault(
      "commitAtHighestMatch", "an entry is committed once one replica has it, without a majority",
      [
        .simulation(profile: "network"),
        .run(workload: "register", nemesis: "isolate-leader"),
      ]),
    SelfTestFault(
      "acknowledgeBeforeCommit", "a write is acknowledged when it has only been proposed",
      [
        .simulation(profile: "network"),
        .run(workload: "register", nemesis: "isolate-leader"),
      ]),
    SelfTestFault(
      "acknowledgeBeforeDurable", "a follower acknowledges entries before they are durable",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "truncateOnEveryAppend", "a follower truncates its log after every append",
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
      [
        .simulation(profile: "crash-votes"),
        .run(workload: "register", nemesis: "power-loss-all"),
      ]),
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
      "rewriteCutShort", "when a group's entries are moved to the log's end, only some are copied",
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
      "lostDiskAdmitted", "a node that has lost its disk is admitted under its old ID",
      [.simulation(profile: "disk")]),
    SelfTestFault(
      "copyJudgedByStartCount", "rollback detection compares only how often a node has started",
      [.simulation(profile: "restored")]),
    SelfTestFault(
      "positionsForgotten", "a node forgets its peers' log positions when it restarts",
      [.simulation(profile: "restored")]),
    SelfTestFault(
      "formsWithoutAsking", "a node with an empty disk participates before its peers admit it",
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
      [
        .simulation(profile: "lease"),
        .run(workload: "register", nemesis: "clock-rate-beyond"),
      ]),
    SelfTestFault(
      "readBeforeOwnTermCommit", "a new leader serves reads before committing an entry of its term",
      [.simulation(profile: "lease")]),
    SelfTestFault(
      "readFromFollower", "a follower serves linearizable reads",
      [
        .simulation(profile: "lease"),
        .run(workload: "register", nemesis: "isolate-leader"),
      ]),
    SelfTestFault(
      "sessionReadTooEarly", "a session read is served by a replica that lags behind the session",
      [.simulation(profile: "cp")]),
    SelfTestFault(
      "ageFromArrival", "a follower ignores network delay when it computes how stale its data is",
      [.simulation(profile: "stale")]),
    SelfTestFault(
      "echoBeforeConfirmation",
      "a leader tells followers that they are up to date before a majority has confirmed it",
      [.simulation(profile: "succession")]),
  ]

  private static let state = [
    SelfTestFault(
      "conditionIgnored", "the condition of a conditional write is ignored",
      [
        .simulation(profile: "cp"),
        .run(workload: "register", nemesis: "none"),
      ]),
    SelfTestFault(
      "sessionsIgnored", "a retried mutation is applied again",
      [
        .simulation(profile: "sessions"),
        .run(workload: "counter", nemesis: "reset-connections"),
      ]),
    SelfTestFault(
      "evictedWithoutFloor", "a client whose session was evicted is treated as a new client",
      [.simulation(profile: "sessions")]),
    SelfTestFault(
      "lastUseForgotten", "a restart loses the last-use times of client sessions",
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
      "snapshotsMixed", "a snapshot transfer resumes from the chunks of a different snapshot",
      [.simulation(profile: "snapshot")]),
    SelfTestFault(
      "appliedTwice", "some entries are applied twice",
      [
        .simulation(profile: "cp"),
        .run(workload: "counter", nemesis: "none"),
      ]),
    SelfTestFault(
      "entrySkippedOnOneReplica", "one replica skips the effect of some entries",
      [
        .simulation(profile: "cp"),
        .run(workload: "register", nemesis: "none"),
      ]),
    SelfTestFault(
      "oneEffectLost", "one replica skips the effect of exactly one entry",
      [.simulation(profile: "cp")]),
    SelfTestFault(
      "deleteLostOnRestart", "deletes are skipped when a node replays its log",
      [
        .simulation(profile: "disk"),
        .run(workload: "register", nemesis: "kill-all"),
      ]),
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
      "hintCountedAsCopy", "a hint counts as a replica's acknowledgement of a write",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "deletionForgottenByAge", "tombstones are purged after two seconds, even if not replicated",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "committedBeforeExchange", "anti-entropy declares replicas in sync before they converge",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "fenceIgnored", "an ap replica accepts writes that are older than its write fence allows",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "fencedBeforeDurable", "an ap replica acknowledges a write fence before it is durable",
      [.simulation(profile: "ap")]),
    SelfTestFault(
      "fenceJudgedAtReplay", "log replay drops valid ap writes because of a later write fence",
      [.simulation(profile: "ap-clocks")]),
    SelfTestFault(
      "markAboveOpenWrite", "a replica reports writes as replicated while they are in flight",
      [.simulation(profile: "ap")]),
    SelfTestFault(
      "exchangeDeletes", "anti-entropy deletes values that the sending replica lacks",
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
      "claimCoversUnseen", "an update supersedes all earlier writes by the same coordinator",
      [
        .simulation(profile: "ap-siblings"),
        .run(
          workload: "set", nemesis: "none",
          extra: ["--mode", "ap", "--level", "one", "--conflict", "siblings"]),
      ]),
    SelfTestFault(
      "floorNotSeen", "a merge keeps old siblings that the sending replica has superseded",
      [.simulation(profile: "ap-siblings")]),
    SelfTestFault(
      "commitNotTakenFirst",
      "a replica merges records without first learning up to what time the sender is in sync",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "pieceMergedAsWhole", "one sibling of a record is merged as if it were the whole record",
      [.simulation(profile: "ap-siblings")]),
    SelfTestFault(
      "writeWithoutClocks", "a write at 'quorum' gets its version without querying replica clocks",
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
      "updateCountedForever", "unacknowledged updates count against the in-flight limit forever",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "futureClockAccepted", "timestamps are accepted no matter how far in the future they are",
      [.simulation(profile: "ap-clocks")]),
  ]

  private static let moves = [
    SelfTestFault(
      "replicaTakenForAnother", "a new replica assumes the identity of its lost predecessor",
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
      "lostReplicasMadeAnew", "a node with a new disk recreates the replicas of its lost disk",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "configurationAtApply", "elections use the last applied configuration, not the last appended",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "removedReplicaVotes", "the vote of a removed replica counts",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "gossipDecidesOwnership", "members that gossip reports down are left out of quorums",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "clustersMerged", "a node of another cluster is admitted at a member's address",
      [.simulation(profile: "addresses")]),
    SelfTestFault(
      "jointQuorumIgnored", "during a replica move, writes need a quorum of the old replicas only",
      [.simulation(profile: "ap-members")]),
  ]

  private static let sagas = [
    SelfTestFault(
      "sagasJudgedEarly", "a new coordinator reports sagas that it has not loaded as finished",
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
      "pivotNotAwaited", "the step after the pivot is sent before the pivot has completed",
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
      "ageForgotten", "a restarted saga loses its age, and with it its priority in conflicts",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "reservationForgotten", "a contended key is not reserved for the oldest waiting saga",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "markOfSaga", "late cleanup of a saga attempt removes the next attempt's write intent",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "diedWithoutRow", "a step rejected in a conflict is not recorded, so a duplicate can apply",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "undoOverwrites", "a compensation restores the old value over later writes",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "lockShared", "other sagas can add to a locked record",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "abortForgetsLastStep",
      "aborting a saga compensates the acknowledged steps but not the step in flight",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "pivotTakenForRefused", "a pivot step that timed out is treated as refused",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "versionGivenAnew", "each retry of a saga step in an ap keyspace uses a new version",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "idStartsAnew", "a saga ID can start a second saga once the first is purged",
      [.simulation(profile: "saga-rules")]),
  ]
}
