package import KVBase

/// Role transitions and the term changes that cause them (Raft paper figure 4 and §5.1). Only this
/// extension assigns `roleState`.
///
/// ```
///              deadline              majority              majority
///  follower ------------> preCandidate -----> candidate ------------> leader
///     ^  ^                    |   |               |                      |
///     |  '--------------------'---'---------------'                      |
///     |     election lost, leader discovered, or a higher term           |
///     '------------------------------------------------------------------'
///           a higher term, no majority in contact, or no longer a voter
/// ```
extension RaftCore {
  /// Becomes a follower in `term`; `leader` is `nil` if no leader is known. A higher term clears
  /// the vote. The election timer keeps running. A former leader had no election timer, so it
  /// starts one.
  mutating func becomeFollower(
    term: Term, leader: ReplicaID?, now: Instant, into outputs: inout RaftOutputs
  ) {
    if roleState.isLeader { endLeadership(now: now, into: &outputs) }
    if term > persistent.term {
      persistent.enter(term)
      outputs.roleChanged = true
    }
    if roleState != .follower(leader: leader) {
      roleState = .follower(leader: leader)
      outputs.roleChanged = true
    }
  }

  /// Starts a pre-vote. The term is unchanged, so an election that cannot be won has no cost.
  /// Discards earlier responses and counts this replica's own pre-vote as granted.
  mutating func becomePreCandidate(now: Instant, into outputs: inout RaftOutputs) {
    roleState = .preCandidate
    outputs.roleChanged = true
    election.beginCount()
    election.record(true, from: id)
    election.rearmAfterFailure(now: now)
    if RaftFault.campaignsOnce.isPlanted { election.disableTimer() }
  }

  /// Advances to the next term and votes for this replica. The vote counts only once it is durable,
  /// because after a crash the replica could otherwise enter the same term again.
  mutating func becomeCandidate(now: Instant, into outputs: inout RaftOutputs) {
    persistent.enter(persistent.term.next, votingFor: id)
    roleState = .candidate(ownVote: persistent.durability.nextToken)
    outputs.roleChanged = true
    election.campaignBegan(now: now)
  }

  /// Becomes the leader, with no knowledge of the peers' logs. Appends a no-op entry of the new
  /// term, whose commit also commits all earlier entries (Raft paper §5.4.2 and §8).
  mutating func becomeLeader(now: Instant, into outputs: inout RaftOutputs) {
    roleState = .leader
    outputs.roleChanged = true
    election.endFastElection()
    rounds.abort(into: &outputs)
    replication.begin(
      as: persistent.configuration, without: id, electedBy: election.grantedBy,
      lastIndex: persistent.log.lastIndex, now: now)
    persistent.clock.leadershipBegan(now: now)
    let noop = persistent.appendAsLeader(.noop, payload: Bytes(), wallMilliseconds: 0, now: now)
    leadership = Leadership(firstIndex: noop.index, heartbeatAt: now + settings.heartbeatInterval)
    startFirstRound(now: now, into: &outputs)
  }

  /// Steps down voluntarily. Asks the best successor to campaign, so that the group does not have
  /// to wait for an election timeout.
  mutating func stepDownToSuccessor(now: Instant, into outputs: inout RaftOutputs) {
    if let successor = bestSuccessor(.immediate, now: now) {
      sendTimeoutNow(successor.replica, into: &outputs)
    }
    election.recordQuorumContact(at: now)
    becomeFollower(term: persistent.term, leader: nil, now: now, into: &outputs)
  }

  /// Returns a candidate or pre-candidate to the follower role, so that votes in flight are
  /// ignored. The election deadline is unchanged, so the replica campaigns again at that time.
  mutating func withdrawCandidacy(now: Instant, into outputs: inout RaftOutputs) {
    if case .follower = roleState { return }
    becomeFollower(term: persistent.term, leader: nil, now: now, into: &outputs)
  }

  /// Sends TimeoutNow to `replica`. The leader revokes its lease first, because voters do not
  /// withhold their votes during a leadership transfer.
  mutating func sendTimeoutNow(_ replica: ReplicaID, into outputs: inout RaftOutputs) {
    rounds.revokeLease()
    outputs.send(.timeoutNow, term: persistent.term, to: replica)
  }

  /// Clears the leader-only state; the caller sets the new role. Uncommitted entries stay in the
  /// log and may or may not commit later.
  private mutating func endLeadership(now: Instant, into outputs: inout RaftOutputs) {
    outputs.leadershipLost = true
    rounds.abort(into: &outputs)
    election.recordQuorumContact(at: majorityContact(now: now))
    replication.removePeers()
    leadership = .none
    election.rearm(now: now)
  }

  // MARK: Terms

  /// Returns false if a message's term is implausibly high, in itself or relative to the local
  /// term. Such a term is a protocol violation: after adopting the largest possible term, a replica
  /// could never start another election.
  package func admits(_ term: Term) -> Bool {
    guard term > persistent.term else { return true }
    return term.rawValue - persistent.term.rawValue <= RaftLimits.termJump
      && term.rawValue <= RaftLimits.highestTerm
  }

  /// Handles the term of a message whose term is higher than the local one. Returns false if the
  /// message must be ignored.
  mutating func adoptTerm(
    of message: RaftMessage, from: ReplicaID, now: Instant, into outputs: inout RaftOutputs
  ) -> Bool {
    switch message.body {
    case .voteRequest(let request) where request.isPreVote:
      // A pre-vote carries the term that the candidate would campaign in. The candidate has not
      // entered that term yet, so do not adopt it.
      return true
    case .voteResponse(let response) where response.isPreVote && response.granted:
      return true
    case .voteRequest(let request) where !request.isTransfer && isWithinLeaderLease(now: now):
      // This request must not change the term or the vote while a lease may be valid (dissertation
      // §4.2.3).
      return false
    case .voteRequest, .voteResponse, .appendResponse, .heartbeatResponse, .timeoutNow:
      becomeFollower(term: message.term, leader: nil, now: now, into: &outputs)
      return true
    case .append, .heartbeat:
      becomeFollower(term: message.term, leader: from, now: now, into: &outputs)
      return true
    }
  }

  /// Responds to an append, heartbeat or vote request with a lower term, so that its sender learns
  /// the current term. Ignores other messages.
  func respondToStaleTerm(
    _ message: RaftMessage, from: ReplicaID, into outputs: inout RaftOutputs
  ) {
    switch message.body {
    case .append, .heartbeat:
      // The response carries the current term, which makes the stale leader step down. Otherwise a
      // stale leader that the other replicas ignore could keep leading indefinitely.
      outputs.send(.heartbeatResponse(.init(round: 0)), term: persistent.term, to: from)
    case .voteRequest(let request):
      outputs.send(
        .voteResponse(.init(isPreVote: request.isPreVote, granted: false)), term: persistent.term,
        to: from)
    case .voteResponse, .appendResponse, .heartbeatResponse, .timeoutNow:
      break
    }
  }

  /// Returns whether votes must be withheld: either this replica is the leader, or it may have
  /// confirmed a lease that is still valid. Leadership transfers are exempt, because the leader has
  /// revoked its lease.
  func isWithinLeaderLease(now: Instant) -> Bool {
    roleState.isLeader || election.isWithinLeaderLease(now: now)
  }
}
