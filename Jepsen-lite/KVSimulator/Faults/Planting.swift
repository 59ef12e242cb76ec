import KVAPEngine
import KVAccess
import KVBackup
package import KVBase
import KVCPEngine
import KVClientCore
import KVCommand
import KVCoordination
import KVDriver
import KVHost
import KVLeaderless
import KVLink
import KVLog
import KVNodeCore
import KVRaft
import KVRedisCommands
import KVSaga
import KVState
import KVWatch

/// Lists how the simulator catches each planted fault. The modules declare the faults themselves.
package enum Planting {
  /// A planted fault with a profile that exposes it and the checks that are expected to catch it.
  /// The fault does not count as caught if a different check fails first.
  package struct Row: Sendable {
    package let fault: DeclaredFault
    package let profile: String
    package let checks: [Check]

    package var name: String { fault.name }
  }

  /// The valid values of `SimulationOptions.plant`. Empty in a build without planted faults.
  package static var all: [Row] { FaultPlanting.isAvailable ? table : [] }

  /// Every planted fault, whether or not this build can plant it.
  package static let table: [Row] = groups.flatMap { group in
    group.faults.map { Row(fault: $0.declaration, profile: group.profile, checks: group.checks) }
  }

  /// The faults of `table` by name.
  static let faults = Dictionary(uniqueKeysWithValues: table.map { ($0.name, $0.fault) })

  /// Corrects the letter case of a planted fault's name. Returns any other text unchanged.
  package static func canonicalName(_ text: String) -> String {
    table.first { $0.name.lowercased() == text.lowercased() }?.name ?? text
  }

  /// Returns the seed at which the search for a fault starts. For a fault that rarely shows, it is
  /// a seed at which the expected check has caught it.
  package static func firstSeed(of name: String) -> UInt64 { knownSeeds[name] ?? 1 }

  private static let knownSeeds: [String: UInt64] = [
    APEngineFault.unfetchedReplicaSkipped.name: 26, APEngineFault.laggingReplicaFlooded.name: 8,
    HolderFault.marksIgnored.name: 3, HolderFault.unheardHolderSkipped.name: 10,
    HolderFault.copyFencesHeldWrites.name: 10, HolderFault.claimCoversEarlier.name: 13,
    SagaFault.markOfSaga.name: 21, RaftFault.readBeforeOwnTermCommit.name: 15,
    RaftFault.readWithoutMajority.name: 68, RaftFault.leaseReadAfterLease.name: 124,
    CPEngineFault.compactedPastFlush.name: 310, DriverFault.installBeforeDurable.name: 69,
    APEngineFault.allWithQuorumClocks.name: 142, APEngineFault.readWithoutWriteBack.name: 359,
    NodeCoreFault.staleMapObeyed.name: 161, DriverFault.joinedMapNotReplayed.name: 17,
    CPEngineFault.sagasJudgedEarly.name: 66, LogFault.rewriteCutShort.name: 20,
    WatchFault.watchSkipsGap.name: 4, WatchFault.watchSkipsRevisions.name: 2,
    RaftFault.commitOldTermByCounting.name: 108, RaftFault.electionWithoutMajority.name: 6,
    RaftFault.lostAppendNotRepeated.name: 3, DriverFault.diskReadsUnbounded.name: 10,
    StateFault.batchesUnbounded.name: 8, SagaFault.laterStageGivesUp.name: 62,
    RaftFault.configurationAtApply.name: 7, RaftFault.removedReplicaVotes.name: 4,
    APEngineFault.epochIgnored.name: 4, StateFault.deletionForgottenByAge.name: 3,
    APEngineFault.committedBeforeExchange.name: 4, APEngineFault.fenceIgnored.name: 8,
    APEngineFault.commitNotTakenFirst.name: 5, LeaderlessFault.versionTimeStalls.name: 4,
    APEngineFault.writeWithoutClocks.name: 19, APEngineFault.scanWithoutWriteBack.name: 9,
    TwoPhaseFault.participantTimesOut.name: 3, TwoPhaseFault.cutSplitsTransaction.name: 6,
    AtomicReadFault.sagaHalfRead.name: 11, AtomicReadFault.expiryNotConfirmed.name: 6,
    BackupFault.snapshotGroupsUnchecked.name: 4, StateFault.idempotencyKeyShared.name: 3,
    CutFault.secondCopyShown.name: 5, CutFault.localWriteKeepsMark.name: 2,
    CutFault.positionNotReached.name: 2, CutFault.viewsBelowFloor.name: 2,
    StateFault.journalIgnored.name: 8, RaftFault.votesTwice.name: 19,
    MergeableFault.runSurvivesRestart.name: 5, MergeableFault.foldBeforeEnd.name: 18,
    MergeableFault.deletePurgedEarly.name: 18, MergeableFault.laterDeleteReplaces.name: 19,
  ]

  /// Faults that share a profile and checks. A test verifies that each fault is listed once.
  private static let groups: [(faults: [any PlantedFault], profile: String, checks: [Check])] = [
    ([RaftFault.voteBeforePersist], "crash-votes", [.electionSafety, .sentBeforeDurable]),
    ([LogFault.voteForgottenOnRestart], "crash-votes", [.durability]),
    ([NodeCoreFault.fenceJudgedAtReplay], "ap-clocks", [.durability]),
    ([DriverFault.persistedBeforeSync], "crash-votes", [.durability, .sentBeforeDurable]),
    ([RaftFault.voteWithoutComparingLogs], "network", [.leaderCompleteness]),
    ([RaftFault.commitOldTermByCounting], "figure-8", [.leaderCompleteness]),
    // The checks may see the two leaders' conflicting entries before the second election.
    ([RaftFault.electionWithoutMajority], "lease", [.electionSafety, .logMatching]),
    ([RaftFault.votesTwice], "crash-votes", [.oneVote]),
    ([RaftFault.campaignsOnce], "network", [.liveness]),
    ([RaftFault.campaignsBeforeDurable], "disk-queue", [.liveness]),
    ([RaftFault.leaderRewritesEntry], "crash-votes", [.leaderAppendOnly]),
    ([RaftFault.lostAppendNotRepeated], "network", [.convergence]),
    ([RaftFault.appliedBeforeDurable], "crash-votes", [.applyOrder]),
    ([CPEngineFault.backlogUnbounded], "pressure", [.applyBacklog]),
    ([CPEngineFault.absentVoterForgotten], "absences", [.cost]),
    ([CPEngineFault.transferLogDropped], "discards", [.cost]),
    ([StateFault.discardForgotten], "discards", [.equalState, .readContent]),
    ([StateFault.verdictIgnored, StateFault.quarantineForgotten], "damage", [.verification]),
    ([RaftFault.rebuildDropsEntries], "damage", [.durability]),
    ([CPEngineFault.fullDiskPausesForever], "full", [.convergence, .liveness]),
    ([DriverFault.diskReadsUnbounded, StateFault.batchesUnbounded], "cp", [.memory]),
    ([StateFault.lookupsUnbounded, CPEngineFault.heldReadsUnbounded], "pressure", [.memory]),
    ([StateFault.snapshotLacksVoter], "snapshot", [.configuration]),
    ([RaftFault.countLeaderBeforeDurable], "crash-votes", [.durableMajority]),
    ([RaftFault.commitAtHighestMatch], "network", [.durableMajority]),
    ([RaftFault.acknowledgeBeforeDurable], "crash-votes", [.durableMajority, .sentBeforeDurable]),
    ([CPEngineFault.acknowledgeBeforeCommit], "network", [.realTime, .linearizability]),
    (
      [RaftFault.truncateOnEveryAppend],
      "network", [.leaderCompleteness, .durableMajority, .sentBeforeDurable]
    ),
    // Opening the log fails if it lacks entries that the state has already applied.
    ([LogFault.skippedSync], "crash-votes", [.durability, .nodeStopped, .sentBeforeDurable]),
    ([LogFault.failedSyncIgnored], "disk", [.durability, .nodeStopped, .sentBeforeDurable]),
    ([DriverFault.uncommittedReplayed], "crash-votes", [.stateMachineSafety]),
    ([LogFault.rewriteCutShort], "snapshot", [.durability, .nodeStopped]),
    (
      [
        RaftFault.leaseReadAfterLease, RaftFault.pauseExtendsLease, RaftFault.readWithoutMajority,
        RaftFault.readBeforeOwnTermCommit, CPEngineFault.readFromFollower,
      ], "lease", [.realTime]
    ),
    ([NodeCoreFault.refusedPartitionEmpty], "scans", [.linearizability]),
    ([CPEngineFault.sessionReadTooEarly], "cp", [.sessionOrder]),
    ([StateFault.sessionsIgnored], "sessions", [.exactlyOnce, .commandIdentity]),
    ([StateFault.evictedWithoutFloor], "sessions", [.exactlyOnce]),
    // Replicas that evict different client sessions return different results.
    ([StateFault.lastUseForgotten], "sessions", [.stateMachineSafety, .equalState]),
    ([StateFault.forgetSessionsInSnapshot], "snapshot", [.stateMachineSafety, .equalState]),
    ([CPEngineFault.creationTimeUnchecked], "sessions", [.creationTime]),
    ([RaftFault.elapsedCountedTwice], "network", [.elapsedTime]),
    ([StateFault.fingerprintIgnored], "sessions", [.commandIdentity]),
    ([RaftFault.ageFromArrival], "stale", [.staleness]),
    ([RaftFault.echoBeforeConfirmation], "succession", [.staleness]),
    ([StateFault.conditionIgnored], "cp", [.stateMachineSafety]),
    (
      [StateFault.snapshotMissesRecords, StateFault.snapshotsMixed],
      "snapshot", [.stateMachineSafety, .readContent, .equalState]
    ),
    (
      [StateFault.entrySkippedOnOneReplica, StateFault.appliedTwice],
      "cp", [.stateMachineSafety, .readContent, .equalState]
    ),
    ([StateFault.deleteLostOnRestart], "disk", [.stateMachineSafety, .readContent, .equalState]),
    ([StateFault.oneEffectLost], "cp", [.equalState]),
    ([StateFault.digestCoversGeneration], "cp", [.verification]),
    ([NodeCoreFault.learnerNotVerified], "members", [.verification]),
    // These bugs leave a gap between the applied state and the first log entry after a crash.
    (
      [CPEngineFault.compactedPastFlush, DriverFault.installBeforeDurable],
      "snapshot", [.nodeStopped]
    ),
    // `MemoryState` imitates these two faults of the real store.
    ([StateFault.flushSkipsDeferred], "snapshot", [.nodeStopped, .durability]),
    (
      [StateFault.recordCacheStale],
      "snapshot", [.readContent, .stateMachineSafety, .linearizability]
    ),
    ([LogFault.neededSegmentRecycled], "disk", [.nodeStopped]),
    // The checks may first notice that entries the node once acknowledged are missing, and only
    // later that the node was wrongly admitted.
    (
      [HostFault.lostDiskAdmitted, HostFault.formsWithoutAsking],
      "disk", [.admission, .stateMachineSafety]
    ),
    ([LinkFault.linkNeverReconnects, LinkFault.silentPeerUnnoticed], "links", [.connection]),
    ([LinkFault.linkWithoutBackoff], "links", [.backoff]),
    ([LinkFault.bulkDataNotPaced], "thin", [.needlessElection]),
    ([HostFault.roundTripIgnored], "distant-calm", [.needlessElection, .liveness]),
    (
      [HostFault.queueDelayIgnored, APEngineFault.laggingReplicaFlooded], "ap-thin",
      [.repeatedBytes]
    ),
    ([LinkFault.helloAwaitedTooLong], "links", [.linkInvariant]),
    ([HostFault.helloInsteadOfPing], "links", [.peerProtocol]),
    ([APEngineFault.hintCountedAsCopy], "ap-away", [.acknowledgedWrite]),
    ([APEngineFault.jointQuorumIgnored], "ap-members", [.acknowledgedWrite]),
    ([APEngineFault.oldQuorumSizeKept], "ap-replication", [.acknowledgedWrite]),
    ([DriverFault.joinedMapNotReplayed], "ap-members", [.liveness]),
    ([APEngineFault.oversizedRecordNotSent], "ap-aborts", [.convergence, .liveness, .stableTime]),
    (
      [
        HolderFault.marksIgnored, HolderFault.unheardHolderSkipped,
        HolderFault.copyFencesHeldWrites,
      ], "ap-sloppy", [.stableTime]
    ),
    ([HolderFault.acknowledgedUnsynced], "ap-sloppy", [.sentBeforeDurable]),
    (
      [
        HolderFault.deliveryUnsynced, HolderFault.deliveryGetsNewVersion,
        HolderFault.claimCoversEarlier,
      ], "ap-sloppy", [.acknowledgedWrite]
    ),
    ([APEngineFault.updateCountedForever], "ap-away", [.leftOver]),
    (
      [CPEngineFault.sagasJudgedEarly, StateFault.sagaStepRepeated, SagaFault.compensationErased],
      "sagas", [.sagas]
    ),
    (
      [
        SagaFault.undoneTwice, SagaFault.fenceForgotten, SagaFault.lockLeftBehind,
        SagaFault.pivotNotAwaited, SagaFault.rowRemovedEarly, SagaFault.silenceTakenForRefusal,
        SagaFault.pendingShown, SagaFault.watermarkPassesLive, SagaFault.ageForgotten,
        SagaFault.reservationForgotten, SagaFault.markOfSaga, SagaFault.diedWithoutRow,
        SagaFault.undoOverwrites, SagaFault.lockShared, SagaFault.retentionByLogTime,
        SagaFault.abortForgetsLastStep, SagaFault.pivotTakenForRefused, SagaFault.versionGivenAnew,
        SagaFault.idStartsAnew, SagaFault.fullKeyWaits, SagaFault.leftEffectUnreported,
        SagaFault.unlockKeepsVersion, SagaFault.stuckSagasBlockAll, SagaFault.ownLockNotPublished,
        SagaFault.keptKeyUnclaimed, SagaFault.staleResultKept, SagaFault.oldRestartTrusted,
        SagaFault.leftStepHidden, SagaFault.brokenBoundHidden,
        SagaFault.restartRunsCustomUndo, SagaFault.conflictRestartsAll,
        SagaFault.laterStageGivesUp, SagaFault.waitKeepsKeys, SagaFault.freeWriteKeepsKeys,
        SagaFault.freeWriteIgnoresIntents, SagaFault.taskKeyPerClaim, SagaFault.expiredClaimLost,
        SagaFault.timeoutSkipsUndo, SagaFault.doubtSkipsUndo, SagaFault.lateCompletionCounts,
        SagaFault.earlySignalLost, SagaWorkerFault.undoAllowsLateCall,
      ], SagaRulesRun.profile, [.sagas]
    ),
    ([HostFault.copyJudgedByStartCount, HostFault.positionsForgotten], "restored", [.admission]),
    ([CPEngineFault.replicaTakenForAnother], "replaced", [.admission]),
    ([ClusterMapFault.removedDiskAdmitted], "members", [.admission]),
    ([HostFault.upgradeHoldIgnored, ClusterMapFault.servedBeforeRaise], "upgrade", [.upgrade]),
    ([BackupFault.lateReleaseAccepted, BackupFault.incrementOmitsDeletions], "backup", [.backup]),
    (
      [
        BackupFault.snapshotGroupsUnchecked, BackupFault.snapshotOfOldKeyspace,
        BackupFault.snapshotKeepsEarlierRuns,
      ],
      "two-phase-export", [.backup]
    ),
    ([BackupFault.tooFewViewsAccepted], "ap-backup", [.backup]),
    (
      [
        AccessFault.revocationIgnored, AccessFault.sessionSharedByUsers,
        AccessFault.sagaStepsUnchecked,
      ], "access", [.access]
    ),
    ([AccessFault.userActsForOthers], "access", [.access]),
    ([HostFault.clustersMerged], "addresses", [.admission]),
    (
      [RaftFault.configurationAtApply, RaftFault.removedReplicaVotes], "members", [.electionQuorum]
    ),
    (
      [APEngineFault.epochIgnored, NodeCoreFault.joinerNotFilled],
      "ap-members", [.admission, .acknowledgedWrite, .stableTime, .linearizability, .realTime]
    ),
    (
      [NodeCoreFault.staleMapObeyed, HostFault.lostReplicasMadeAnew],
      "members", [.admission, .durability, .configuration]
    ),
    // This bug can also fail `.durability`, because log replay may purge different tombstones.
    (
      [StateFault.deletionForgottenByAge],
      "ap-away", [.acknowledgedWrite, .stableTime, .linearizability, .durability]
    ),
    (
      [
        APEngineFault.committedBeforeExchange, APEngineFault.fenceIgnored,
        APEngineFault.commitNotTakenFirst,
      ], "ap-away", [.stableTime]
    ),
    ([APEngineFault.unfetchedReplicaSkipped], "ap-siblings", [.stableTime]),
    ([APEngineFault.purgedBeforeExpiry], "ap", [.acknowledgedWrite]),
    (
      [
        SessionFault.droppedKeyForgotten, SessionFault.minorityWriteForgotten,
        HolderFault.sessionIgnoresHolders,
      ], "ap-sloppy-session", [.sessionOrder]
    ),
    ([StateFault.journalIgnored], "ap", [.needlessScrub]),
    ([APEngineFault.markAboveOpenWrite], "ap", [.stableTime]),
    ([APEngineFault.fencedBeforeDurable], "ap", [.sentBeforeDurable]),
    (
      [APEngineFault.exchangeDeletes, NodeCoreFault.gossipDecidesOwnership],
      "ap-away", [.stableTime, .acknowledgedWrite]
    ),
    ([NodeCoreFault.sickLeaderStays], "sick", [.sickLeader]),
    (
      [NodeCoreFault.backupsWaitForHealth, NodeCoreFault.movesWaitForHealth], "bad-day", [.progress]
    ),
    ([NodeCoreFault.refusedWriteStarted], "ap-sick", [.linearizability]),
    ([LeaderlessFault.versionGivenAgain], "ap", [.versions]),
    (
      [LeaderlessFault.futureClockAccepted, APEngineFault.allWithQuorumClocks],
      "ap-clocks", [.versions]
    ),
    ([LeaderlessFault.versionTimeStalls], "ap-clocks", [.convergence, .liveness]),
    (
      [APEngineFault.contextCoversUnseen, APEngineFault.claimCoversUnseen],
      "ap-siblings", [.acknowledgedWrite]
    ),
    (
      [APEngineFault.floorNotSeen, APEngineFault.pieceMergedAsWhole],
      "ap-siblings", [.acknowledgedWrite, .stableTime]
    ),
    (
      [
        MergeableFault.runSurvivesRestart, MergeableFault.totalFromReadOnly,
        MergeableFault.runNeverEnds, MergeableFault.olderTotalKept, MergeableFault.foldBeforeEnd,
        MergeableFault.runsNeverFolded, MergeableFault.foldIgnoresDelete,
        MergeableFault.deletesAddUp, MergeableFault.deleteKeepsEndedRuns,
        MergeableFault.deleteDropsOpenRuns, MergeableFault.deleteBelowRead,
        MergeableFault.deletePurgedEarly, MergeableFault.laterDeleteReplaces,
      ], "ap-counter", [.mergeable]
    ),
    ([MergeableFault.addSkippedIfPresent, MergeableFault.removeByTime], "ap-set", [.mergeable]),
    ([APEngineFault.writeWithoutClocks], "ap", [.realTime, .linearizability]),
    ([APEngineFault.readWithoutWriteBack], "ap", [.linearizability]),
    ([APEngineFault.readIgnoresMismatch], "ap", [.readContent, .linearizability]),
    ([APEngineFault.scanWithoutWriteBack], "ap-away", [.readContent, .linearizability]),
    ([APEngineFault.readBeforeApplied], "ap-periodic", [.linearizability]),
    (
      [StateFault.transactionTorn, StateFault.comparisonsIgnored, StateFault.sagaNotToldOfWrite],
      "transactions", [.transactions]
    ),
    (
      [StateFault.idempotencyKeyIgnored, StateFault.idempotencyReuseIgnored],
      "transactions", [.transactions]
    ),
    ([StateFault.idempotencyKeyShared], "transactions", [.transactions]),
    ([SagaFault.leftStepRepeated], "saga-outcomes", [.sagas]),
    ([StateFault.receiptOmitted], "saga-ids", [.sagas]),
    (
      [
        TwoPhaseFault.readIgnoresLocks,
        TwoPhaseFault.comparedKeysUnlocked, TwoPhaseFault.lockedKeyWritten,
        TwoPhaseFault.sagaIgnoresLocks, TwoPhaseFault.lockedKeyExpires,
        TwoPhaseFault.laterDecisionWins, TwoPhaseFault.participantTimesOut,
      ], "two-phase", [.transactions]
    ),
    (
      [
        AtomicReadFault.readNotChecked, AtomicReadFault.prepareNotTracked,
        AtomicReadFault.sagaHalfRead, AtomicReadFault.liveRecordOmitted,
        AtomicReadFault.expiryNotConfirmed,
      ], "two-phase", [.transactions]
    ),
    (
      [
        CutFault.needsUnchecked, CutFault.partsIgnored, CutFault.votesOutsideCut,
        CutFault.secondCopyShown, CutFault.markUnchecked, CutFault.finishKeepsMark,
        CutFault.localWriteKeepsMark, CutFault.unconfirmedPosition, CutFault.positionNotReached,
        CutFault.viewsBelowFloor, CutFault.pagesKept,
      ], "whole-reads", [.wholeReads]
    ),
    // A restarted replica differs from the others long before a read depends on what it has lost.
    (
      [CutFault.needsNotStored, CutFault.markNotStored], "whole-reads", [.equalState, .wholeReads]
    ),
    ([CutFault.viewsNotRecorded], "whole-reads-calm", [.wholeReads]),
    ([CutFault.restoreKeepsMark], "whole-reads-restored", [.wholeReads]),
    ([TwoPhaseFault.latePartKept], "two-phase", [.leftOver, .expiry, .sagas]),
    ([TwoPhaseFault.cutSplitsTransaction], "two-phase-backup", [.backup]),
    ([StateFault.expiryByLogTime], "transactions", [.elapsedTime, .expiry]),
    // A wrong deadline or lease can show in a transaction's result before anything expires.
    (
      [
        CPEngineFault.overdueHiddenLocally, StateFault.oldDeadlineObeyed,
        StateFault.endedLeaseRenewed,
      ], "transactions", [.expiry, .transactions]
    ),
    ([WatchFault.watchSkipsGap, WatchFault.watchRepeatsChange], "transactions", [.watches]),
    (
      [CoordinationFault.lockTakenWithoutKey, CoordinationFault.fencingTokenIgnored],
      "transactions", [.locks]
    ),
    ([WatchFault.watchIgnoresHistory], "cluster-restored", [.watches]),
    ([CPEngineFault.restoreKeepsVersions], "cluster-restored", [.locks]),
    ([StateFault.versionBaseIgnored], "cluster-backup", [.locks]),
    ([BackupFault.abortTakenForData], "cluster-backup", [.readContent]),
    ([BackupFault.repeatedRestoreSkipsRows], "cluster-backup", [.readContent]),
    ([StateFault.loadingGroupServesReads], "cluster-backup", [.readContent]),
    (
      [StateFault.sealedGroupTakesRows, CPEngineFault.stagedKeyspaceServed],
      "keyspace-restored", [.readContent]
    ),
    (
      [
        SwapFault.replacedKeyspaceWritten, SwapFault.replacedKeyspaceRead,
        SwapFault.takeoverDiscardsWrite, CPEngineFault.replacedDatabaseServed,
      ], "keyspace-replaced", [.readContent]
    ),
    ([SwapFault.swapNeverAborted], "keyspace-replaced", [.liveness]),
    ([BackupFault.lostSagaRunsAgain], "cluster-recovered", [.sagas]),
    // A watch can deliver a wrong revision before any other reply shows it.
    (
      [
        HistoryFault.revisionShared, HistoryFault.compactedChangesSkipped,
        HistoryFault.floorChangesTrimmed, HistoryFault.leaseLeavesKeys,
        HistoryFault.compactionLowersRevision,
      ], "history", [.revisions, .watches]
    ),
    (
      [
        HistoryFault.ownWritesUnseen, HistoryFault.nestedDuplicateAllowed,
        HistoryFault.countStopsAtLimit, HistoryFault.deletedKeysForgotten,
      ], "history", [.revisions]
    ),
    ([HistoryFault.electionEndsLeases], "history", [.elapsedTime]),
    (
      [
        CoordinationFault.progressAheadOfEvents, CoordinationFault.futureWatchStartsEarly,
        WatchFault.watchSkipsRevisions,
      ], "history", [.watches]
    ),
    (
      [HistoryFault.restoreKeepsRevisions, HistoryFault.reusedNameRestarts],
      "cluster-backup", [.revisions]
    ),
    ([CPEngineFault.historyExpiresOnFullDisk], "history-full", [.revisions]),
    (
      [
        CPEngineFault.redisJobSkipsBarrier, CPEngineFault.writeOvertakesRedisJob,
        CPEngineFault.expiryOvertakesRedisJob, CPEngineFault.redisReadsUncommitted,
        RedisFault.watchMissesUnapplied, RedisFault.priorMissesUnapplied,
        RedisFault.priorHidesExpiry,
      ], "redis", [.redis]
    ),
    (
      [
        CPEngineFault.redisAttemptsOverlap, StateFault.redisReplyForgotten,
        RedisFault.emptyRetryUnrecorded,
      ], "redis", [.exactlyOnce]
    ),
    ([StateFault.orphanKept], "redis", [.leftOver]),
    ([CPEngineFault.redisReadUnconfirmed], "redis-clocks", [.redis]),
    ([RedisFault.heldElementLost], "redis-queue", [.redis]),
    ([LargeWriteFault.readBetweenSteps], "large-history", [.revisions, .watches]),
    ([LargeWriteFault.stepCursorLost], "large-redis", [.redis, .equalState, .verification]),
    ([LargeWriteFault.partsOutliveTerm], "large-redis", [.leftOver]),
    ([LargeWriteFault.partsBackedUp], "large-redis", [.backup]),
    (
      [LargeWriteFault.splitCollectionReclaimed, LargeWriteFault.stagedWriteOvertaken],
      "large-redis", [.redis]
    ),
  ]
}

extension SimulationOptions {
  /// Runs a step of a client's core, which has the faults of sessions and some of plain reads.
  /// Other profiles plant none in it.
  func withClientPlant<Result>(_ body: () -> Result) -> Result {
    let isPlanted: Bool = profile.stressesPlainReads || profile.workload.sharesSession
    return FaultPlanting.with(isPlanted ? plant(on: NodeID(1)) : nil, body)
  }

  /// Returns the run's planted fault if it applies to `node`. A fault that targets a single log
  /// entry gets one that varies by seed and is written in the first seconds of the run.
  func plant(on node: NodeID) -> FaultPlanting.Plant? {
    guard let plant, let fault = Planting.faults[plant], NodeFaults.applies(fault, to: node)
    else { return nil }
    var random = SeededRandom(seed: seed &+ 0x0E11)
    return FaultPlanting.Plant(
      fault, group: GroupID(1 + UInt32(random.below(UInt64(profile.partitions)))),
      index: LogIndex(5 + random.below(150)))
  }

  /// Whether to check the internal invariants of the connection state machines. The check is off if
  /// a different check is meant to catch the run's planted fault.
  var checksLinks: Bool {
    guard let plant else { return true }
    return Planting.faults[plant]?.text == LinkFault.helloAwaitedTooLong.rawValue
  }
}
