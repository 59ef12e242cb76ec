package import KVBase

/// One replica of one Raft group, implemented as a pure state machine.
///
/// The caller passes inputs with the current time, executes the resulting `RaftOutputs`, and
/// reports completions as further inputs. This file has the main entry points. The logic is in the
/// extensions `+Roles`, `+Elections`, `+Following`, `+Leading` and `+Rounds` (reads and
/// heartbeats). The state is split into components that enforce their own invariants:
///
/// | component | contents | Raft paper |
/// | --- | --- | --- |
/// | `roleState` | the role in the current term | figure 4 |
/// | `persistent` | term, vote, log, configurations, durability | figure 2, persistent |
/// | `volatile` | commit, dispatched and applied indexes | figure 2, volatile |
/// | `election` | election timer, vote withholding, votes received | §5.2 |
/// | `replication` | each peer's progress; sends the appends | figure 2, leaders; §5.3 |
/// | `rounds` | pending reads, heartbeat rounds, the lease | dissertation §6.4 |
/// | `leadership` | heartbeat timer, leadership transfer, proposals | dissertation §3.10 |
///
/// **Batching.** In each event loop iteration the caller passes any number of inputs (`receive`,
/// proposals, reads, `tick` at `nextDeadline`) and then calls `flush` once. Inputs change the log
/// only in memory. `flush` emits one persist request for all changes, one heartbeat round for all
/// new reads, and the appends, so the leader's disk write runs in parallel with replication.
///
/// **Durability.** Each persist request has a token, which the caller passes to `persisted` after
/// the write. A message that depends on the write names the token in `after`, and the caller holds
/// it until then. Votes and append acknowledgements wait for all earlier writes. Append rejections
/// and heartbeat responses wait only for the term. A leader counts its own log, and a candidate its
/// own vote, only once durable. So an entry may commit before it is on the leader's disk, but never
/// before it is durable on a majority.
///
/// **Applying.** `nextToApply` returns, in order, the entries that are committed *and* locally
/// durable. `commitAdvanced` signals when to call it. `applied` lets the core free them.
///
/// **Elections.** A voter that hears from no leader requests pre-votes without changing its term
/// (dissertation §9.6), and campaigns if a majority grants them. A voter withholds its vote for the
/// lease length plus the clock drift bound after it last heard from a leader. A leader steps down
/// if it hears from no majority for an election timeout (check-quorum, §6.2).
///
/// **Reads.** `requestRead` returns a ticket, and the next `flush` sends a majority a heartbeat
/// round. Responses from a majority prove that no other leader had been elected when it was sent.
/// `outputs.reads` then gives the applied index at which the tickets may be served. A confirmed
/// round also extends the lease, because the voters withhold their votes for longer than it lasts.
/// `leaseRead` then needs no round. Both kinds of read need a commit in the leader's own term.
///
/// **Snapshots.** A leader lists followers that need compacted entries in `snapshotsNeeded`. The
/// caller sends a snapshot and calls `snapshotFinished`. A follower calls `offeredSnapshot` for
/// every chunk, and `beginInstall` just before it replaces its state and log. That call rechecks
/// the snapshot and blocks appends until `installed` or `installAbandoned`.
///
/// **Membership** changes use joint consensus (§4.3). A configuration takes effect when it is
/// appended. The leader leaves a joint configuration automatically once that is committed, and
/// steps down if it is then no longer a voter.
package struct RaftCore: Sendable {
  package let group: GroupID
  package let id: ReplicaID
  package private(set) var settings: RaftSettings
  var roleState: RoleState = .follower(leader: nil)
  var persistent: PersistentState
  var volatile: VolatileState
  var election: ElectionState
  // Leader-only state.
  var replication: Replication
  var rounds: ReadRounds
  var leadership: Leadership = .none
  private let layout: PassedByAddress = nil

  package init(
    group: GroupID, id: ReplicaID, settings: RaftSettings, recovery: RaftRecovery,
    random: SeededRandom, now: Instant
  ) {
    precondition(
      settings.leaseLength + settings.leaseDriftBound < settings.electionTimeout,
      "invalid Raft settings: the lease length (\(settings.leaseLength)) plus the drift bound must "
        + "be less than the election timeout (\(settings.electionTimeout))")
    self.group = group
    self.id = id
    self.settings = settings
    persistent = PersistentState(recovery, id: id)
    var ownRandom = random
    volatile = VolatileState(
      applied: recovery.appliedIndex, stampOffset: settings.stampOffset ?? ownRandom.next(),
      now: now)
    let configuration = persistent.configuration
    election = ElectionState(
      settings: settings, hasKnownATerm: recovery.hardState.term != .zero,
      isOnlyVoter: configuration.voters == [id] && !configuration.isJoint, random: random,
      now: now)
    replication = Replication(settings: settings)
    rounds = ReadRounds(leaseLength: settings.leaseLength)
  }

  // MARK: - Status

  package var role: RaftRole {
    switch roleState {
    case .follower: persistent.isVoter ? .follower : .learner
    case .preCandidate: .preCandidate
    case .candidate: .candidate
    case .leader: .leader
    }
  }

  package var term: Term { persistent.term }
  package var leader: ReplicaID? { roleState.isLeader ? id : roleState.knownLeader }
  package var commitIndex: LogIndex { volatile.commitIndex }
  package var appliedIndex: LogIndex { volatile.appliedIndex }
  package var lastIndex: LogIndex { persistent.log.lastIndex }
  package var lastTerm: Term { persistent.log.lastTerm }
  /// Index of the last entry that is durable on this replica.
  package var stableIndex: LogIndex { persistent.stableIndex }
  /// Index immediately before the first entry that the log retains.
  package var baseIndex: LogIndex { persistent.log.baseIndex }
  /// The current configuration: the latest one in the log, whether or not it is committed.
  package var configuration: GroupConfiguration { persistent.configuration }
  /// Returns the term at `index`, or `nil` if `index` is outside `baseIndex...lastIndex`.
  package func term(at index: LogIndex) -> Term? { persistent.log.term(at: index) }

  /// The time at which `tick` next has work to do. It may also be called earlier or later.
  package var nextDeadline: Instant {
    switch roleState {
    case .leader: min(leadership.nextDeadline, rounds.broadcastAt)
    case .follower(nil) where !persistent.isVoter: .distantFuture
    case .follower, .preCandidate, .candidate: election.deadline
    }
  }

  /// Whether this replica is the leader, and not only because the others need its log.
  package var isServingLeader: Bool { roleState.isLeader && !volatile.isQuarantined }

  /// Whether this replica is such a leader and has committed in its own term, as reads require.
  package var hasCommittedInOwnTerm: Bool {
    isServingLeader && leadership.hasCommittedInOwnTerm(volatile.commitIndex)
  }

  package var isTransferring: Bool { leadership.isTransferring }

  /// Returns the time since the last contact with a leader or, on the leader, with a majority.
  package func timeWithoutQuorum(now: Instant) -> TimeAmount {
    now - (roleState.isLeader ? majorityContact(now: now) : election.lastQuorumContact)
  }

  /// Returns an upper bound on the staleness of the applied state: any entry that it lacks was
  /// committed more recently than this. Returns `nil` if no bound is known yet.
  package func age(now: Instant) -> TimeAmount? {
    volatile.asOf.map { now - $0 }
  }

  // MARK: - Messages and time

  /// Handles a message from another replica. Ignores a message whose term is implausibly high.
  package mutating func receive(
    _ message: RaftMessage, from: ReplicaID, now: Instant, into outputs: inout RaftOutputs
  ) {
    guard from != id, admits(message.term) else { return }
    if message.term < persistent.term {
      respondToStaleTerm(message, from: from, into: &outputs)
      return
    }
    if message.term > persistent.term {
      guard adoptTerm(of: message, from: from, now: now, into: &outputs) else { return }
    }
    switch message.body {
    case .voteRequest(let request):
      handleVoteRequest(request, term: message.term, from: from, now: now, into: &outputs)
    case .voteResponse(let response):
      handleVoteResponse(response, term: message.term, from: from, now: now, into: &outputs)
    case .append(let request):
      handleAppend(request, from: from, now: now, into: &outputs)
    case .appendResponse(let response):
      handleAppendResponse(response, from: from, now: now, into: &outputs)
    case .heartbeat(let heartbeat):
      handleHeartbeat(heartbeat, from: from, now: now, into: &outputs)
    case .heartbeatResponse(let response):
      handleHeartbeatResponse(response, from: from, now: now, into: &outputs)
    case .timeoutNow:
      handleTimeoutNow(from: from, now: now, into: &outputs)
    }
  }

  /// Runs the timers for elections, heartbeats and check-quorum.
  package mutating func tick(now: Instant, into outputs: inout RaftOutputs) {
    if roleState.isLeader {
      tickAsLeader(now: now, into: &outputs)
    } else if now >= election.deadline {
      electionTimedOut(now: now, into: &outputs)
    }
  }

  /// Replaces the settings with the result of `RaftSettings.adapted`.
  package mutating func adopt(_ settings: RaftSettings) {
    self.settings = settings
    replication.settings = settings
    election.adopt(settings)
  }

  /// Excludes a pause from the election timer and from check-quorum. The pause still counts against
  /// the lease and the age of the state. Call it before the next `tick`.
  package mutating func exclude(_ pause: LocalPause) {
    if RaftFault.pauseExtendsLease.isPlanted { rounds.extendLease(by: pause.length) }
    election.exclude(pause)
    replication.exclude(pause)
  }

  /// Reports that bulk data from `node` arrived at `time`, so that its heartbeats or responses may
  /// be queued. This delays elections and check-quorum, and confirms no read, lease or freshness.
  package mutating func noteBulkData(
    from node: NodeID, at time: Instant, into outputs: inout RaftOutputs
  ) {
    if roleState.isLeader { return replication.noteBulkData(from: node, at: time) }
    guard case .follower(let leader) = roleState,
      let awaited = leader ?? persistent.hardState.vote, awaited.node == node,
      let since = election.waitingSince,
      (settings.heartbeatInterval * 2..<settings.longestQueueDelay).contains(time - since)
    else { return }
    election.restartTimeout(at: time)
    // The leader gets no responses while its heartbeats are queued. Round 0 confirms nothing.
    outputs.send(
      .heartbeatResponse(.init(round: 0, condition: volatile.condition)), term: persistent.term,
      to: awaited, after: persistent.durability.outstandingHardState)
  }

  /// Reports that any bytes from `node` arrived at `time`. A candidate then resends its request
  /// instead of starting a new term, because the request or the vote may be queued.
  package mutating func noteSignOfLife(of node: NodeID, at time: Instant) {
    guard case .candidate = roleState, let since = election.waitingSince,
      time - since < settings.longestQueueDelay,
      (configuration.voters + configuration.outgoing).contains(where: { $0.node == node })
    else { return }
    election.awaitVote(of: node, heardAt: time)
  }

  /// Whether a responsive follower has yet to acknowledge bulk data. It is `mutating` only so that
  /// a caller in another module does not copy the core first.
  package mutating func isSendingBulkData(now: Instant) -> Bool {
    replication.isSendingBulkData(now: now)
  }

  /// Sets the limit on each follower's unacknowledged bytes, up to `RaftSettings.inflightBytes`.
  package mutating func limitInflight(to bytes: Int) {
    replication.windowBytes = min(bytes, settings.inflightBytes)
  }

  /// Schedules an early election. Called on the preferred leader of a group that never had one.
  package mutating func campaignSoon(now: Instant) {
    guard !roleState.isLeader, persistent.isVoter else { return }
    election.startFastElection(now: now, delayUpTo: .zero)
  }

  /// Reports that the connection to `node` broke and reconnecting was refused. If the leader is on
  /// that node, requests pre-votes soon instead of waiting for the election timeout. This is safe
  /// for leases, because voters still withhold their votes until the lease has expired.
  package mutating func nodeUnreachable(_ node: NodeID, now: Instant) {
    guard let leader = roleState.knownLeader, leader.node == node, persistent.isVoter else {
      return
    }
    election.startFastElection(now: now, delayUpTo: ElectionState.fastFirstDelay)
  }

  /// Called when the node cannot do a leader's work. A leader steps down and asks the best
  /// successor to campaign. A candidate withdraws, because votes in flight could still elect it.
  package mutating func stepDown(now: Instant, into outputs: inout RaftOutputs) {
    if roleState.isLeader { stepDownToSuccessor(now: now, into: &outputs) }
    withdrawCandidacy(now: now, into: &outputs)
  }

  // MARK: - Proposals

  /// Appends an entry for the next `flush` to replicate. Configurations use `proposeConfiguration`.
  /// The entry may exceed the limit on uncommitted bytes by `reservedBytes`.
  package mutating func propose(
    _ kind: EntryKind, payload: Bytes, wallMilliseconds: UInt64, now: Instant,
    reservedBytes: Int = 0, into outputs: inout RaftOutputs
  ) throws(ProposeRefusal) -> LogIndex {
    precondition(kind != .configuration, "configurations must go through proposeConfiguration")
    guard isServingLeader else { throw .notLeader }
    guard !leadership.isTransferring, !leadership.isClosed else { throw .transferring }
    guard replication.majorityAcceptsEntries else { throw .followersAreFull }
    let bytes = LogEntry.headerSize + persistent.clock.largestFieldBytes + payload.count
    guard leadership.admits(bytes: bytes, limit: settings.uncommittedBytes + reservedBytes) else {
      throw .tooMuchUncommitted
    }
    let entry = persistent.appendAsLeader(
      kind, payload: payload, wallMilliseconds: wallMilliseconds, now: now)
    leadership.proposed(upTo: entry.index, bytes: entry.bytes)
    return entry.index
  }

  /// Refuses all further proposals of this term, because the leader is about to step down.
  package mutating func closeLog() { leadership.isClosed = true }

  /// Changes the membership to `voters` and `learners`. If the voters change, the group passes
  /// through a joint configuration, which it leaves automatically once committed (dissertation
  /// §4.3). A voter demoted to learner keeps its vote until then. An invalid configuration is
  /// rejected without effect. `move` is the replica move's number; `nil` keeps the current number.
  package mutating func proposeConfiguration(
    voters: [ReplicaID], learners: [ReplicaID], move: UInt32? = nil, wallMilliseconds: UInt64,
    now: Instant, into outputs: inout RaftOutputs
  ) throws(ConfigurationRefusal) -> LogIndex {
    guard roleState.isLeader else { throw .notLeader }
    guard !leadership.isTransferring else { throw .transferring }
    guard mayChangeConfiguration else { throw .inProgress }
    return try appendConfiguration(
      movingTo: voters, learners: learners, move: move ?? configuration.move,
      wallMilliseconds: wallMilliseconds, now: now, into: &outputs)
  }

  /// Starts a leadership transfer, or returns false if that is not possible. `target` takes over
  /// once it has caught up. The transfer is aborted after an election timeout.
  package mutating func transferLeadership(
    to target: ReplicaID, now: Instant, into outputs: inout RaftOutputs
  ) -> Bool {
    guard roleState.isLeader, target != id else { return false }
    return beginTransfer(to: target, now: now, into: &outputs)
  }

  // MARK: - Reads

  /// Starts a linearizable read with ReadIndex (dissertation §6.4). The result arrives in
  /// `outputs.reads`. Returns `nil` if this replica is not the leader.
  package mutating func requestRead() -> ReadTicket? {
    isServingLeader ? rounds.issueTicket() : nil
  }

  /// Returns the index that must be applied before a linearizable lease read (dissertation §6.4.1).
  /// Returns `nil` if there is no valid lease; use `requestRead` in that case.
  package func leaseRead(now: Instant) -> LogIndex? {
    hasCommittedInOwnTerm && rounds.hasLease(now: now) ? volatile.commitIndex : nil
  }

  // MARK: - Flushing and storage

  /// Ends an event loop iteration. Emits one persist request for all changes, starts a heartbeat
  /// round for the new reads, and sends appends for the new proposals.
  package mutating func flush(now: Instant, into outputs: inout RaftOutputs) {
    // A leader never rewrites an entry in its own log (Raft paper §5.3).
    if RaftFault.leaderRewritesEntry.isPlanted, roleState.isLeader { rewriteEntry() }
    var batch = persistent.emitPersist(into: &outputs)
    guard roleState.isLeader else { return }
    startReadRound(now: now, into: &outputs)
    replication.sendEntries(
      of: persistent.log, header, sharing: &batch, now: now, into: &outputs)
  }

  /// Reports that all persist requests up to and including `token` are durable.
  package mutating func persisted(
    _ token: PersistToken, now: Instant, into outputs: inout RaftOutputs
  ) {
    let before = volatile.applicableIndex(stable: persistent.stableIndex)
    let hasRisen = persistent.complete(token)
    countOwnVote(now: now, into: &outputs)
    if hasRisen {
      if roleState.isLeader, persistent.stableIndex > volatile.commitIndex {
        advanceCommitByMajority(now: now, into: &outputs)
      }
      persistent.evict(applied: volatile.appliedIndex, settings: settings)
    }
    if volatile.applicableIndex(stable: persistent.stableIndex) > before {
      outputs.commitAdvanced = true
    }
  }

  /// Delivers the entries that the core requested from disk; `nil` if they have been compacted.
  package mutating func logRead(
    from: LogIndex, entries: [LogEntry]?, now: Instant, into outputs: inout RaftOutputs
  ) {
    guard replication.endLogRead(from: from), roleState.isLeader else { return }
    replication.logRead(
      from: from, entries: entries, log: persistent.log, header, now: now, into: &outputs)
  }

  /// Reports that the log store has discarded the entries up to and including `index`.
  package mutating func compacted(through index: LogIndex) {
    precondition(
      index <= volatile.appliedIndex, "compacted index \(index) > applied index \(appliedIndex)")
    persistent.compact(through: index)
  }

  // MARK: - Applying

  /// Returns the next committed and locally durable entries to apply. Each is returned only once.
  package mutating func nextToApply(maxBytes: Int) -> NextToApply {
    let stable = RaftFault.appliedBeforeDurable.isPlanted ? lastIndex : stableIndex
    guard let (from, through) = volatile.readyToApply(stable: stable) else { return .nothing }
    guard from >= persistent.log.tailFirst else {
      let end = min(through, persistent.log.tailFirst.previous)
      volatile.markDispatched(through: end)
      return .readLog(from: from, through: end)
    }
    let entries = persistent.log.entries(from: from, through: through, maxBytes: maxBytes)
    volatile.markDispatched(through: from.previous + entries.count)
    return .entries(entries)
  }

  /// Reports that entries through `index` are applied, so they may be evicted from memory.
  package mutating func applied(through index: LogIndex) {
    guard volatile.applied(through: index) else { return }
    leadership.applied(through: index)
    persistent.evict(applied: index, settings: settings)
  }

  // MARK: - Snapshots

  /// Reports that a follower has a snapshot through `index`, or that the transfer failed (`nil`).
  package mutating func snapshotFinished(
    to: ReplicaID, index: LogIndex?, now: Instant, into outputs: inout RaftOutputs
  ) {
    guard roleState.isLeader else { return }
    handleSnapshotEnd(at: to, index: index, now: now, into: &outputs)
  }

  /// Handles a leader's offer of a snapshot through `index`, and returns true if it is needed. The
  /// call counts as a heartbeat from the leader, so it may be repeated for every chunk.
  package mutating func offeredSnapshot(
    from: ReplicaID, term: Term, index: LogIndex, snapshotTerm: Term, now: Instant,
    into outputs: inout RaftOutputs
  ) -> Bool {
    handleSnapshotOffer(
      from: from, term: term, index: index, snapshotTerm: snapshotTerm, now: now, into: &outputs)
  }

  /// Call this after `flush`, so that earlier writes come first in the log, and just before a
  /// snapshot replaces the state and the log. Returns false if the snapshot is no longer needed.
  /// Otherwise appending and applying pause until `installed` or `installAbandoned`. A candidate
  /// that needs the snapshot could not win its election, so it withdraws.
  package mutating func beginInstall(
    index: LogIndex, term: Term, now: Instant, into outputs: inout RaftOutputs
  ) -> Bool {
    guard !roleState.isLeader, isNeeded(snapshot: index, term: term) else { return false }
    withdrawCandidacy(now: now, into: &outputs)
    precondition(
      persistent.durability.dirtyFrom == nil, "call flush before installing snapshot \(index)")
    volatile.beginInstall()
    return true
  }

  /// Reports that a snapshot install was abandoned without changes. Call `nextToApply` afterwards.
  package mutating func installAbandoned() { volatile.abandonInstall() }

  /// Reports that a snapshot was installed durably. Unless the replica `keepsLog`, the log now
  /// starts after `index`.
  package mutating func installed(
    index: LogIndex, term: Term, configuration: GroupConfiguration, now: Instant,
    into outputs: inout RaftOutputs
  ) {
    precondition(!roleState.isLeader, "a leader installed a snapshot (index \(index))")
    if !keepsLog(atSnapshot: index, term: term) {
      precondition(
        index >= volatile.commitIndex, "snapshot index \(index) < commit index \(commitIndex)")
      let before = role
      persistent.install(index: index, term: term, configuration: configuration)
      outputs.configurationChanged = true
      if role != before { outputs.roleChanged = true }
    }
    volatile.installed(through: index)
    persistent.evict(applied: index, settings: settings)
    acknowledgeSnapshot(index, into: &outputs)
  }

  // MARK: - Invariants

  /// Crashes if any invariant of this replica is violated. Used by the simulator.
  package func checkInvariants() { checkComponents() }
}
