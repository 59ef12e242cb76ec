internal import JepsenHistory
import KVBase

/// Observes a run from outside the cores. Holds the event trace, the counters, the checks and the
/// violations that they found.
struct Observer {
  private static let maximumViolations = 64

  private(set) var trace: Trace
  private(set) var violations: [Violation] = []
  var counts = SimulationCounts()
  /// The keys and values that sagas wrote, if the workload is a fixed script of sagas.
  var sagaRecords: [String: String] = [:]
  var finishedSagas = FinishedSagas()
  var sagaIDs = SagaIDChecks()
  var unclearSagas = UnclearSagas()
  /// The steps of backups and restores at which an `OperatorProcess` has crashed.
  var crashedSteps: Set<String> = []
  var raft: RaftChecks
  var votes = VoteChecks()
  var jointQuorums: JointQuorumChecks
  var moveSteps = MoveSteps()
  var effects: EffectChecks
  var states = StateChecks()
  var verification = VerificationChecks()
  var damage = ReplicaDamage()
  var staleness: StalenessChecks
  var elapsed: ElapsedTimeChecks
  var ap: APChecks
  var apLogs: APLogChecks
  var scrubs: ScrubChecks = ScrubChecks()
  var mergeable: MergeableChecks
  var holders: HolderChecks
  var access: AccessChecks
  var transactions: TransactionChecks
  var locks = LockChecks()
  var history = HistoryLedger()
  var redis = RedisLedger()

  init(_ options: SimulationOptions) {
    trace = Trace(keepsText: options.keepsTrace)
    raft = RaftChecks(nodes: options.profile.nodes, groups: options.profile.groups)
    ap = APChecks(
      nodes: options.profile.nodes, partitions: options.profile.partitions,
      replication: options.profile.replication,
      changesMembers: options.profile.changesMembers)
    apLogs = APLogChecks(
      nodes: options.profile.nodes, partitions: options.profile.partitions)
    mergeable = MergeableChecks(changesMembers: options.profile.changesMembers)
    holders = HolderChecks(nodes: options.profile.nodes)
    access = AccessChecks(nodes: options.profile.nodes)
    transactions = TransactionChecks(options.profile)
    jointQuorums = JointQuorumChecks(nodes: options.profile.nodes)
    effects = EffectChecks(groups: options.profile.groups)
    elapsed = ElapsedTimeChecks(
      clockBoundPartsPerMillion: options.profile.clockBoundPartsPerMillion)
    staleness = StalenessChecks(
      groups: options.profile.groups,
      clockBoundPartsPerMillion: options.profile.clockBoundPartsPerMillion)
  }

  /// Makes the checks of the replicas forget everything that has happened since `earlier`.
  mutating func rewind(to earlier: Observer) {
    raft = earlier.raft
    votes = earlier.votes
    effects = earlier.effects
    states = earlier.states
    verification = earlier.verification
    staleness = earlier.staleness
    elapsed = earlier.elapsed
    ap = earlier.ap
    apLogs = earlier.apLogs
  }

  mutating func record(
    _ time: UInt64, _ a: UInt64, _ b: UInt64, _ c: UInt64, _ text: @autoclosure () -> String
  ) {
    trace.record(time, a, b, c, text())
  }

  mutating func violate(
    _ check: Check, _ what: String, witness: Witness? = nil, at time: UInt64
  ) {
    trace.record(time, 99, 0, 0, "VIOLATION of \(check.rawValue): \(what)")
    guard violations.count < Self.maximumViolations else { return }
    violations.append(
      Violation(timeNanoseconds: time, check: check, what: what, witness: witness))
  }

  /// Converts the checks' findings since the last call into violations.
  mutating func collectFindings(at time: UInt64) {
    if raft.hasFound {
      for (check, what) in raft.removeFindings() { violate(check, what, at: time) }
    }
    if effects.hasFound {
      for (check, what) in effects.removeFindings() { violate(check, what, at: time) }
    }
    for (check, what) in transactions.removeFindings() { violate(check, what, at: time) }
    if states.hasFound {
      for (check, what) in states.removeFindings() { violate(check, what, at: time) }
    }
    for what in mergeable.removeFindings() { violate(.mergeable, what, at: time) }
    if ap.hasFound {
      for (check, what) in ap.removeFindings() { violate(check, what, at: time) }
    }
    if apLogs.hasFound {
      for (check, what) in apLogs.removeFindings() { violate(check, what, at: time) }
    }
    for (check, what) in holders.removeFindings() { violate(check, what, at: time) }
    if staleness.hasFound {
      for (check, what) in staleness.removeFindings() { violate(check, what, at: time) }
    }
  }
}
