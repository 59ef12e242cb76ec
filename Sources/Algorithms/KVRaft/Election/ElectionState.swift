internal import KVBase

/// A replica's election timers and the votes that it has received.
///
/// At `deadline`, a voter that has not heard from a leader requests pre-votes. Before
/// `voteWithheldUntil`, it neither casts nor requests votes (dissertation §4.2.3 and §6.4.1),
/// except in a leadership transfer. The reason is that the last leader may be serving reads under a
/// lease that this replica confirmed. Each append, heartbeat or snapshot offer from the leader
/// restarts both timers.
///
/// If the leader is known to be down (its node refuses connections), the replica switches to fast
/// elections for a while: the deadline comes early, and a failed election is retried soon. Fast
/// elections do not shorten `voteWithheldUntil`.
struct ElectionState: Sendable {
  /// Maximum random delay before campaigning when the leader is known to be down. The delay keeps
  /// the followers from all campaigning at once.
  static var fastFirstDelay: TimeAmount { .milliseconds(30) }
  static var fastRetryLow: TimeAmount { .milliseconds(30) }
  static var fastRetryHigh: TimeAmount { .milliseconds(50) }
  /// Cap on a candidate's estimate of how long a voter needs to write its vote to disk, in election
  /// timeouts.
  private static var longestVoteWait: UInt64 { 16 }

  private var timeout: TimeAmount
  private var roundTrip: TimeAmount
  /// How long the leader's lease may be valid after a message from the leader, by the local clock.
  private let leaseGuard: TimeAmount
  private var random: SeededRandom
  /// The time at which a follower campaigns, or a candidate resends its vote requests or starts
  /// over.
  private(set) var deadline: Instant
  /// The time from which the random timeout until `deadline` is measured.
  private var armedAt: Instant = .zero
  /// Since when this replica has awaited its leader, the candidate that it voted for, or the votes
  /// for itself. It is `nil` once the replica has stopped waiting for them.
  private(set) var waitingSince: Instant?
  private(set) var voteWithheldUntil: Instant
  /// The time of the last contact with a leader or, while this replica was the leader, a majority.
  /// Startup and a voluntary step-down also count as contact.
  private(set) var lastQuorumContact: Instant
  private var fastUntil: Instant = .zero
  /// When the last campaign started to write this replica's own vote; `nil` once it is counted.
  private var ownVoteSince: Instant?
  /// Until this time a candidate stays in its term and waits for the other replicas' votes.
  private var termKeptUntil: Instant = .zero
  private var votes = VoteTally()

  /// Starts the election timer. A replica with a stored term initially withholds its vote, because
  /// it may have confirmed a leader's lease just before it stopped. A replica with no stored term
  /// has never confirmed a lease. The only voter of a group campaigns without waiting for an
  /// election timeout.
  init(
    settings: RaftSettings, hasKnownATerm: Bool, isOnlyVoter: Bool, random: SeededRandom,
    now: Instant
  ) {
    timeout = settings.electionTimeout
    roundTrip = settings.roundTrip
    leaseGuard = settings.voteGuard
    self.random = random
    deadline = now
    lastQuorumContact = now
    voteWithheldUntil = hasKnownATerm ? now + leaseGuard : .zero
    rearm(now: now)
    if isOnlyVoter { deadline = max(now, voteWithheldUntil) }
  }

  // MARK: Timers

  /// The running timer keeps its deadline.
  mutating func adopt(_ settings: RaftSettings) {
    timeout = settings.electionTimeout
    roundTrip = settings.roundTrip
  }

  /// Records a message from the leader of the current term.
  mutating func recordLeaderContact(now: Instant) {
    voteWithheldUntil = now + leaseGuard
    lastQuorumContact = now
    fastUntil = .zero
    beginWaiting(now: now)
  }

  mutating func beginWaiting(now: Instant) {
    waitingSince = now
    rearm(now: now)
  }

  /// Restarts the current timeout at `time`. Votes are withheld no longer than before.
  mutating func restartTimeout(at time: Instant) {
    deadline = deadline + (time - armedAt)
    armedAt = max(armedAt, time)
  }

  /// A pause does not delay a replica that has stopped waiting for a leader.
  mutating func exclude(_ pause: LocalPause) {
    guard let since = waitingSince else { return }
    waitingSince = pause.shift(since)
    restartTimeout(at: pause.shift(armedAt))
  }

  /// Records when a majority was last heard from. Called when this replica steps down as leader.
  mutating func recordQuorumContact(at time: Instant) {
    lastQuorumContact = max(lastQuorumContact, time)
  }

  func isWithinLeaderLease(now: Instant) -> Bool { now < voteWithheldUntil }

  /// Sets the deadline to a random time in [timeout, 2 × timeout) from now, so that two replicas
  /// rarely campaign at once (Raft paper §5.2).
  mutating func rearm(now: Instant) {
    armedAt = now
    deadline = now + timeout + TimeAmount(nanoseconds: random.below(max(1, timeout.nanoseconds)))
  }

  /// Schedules the next attempt after a failed election. The delay is short for a while after
  /// `startFastElection`. Otherwise it is a normal election timeout.
  mutating func rearmAfterFailure(now: Instant) {
    if isFast(now: now) {
      let low: TimeAmount = Self.fastRetryLow + roundTrip * 2
      deadline = now + random.amount(from: low, to: Self.fastRetryHigh + roundTrip * 3)
    } else {
      rearm(now: now)
    }
  }

  /// Planted fault: never campaigns again, unless a message from a leader resets the timer.
  mutating func disableTimer() { deadline = .distantFuture }

  /// Records that this replica became a candidate and started to write its own vote.
  mutating func campaignBegan(now: Instant) {
    beginCount()
    beginWaiting(now: now)
    ownVoteSince = now
    termKeptUntil = .zero
  }

  /// Records that the candidate's own vote is durable, so that its vote requests are now sent. The
  /// voters' disks may be just as slow. The candidate therefore stays in this term for twice as
  /// long as its own write took. The write time is capped by `longestVoteWait`.
  mutating func ownVoteIsDurable(now: Instant) {
    guard let since = ownVoteSince else { return }
    ownVoteSince = nil
    termKeptUntil = now + min(now - since, timeout * Self.longestVoteWait) * 2
  }

  /// Returns whether a candidate whose deadline has passed stays in its term. It then resends its
  /// vote requests, because a request or a response may have been lost.
  func keepsTerm(now: Instant) -> Bool { now < termKeptUntil }

  /// Keeps a candidate in its term for a live voter that has not responded. After a refusal the
  /// vote may be split, which only a new term resolves.
  mutating func awaitVote(of node: NodeID, heardAt time: Instant) {
    guard ownVoteSince == nil, votes.refused.isEmpty,
      !votes.granted.contains(where: { $0.node == node })
    else { return }
    termKeptUntil = max(termKeptUntil, time + timeout)
  }

  /// Handles a refused vote. If the leader is known to be down, retries a possible split vote soon.
  mutating func voteRefused(now: Instant) {
    guard isFast(now: now) else { return }
    termKeptUntil = .zero
    rearmAfterFailure(now: now)
  }

  /// Schedules the next election attempt for shortly after the last leader's lease has expired.
  mutating func rearmAfterLeaderLease() {
    deadline = voteWithheldUntil + random.amount(from: .zero, to: Self.fastFirstDelay)
  }

  /// Campaigns early and shortens the retry delay for a while. Called if the leader is known to be
  /// down or the group never had one.
  mutating func startFastElection(now: Instant, delayUpTo: TimeAmount) {
    fastUntil = now + timeout * 2
    waitingSince = nil
    let soon = max(now, voteWithheldUntil) + random.amount(from: .zero, to: delayUpTo)
    deadline = min(deadline, soon)
  }

  mutating func endFastElection() { fastUntil = .zero }

  func isFast(now: Instant) -> Bool { now < fastUntil }

  // MARK: Votes

  /// Starts a new count of votes or pre-votes, discarding earlier responses.
  mutating func beginCount() {
    votes.reset()
    waitingSince = nil
  }

  mutating func record(_ granted: Bool, from voter: ReplicaID) {
    votes.record(granted, from: voter)
  }

  var grantedBy: [ReplicaID] { votes.granted }

  func outcome(in configuration: GroupConfiguration) -> VoteTally.Outcome {
    votes.outcome(in: configuration)
  }
}
