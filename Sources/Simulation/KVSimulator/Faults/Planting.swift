import KVBase
import KVLog
import KVNodeCore

#if PlantedFaults
  import KVState
#endif

/// The planted faults: deliberate bugs that can be enabled to show that the checks catch them.
package enum Planting {
  /// A planted fault with a profile that exposes it and the checks that are expected to catch it.
  /// The fault does not count as caught if a different check fails first.
  package typealias Row = (name: String, profile: String, checks: [Check])

  /// The valid values of `SimulationOptions.plant`. Empty in a build without planted faults.
  package static var all: [Row] { FaultPlanting.isAvailable ? table : [] }

  /// Every planted fault, whether or not this build can plant it.
  package static var table: [Row] {
    PlantedFault.allCases.map { ($0.rawValue, profile(for: $0), checks(for: $0)) }
  }

  private static func profile(for fault: PlantedFault) -> String {
    switch fault {
    case .voteBeforePersist, .voteForgottenOnRestart, .countLeaderBeforeDurable,
      .persistedBeforeSync, .skippedSync, .acknowledgeBeforeDurable, .votesTwice,
      .leaderRewritesEntry, .appliedBeforeDurable:
      "crash-votes"
    case .commitOldTermByCounting: "figure-8"
    case .leaseReadAfterLease, .readWithoutMajority, .readBeforeOwnTermCommit,
      .readFromFollower, .electionWithoutMajority:
      "lease"
    case .forgetSessionsInSnapshot, .snapshotMissesRecords, .snapshotsMixed,
      .compactedPastFlush, .installBeforeDurable, .snapshotLacksVoter:
      "snapshot"
    case .voteWithoutComparingLogs, .commitAtHighestMatch, .acknowledgeBeforeCommit,
      .truncateOnEveryAppend, .campaignsOnce, .lostAppendNotRepeated:
      "network"
    case .failedSyncIgnored, .deleteLostOnRestart, .neededSegmentRecycled, .lostDiskAdmitted,
      .formsWithoutAsking:
      "disk"
    case .sessionsIgnored, .evictedWithoutFloor, .lastUseForgotten,
      .creationTimeUnchecked, .fingerprintIgnored:
      "sessions"
    case .copyJudgedByStartCount, .positionsForgotten: "restored"
    case .rewriteCutShort: "members"
    case .ageFromArrival: "stale"
    case .echoBeforeConfirmation: "succession"
    case .campaignsBeforeDurable: "disk-queue"
    case .backlogUnbounded, .congestionIgnored, .lookupOutlivesState: "pressure"
    case .sessionReadTooEarly: "cp"
    case .conditionIgnored, .appliedTwice, .entrySkippedOnOneReplica, .oneEffectLost: "cp"
    case .linkNeverReconnects, .linkWithoutBackoff, .silentPeerUnnoticed, .helloAwaitedTooLong,
      .helloInsteadOfPing:
      "links"
    case .fencedBeforeDurable, .markAboveOpenWrite, .versionGivenAgain,
      .writeWithoutClocks, .readWithoutWriteBack:
      "ap"
    case .hintCountedAsCopy, .deletionForgottenByAge, .committedBeforeExchange, .fenceIgnored,
      .exchangeDeletes, .commitNotTakenFirst, .updateCountedForever, .gossipDecidesOwnership:
      "ap-away"
    case .contextCoversUnseen, .claimCoversUnseen, .floorNotSeen, .pieceMergedAsWhole:
      "ap-siblings"
    case .futureClockAccepted, .fenceJudgedAtReplay: "ap-clocks"
    case .readBeforeApplied: "ap-periodic"
    case .sagasJudgedEarly, .sagaStepRepeated: "sagas"
    case .staleMapObeyed, .lostReplicasMadeAnew, .configurationAtApply, .removedReplicaVotes:
      "members"
    case .replicaTakenForAnother: "replaced"
    case .epochIgnored, .joinerNotFilled, .jointQuorumIgnored: "ap-members"
    case .clustersMerged: "addresses"
    case .undoneTwice, .fenceForgotten, .lockLeftBehind, .pivotNotAwaited, .rowRemovedEarly,
      .silenceTakenForRefusal, .pendingShown, .watermarkPassesLive, .ageForgotten,
      .reservationForgotten, .markOfSaga, .diedWithoutRow, .undoOverwrites, .lockShared,
      .abortForgetsLastStep, .pivotTakenForRefused, .versionGivenAnew, .idStartsAnew:
      SagaRulesRun.profile
    }
  }

  private static func checks(for fault: PlantedFault) -> [Check] {
    switch fault {
    case .voteBeforePersist: [.electionSafety, .sentBeforeDurable]
    case .voteForgottenOnRestart, .fenceJudgedAtReplay: [.durability]
    case .persistedBeforeSync: [.durability, .sentBeforeDurable]
    case .voteWithoutComparingLogs, .commitOldTermByCounting: [.leaderCompleteness]
    // The checks may see the two leaders' conflicting entries before the second election.
    case .electionWithoutMajority: [.electionSafety, .logMatching]
    case .votesTwice: [.oneVote]
    case .campaignsOnce, .campaignsBeforeDurable: [.liveness]
    case .leaderRewritesEntry: [.leaderAppendOnly]
    case .lostAppendNotRepeated: [.convergence]
    case .appliedBeforeDurable: [.applyOrder]
    case .backlogUnbounded: [.applyBacklog]
    case .congestionIgnored, .lookupOutlivesState: [.nodeStopped]
    case .snapshotLacksVoter: [.configuration]
    case .countLeaderBeforeDurable, .commitAtHighestMatch: [.durableMajority]
    case .acknowledgeBeforeDurable: [.durableMajority, .sentBeforeDurable]
    case .acknowledgeBeforeCommit: [.realTime, .linearizability]
    case .truncateOnEveryAppend: [.leaderCompleteness, .durableMajority, .sentBeforeDurable]
    // Opening the log fails if it lacks entries that the state has already applied.
    case .skippedSync, .failedSyncIgnored: [.durability, .nodeStopped, .sentBeforeDurable]
    case .rewriteCutShort: [.durability, .nodeStopped]
    case .leaseReadAfterLease, .readWithoutMajority, .readBeforeOwnTermCommit,
      .readFromFollower:
      [.realTime]
    case .sessionReadTooEarly: [.sessionOrder]
    case .sessionsIgnored: [.exactlyOnce, .commandIdentity]
    case .evictedWithoutFloor: [.exactlyOnce]
    // Replicas that evict different client sessions return different results.
    case .lastUseForgotten, .forgetSessionsInSnapshot: [.stateMachineSafety, .equalState]
    case .creationTimeUnchecked: [.creationTime]
    case .fingerprintIgnored: [.commandIdentity]
    case .ageFromArrival, .echoBeforeConfirmation: [.staleness]
    case .conditionIgnored: [.stateMachineSafety]
    case .snapshotMissesRecords, .snapshotsMixed, .entrySkippedOnOneReplica,
      .deleteLostOnRestart, .appliedTwice:
      [.stateMachineSafety, .readContent, .equalState]
    case .oneEffectLost: [.equalState]
    // These bugs leave a gap between the applied state and the first log entry after a crash.
    case .compactedPastFlush, .installBeforeDurable, .neededSegmentRecycled: [.nodeStopped]
    // The checks may first notice that entries the node once acknowledged are missing, and only
    // later that the node was wrongly admitted.
    case .lostDiskAdmitted, .formsWithoutAsking: [.admission, .stateMachineSafety]
    case .linkNeverReconnects, .silentPeerUnnoticed: [.connection]
    case .linkWithoutBackoff: [.backoff]
    case .helloAwaitedTooLong: [.linkInvariant]
    case .helloInsteadOfPing: [.peerProtocol]
    case .hintCountedAsCopy, .jointQuorumIgnored: [.acknowledgedWrite]
    case .updateCountedForever: [.leftOver]
    case .sagasJudgedEarly, .sagaStepRepeated, .undoneTwice, .fenceForgotten, .lockLeftBehind,
      .pivotNotAwaited, .rowRemovedEarly, .silenceTakenForRefusal, .pendingShown,
      .watermarkPassesLive, .ageForgotten, .reservationForgotten, .markOfSaga, .diedWithoutRow,
      .undoOverwrites, .lockShared, .abortForgetsLastStep, .pivotTakenForRefused, .versionGivenAnew,
      .idStartsAnew:
      [.sagas]
    case .copyJudgedByStartCount, .positionsForgotten: [.admission]
    case .replicaTakenForAnother, .clustersMerged: [.admission]
    case .configurationAtApply, .removedReplicaVotes: [.electionQuorum]
    case .epochIgnored, .joinerNotFilled:
      [.admission, .acknowledgedWrite, .stableTime, .linearizability, .realTime]
    case .staleMapObeyed, .lostReplicasMadeAnew: [.admission, .durability, .configuration]
    // This bug can also fail `.durability`, because log replay may purge different tombstones.
    case .deletionForgottenByAge:
      [.acknowledgedWrite, .stableTime, .linearizability, .durability]
    case .committedBeforeExchange, .fenceIgnored, .commitNotTakenFirst, .markAboveOpenWrite:
      [.stableTime]
    case .fencedBeforeDurable: [.sentBeforeDurable]
    case .exchangeDeletes, .gossipDecidesOwnership: [.stableTime, .acknowledgedWrite]
    case .versionGivenAgain, .futureClockAccepted: [.versions]
    case .contextCoversUnseen, .claimCoversUnseen: [.acknowledgedWrite]
    case .floorNotSeen, .pieceMergedAsWhole: [.acknowledgedWrite, .stableTime]
    case .writeWithoutClocks: [.realTime, .linearizability]
    case .readWithoutWriteBack, .readBeforeApplied: [.linearizability]
    }
  }
}

extension SimulationOptions {
  #if PlantedFaults
    fileprivate func plantedFault(of node: NodeID) -> PlantedFault? {
      guard let fault = plant.flatMap({ PlantedFault(rawValue: $0) }) else { return nil }
      return fault.isPlanted(in: node) ? fault : nil
    }

    /// The log entry that is affected if the planted fault targets a single entry. It varies by
    /// seed and is written in the first seconds of the run.
    fileprivate var plantedEntry: PlantedEntry {
      var random = SeededRandom(seed: seed &+ 0x0E11)
      return PlantedEntry(
        group: GroupID(1 + UInt32(random.below(UInt64(profile.partitions)))),
        index: LogIndex(5 + random.below(150)))
    }
  #endif

  /// Enables the run's planted fault in a node's log. The log object survives restarts of the node.
  func plant(in log: inout LogOptions, of node: NodeID) {
    #if PlantedFaults
      log.plantedFault = plantedFault(of: node)
    #endif
  }

  /// Whether to check the internal invariants of the connection state machines. The check is off if
  /// a different check is meant to catch the run's planted fault.
  var checksLinks: Bool {
    #if PlantedFaults
      if plant == PlantedFault.helloAwaitedTooLong.rawValue { return true }
    #endif
    return plant == nil
  }

  var comparesStarts: Bool {
    #if PlantedFaults
      return plant.flatMap { PlantedFault(rawValue: $0) }?.comparesStarts ?? true
    #else
      return true
    #endif
  }

  var reportsPersistedBeforeSync: Bool {
    #if PlantedFaults
      return plant == PlantedFault.persistedBeforeSync.rawValue
    #else
      return false
    #endif
  }
}

extension SimulatedNode {
  /// Enables the run's planted fault in the node's ap state. Must be called before the log is
  /// replayed.
  func plantInState(_ options: SimulationOptions) {
    #if PlantedFaults
      state.apStates.plantedFault = options.plantedFault(of: id)
    #endif
  }

  /// Enables the run's planted fault in the core and state machines of a node that has just
  /// started.
  func plant(_ options: SimulationOptions) {
    #if PlantedFaults
      guard let fault = options.plantedFault(of: id) else { return }
      process.plant(fault)
      state.machines.plantedFault = fault
      state.machines.plantedEntry = options.plantedEntry
    #endif
  }
}
