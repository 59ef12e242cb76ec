import KVBase
import KVLog
import KVNodeCore

#if PlantedFaults
  import KVSaga
  import KVState
#endif

/// Faults that can be built in, to show that the checks catch them.
package enum Planting {
  /// What `SimulationOptions.plant` takes, each with a profile that brings it out, and the checks
  /// that are there to catch it: another one that fails first does not count. Empty where the build
  /// has no planted faults.
  package static var all: [(name: String, profile: String, checks: [Check])] {
    #if PlantedFaults
      return PlantedFault.allCases.map { ($0.rawValue, profile(for: $0), checks(for: $0)) }
        + SagaFault.allCases.map { ($0.rawValue, SagaRulesRun.profile, [.sagas]) }
    #else
      return []
    #endif
  }

  #if PlantedFaults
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
        .creationTimeUnchecked:
        "sessions"
      case .copyJudgedByStartCount, .positionsForgotten: "restored"
      case .rewriteCutShort: "members"
      case .fingerprintIgnored: "sessions"
      case .ageFromArrival: "stale"
      case .echoBeforeConfirmation: "succession"
      case .campaignsBeforeDurable: "disk-queue"
      case .backlogUnbounded: "pressure"
      case .sessionReadTooEarly: "cp"
      case .conditionIgnored, .appliedTwice, .entrySkippedOnOneReplica, .oneEffectLost: "cp"
      case .linkNeverReconnects, .linkWithoutBackoff, .silentPeerUnnoticed, .helloAwaitedTooLong,
        .helloInsteadOfPing:
        "links"
      case .fencedBeforeDurable, .fenceJudgedAtReplay, .markAboveOpenWrite, .versionGivenAgain,
        .writeWithoutClocks, .readWithoutWriteBack:
        "ap"
      case .hintCountedAsCopy, .deletionForgottenByAge, .committedBeforeExchange, .fenceIgnored,
        .exchangeDeletes, .commitNotTakenFirst, .updateCountedForever, .gossipDecidesOwnership:
        "ap-away"
      case .contextCoversUnseen, .claimCoversUnseen, .floorNotSeen, .pieceMergedAsWhole:
        "ap-siblings"
      case .futureClockAccepted: "ap-clocks"
      case .readBeforeApplied: "ap-periodic"
      case .sagasJudgedEarly, .sagaStepRepeated: "sagas"
      case .staleMapObeyed, .lostReplicasMadeAnew, .configurationAtApply, .removedReplicaVotes:
        "members"
      case .replicaTakenForAnother: "replaced"
      case .epochIgnored, .joinerNotFilled, .jointQuorumIgnored: "ap-members"
      case .clustersMerged: "addresses"
      }
    }

    private static func checks(for fault: PlantedFault) -> [Check] {
      switch fault {
      case .voteBeforePersist: [.electionSafety, .sentBeforeDurable]
      case .voteForgottenOnRestart: [.durability]
      case .persistedBeforeSync: [.durability, .sentBeforeDurable]
      case .voteWithoutComparingLogs, .commitOldTermByCounting: [.leaderCompleteness]
      // The entries of two leaders of one term may be seen before the second of them is.
      case .electionWithoutMajority: [.electionSafety, .logMatching]
      case .votesTwice: [.oneVote]
      case .campaignsOnce, .campaignsBeforeDurable: [.liveness]
      case .leaderRewritesEntry: [.leaderAppendOnly]
      case .lostAppendNotRepeated: [.convergence]
      case .appliedBeforeDurable: [.applyOrder]
      case .backlogUnbounded: [.applyBacklog]
      case .snapshotLacksVoter: [.configuration]
      case .countLeaderBeforeDurable, .commitAtHighestMatch: [.durableMajority]
      case .acknowledgeBeforeDurable: [.durableMajority, .sentBeforeDurable]
      case .acknowledgeBeforeCommit: [.realTime, .linearizability]
      case .truncateOnEveryAppend: [.leaderCompleteness, .durableMajority, .sentBeforeDurable]
      // A log that lacks entries that the state has applied is refused as it is opened.
      case .skippedSync, .failedSyncIgnored: [.durability, .nodeStopped, .sentBeforeDurable]
      case .rewriteCutShort: [.durability, .nodeStopped]
      case .leaseReadAfterLease, .readWithoutMajority, .readBeforeOwnTermCommit,
        .readFromFollower:
        [.realTime]
      case .sessionReadTooEarly: [.sessionOrder]
      case .sessionsIgnored: [.exactlyOnce, .commandIdentity]
      case .evictedWithoutFloor: [.exactlyOnce]
      // Replicas that evict different clients answer them differently.
      case .lastUseForgotten, .forgetSessionsInSnapshot: [.stateMachineSafety, .equalState]
      case .creationTimeUnchecked: [.creationTime]
      case .fingerprintIgnored: [.commandIdentity]
      case .ageFromArrival, .echoBeforeConfirmation: [.staleness]
      case .conditionIgnored: [.stateMachineSafety]
      case .snapshotMissesRecords, .snapshotsMixed, .entrySkippedOnOneReplica,
        .deleteLostOnRestart, .appliedTwice:
        [.stateMachineSafety, .readContent, .equalState]
      case .oneEffectLost: [.equalState]
      // The log begins after what the state has after a crash.
      case .compactedPastFlush, .installBeforeDurable, .neededSegmentRecycled: [.nodeStopped]
      // What it acknowledged before may be missed before it is seen to be let in.
      case .lostDiskAdmitted, .formsWithoutAsking: [.admission, .stateMachineSafety]
      case .linkNeverReconnects, .silentPeerUnnoticed: [.connection]
      case .linkWithoutBackoff: [.backoff]
      case .helloAwaitedTooLong: [.linkInvariant]
      case .helloInsteadOfPing: [.peerProtocol]
      case .hintCountedAsCopy, .jointQuorumIgnored: [.acknowledgedWrite]
      case .updateCountedForever: [.leftOver]
      case .sagasJudgedEarly, .sagaStepRepeated: [.sagas]
      case .copyJudgedByStartCount, .positionsForgotten: [.admission]
      case .replicaTakenForAnother, .clustersMerged: [.admission]
      case .configurationAtApply, .removedReplicaVotes: [.electionQuorum]
      case .epochIgnored, .joinerNotFilled:
        [.admission, .acknowledgedWrite, .stableTime, .linearizability, .realTime]
      case .staleMapObeyed, .lostReplicasMadeAnew: [.admission, .durability, .configuration]
      // A state that forgets by age is not what its log makes of it.
      case .deletionForgottenByAge:
        [.acknowledgedWrite, .stableTime, .linearizability, .durability]
      case .committedBeforeExchange, .fenceIgnored, .commitNotTakenFirst, .markAboveOpenWrite:
        [.stableTime]
      case .fencedBeforeDurable: [.sentBeforeDurable]
      case .fenceJudgedAtReplay: [.durability]
      case .exchangeDeletes, .gossipDecidesOwnership: [.stableTime, .acknowledgedWrite]
      case .versionGivenAgain, .futureClockAccepted: [.versions]
      case .contextCoversUnseen, .claimCoversUnseen: [.acknowledgedWrite]
      case .floorNotSeen, .pieceMergedAsWhole: [.acknowledgedWrite, .stableTime]
      case .writeWithoutClocks: [.realTime, .linearizability]
      case .readWithoutWriteBack, .readBeforeApplied: [.linearizability]
      }
    }
  #endif
}

extension SimulationOptions {
  #if PlantedFaults
    fileprivate func plantedFault(of node: NodeID) -> PlantedFault? {
      guard let fault = plant.flatMap({ PlantedFault(rawValue: $0) }) else { return nil }
      return fault.isPlanted(in: node) ? fault : nil
    }

    /// Another one for each seed, among those of the first seconds.
    fileprivate var plantedEntry: PlantedEntry {
      var random = SeededRandom(seed: seed &+ 0x0E11)
      return PlantedEntry(
        group: GroupID(1 + UInt32(random.below(UInt64(profile.partitions)))),
        index: LogIndex(5 + random.below(150)))
    }
  #endif

  /// Builds the fault of this run into a node's log, which outlives its processes.
  func plant(in log: inout LogOptions, of node: NodeID) {
    #if PlantedFaults
      log.plantedFault = plantedFault(of: node)
    #endif
  }

  /// Links are looked at from within, but where another check is to find what was planted.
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

  var saysPersistedBeforeSync: Bool {
    #if PlantedFaults
      return plant == PlantedFault.persistedBeforeSync.rawValue
    #else
      return false
    #endif
  }
}

extension SimulatedNode {
  /// Builds the fault into the state of the ap plane, before that carries out its log again.
  func plantInState(_ options: SimulationOptions) {
    #if PlantedFaults
      state.quorums.plantedFault = options.plantedFault(of: id)
    #endif
  }

  /// The same for the node, which has just started.
  func plant(_ options: SimulationOptions) {
    #if PlantedFaults
      guard let fault = options.plantedFault(of: id) else { return }
      process.plant(fault)
      state.machines.plantedFault = fault
      state.machines.plantedEntry = options.plantedEntry
    #endif
  }
}
