package import KVBase

/// Heartbeat rounds. Heartbeats keep followers from starting elections, and the responses confirm
/// leadership for linearizable reads and the lease (dissertation §6.4).
extension RaftCore {
  /// The term, commit index and round to put in appends and heartbeats that are sent now.
  var header: Replication.Header {
    Replication.Header(
      term: persistent.term, commit: volatile.commitIndex, round: rounds.current)
  }

  /// Starts the first heartbeat round of a term. No heartbeats are sent, because the appends that
  /// follow in the same event loop iteration carry the round number.
  mutating func startFirstRound(now: Instant, into outputs: inout RaftOutputs) {
    rounds.start(at: now, serving: nil)
    rounds.broadcast()
    confirmRounds(into: &outputs)
  }

  /// Starts one heartbeat round that confirms leadership for all reads that await a round. The
  /// reads keep waiting if too many rounds are unconfirmed or no entry of this term is committed.
  ///
  /// The round must start after the reads arrived. It uses heartbeats because heartbeat responses,
  /// unlike append responses, do not wait for entries to be written. They go only to the majority
  /// that has lately responded first. If that takes too long, `tick` asks all voters.
  mutating func startReadRound(now: Instant, into outputs: inout RaftOutputs) {
    guard rounds.hasUnassignedTickets, rounds.hasRoom, let index = readIndexForNewRound else {
      return
    }
    rounds.start(at: now, serving: index)
    sendHeartbeats(toAll: false, into: &outputs)
    confirmRounds(into: &outputs)
  }

  /// Sends the periodic heartbeats. They also form a round, which keeps extending the lease.
  mutating func startHeartbeatRound(now: Instant, into outputs: inout RaftOutputs) {
    rounds.start(at: now, serving: readIndexForNewRound)
    rounds.broadcast()
    sendHeartbeats(toAll: true, into: &outputs)
    confirmRounds(into: &outputs)
  }

  mutating func sendHeartbeats(toAll: Bool, into outputs: inout RaftOutputs) {
    replication.sendHeartbeats(toAll: toAll, header, echoing: roundForEchoes, into: &outputs)
  }

  /// The latest confirmed heartbeat round. Follower timestamps that arrived before this round
  /// started may be echoed.
  ///
  /// The value is `nil` (echo nothing) until an entry of the current term is committed. Until then
  /// an earlier leader may have committed more than this leader knows, even if a majority follows
  /// this leader.
  private var roundForEchoes: UInt64? {
    if RaftFault.echoBeforeConfirmation.isPlanted { return rounds.current }
    return leadership.hasCommittedInOwnTerm(volatile.commitIndex) ? rounds.confirmed : nil
  }

  mutating func confirmRounds(into outputs: inout RaftOutputs) {
    let round = majorityRound
    let broadcast = rounds.lastBroadcast
    if rounds.confirmed < broadcast, round >= broadcast {
      replication.notePromptPeers(round: broadcast)
    }
    guard let startedAt = rounds.confirm(through: round, into: &outputs),
      leadership.hasCommittedInOwnTerm(volatile.commitIndex)
    else { return }
    volatile.noteConfirmedRound(startedAt: startedAt)
  }

  // MARK: Heartbeats that groups share

  /// Whether the group needs nothing but heartbeats. Only an input or an expired timer ends that.
  package var isSettled: Bool {
    guard commitIndex == lastIndex, appliedIndex == lastIndex, stableIndex == lastIndex,
      persistent.durability.outstandingHardState == nil, !volatile.isInstalling, !isQuarantined
    else { return false }
    guard roleState.isLeader else { return roleState.knownLeader != nil }
    return hasCommittedInOwnTerm && !isTransferring && replication.isSettled(at: lastIndex)
  }

  /// Records that the leader, with this term and commit index, sent a heartbeat that arrived at
  /// `time`.
  package mutating func noteSharedHeartbeat(at time: Instant, echo: FollowerStamp?) {
    if time > election.lastQuorumContact { election.recordLeaderContact(now: time) }
    if let echo { volatile.noteLeaderCommit(commitIndex, asOf: echo, now: time) }
  }

  /// Records that all voters confirmed a round that started at `time`. It extends no lease.
  package mutating func noteSharedRound(startedAt time: Instant) {
    volatile.noteConfirmedRound(startedAt: time)
  }

  /// `confirmed` is an earlier timestamp of the follower that may already be echoed.
  package mutating func noteSharedResponse(
    from node: NodeID, at time: Instant, stamp: FollowerStamp, confirmed: FollowerStamp?
  ) {
    replication.noteSharedResponse(
      from: node, at: time, stamp: stamp, confirmed: confirmed, during: rounds.current)
  }

  private var majorityRound: UInt64 {
    if RaftFault.readWithoutMajority.isPlanted { return rounds.current }
    return replication.majorityRound(own: rounds.current)
  }

  /// The read index for a new heartbeat round, or `nil` if reads must wait. Until an entry of the
  /// current term is committed, the commit index may be lower than an index that an earlier leader
  /// acknowledged to clients (dissertation §6.4, step 1).
  private var readIndexForNewRound: LogIndex? {
    if RaftFault.readBeforeOwnTermCommit.isPlanted { return volatile.commitIndex }
    return leadership.hasCommittedInOwnTerm(volatile.commitIndex) ? volatile.commitIndex : nil
  }
}
