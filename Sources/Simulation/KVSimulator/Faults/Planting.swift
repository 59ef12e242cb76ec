import KVBackup
import KVBase
import KVCoordination
import KVDriver
import KVLink

/// The planted faults: deliberate bugs that can be enabled to show that the checks catch them.
package enum Planting {
  /// A planted fault with a profile that exposes it and the checks that are expected to catch it.
  /// The fault does not count as caught if a different check fails first.
  package typealias Row = (name: String, profile: String, checks: [Check])

  /// The valid values of `SimulationOptions.plant`. Empty in a build without planted faults.
  package static var all: [Row] { FaultPlanting.isAvailable ? table : [] }

  /// Every planted fault, whether or not this build can plant it.
  package static var table: [Row] {
    groups.flatMap { group in group.faults.map { ($0, group.profile, group.checks) } }
  }

  /// The names of the faults that the modules declare.
  package static let names: [String] =
    NodeFaults.names + BackupFault.names + CoordinationFault.names

  /// Corrects the letter case of a planted fault's name. Returns any other text unchanged.
  package static func canonicalName(_ text: String) -> String {
    names.first { $0.lowercased() == text.lowercased() } ?? text
  }

  /// Returns the seed at which the search for a fault starts. For a fault that rarely shows, it is
  /// a seed at which the expected check has caught it.
  package static func firstSeed(of name: String) -> UInt64 { knownSeeds[name] ?? 1 }

  private static let knownSeeds: [String: UInt64] = [
    "readWithoutMajority": 65, "leaseReadAfterLease": 117, "compactedPastFlush": 222,
    "installBeforeDurable": 28, "allWithQuorumClocks": 34, "readWithoutWriteBack": 41,
    "staleMapObeyed": 50, "joinedMapNotReplayed": 17, "sagasJudgedEarly": 52, "rewriteCutShort": 10,
    "watchSkipsGap": 4, "watchSkipsRevisions": 2, "commitOldTermByCounting": 8,
    "electionWithoutMajority": 3, "lostAppendNotRepeated": 3, "diskReadsUnbounded": 4,
    "batchesUnbounded": 8, "sagaStepRepeated": 5, "configurationAtApply": 3,
    "removedReplicaVotes": 3, "epochIgnored": 4, "deletionForgottenByAge": 3,
    "committedBeforeExchange": 3, "fenceIgnored": 4, "commitNotTakenFirst": 5,
    "versionTimeStalls": 4, "writeWithoutClocks": 11, "scanWithoutWriteBack": 3,
  ]

  /// Faults that share a profile and checks. A test verifies that each fault is listed once.
  private static let groups: [(faults: [String], profile: String, checks: [Check])] = [
    (["voteBeforePersist"], "crash-votes", [.electionSafety, .sentBeforeDurable]),
    (["voteForgottenOnRestart"], "crash-votes", [.durability]),
    (["fenceJudgedAtReplay"], "ap-clocks", [.durability]),
    (["persistedBeforeSync"], "crash-votes", [.durability, .sentBeforeDurable]),
    (["voteWithoutComparingLogs"], "network", [.leaderCompleteness]),
    (["commitOldTermByCounting"], "figure-8", [.leaderCompleteness]),
    // The checks may see the two leaders' conflicting entries before the second election.
    (["electionWithoutMajority"], "lease", [.electionSafety, .logMatching]),
    (["votesTwice"], "crash-votes", [.oneVote]),
    (["campaignsOnce"], "network", [.liveness]),
    (["campaignsBeforeDurable"], "disk-queue", [.liveness]),
    (["leaderRewritesEntry"], "crash-votes", [.leaderAppendOnly]),
    (["lostAppendNotRepeated"], "network", [.convergence]),
    (["appliedBeforeDurable"], "crash-votes", [.applyOrder]),
    (["backlogUnbounded"], "pressure", [.applyBacklog]),
    (["fullDiskPausesForever"], "full", [.convergence, .liveness]),
    (["diskReadsUnbounded", "batchesUnbounded"], "cp", [.memory]),
    (["lookupsUnbounded", "heldReadsUnbounded"], "pressure", [.memory]),
    (["snapshotLacksVoter"], "snapshot", [.configuration]),
    (["countLeaderBeforeDurable"], "crash-votes", [.durableMajority]),
    (["commitAtHighestMatch"], "network", [.durableMajority]),
    (["acknowledgeBeforeDurable"], "crash-votes", [.durableMajority, .sentBeforeDurable]),
    (["acknowledgeBeforeCommit"], "network", [.realTime, .linearizability]),
    (
      ["truncateOnEveryAppend"], "network",
      [.leaderCompleteness, .durableMajority, .sentBeforeDurable]
    ),
    // Opening the log fails if it lacks entries that the state has already applied.
    (["skippedSync"], "crash-votes", [.durability, .nodeStopped, .sentBeforeDurable]),
    (["failedSyncIgnored"], "disk", [.durability, .nodeStopped, .sentBeforeDurable]),
    (["uncommittedReplayed"], "crash-votes", [.stateMachineSafety]),
    (["rewriteCutShort"], "snapshot", [.durability, .nodeStopped]),
    (
      [
        "leaseReadAfterLease", "readWithoutMajority", "readBeforeOwnTermCommit", "readFromFollower",
      ],
      "lease", [.realTime]
    ),
    (["refusedPartitionEmpty"], "scans", [.linearizability]),
    (["sessionReadTooEarly"], "cp", [.sessionOrder]),
    (["sessionsIgnored"], "sessions", [.exactlyOnce, .commandIdentity]),
    (["evictedWithoutFloor"], "sessions", [.exactlyOnce]),
    // Replicas that evict different client sessions return different results.
    (["lastUseForgotten"], "sessions", [.stateMachineSafety, .equalState]),
    (["forgetSessionsInSnapshot"], "snapshot", [.stateMachineSafety, .equalState]),
    (["creationTimeUnchecked"], "sessions", [.creationTime]),
    (["elapsedCountedTwice"], "network", [.elapsedTime]),
    (["fingerprintIgnored"], "sessions", [.commandIdentity]),
    (["ageFromArrival"], "stale", [.staleness]),
    (["echoBeforeConfirmation"], "succession", [.staleness]),
    (["conditionIgnored"], "cp", [.stateMachineSafety]),
    (
      ["snapshotMissesRecords", "snapshotsMixed"], "snapshot",
      [.stateMachineSafety, .readContent, .equalState]
    ),
    (
      ["entrySkippedOnOneReplica", "appliedTwice"], "cp",
      [.stateMachineSafety, .readContent, .equalState]
    ),
    (["deleteLostOnRestart"], "disk", [.stateMachineSafety, .readContent, .equalState]),
    (["oneEffectLost"], "cp", [.equalState]),
    (["digestCoversGeneration"], "cp", [.verification]),
    (["learnerNotVerified"], "members", [.verification]),
    // These bugs leave a gap between the applied state and the first log entry after a crash.
    (["compactedPastFlush", "installBeforeDurable"], "snapshot", [.nodeStopped]),
    // `MemoryState` imitates these two faults of the real store.
    (["flushSkipsDeferred"], "snapshot", [.nodeStopped, .durability]),
    (["recordCacheStale"], "snapshot", [.readContent, .stateMachineSafety, .linearizability]),
    (["neededSegmentRecycled"], "disk", [.nodeStopped]),
    // The checks may first notice that entries the node once acknowledged are missing, and only
    // later that the node was wrongly admitted.
    (["lostDiskAdmitted", "formsWithoutAsking"], "disk", [.admission, .stateMachineSafety]),
    (["linkNeverReconnects", "silentPeerUnnoticed"], "links", [.connection]),
    (["linkWithoutBackoff"], "links", [.backoff]),
    (["helloAwaitedTooLong"], "links", [.linkInvariant]),
    (["helloInsteadOfPing"], "links", [.peerProtocol]),
    (["hintCountedAsCopy"], "ap-away", [.acknowledgedWrite]),
    (["jointQuorumIgnored"], "ap-members", [.acknowledgedWrite]),
    (["oldQuorumSizeKept"], "ap-replication", [.acknowledgedWrite]),
    (["joinedMapNotReplayed"], "ap-members", [.liveness]),
    (["oversizedRecordNotSent"], "ap-aborts", [.convergence, .liveness, .stableTime]),
    (["updateCountedForever"], "ap-away", [.leftOver]),
    (["sagasJudgedEarly", "sagaStepRepeated", "compensationErased"], "sagas", [.sagas]),
    (
      [
        "undoneTwice", "fenceForgotten", "lockLeftBehind", "pivotNotAwaited", "rowRemovedEarly",
        "silenceTakenForRefusal", "pendingShown", "watermarkPassesLive", "ageForgotten",
        "reservationForgotten", "markOfSaga", "diedWithoutRow", "undoOverwrites", "lockShared",
        "retentionByLogTime",
        "abortForgetsLastStep", "pivotTakenForRefused", "versionGivenAnew", "idStartsAnew",
        "fullKeyWaits", "leftEffectUnreported", "unlockKeepsVersion", "stuckSagasBlockAll",
        "ownLockNotPublished",
      ], SagaRulesRun.profile, [.sagas]
    ),
    (["copyJudgedByStartCount", "positionsForgotten"], "restored", [.admission]),
    (["replicaTakenForAnother"], "replaced", [.admission]),
    (["removedDiskAdmitted"], "members", [.admission]),
    (["upgradeHoldIgnored"], "upgrade", [.upgrade]),
    (["lateReleaseAccepted"], "backup", [.backup]),
    (["tooFewViewsAccepted"], "ap-backup", [.backup]),
    (["revocationIgnored", "sessionSharedByUsers", "sagaStepsUnchecked"], "access", [.access]),
    (["userActsForOthers"], "access", [.access]),
    (["clustersMerged"], "addresses", [.admission]),
    (["configurationAtApply", "removedReplicaVotes"], "members", [.electionQuorum]),
    (
      ["epochIgnored", "joinerNotFilled"], "ap-members",
      [.admission, .acknowledgedWrite, .stableTime, .linearizability, .realTime]
    ),
    (
      ["staleMapObeyed", "lostReplicasMadeAnew"], "members",
      [.admission, .durability, .configuration]
    ),
    // This bug can also fail `.durability`, because log replay may purge different tombstones.
    (
      ["deletionForgottenByAge"], "ap-away",
      [.acknowledgedWrite, .stableTime, .linearizability, .durability]
    ),
    (["committedBeforeExchange", "fenceIgnored", "commitNotTakenFirst"], "ap-away", [.stableTime]),
    (["purgedBeforeExpiry"], "ap", [.acknowledgedWrite]),
    (["markAboveOpenWrite"], "ap", [.stableTime]),
    (["fencedBeforeDurable"], "ap", [.sentBeforeDurable]),
    (["exchangeDeletes", "gossipDecidesOwnership"], "ap-away", [.stableTime, .acknowledgedWrite]),
    (["versionGivenAgain"], "ap", [.versions]),
    (["futureClockAccepted", "allWithQuorumClocks"], "ap-clocks", [.versions]),
    (["versionTimeStalls"], "ap-clocks", [.convergence, .liveness]),
    (["contextCoversUnseen", "claimCoversUnseen"], "ap-siblings", [.acknowledgedWrite]),
    (["floorNotSeen", "pieceMergedAsWhole"], "ap-siblings", [.acknowledgedWrite, .stableTime]),
    (["writeWithoutClocks"], "ap", [.realTime, .linearizability]),
    (["readWithoutWriteBack"], "ap", [.linearizability]),
    (["scanWithoutWriteBack"], "ap-away", [.readContent, .linearizability]),
    (["readBeforeApplied"], "ap-periodic", [.linearizability]),
    (
      ["transactionTorn", "comparisonsIgnored", "sagaNotToldOfWrite"], "transactions",
      [.transactions]
    ),
    (["idempotencyKeyIgnored", "idempotencyReuseIgnored"], "transactions", [.transactions]),
    (["idempotencyKeyShared", "fullKeyTableSkipped"], "transactions", [.transactions]),
    (["expiryByLogTime"], "transactions", [.elapsedTime, .expiry]),
    // A wrong deadline or lease can show in a transaction's result before anything expires.
    (
      ["overdueHiddenLocally", "oldDeadlineObeyed", "endedLeaseRenewed"],
      "transactions", [.expiry, .transactions]
    ),
    (["watchSkipsGap", "watchRepeatsChange"], "transactions", [.watches]),
    (["lockTakenWithoutKey", "fencingTokenIgnored"], "transactions", [.locks]),
    (["watchIgnoresHistory"], "cluster-restored", [.watches]),
    (["restoreKeepsVersions"], "cluster-restored", [.locks]),
    (["versionBaseIgnored"], "cluster-backup", [.locks]),
    (["loadingGroupServesReads"], "cluster-backup", [.readContent]),
    (["sealedGroupTakesRows", "stagedKeyspaceServed"], "keyspace-restored", [.readContent]),
    (["lostSagaRunsAgain"], "cluster-recovered", [.sagas]),
    // A watch can deliver a wrong revision before any other reply shows it.
    (
      [
        "revisionShared", "compactedChangesSkipped", "floorChangesTrimmed", "leaseLeavesKeys",
        "compactionLowersRevision",
      ], "history", [.revisions, .watches]
    ),
    (
      ["ownWritesUnseen", "nestedDuplicateAllowed", "countStopsAtLimit", "deletedKeysForgotten"],
      "history", [.revisions]
    ),
    (["electionEndsLeases"], "history", [.elapsedTime]),
    (
      ["progressAheadOfEvents", "futureWatchStartsEarly", "watchSkipsRevisions"], "history",
      [.watches]
    ),
    (["restoreKeepsRevisions", "reusedNameRestarts"], "cluster-backup", [.revisions]),
    (["historyExpiresOnFullDisk"], "history-full", [.revisions]),
    (
      [
        "redisJobSkipsBarrier", "writeOvertakesRedisJob", "expiryOvertakesRedisJob",
        "redisReadsUncommitted", "watchMissesUnapplied",
      ], "redis", [.redis]
    ),
    (
      ["redisAttemptsOverlap", "redisReplyForgotten", "emptyRetryUnrecorded"], "redis",
      [.exactlyOnce]
    ),
    (["orphanKept"], "redis", [.leftOver]),
    (["redisReadUnconfirmed"], "redis-clocks", [.redis]),
    (["heldElementLost"], "redis-queue", [.redis]),
  ]
}

extension SimulationOptions {
  /// Returns the run's planted fault if it applies to `node`. A fault that targets a single log
  /// entry gets one that varies by seed and is written in the first seconds of the run.
  func plant(on node: NodeID) -> FaultPlanting.Plant? {
    guard let plant, NodeFaults.applies(plant, to: node) else { return nil }
    var random = SeededRandom(seed: seed &+ 0x0E11)
    return FaultPlanting.Plant(
      name: plant, group: GroupID(1 + UInt32(random.below(UInt64(profile.partitions)))),
      index: LogIndex(5 + random.below(150)))
  }

  /// Whether to check the internal invariants of the connection state machines. The check is off if
  /// a different check is meant to catch the run's planted fault.
  var checksLinks: Bool { plant == nil || plant == LinkFault.helloAwaitedTooLong.rawValue }
}
