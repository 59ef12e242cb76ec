internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Detects cp replicas whose state has diverged.
///
/// A group's leader proposes a digest entry, at which every replica takes a view of its state. The
/// leader then collects the digests of those views (`ComparisonRound`, `DigestQueue`) and sends the
/// result to the replicas (`ComparisonResults`). An operator, a replica move or the background
/// schedule requests a comparison. A worker leads one comparison at a time, and abandons it if it
/// loses the group's leadership. All three repeat their requests at the next leader.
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
      return .admin(.verify(.done(latest)))
    }
    if let failure = cp.notLeader(of: group, now: now, status) { return .failed(failure) }
    request(group, isUrgent: true)
    return .admin(.verify(.running(after: after ?? replica.report.applied)))
  }

  /// Returns the replicas that a move may promote to voters.
  func verifiedReplicas(of group: GroupID, now: Instant) -> [ReplicaID] {
    results.recent(of: group, now: now)?.matching ?? []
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

  mutating func viewTaken(of group: GroupID, at index: LogIndex, now: Instant) {
    digests.viewTaken(of: group, at: index, now: now)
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
        digest = digests.query(
          group, index, isUrgent: isUrgent, applied: replica.report.applied, now: now)
      }
      let response = VerificationMessage(
        from: message.to, to: message.from, body: .response(group, index, digest))
      send(response, now: now, status, cp, &outputs)
    case .response(let group, let index, let digest):
      guard round?.comparison.group == group, round?.comparison.index == index else { return }
      round?.receive(digest, from: message.from, now: now)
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
    if map.version >= .second, !turn.status.isShuttingDown {
      schedule(map, now: now, cp)
      advanceRound(now: now.instant, turn.status, cp, &outputs)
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
    digests.tick(transferBytes: isMoving ? transferBytesPerTick : nil, now: now.instant, &outputs)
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
    guard now >= nextResend else { return }
    nextResend = now + VerificationLimits.resendInterval
    for group in cp.ledGroups { announce(group, now: now, status, cp, &outputs) }
    for group in results.divergences.map(\.group) {
      if !cp.leads(group) {
        announce(group, now: now, status, cp, &outputs)
      } else if results.isRecheckDue(of: group, now: now) {
        request(group, isUrgent: false)
      }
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
    guard let replica = cp.summary(of: group), replica.version >= .second,
      let index = cp.propose(.digestState, to: group, in: &turn)
    else { return }
    let replicas = turn.status.peers.members.live(of: replica.configuration.members).map {
      StateComparison.Replica($0, isVoter: replica.configuration.isVoter($0))
    }
    round = ComparisonRound(
      StateComparison(group: group, index: index, replicas: replicas), term: replica.report.term,
      isUrgent: isUrgent, now: turn.now.instant)
  }

  private mutating func advanceRound(
    now: Instant, _ status: NodeStatus, _ cp: CPEngine, _ outputs: inout NodeOutputs
  ) {
    guard var current = round.take() else { return }
    let group = current.comparison.group
    let index = current.comparison.index
    guard let own = cp.summary(of: group), cp.leads(group), own.report.term == current.term else {
      return
    }
    if current.isComplete {
      results.record(current.comparison, isOwn: true, now: now, &outputs)
      return announce(group, now: now, status, cp, &outputs)
    }
    // A background comparison must not delay an urgent one that waits behind it.
    let isUrgent = current.isUrgent || waiting.contains { $0.isUrgent }
    let body = VerificationMessage.Body.query(group, index, isUrgent: isUrgent)
    let recipients = current.poll(status, now: now)
    round = current
    for to in recipients {
      send(VerificationMessage(from: own.id, to: to, body: body), now: now, status, cp, &outputs)
    }
  }
}
