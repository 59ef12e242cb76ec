internal import KVBase

/// Leader election (Raft paper §5.2 and §5.4.1), with pre-vote (dissertation §9.6). Votes are
/// withheld while the leader's lease may be valid (§6.4.1).
extension RaftCore {
  /// Handles an election timeout: no leader was heard from, or no majority responded in time.
  mutating func electionTimedOut(now: Instant, into outputs: inout RaftOutputs) {
    if case .follower(let leader) = roleState, !mayCampaign {
      election.rearm(now: now)
      if leader != nil {
        becomeFollower(term: persistent.term, leader: nil, now: now, into: &outputs)
      }
      return
    }
    if case .candidate = roleState, election.keepsTerm(now: now) {
      election.rearm(now: now)
      requestVotes(isPreVote: false, isTransfer: false, into: &outputs)
      return
    }
    startPreVote(now: now, into: &outputs)
  }

  /// Starts a pre-vote, which checks whether an election could be won without changing any term.
  ///
  /// The pre-vote is postponed while the last term or vote is still being written, because the next
  /// vote would queue behind that write. This matters if log writes take longer than an election
  /// timeout on every node. Without the rule, votes would then arrive only after the candidate had
  /// moved on to a later term.
  private mutating func startPreVote(now: Instant, into outputs: inout RaftOutputs) {
    guard !volatile.isInstalling else {
      election.rearm(now: now)
      return
    }
    guard isVoteDurable else {
      election.rearmAfterFailure(now: now)
      return
    }
    // A candidate votes for itself, so it must respect the leader's lease like any other voter.
    guard !election.isWithinLeaderLease(now: now) else {
      election.rearmAfterLeaderLease()
      return
    }
    becomePreCandidate(now: now, into: &outputs)
    if electionOutcome == .won {
      startElection(isTransfer: false, now: now, into: &outputs)
    } else {
      requestVotes(isPreVote: true, isTransfer: false, into: &outputs)
    }
  }

  /// Whether the latest term and vote are durable. Until they are, this replica neither requests
  /// nor grants pre-votes.
  private var isVoteDurable: Bool {
    if RaftFault.campaignsBeforeDurable.isPlanted { return true }
    return persistent.durability.outstandingHardState == nil
  }

  /// Advances to the next term and requests votes. The requests are held until the new term and
  /// this replica's own vote are durable.
  private mutating func startElection(
    isTransfer: Bool, now: Instant, into outputs: inout RaftOutputs
  ) {
    becomeCandidate(now: now, into: &outputs)
    requestVotes(isPreVote: false, isTransfer: isTransfer, into: &outputs)
  }

  /// Handles TimeoutNow: the leader has revoked its lease and asks this replica to campaign. The
  /// election skips the pre-vote, and voters do not withhold their votes.
  mutating func handleTimeoutNow(
    from: ReplicaID, now: Instant, into outputs: inout RaftOutputs
  ) {
    guard roleState.knownLeader == from, mayCampaign, !volatile.isInstalling, !isQuarantined else {
      return
    }
    startElection(isTransfer: true, now: now, into: &outputs)
  }

  private var mayCampaign: Bool { persistent.isVoter && !volatile.needsSnapshot }

  private func requestVotes(
    isPreVote: Bool, isTransfer: Bool, into outputs: inout RaftOutputs
  ) {
    let request = RaftMessage.VoteRequest(
      isPreVote: isPreVote, lastIndex: persistent.log.lastIndex,
      lastTerm: persistent.log.lastTerm, isTransfer: isTransfer)
    let configuration = electorate
    for voter in configuration.voters where voter != id {
      requestVote(of: voter, request, into: &outputs)
    }
    for voter in configuration.outgoing
    where voter != id && !configuration.voters.contains(voter) {
      requestVote(of: voter, request, into: &outputs)
    }
  }

  private func requestVote(
    of voter: ReplicaID, _ request: RaftMessage.VoteRequest, into outputs: inout RaftOutputs
  ) {
    outputs.send(
      .voteRequest(request), term: request.isPreVote ? persistent.term.next : persistent.term,
      to: voter, after: request.isPreVote ? nil : persistent.durability.outstanding)
  }

  // MARK: Voting

  /// Handles a vote or pre-vote request. Learners vote too, because the candidate may know a later
  /// configuration in which this replica is a voter (Raft paper §6).
  mutating func handleVoteRequest(
    _ request: RaftMessage.VoteRequest, term: Term, from: ReplicaID, now: Instant,
    into outputs: inout RaftOutputs
  ) {
    if request.isPreVote {
      handlePreVoteRequest(request, term: term, from: from, now: now, into: &outputs)
      return
    }
    if RaftFault.votesTwice.isPlanted { persistent.forgetVote() }
    let isFree: Bool
    if let vote = persistent.hardState.vote {
      isFree = vote == from
    } else {
      isFree =
        roleState.knownLeader == nil && !roleState.isLeader
        && (request.isTransfer || !isWithinLeaderLease(now: now))
    }
    let granted = isFree && isUpToDate(request)
    if granted {
      persistent.vote(for: from)
      if roleState == .preCandidate {
        becomeFollower(term: persistent.term, leader: nil, now: now, into: &outputs)
      }
      election.beginWaiting(now: now)
    }
    outputs.send(
      .voteResponse(.init(isPreVote: false, granted: granted)), term: persistent.term, to: from,
      after: granted ? votePersistToken : nil)
  }

  private var votePersistToken: PersistToken? {
    if RaftFault.voteBeforePersist.isPlanted { return nil }
    return persistent.durability.outstanding
  }

  private mutating func handlePreVoteRequest(
    _ request: RaftMessage.VoteRequest, term: Term, from: ReplicaID, now: Instant,
    into outputs: inout RaftOutputs
  ) {
    // A pre-vote is also refused while the local term or vote is not durable; see `startPreVote`.
    let granted =
      term > persistent.term && !isWithinLeaderLease(now: now) && isUpToDate(request)
      && isVoteDurable
    outputs.send(
      .voteResponse(.init(isPreVote: true, granted: granted)),
      term: granted ? term : persistent.term, to: from)
    // If two replicas request pre-votes at the same time, the one with the less up-to-date log (on
    // a tie, the lower ID) backs off. This avoids a split vote.
    let log = (persistent.log.lastTerm, persistent.log.lastIndex, id)
    if granted, roleState == .preCandidate, (request.lastTerm, request.lastIndex, from) > log {
      becomeFollower(term: persistent.term, leader: nil, now: now, into: &outputs)
      election.rearmAfterFailure(now: now)
    }
  }

  /// Returns whether the candidate's log is at least as up to date as the local log, comparing the
  /// last term first and then the last index (Raft paper §5.4.1).
  private func isUpToDate(_ request: RaftMessage.VoteRequest) -> Bool {
    if RaftFault.voteWithoutComparingLogs.isPlanted { return true }
    return (request.lastTerm, request.lastIndex)
      >= (persistent.log.lastTerm, persistent.log.lastIndex)
  }

  // MARK: Counting votes

  /// The configuration that determines the voters in an election: the latest one in the candidate's
  /// log, whether or not it is committed (Raft paper §6).
  private var electorate: GroupConfiguration {
    if RaftFault.configurationAtApply.isPlanted { return appliedConfiguration }
    if RaftFault.removedReplicaVotes.isPlanted, !configuration.isJoint { return allKnownVoters }
    return configuration
  }

  private var electionOutcome: VoteTally.Outcome {
    if RaftFault.removedReplicaVotes.isPlanted, hasEnoughVotesFromAnyReplicas { return .won }
    return election.outcome(in: electorate)
  }

  mutating func handleVoteResponse(
    _ response: RaftMessage.VoteResponse, term: Term, from: ReplicaID, now: Instant,
    into outputs: inout RaftOutputs
  ) {
    if response.isPreVote {
      guard roleState == .preCandidate else { return }
      // A granted pre-vote carries the requested term. Ignore grants for an earlier term.
      guard !response.granted || term == persistent.term.next else { return }
      election.record(response.granted, from: from)
      decidePreVote(now: now, into: &outputs)
    } else {
      guard case .candidate = roleState, term == persistent.term else { return }
      election.record(response.granted, from: from)
      decideElection(now: now, into: &outputs)
      if case .candidate = roleState, !response.granted { election.voteRefused(now: now) }
    }
  }

  /// Counts the candidate's own vote, once that vote is durable.
  mutating func countOwnVote(now: Instant, into outputs: inout RaftOutputs) {
    guard case .candidate(let token) = roleState, persistent.durability.completed >= token else {
      return
    }
    election.ownVoteIsDurable(now: now)
    election.record(true, from: id)
    decideElection(now: now, into: &outputs)
  }

  private mutating func decidePreVote(now: Instant, into outputs: inout RaftOutputs) {
    switch electionOutcome {
    case .won: startElection(isTransfer: false, now: now, into: &outputs)
    case .lost: loseElection(now: now, into: &outputs)
    case .pending: break
    }
  }

  private mutating func decideElection(now: Instant, into outputs: inout RaftOutputs) {
    switch RaftFault.electionWithoutMajority.isPlanted ? .won : electionOutcome {
    case .won: becomeLeader(now: now, into: &outputs)
    case .lost: loseElection(now: now, into: &outputs)
    case .pending: break
    }
  }

  private mutating func loseElection(now: Instant, into outputs: inout RaftOutputs) {
    becomeFollower(term: persistent.term, leader: nil, now: now, into: &outputs)
    election.rearmAfterFailure(now: now)
  }

  // MARK: Used only by planted faults

  private var appliedConfiguration: GroupConfiguration {
    let known = persistent.log.outline.configurations
    return known.last { $0.index <= appliedIndex }?.configuration ?? configuration
  }

  private var allKnownVoters: GroupConfiguration {
    let removed = persistent.log.outline.configurations.flatMap(\.configuration.outgoing)
    return GroupConfiguration(voters: configuration.voters + removed)
  }

  private var hasEnoughVotesFromAnyReplicas: Bool {
    !configuration.isJoint
      && election.grantedBy.count >= Quorum.size(of: configuration.voters.count)
  }
}
