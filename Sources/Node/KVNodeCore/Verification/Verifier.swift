internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Detects cp replicas whose state has diverged, and has them quarantined.
///
/// A group's leader proposes a digest entry, at which every replica takes a view of its state. The
/// leader then collects the digests of those views (`ComparisonRound`, `DigestQueue`) and sends the
/// result to the replicas (`ComparisonResults`). An operator, a replica move or the background
/// schedule requests a comparison. A worker leads one comparison at a time, and abandons it if it
/// loses the group's leadership. All three repeat their requests at the next leader.
///
/// If a majority contradicts a replica, the result goes into the log as a verdict instead. See
/// Sources/Node/KVNodeCore/Verification/README.md.
struct Verifier: Sendable {
  private let interval: TimeAmount?
  /// The number of the background schedule's time slot at the last tick.
  private var slot: UInt64?
  /// The slot's group, and its applied index at the start of the slot. A result at a higher index
  /// completes the slot. `nil` for the slot in which the node started.
  private var scheduled: (group: GroupID, after: LogIndex)?
  private var nextResend = Instant.zero
  /// The groups that wait for a comparison, each at most once.
  private var waiting: [(group: GroupID, isUrgent: Bool)] = []
  private var round: ComparisonRound?
  /// The configuration at the start of `round`, or `nil` once its verdict is in the log.
  private var compared: GroupConfiguration?
  /// The verdicts that their replicas have yet to confirm, at most one per group.
  private var confirmations: [ComparisonRound] = []
  private var digests = DigestQueue()
  private var results = ComparisonResults()
  /// The node's current budget for replica transfers, which also paces the comparisons of moves.
  var transferBytesPerTick = 0

  init(interval: TimeAmount?) { self.interval = interval }

  var divergences: [StateComparison] { results.divergences }
  var isReading: Bool { !digests.isEmpty }

  func alarm(with others: [StateComparison]) -> Alarm? { results.alarm(with: others) }

  // MARK: Requests

  /// Replies to an operator, who waits for a comparison at an index above `after`. Returns `nil` if
  /// this node has no replica of the group.
  mutating func serve(
    _ group: GroupID, after: LogIndex?, now: Instant, _ status: NodeStatus, _ cp: CPEngine
  ) -> Reply? {
    guard let replica = cp.summary(of: group) else { return nil }
    if let after, let latest = results.latest(of: group), latest.index > after {
      let isConfirmed = !confirmations.contains { $0.comparison.group == group }
      return .admin(.verify(isConfirmed ? .done(latest) : .running(after: after)))
    }
    if let failure = cp.notLeader(of: group, now: now, status) { return .failed(failure) }
    request(group, isUrgent: true)
    return .admin(.verify(.running(after: after ?? replica.report.applied)))
  }

  /// Returns the replicas on whose state a move may rely.
  func verifiedReplicas(of group: GroupID, now: Instant) -> [ReplicaID] {
    if round?.comparison.group == group, compared == nil { return [] }
    return results.recent(of: group, now: now)?.matching ?? []
  }

  /// Requests a comparison for a move, unless one of these learners is in its retry delay.
  mutating func verify(_ learners: [ReplicaID], of group: GroupID, now: Instant) {
    let differing = results.backedOff(in: group, now: now)
    if !learners.contains(where: differing.contains) { request(group, isUrgent: true) }
  }

  private mutating func request(_ group: GroupID, isUrgent: Bool) {
    if round?.comparison.group == group {
      if isUrgent { round?.isUrgent = true }
    } else if let at = waiting.firstIndex(where: { $0.group == group }) {
      if isUrgent { waiting[at].isUrgent = true }
    } else {
      waiting.append((group, isUrgent))
    }
  }

  // MARK: Inputs

  /// Handles entries that end at a digest entry, a hold or a verdict.
  mutating func applied(_ result: ApplyResult, now: Instant, _ outputs: inout NodeOutputs) {
    let group = result.group
    if result.endsAtDigestEntry { digests.viewTaken(of: group, at: result.index, now: now) }
    guard let verdict = result.verdict?.value else { return }
    let isOwn = round?.comparison == verdict
    if isOwn { round = nil }
    results.record(verdict, isOwn: isOwn, now: now, &outputs)
    results.awaitRebuild(in: group, now: now)
    let named = verdict.replicas.filter { verdict.contradicted.contains($0.id) }
    let awaited = StateComparison(group: group, index: result.index, replicas: named)
    confirmations.removeAll { $0.comparison.group == group }
    confirmations.append(ComparisonRound(awaited, term: result.term, isUrgent: false, now: now))
  }

  mutating func digested(
    _ group: GroupID, _ index: LogIndex, _ step: DigestStep, _ outputs: inout NodeOutputs
  ) {
    digests.digested(group, index, step, &outputs)
  }

  mutating func receive(
    _ message: VerificationMessage, now: Instant, _ status: NodeStatus, _ cp: CPEngine,
    _ outputs: inout NodeOutputs
  ) {
    switch message.body {
    case .query(let group, let index, let isUrgent):
      var digest = VerificationMessage.DigestStatus.unavailable
      if let replica = cp.summary(of: group), replica.id == message.to {
        if replica.awaitsFlush {
          digest = .pending(progress: 0)
        } else if !replica.isQuarantined {
          digest = digests.query(
            group, index, isUrgent: isUrgent, applied: replica.report.applied, now: now)
        }
      }
      let response = VerificationMessage(
        from: message.to, to: message.from, body: .response(group, index, digest))
      send(response, now: now, status, cp, &outputs)
    case .response(let group, let index, let digest):
      round?.receive(digest, at: (group, index), from: message.from, now: now)
      for at in confirmations.indices {
        confirmations[at].receive(digest, at: (group, index), from: message.from, now: now)
      }
    case .concluded(let comparison):
      guard cp.replica(of: comparison.group) == message.to else { return }
      results.record(comparison, isOwn: false, now: now, &outputs)
    }
  }

  private mutating func send(
    _ message: VerificationMessage, now: Instant, _ status: NodeStatus, _ cp: CPEngine,
    _ outputs: inout NodeOutputs
  ) {
    if message.to.node == status.node {
      receive(message, now: now, status, cp, &outputs)
    } else if let connection = status.peers.connection(to: message.to.node) {
      outputs.peerFrames.append(message, on: connection)
    }
  }

  // MARK: Ticks

  mutating func tick(
    _ map: ClusterMap, _ cp: inout CPEngine, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let now = turn.now
    for found in results.divergences where cp.replica(of: found.group) == nil {
      results.forget(found.group)
    }
    results.clusterVersion = map.version
    if !confirmations.isEmpty { confirm(now: now.instant, turn.status, cp, &outputs) }
    if map.version.isServed, !turn.status.isShuttingDown {
      schedule(map, now: now, cp)
      advanceRound(&cp, in: &turn, &outputs)
      refreshAlarms(now: now.instant, turn.status, cp, &outputs)
      while round == nil, !waiting.isEmpty, !turn.shared.isUncommittedFull {
        let next = waiting.removeFirst()
        beginRound(next.group, isUrgent: next.isUrgent, &cp, in: &turn)
      }
    }
    digests.setDroppedKeyspaces(map.dropped.count, now: now.instant)
    guard !digests.isEmpty else { return }
    let isMoving = map.replicaSets.contains { $0.move != nil }
    digests.share = turn.status.bulkShare
    digests.tick(
      transferBytes: transferBytesPerTick, isMoving: isMoving, now: now.instant, &outputs)
  }

  /// Divides the interval into one time slot per group. The slots follow the wall clock, so the
  /// groups take turns across the whole cluster, and a restart does not reset the schedule.
  private mutating func schedule(_ map: ClusterMap, now: Now, _ cp: CPEngine) {
    guard let interval, map.isBootstrapped else { return }
    let groups = UInt64(map.replicaSets.count)
    let current = now.wallMilliseconds / max(1, interval.milliseconds / groups)
    if let slot, slot != current {
      let group = GroupID(UInt32(current % groups))
      scheduled = (group, cp.summary(of: group)?.report.applied ?? .zero)
    }
    slot = current
    guard let due = scheduled, cp.leads(due.group) else { return }
    let isCompared = (results.latest(of: due.group)?.index ?? .zero) > due.after
    if isCompared || map.replicaSet(of: due.group)?.nodes.count == 1 {
      scheduled = nil
    } else {
      request(due.group, isUrgent: false)
    }
  }

  /// Keeps the alarms of a group's replicas current. The leader resends its results and repeats the
  /// comparison while an alarm is open. Other replicas resend theirs only while they have an alarm,
  /// which informs a leader that has restarted.
  private mutating func refreshAlarms(
    now: Instant, _ status: NodeStatus, _ cp: CPEngine, _ outputs: inout NodeOutputs
  ) {
    for group in results.divergences.map(\.group) where cp.leads(group) {
      if cp.summary(of: group)?.hasQuarantinedFollower == true
        || confirmations.contains(where: { $0.comparison.group == group })
      {
        results.awaitRebuild(in: group, now: now)
      }
      if results.isRecheckDue(of: group, now: now) { request(group, isUrgent: false) }
    }
    guard now >= nextResend else { return }
    nextResend = now + VerificationLimits.resendInterval
    for group in cp.ledGroups { announce(group, now: now, status, cp, &outputs) }
    for group in results.divergences.map(\.group) where !cp.leads(group) {
      announce(group, now: now, status, cp, &outputs)
    }
  }

  /// Sends the group's results to its other replicas.
  private mutating func announce(
    _ group: GroupID, now: Instant, _ status: NodeStatus, _ cp: CPEngine,
    _ outputs: inout NodeOutputs
  ) {
    guard let own = cp.summary(of: group) else { return }
    let members = status.peers.members.live(of: own.configuration.members)
    for comparison in results.comparisons(of: group) {
      for to in members where to.node != status.node {
        let message = VerificationMessage(from: own.id, to: to, body: .concluded(comparison))
        send(message, now: now, status, cp, &outputs)
      }
    }
  }

  /// Drops the request if the entry cannot be proposed now.
  private mutating func beginRound(
    _ group: GroupID, isUrgent: Bool, _ cp: inout CPEngine, in turn: inout CPTurn
  ) {
    guard let replica = cp.summary(of: group),
      let index = cp.propose(.digestState, to: group, in: &turn)
    else { return }
    let replicas = turn.status.peers.members.live(of: replica.configuration.members).map {
      StateComparison.Replica($0, isVoter: replica.configuration.isVoter($0))
    }
    round = ComparisonRound(
      StateComparison(group: group, index: index, replicas: replicas), term: replica.report.term,
      isUrgent: isUrgent, now: turn.now.instant)
    compared = replica.configuration
  }

  private mutating func advanceRound(
    _ cp: inout CPEngine, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard var current = round.take() else { return }
    let now = turn.now.instant
    let group = current.comparison.group
    guard let own = cp.summary(of: group), cp.leads(group), own.report.term == current.term else {
      return
    }
    if current.isComplete { return conclude(current, on: own, &cp, in: &turn, &outputs) }
    // A background comparison must not delay an urgent one that waits behind it.
    let isUrgent = current.isUrgent || waiting.contains { $0.isUrgent }
    let queries = current.poll(from: own.id, isUrgent: isUrgent, turn.status, now: now)
    round = current
    for query in queries { send(query, now: now, turn.status, cp, &outputs) }
  }

  /// A round with a verdict stays open until that entry is applied. No verdict can therefore
  /// overtake another one, and each leaves a majority of the voters with a usable state.
  private mutating func conclude(
    _ complete: ComparisonRound, on own: ReplicaSummary, _ cp: inout CPEngine,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let comparison = complete.comparison
    guard cp.version(of: comparison.group) >= .sixth, !comparison.contradicted.isEmpty else {
      results.record(comparison, isOwn: true, now: turn.now.instant, &outputs)
      return announce(comparison.group, now: turn.now.instant, turn.status, cp, &outputs)
    }
    // The majority may have left the group.
    guard compared == nil || compared == own.configuration else {
      return request(comparison.group, isUrgent: complete.isUrgent)
    }
    round = complete
    if compared != nil, cp.propose(.quarantine(comparison), to: comparison.group, in: &turn) != nil
    {
      compared = nil
    }
  }

  private mutating func confirm(
    now: Instant, _ status: NodeStatus, _ cp: CPEngine, _ outputs: inout NodeOutputs
  ) {
    confirmations.removeAll { $0.isComplete || cp.replica(of: $0.comparison.group) == nil }
    for at in confirmations.indices {
      guard let own = cp.replica(of: confirmations[at].comparison.group) else { continue }
      for query in confirmations[at].poll(from: own, isUrgent: false, status, now: now) {
        send(query, now: now, status, cp, &outputs)
      }
    }
  }
}
