package import KVBase

/// The leader's side: handles follower responses, the commit index, membership changes and
/// leadership transfers. These handlers are either called only on a leader or return immediately in
/// other roles.
extension RaftCore {
  // MARK: Entry timestamps

  /// The highest entry timestamp ("log time") that this replica has seen, even in an entry that was
  /// later truncated. The next entry is not stamped earlier than this.
  package var logTimeMilliseconds: UInt64 { persistent.clock.logTime }

  /// Reports the timestamp of the last entry that the state machine has applied. The core may not
  /// have seen that entry, if it came in a snapshot or was written before this process started.
  /// The state machine's `version` determines the time fields of new entries.
  package mutating func noteLogTime(_ milliseconds: UInt64, version: ClusterVersion = .first) {
    persistent.clock.note(logTime: milliseconds, version: version)
  }

  /// Stops or resumes the time that this replica's entries add to the elapsed time.
  package mutating func setElapsedTimePaused(_ isPaused: Bool, now: Instant) {
    persistent.clock.setPaused(isPaused, now: now)
  }

  /// The elapsed time from the start of this leader's term to an entry that it proposes at `now`.
  package func millisecondsInTerm(at now: Instant) -> UInt64 {
    persistent.clock.millisecondsInTerm(at: now)
  }

  /// Whether the current configuration is committed, so that it can no longer be rolled back.
  package var isConfigurationCommitted: Bool {
    persistent.configurationIndex <= volatile.commitIndex
  }

  /// Returns whether this replica is a member of the configuration in effect at `index`.
  package func isMember(at index: LogIndex) -> Bool {
    let inForce = persistent.log.outline.configurations.last { $0.index <= index }
    return inForce?.configuration.contains(id) ?? false
  }

  mutating func tickAsLeader(now: Instant, into outputs: inout RaftOutputs) {
    leadership.abortExpiredTransfer(now: now)
    // Check-quorum (dissertation §6.2): a leader that cannot reach a majority steps down. This lets
    // another replica be elected and gives the waiting clients a response.
    if now - replication.majoritySilentSince(now: now) >= settings.electionTimeout {
      becomeFollower(term: persistent.term, leader: nil, now: now, into: &outputs)
      return
    }
    let isReadOverdue = now >= rounds.broadcastAt
    // Until a broadcast round shows which voters are prompt now, reads ask all of them.
    if isReadOverdue { replication.notePromptPeers(round: 0) }
    if leadership.beginHeartbeat(now: now, interval: settings.heartbeatInterval) || isReadOverdue {
      startHeartbeatRound(now: now, into: &outputs)
    }
  }

  /// Returns the time at which a majority, including this replica, was last heard from.
  func majorityContact(now: Instant) -> Instant { replication.majorityContact(now: now) }

  /// Planted fault: writes an uncommitted entry of the current term a second time.
  mutating func rewriteEntry() { persistent.writeAgain(after: volatile.commitIndex) }

  // MARK: Responses

  mutating func handleAppendResponse(
    _ response: RaftMessage.AppendResponse, from: ReplicaID, now: Instant,
    into outputs: inout RaftOutputs
  ) {
    guard roleState.isLeader, let position = replication.position(of: from) else { return }
    recordResponse(fromPeerAt: position, round: response.round, now: now, into: &outputs)
    let hasAdvanced = replication.receive(
      response.outcome, fromPeerAt: position, log: persistent.log, now: now)
    replication.noteCondition(response.condition, ofPeerAt: position, now: now)
    if hasAdvanced { matchAdvanced(ofPeerAt: position, now: now, into: &outputs) }
  }

  /// Has the same effect as `receive` if the response is from the current term.
  package mutating func handleHeartbeatResponse(
    _ response: RaftMessage.HeartbeatResponse, from: ReplicaID, now: Instant,
    into outputs: inout RaftOutputs
  ) {
    guard roleState.isLeader, let position = replication.position(of: from) else { return }
    recordResponse(fromPeerAt: position, round: response.round, now: now, into: &outputs)
    if let stamp = response.stamp {
      // The timestamp is echoed to the follower only after a majority has confirmed a later round.
      let round = RaftFault.echoBeforeConfirmation.isPlanted ? 0 : rounds.current
      replication.received(stamp, fromPeerAt: position, during: round, confirmed: rounds.confirmed)
    }
    replication.noteCondition(response.condition, ofPeerAt: position, now: now)
    if RaftFault.lostAppendNotRepeated.isPlanted, isReplicating(toPeerAt: position) { return }
    // A heartbeat response triggers the check for lost appends.
    replication.receiveHeartbeatResponse(
      fromPeerAt: position, log: persistent.log, header, now: now, into: &outputs)
  }

  private func isReplicating(toPeerAt position: Int) -> Bool {
    replication.peers[position].state == .replicate
  }

  mutating func handleSnapshotEnd(
    at replica: ReplicaID, index: LogIndex?, now: Instant, into outputs: inout RaftOutputs
  ) {
    guard let position = replication.position(of: replica) else { return }
    if replication.snapshotEnded(
      forPeerAt: position, index: index, lastIndex: persistent.log.lastIndex, now: now)
    {
      matchAdvanced(ofPeerAt: position, now: now, into: &outputs)
    }
  }

  private mutating func recordResponse(
    fromPeerAt position: Int, round: UInt64, now: Instant, into outputs: inout RaftOutputs
  ) {
    // Only a faulty peer responds to a heartbeat round that has not started.
    guard round <= rounds.current else { return }
    if replication.recordResponse(fromPeerAt: position, round: round, now: now) {
      confirmRounds(into: &outputs)
    }
  }

  private mutating func matchAdvanced(
    ofPeerAt position: Int, now: Instant, into outputs: inout RaftOutputs
  ) {
    let replica = replication.peers[position].replica
    if replication.peers[position].match > volatile.commitIndex {
      advanceCommitByMajority(now: now, into: &outputs)
    }
    continueTransfer(to: replica, into: &outputs)
  }

  // MARK: Commit index

  /// Commits the highest entry that is durable on a majority, if it is from the current term. An
  /// entry from an earlier term can still be overwritten even if a majority has it (Raft paper
  /// §5.4.2, figure 8).
  mutating func advanceCommitByMajority(now: Instant, into outputs: inout RaftOutputs) {
    let held = heldByMajority
    guard held > volatile.commitIndex,
      leadership.hasCommittedInOwnTerm(held) || RaftFault.commitOldTermByCounting.isPlanted
    else { return }
    advanceCommit(to: held, into: &outputs)
    followUpCommit(now: now, into: &outputs)
  }

  private var heldByMajority: LogIndex {
    if RaftFault.commitAtHighestMatch.isPlanted { return highestMatch }
    return replication.majorityMatch(own: ownMatch)
  }

  private var highestMatch: LogIndex { replication.peers.map(\.match).reduce(ownMatch, max) }

  /// The last index at which the leader counts itself toward a majority. Only durable entries
  /// count, so the leader may trail its followers.
  private var ownMatch: LogIndex {
    if RaftFault.countLeaderBeforeDurable.isPlanted { return persistent.log.lastIndex }
    return persistent.stableIndex
  }

  /// Continues a membership change once its configuration is committed. The leader leaves a joint
  /// configuration, or steps down if it is no longer a voter (dissertation §4.2.2).
  private mutating func followUpCommit(now: Instant, into outputs: inout RaftOutputs) {
    guard persistent.configurationIndex <= volatile.commitIndex,
      leadership.hasCommittedInOwnTerm(volatile.commitIndex)
    else { return }
    if persistent.configuration.isJoint {
      _ = appendConfiguration(
        persistent.configuration.afterJoint, wallMilliseconds: 0, now: now, into: &outputs)
    } else if !persistent.isVoter {
      // Tell the other replicas that the configuration is committed before they hold an election.
      sendHeartbeats(toAll: true, into: &outputs)
      stepDownToSuccessor(now: now, into: &outputs)
    }
  }

  // MARK: Membership (Raft paper §6, dissertation §4.3)

  /// Whether a membership change may start. The leader must first commit an entry of its own term,
  /// because until then it may not know the current configuration (the single-server membership
  /// change bug of 2015).
  var mayChangeConfiguration: Bool {
    leadership.hasCommittedInOwnTerm(volatile.commitIndex)
      && persistent.configurationIndex <= volatile.commitIndex
      && !persistent.configuration.isJoint
  }

  mutating func appendConfiguration(
    movingTo voters: [ReplicaID], learners: [ReplicaID], move: UInt32, wallMilliseconds: UInt64,
    now: Instant, into outputs: inout RaftOutputs
  ) throws(ConfigurationRefusal) -> LogIndex {
    guard !voters.isEmpty else { throw .noVoters }
    guard !learners.contains(where: voters.contains) else { throw .voterAndLearner }
    let old = persistent.configuration.voters
    let target = GroupConfiguration(voters: voters, learners: learners, move: move)
    let next =
      target.voters == old
      ? target
      : GroupConfiguration(voters: voters, outgoing: old, learners: learners, move: move)
    guard next.isWithinMemberLimit else { throw .tooManyReplicas }
    return appendConfiguration(next, wallMilliseconds: wallMilliseconds, now: now, into: &outputs)
  }

  /// Appends a configuration entry. The configuration takes effect immediately, before it commits.
  private mutating func appendConfiguration(
    _ configuration: GroupConfiguration, wallMilliseconds: UInt64, now: Instant,
    into outputs: inout RaftOutputs
  ) -> LogIndex {
    let (index, _) = persistent.appendAsLeader(
      .configuration, payload: configuration.encoded, wallMilliseconds: wallMilliseconds, now: now,
      configuration: configuration)
    replication.setPeers(
      as: configuration, without: id, lastIndex: persistent.log.lastIndex, now: now)
    outputs.configurationChanged = true
    return index
  }

  // MARK: Leadership transfer (dissertation §3.10)

  mutating func beginTransfer(
    to target: ReplicaID, now: Instant, into outputs: inout RaftOutputs
  ) -> Bool {
    guard persistent.configuration.voters.contains(target),
      let position = replication.position(of: target)
    else { return false }
    if let present = leadership.transferTarget { return present == target }
    guard replication.isInContact(peerAt: position, now: now) else { return false }
    leadership.beginTransfer(to: target, deadline: now + settings.electionTimeout)
    continueTransfer(to: target, into: &outputs)
    return true
  }

  /// Sends TimeoutNow to the target of a leadership transfer once the target has the whole log.
  private mutating func continueTransfer(
    to replica: ReplicaID, into outputs: inout RaftOutputs
  ) {
    guard leadership.isAwaitingTransfer(to: replica),
      let position = replication.position(of: replica),
      replication.peers[position].match == persistent.log.lastIndex
    else { return }
    leadership.transferRequested()
    sendTimeoutNow(replica, into: &outputs)
  }
}
