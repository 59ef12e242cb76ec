package import JepsenHistory

/// How often one kind of fault was injected, and how often it took effect.
package struct FaultCount: Hashable, Sendable {
  package var injected: UInt64 = 0
  package var effective: UInt64 = 0

  package init() {}
}

/// Event counters of a run.
package struct SimulationCounts: Hashable, Sendable {
  package var operations: UInt64 = 0
  package var definite: UInt64 = 0
  package var refusals: UInt64 = 0
  package var unknown: UInt64 = 0
  package var events: UInt64 = 0
  package var starts: UInt64 = 0
  package var cleanShutdowns: UInt64 = 0
  package var compactions: UInt64 = 0
  package var logReads: UInt64 = 0
  /// Apply requests that had to wait for records to be read from disk.
  package var parkedApplies: UInt64 = 0
  package var largeWrites: [LargeWriteFeature: Int] = [:]
  /// Membership changes made during the load: joins, removals, disk replacements and address
  /// changes.
  package var memberChanges: UInt64 = 0
  /// Runs whose load lasts long enough for a decrease of the replication factor.
  package var runsWithTimeToDecrease: UInt64 = 0
  /// The number of those runs in which a decrease finished under load.
  package var runsWithDecrease: UInt64 = 0
  /// Number of runs in which a partition's replica move was aborted.
  package var runsWithAborts: UInt64 = 0
  /// Backup attempts by outcome. An attempt is accepted if its cut is valid and enough views were
  /// read. It is invalid if it failed in any phase.
  package var acceptedCuts: UInt64 = 0
  package var invalidCuts: UInt64 = 0
  package var abandonedCuts: UInt64 = 0
  /// Restores of the whole cluster, and those that began while a client held a lock.
  package var restores: UInt64 = 0
  package var restoresUnderLock: UInt64 = 0
  package var snapshotChunks: UInt64 = 0
  package var snapshotsInstalled: UInt64 = 0
  package var quarantines: UInt64 = 0
  package var framesWithoutConnection: UInt64 = 0
  package var elections: UInt64 = 0
  package var entriesChecked: UInt64 = 0
  /// Raft entries applied, summed over all nodes.
  package var entriesApplied: UInt64 = 0
  package var readsChecked: UInt64 = 0
  package var duplicatesSuppressed: UInt64 = 0
  package var leaseReads: UInt64 = 0
  package var statesCompared: UInt64 = 0
  /// Attempts and successes per kind of operation, indexed by `OperationKind.index`.
  package var kinds = [OperationCount](
    repeating: OperationCount(), count: OperationKind.allCases.count)
  /// Number of finished sagas by outcome, read from one replica of each coordinator partition.
  /// Sagas with several attempts also count under "restarted". The `saga-rules` profile counts
  /// protocol events here instead.
  package var sagas: [String: Int] = [:]
  /// The memory bounds that some node reached.
  package var boundsReached: Set<MemoryBound> = []
  package var network = NetworkCounts()
  package var disk = DiskCounts()
  package var access = AccessCounts()
  package var transactions: [TransactionFeature: Int] = [:]
  package var twoPhase: [TwoPhaseFeature: Int] = [:]
  package var history: [HistoryFeature: Int] = [:]
  package var redis: [RedisFeature: Int] = [:]
  package var holders: [HolderFeature: Int] = [:]
  package var mergeable: [MergeableFeature: Int] = [:]
  package var badDay: [BadDayFeature: Int] = [:]

  package init() {}
}

/// The result of one simulation run.
package struct SimulationReport: Sendable {
  package var seed: UInt64
  package var profile: String
  package var simulatedNanoseconds: UInt64
  package var violations: [Violation]
  /// Keys for which the linearizability checker reached no verdict.
  package var undecided: [String]
  package var counts: SimulationCounts
  /// The keys and values that a fixed script of sagas wrote, read from one replica of each group.
  package var records: [String: String] = [:]
  /// The limits that the seed lowered. `saga-rules` has one line for each of its model runs, or
  /// only for the one that failed.
  package var limits: [String] = []
  /// Counts per kind of fault, indexed by `FaultKind.index`.
  package var faults: [FaultCount]
  /// The injected faults that have ended, with their target nodes and the evidence of their effect.
  package var injected: [InjectedFault]
  package var traceHash: UInt64
  package var traceLines: [String]
  package var history: [HistoryOperation]
  package var plan: FaultPlan
  /// Time from healing the faults until the cluster had recovered and every key had been read, or
  /// until the time limit for recovery. It is 0 if a violation ended the run before then.
  package var recoveryNanoseconds: UInt64
}

/// The events that the profiles of large writes must exercise.
package enum LargeWriteFeature: String, Sendable, CaseIterable {
  case steps
  case crashes = "crashes between steps"
  case laterLeaders = "steps under a later leader"
  case fullDisks = "steps on a full disk"
  case backups = "steps before a backup's hold"
}

extension SimulationCounts {
  package mutating func add(_ other: SimulationCounts) {
    operations += other.operations
    definite += other.definite
    refusals += other.refusals
    unknown += other.unknown
    events += other.events
    starts += other.starts
    cleanShutdowns += other.cleanShutdowns
    compactions += other.compactions
    logReads += other.logReads
    memberChanges += other.memberChanges
    runsWithTimeToDecrease += other.runsWithTimeToDecrease
    runsWithDecrease += other.runsWithDecrease
    runsWithAborts += other.runsWithAborts
    access.add(other.access)
    acceptedCuts += other.acceptedCuts
    largeWrites.merge(other.largeWrites) { $0 + $1 }
    invalidCuts += other.invalidCuts
    abandonedCuts += other.abandonedCuts
    restores += other.restores
    restoresUnderLock += other.restoresUnderLock
    snapshotChunks += other.snapshotChunks
    snapshotsInstalled += other.snapshotsInstalled
    quarantines += other.quarantines
    framesWithoutConnection += other.framesWithoutConnection
    elections += other.elections
    entriesChecked += other.entriesChecked
    readsChecked += other.readsChecked
    duplicatesSuppressed += other.duplicatesSuppressed
    leaseReads += other.leaseReads
    statesCompared += other.statesCompared
    for kind in kinds.indices {
      kinds[kind].tried += other.kinds[kind].tried
      kinds[kind].succeeded += other.kinds[kind].succeeded
    }
    sagas.merge(other.sagas) { $0 + $1 }
    transactions.merge(other.transactions) { $0 + $1 }
    twoPhase.merge(other.twoPhase) { $0 + $1 }
    history.merge(other.history) { $0 + $1 }
    redis.merge(other.redis) { $0 + $1 }
    holders.merge(other.holders) { $0 + $1 }
    mergeable.merge(other.mergeable) { $0 + $1 }
    badDay.merge(other.badDay) { $0 + $1 }
    boundsReached.formUnion(other.boundsReached)
    network.add(other.network)
    disk.add(other.disk)
  }
}

extension NetworkCounts {
  mutating func add(_ other: NetworkCounts) {
    sent += other.sent
    delivered += other.delivered
    lost += other.lost
    duplicated += other.duplicated
    reordered += other.reordered
    held += other.held
    lostWithConnection += other.lostWithConnection
    delayed += other.delayed
    connectionsBroken += other.connectionsBroken
    halfOpened += other.halfOpened
    lostHalfOpen += other.lostHalfOpen
  }
}

extension DiskCounts {
  mutating func add(_ other: DiskCounts) {
    syncs += other.syncs
    slowSyncs += other.slowSyncs
    failedSyncs += other.failedSyncs
    flushes += other.flushes
    batchesLost += other.batchesLost
    batchesKept += other.batchesKept
    bytesLost += other.bytesLost
    stateBatchesLost += other.stateBatchesLost
  }
}
