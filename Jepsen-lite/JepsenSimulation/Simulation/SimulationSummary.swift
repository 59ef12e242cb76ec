internal import JepsenSupport
internal import KVSimulator

/// The combined results of many simulation runs.
struct SimulationSummary: Sendable {
  private(set) var runs = 0
  private(set) var violated: [UInt64] = []
  private(set) var undecided: [UInt64] = []
  private(set) var simulatedNanoseconds: UInt64 = 0
  private(set) var counts = SimulationCounts()
  private(set) var faults = [FaultCount](
    repeating: FaultCount(), count: FaultKind.allCases.count)
  private var slowestRecovery: UInt64 = 0
  private var changesMembers = false
  /// A profile without a fixed log size permits no snapshot.
  private var expectsSnapshots = false
  private var abortsMoves = false
  private var takesBackups = false
  private var damagesReplicas = false
  private var hasLargeWrites = false
  private var restoresCluster = false
  private var controlsAccess = false
  private var hasTransactions = false
  private var spansPartitions = false
  private var plainReadFeatures: [TwoPhaseFeature] = []
  private var hasHistory = false
  private var holdsWrites = false
  private var isBadDay = false
  private var redisFeatures: [RedisFeature] = []
  private var mergeableFeatures: [MergeableFeature] = []

  init() {}

  /// After this many operations, a profile with nodes should have compacted a log and, if faults
  /// were injected, installed a snapshot. Otherwise the runs are reported as invalid.
  private static let operationsThatFillALog: UInt64 = 10_000
  /// Number of injections of one fault kind from which at least a third must have taken effect.
  /// Otherwise the runs are invalid. A fault kind that never took effect makes them invalid after
  /// only five injections.
  ///
  /// The required share is low because some faults often do nothing: they wait for an election that
  /// does not happen, or target a leader when there is none.
  private static let minimumFaultSample: UInt64 = 12
  /// Minimum number of attempts of one operation kind before its success rate is checked. The runs
  /// are invalid if fewer than one attempt in `triesPerSuccess` succeeded.
  private static let minimumOperationSample: UInt64 = 40
  private static let triesPerSuccess: UInt64 = 20

  /// The kinds of operation that the clients of these runs issue.
  private var kinds = OperationKind.allCases

  mutating func add(_ report: SimulationReport) {
    kinds = OperationKind.issued(in: report.profile)
    abortsMoves = SimulationProfile.named(report.profile)?.interferesWithMoves ?? false
    changesMembers = SimulationProfile.named(report.profile)?.changesMembers ?? false
    expectsSnapshots = SimulationProfile.named(report.profile)?.logKeepBytes != nil
    hasLargeWrites = SimulationProfile.named(report.profile)?.hasLargeWrites ?? false
    takesBackups = SimulationProfile.named(report.profile)?.takesBackups ?? false
    damagesReplicas = SimulationProfile.named(report.profile)?.damagesReplicas ?? false
    restoresCluster = SimulationProfile.named(report.profile)?.restoresCluster ?? false
    controlsAccess = SimulationProfile.named(report.profile)?.controlsAccess ?? false
    hasTransactions = SimulationProfile.named(report.profile)?.workload.hasTransactions ?? false
    hasHistory = SimulationProfile.named(report.profile)?.hasHistory ?? false
    redisFeatures = SimulationProfile.named(report.profile)?.redisFeatures ?? []
    mergeableFeatures = SimulationProfile.named(report.profile)?.mergeableFeatures ?? []
    holdsWrites = SimulationProfile.named(report.profile)?.holdsWrites ?? false
    isBadDay = SimulationProfile.named(report.profile)?.isBadDay ?? false
    spansPartitions = SimulationProfile.named(report.profile)?.spansPartitions ?? false
    plainReadFeatures = SimulationProfile.named(report.profile)?.plainReadFeatures ?? []
    runs += 1
    if !report.violations.isEmpty { violated.append(report.seed) }
    if !report.undecided.isEmpty { undecided.append(report.seed) }
    simulatedNanoseconds += report.simulatedNanoseconds
    slowestRecovery = max(slowestRecovery, report.recoveryNanoseconds)
    for kind in faults.indices {
      faults[kind].injected += report.faults[kind].injected
      faults[kind].effective += report.faults[kind].effective
    }
    counts.add(report.counts)
  }

  /// Reasons why these runs are invalid as a test, such as too few definite outcomes or a kind of
  /// fault that never took effect.
  var problems: [String] {
    var found: [String] = []
    let answered = counts.definite + counts.unknown + counts.refusals
    if counts.definite * 2 < answered || counts.definite < UInt64(runs) * 20 {
      found.append(
        "too few operations had a definite outcome: \(counts.definite) of \(answered)")
    }
    if counts.definite >= Self.operationsThatFillALog, !kinds.isEmpty {
      // If no log was compacted, the runs tested neither recovery from a compacted log nor
      // snapshots.
      if counts.compactions == 0 {
        found.append("compaction is untested: none occurred in \(counts.definite) operations")
      } else if expectsSnapshots, counts.snapshotsInstalled == 0,
        faults.contains(where: { $0.injected > 0 })
      {
        // A snapshot is expected only with faults, because otherwise no follower falls behind.
        found.append("snapshots are untested: none was installed in \(counts.definite) operations")
      }
    }
    // Require at least one membership change per two runs.
    if changesMembers, counts.memberChanges * 2 < UInt64(runs) {
      found.append("too few membership changes: \(counts.memberChanges) in \(runs) runs")
    }
    found += untestedDecreases
    if abortsMoves, counts.runsWithAborts < UInt64(runs / 4) {
      found.append(
        "too few runs tested an aborted replica move: \(counts.runsWithAborts) of \(runs)")
    }
    if restoresCluster, counts.restores < UInt64(runs) || counts.restoresUnderLock == 0 {
      found.append("too few restores in \(runs) runs: \(restoreText)")
    }
    if damagesReplicas, counts.quarantines < UInt64(runs) {
      found.append("too few replicas were quarantined: \(counts.quarantines) in \(runs) runs")
    }
    if takesBackups, counts.acceptedCuts < UInt64(runs) {
      found.append("too few backup cuts were accepted: \(counts.acceptedCuts) in \(runs) runs")
    }
    let access = counts.access
    if controlsAccess, min(access.changes, access.denials, access.reusedClientIDs) < UInt64(runs) {
      found.append("access control was hardly tested in \(runs) runs: \(accessText)")
    }
    found += untestedFeatures
    if kinds.contains(.saga), counts.sagas["completed", default: 0] == 0 {
      found.append("no saga was completed")
    }
    for kind in kinds {
      let count = counts.kinds[kind.index]
      // Check each kind of operation separately. Otherwise many successful reads could hide that
      // almost all writes failed.
      if count.tried >= Self.minimumOperationSample,
        count.succeeded * Self.triesPerSuccess < count.tried
      {
        found.append(
          "only \(count.succeeded) of \(count.tried) \(kind.rawValue) operations succeeded")
      }
      if counts.definite >= Self.operationsThatFillALog, count.tried == 0 {
        found.append("no \(kind.rawValue) operation was tried")
      }
    }
    for kind in FaultKind.allCases {
      let count = faults[kind.index]
      if count.injected >= 5, count.effective == 0 {
        found.append(
          "fault \(kind.rawValue) was injected \(count.injected) times and never took effect")
      } else if count.injected >= Self.minimumFaultSample, count.effective * 3 < count.injected {
        found.append(
          "fault \(kind.rawValue) was injected \(count.injected) times but took effect only "
            + "\(count.effective) times")
      }
    }
    return found
  }

  /// Most runs with enough time must lower the replication factor under load. Fewer than four runs
  /// are too small a sample, because one seed in four pauses the moves.
  private var untestedDecreases: [String] {
    let done = counts.runsWithDecrease
    let expected = counts.runsWithTimeToDecrease
    guard expected >= 4, done * 2 <= expected else { return [] }
    return ["too few runs lowered the replication factor under load: \(done) of \(expected)"]
  }

  /// The features that the profile must exercise.
  private var features: [(name: String, count: Int)] {
    // Fewer steps may meet no fault.
    let isLong = counts.largeWrites[.steps, default: 0] >= 5000
    let large = LargeWriteFeature.allCases.filter { hasLargeWrites && (isLong || $0 == .steps) }
    return workloadFeatures + large.map { ($0.rawValue, counts.largeWrites[$0] ?? 0) }
  }

  private var workloadFeatures: [(name: String, count: Int)] {
    if hasHistory { return HistoryFeature.allCases.map { ($0.rawValue, counts.history[$0] ?? 0) } }
    if isBadDay { return BadDayFeature.allCases.map { ($0.rawValue, counts.badDay[$0] ?? 0) } }
    if holdsWrites { return HolderFeature.allCases.map { ($0.rawValue, counts.holders[$0] ?? 0) } }
    guard mergeableFeatures.isEmpty else {
      return mergeableFeatures.map { ($0.rawValue, counts.mergeable[$0] ?? 0) }
    }
    guard hasTransactions else { return redisFeatures.map { ($0.rawValue, counts.redis[$0] ?? 0) } }
    guard plainReadFeatures.isEmpty else {
      return plainReadFeatures.map { ($0.rawValue, counts.twoPhase[$0] ?? 0) }
    }
    let own = TransactionFeature.allCases.filter {
      !spansPartitions || $0 != .lock && $0 != .fenced
    }
    return own.map { ($0.rawValue, counts.transactions[$0] ?? 0) }
      + (spansPartitions ? TwoPhaseFeature.allCases : []).map {
        ($0.rawValue, counts.twoPhase[$0] ?? 0)
      }
  }

  private var untestedFeatures: [String] {
    // The seeds of these profiles differ in their moves and faults, so only ten cover all.
    guard !holdsWrites && !spansPartitions && !isBadDay || runs >= 10 else { return [] }
    return features.filter { $0.count == 0 }.map {
      "\($0.name) are untested: none occurred in \(runs) runs"
    }
  }

  private var restoreText: String {
    "\(counts.restores) in all, \(counts.restoresUnderLock) under a held lock"
  }

  private var accessText: String {
    "\(counts.access.changes) changes, \(counts.access.denials) denials, "
      + "\(counts.access.reusedClientIDs) requests with another credential's client ID"
  }

  func lines(realSeconds: Double) -> [String] {
    let simulated = Double(simulatedNanoseconds) / 1e9
    var lines = [
      "\(runs) runs, \(Tenths.text(simulated)) simulated seconds "
        + "in \(Tenths.text(realSeconds)) "
        + "real seconds (\(Tenths.text(simulated / max(realSeconds, 1e-9)))x real time)"
    ]
    if !counts.sagas.isEmpty {
      let sagas = counts.sagas.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }
      lines.append("sagas: " + sagas.joined(separator: ", "))
    }
    if damagesReplicas { lines.append("\(counts.quarantines) replicas quarantined") }
    if takesBackups {
      lines.append(
        "backup cuts: \(counts.acceptedCuts) accepted, \(counts.invalidCuts) invalid, "
          + "\(counts.abandonedCuts) abandoned")
    }
    if restoresCluster { lines.append("restores: \(restoreText)") }
    if controlsAccess { lines.append("access: \(accessText)") }
    if !features.isEmpty {
      let text = features.map { "\($0.name) \($0.count)" }.joined(separator: ", ")
      let area =
        holdsWrites
        ? "holders" : hasHistory ? "history" : hasTransactions ? "transactions" : "redis"
      lines.append("\(isBadDay ? "trouble" : mergeableFeatures.isEmpty ? area : "ap"): \(text)")
    }
    // A profile without clients has no nodes either, so the remaining lines do not apply.
    guard !kinds.isEmpty else { return lines }
    lines += [
      "operations: \(counts.operations), definite \(counts.definite), refused "
        + "\(counts.refusals), unknown \(counts.unknown)",
      "checked: \(counts.entriesChecked) log entries, \(counts.elections) elections, "
        + "\(counts.readsChecked) reads, \(counts.duplicatesSuppressed) deduplicated retries, "
        + "\(counts.leaseReads) lease reads, \(counts.statesCompared) states compared",
      "succeeded: "
        + OperationKind.allCases.map {
          "\($0.rawValue) \(counts.kinds[$0.index].succeeded)/\(counts.kinds[$0.index].tried)"
        }.joined(separator: ", "),
      "nodes: \(counts.starts) starts, \(counts.cleanShutdowns) clean shutdowns, "
        + "\(counts.snapshotsInstalled) snapshots installed in \(counts.snapshotChunks) chunks, "
        + "\(counts.compactions) compactions, \(counts.logReads) log reads",
    ]
    let net = counts.network
    lines.append(
      "network: \(net.sent) frames, \(net.lost) lost, \(net.duplicated) duplicated, "
        + "\(net.reordered) reordered, \(net.held) queued on blocked links, "
        + "\(net.delayed) delayed, \(net.lostWithConnection) lost with their connection; "
        + "connections: \(net.connectionsBroken) broken, \(net.halfOpened) half-open")
    let disk = counts.disk
    lines.append(
      "disks: \(disk.syncs) syncs, \(disk.slowSyncs) slow, \(disk.failedSyncs) failed; "
        + "\(disk.flushes) flushes; \(disk.batchesLost) power losses discarded "
        + "\(disk.bytesLost) unsynced log bytes; "
        + "\(disk.stateBatchesLost) unflushed state machine batches were lost")
    let done = FaultKind.allCases.filter { faults[$0.index].injected > 0 }
    if !done.isEmpty {
      lines.append(
        "faults (took effect/injected): "
          + done.map {
            "\($0.rawValue) \(faults[$0.index].effective)/\(faults[$0.index].injected)"
          }.joined(separator: ", "))
      lines.append("slowest recovery: \(Tenths.text(Double(slowestRecovery) / 1e9)) s")
    }
    return lines
  }
}
