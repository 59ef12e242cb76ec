internal import KVBase
internal import KVCommand
internal import KVWire

/// Decides what a call does after an attempt has failed: try the next node, back off, or give up.
struct RetryPolicy: Sendable {
  let shortestBackoff: TimeAmount
  private let longestBackoff: TimeAmount
  private let noQuorumTimeout: TimeAmount
  private let connectionWait: TimeAmount
  /// The source of jitter, which keeps clients that failed together from retrying together.
  private var random: SeededRandom

  init(settings: ClientSettings, random: SeededRandom) {
    shortestBackoff = settings.shortestBackoff
    longestBackoff = settings.longestBackoff
    noQuorumTimeout = settings.noQuorumTimeout
    connectionWait = settings.connectionWait
    self.random = random
  }

  // MARK: Retry rounds

  /// Returns the length of the exponential back-off that follows the retry round `round`.
  mutating func backOff(after round: UInt32, atLeast minimum: TimeAmount) -> TimeAmount {
    let doubled = shortestBackoff * (1 << UInt64(min(round, 10)))
    let longest = max(min(doubled, longestBackoff), minimum)
    let half = TimeAmount(nanoseconds: longest.nanoseconds / 2)
    return random.amount(from: max(half, minimum), to: longest)
  }

  func roundEnded(_ call: inout Call, in cluster: inout KnownCluster, _ now: Instant) -> CallStep {
    let candidates = cluster.routes.candidates(of: call.route)
    if call.round.isBlocked(candidates: candidates.count), call.attempts.outstanding == 0,
      mayFailEarly(call, candidates, cluster.peers, now)
    {
      let failure = CallDiagnosis(call, cluster, now).unserved
      // The keyspace may have become sloppy, and its default level may have changed.
      guard call.isWriteAtOne(default: .one), call.attempts.count == 0, !call.hasAwaitedMap,
        cluster.routes.omitsMembers(call.route)
      else { return .fail(failure) }
      call.lastFailure = failure
      call.checksSloppy = true
      call.route = .unresolved
      call.round = RetryRound()
      return .awaitMap
    }
    if call.round.number > 0, call.route.group != nil { cluster.routes.needsMap = true }
    let advised = call.mode == .ap ? call.lastFailure?.retryAfter ?? .zero : .zero
    return .backOff(atLeast: min(advised, .seconds(1)))
  }

  private func mayFailEarly(
    _ call: Call, _ candidates: [Int32], _ peers: PeerTable, _ now: Instant
  ) -> Bool {
    if case .peer = call.route { return true }
    // One node's denial may be outdated, and the others may be unreachable.
    if call.round.denials > 0 { return !call.awaitsOutcome || candidates.count == 1 }
    // An ap keyspace has no leader, so there is no election to wait for.
    let timeout = call.mode == .ap ? connectionWait : noQuorumTimeout
    return hasWaited(call, timeout, for: candidates, peers, now)
  }

  /// Whether a call that waits for the cluster map may fail, given that no node is reachable.
  func mayFailWithoutMap(_ call: Call, _ peers: PeerTable, _ now: Instant) -> Bool {
    hasWaited(call, noQuorumTimeout, for: peers.usable, peers, now)
  }

  private func hasWaited(
    _ call: Call, _ timeout: TimeAmount, for candidates: [Int32], _ peers: PeerTable, _ now: Instant
  ) -> Bool {
    guard !peers.awaitsFirstConnection(among: candidates),
      !peers.hasUntriedAddress(among: candidates)
    else { return false }
    // This wait exceeds a link's back-off, so every node is dialed again before the call fails.
    return ConnectionDenial.isUnanimous(among: candidates, peers)
      ? now - call.began >= noQuorumTimeout : call.mayFailEarly(after: timeout, now)
  }

  // MARK: Missing responses

  /// Handles a call whose current wait has timed out before the call's deadline.
  func waitEnded(_ call: inout Call, in cluster: inout KnownCluster, _ now: Instant) -> CallStep {
    switch call.state {
    case .waitingForConnection(let peer):
      cluster.peers.connectionOverdue(peer)
      return call.skip(peer, cluster.routes)
    case .sent(let peer, let stream):
      if call.awaitsBusyLeader, cluster.peers.answersPings(peer, now) {
        // A node that loses its leadership fails the request, so no other node needs to be asked.
        call.attempts.overdue[peer] = stream
        call.attempts.busyPeer = peer
        // A call that has used up its time here must still be able to outlast an election.
        let timeout = call.options.timeout
        if now - call.began >= timeout { call.extendDeadline(to: now + timeout) }
        return .wait(call.state, until: now + connectionWait)
      }
      cluster.peers.responseOverdue(peer, sentAt: call.attempts.lastSentAt, now)
      // The stream stays open, so a late response can still complete the call.
      guard call.mayResend else { return .wait(call.state) }
      if call.work.isMutation || call.isCancellable { call.attempts.overdue[peer] = stream }
      return call.skip(peer, cluster.routes)
    case .backingOff:
      guard !call.isTooLateToRetry(at: now) else { return .wait(.backingOff) }
      call.round.begin()
      return .proceed
    case .waitingForSession: return .wait(.waitingForSession)
    case .free, .queued, .ready, .waitingForMap, .waitingForParts, .waitingForComparison:
      return .stay
    }
  }

  /// Handles an attempt that will never get a usable response, because its connection has ended or
  /// its response could not be decoded.
  func lost(
    _ call: inout Call, stream: UInt32, at peer: Int, in cluster: KnownCluster, _ now: Instant
  ) -> CallStep {
    call.attempts.end(at: peer, stream: stream, isCertain: !call.work.isMutation)
    guard call.state == .sent(peer: peer, stream: stream) else { return .stay }
    guard !call.mayResend else { return call.skip(peer, cluster.routes) }
    let lost = Failure(
      .unavailable, .none, notStarted: false,
      "the connection to \(cluster.peers.name(of: peer)) was lost before a response arrived")
    return .fail(ConnectionDenial.failure(among: [Int32(peer)], cluster.peers, now) ?? lost)
  }

  /// Handles a response that violates the protocol. The effect of the request counts as unknown.
  func distrust(_ call: inout Call, at peer: Int, _ what: String, in cluster: KnownCluster)
    -> CallStep
  {
    call.attempts.distrustResponse()
    guard call.mayResend else {
      let message = "protocol violation by \(cluster.peers.name(of: peer)): \(what)"
      return .fail(Failure(.internal, .none, notStarted: false, message))
    }
    let step = call.skip(peer, cluster.routes)
    return if case .sent = call.state { step } else { .stay }
  }

  // MARK: Refusals

  /// Handles an error response to the attempt on `stream`.
  mutating func refused(
    _ call: inout Call, _ refusal: Failure, stream: UInt32, by peer: Int,
    in cluster: inout KnownCluster, _ now: Instant
  ) -> CallStep {
    let failure: Failure = call.rewording(refusal)
    let isDefinite = failure.notStarted || !call.work.isMutation
    let isBusy: Bool = failure.cause == .largeWrite || failure.cause == .requestQueue
    if failure.reason == .overloaded, call.attempts.busyPeer == peer || isBusy {
      // The node limits the wait for a lock, so retries must not prolong it.
      if failure.cause == .lock { call.options.timeoutIfBusy = nil }
      call.extendDeadline(to: now + call.options.timeout)
    }
    call.attempts.end(at: peer, stream: stream, isCertain: isDefinite)
    cluster.followLeaderHint(of: failure, to: &call, from: peer)
    // A leader can keep a request that waits for a lock beyond the attempt's timeout.
    if failure.reason == .overloaded, call.round.denials == 0 { call.lastFailure = failure }
    guard call.state == .sent(peer: peer, stream: stream) else { return .stay }
    if failure.reason == .notReplica, call.route.mayHold, isDefinite {
      // The node is not a holder. Each new map restarts the retry round, so fetch only one.
      if call.attempts.count == 1 { cluster.reroute(failure.route) }
      return call.skip(peer, cluster.routes)
    }
    // A denial explains more than the redirects that follow it.
    if call.round.denials == 0 || failure.isDenial { call.lastFailure = failure }
    if call.work.isPoll, failure.reason == .unknownKeyspace { cluster.routes.needsMap = true }
    if !isDefinite || call.work.isPoll, !call.mayResend { return .fail(failure) }
    // No other node can take the place of a holder.
    if call.holder != nil, failure.code != .resourceExhausted { return .fail(failure) }
    if failure.isDenial {
      // A node of release 0.4.0 also denies a request for a keyspace that has been dropped.
      if !call.isMapFetch { cluster.routes.needsMap = true }
      return denied(&call, failure, by: peer, cluster.routes)
    }
    if call.mode == .ap, failure.cause == .diskFull {
      cluster.routes.putAnswered(by: peer, isFull: true)
      if call.route.mayHold { return call.skip(peer, cluster.routes) }
    }
    if failure.cause == .slowDisk {
      cluster.ranking.reportedSlowDisk(peer, now: now)
      return .proceed
    }
    switch failure.reason {
    case .notLeader, .noLeader, .starting, .shuttingDown, .leadershipLost, .expired, .mapBehind:
      return .proceed
    case .notReplica:
      cluster.reroute(failure.route)
      return .proceed
    case .noQuorum:
      call.round.withoutQuorum |= cluster.routes.mask(of: peer, call.route, call.round)
      return call.skip(peer, cluster.routes)
    case .tooOld, .clock, .otherCluster: return call.skip(peer, cluster.routes)
    case .rateLimited: return rateLimited(&call, failure, now)
    case .overloaded:
      return call.mode == .ap ? .proceed : .backOff(atLeast: min(failure.retryAfter, .seconds(1)))
    case .unknownKeyspace:
      // Either the node's cluster map or the client's may be stale. Refetch the map and resolve the
      // keyspace again.
      cluster.routes.needsMap = true
      // A saga names its steps' keyspaces in the plan, which only the caller can build again.
      if call.keyspace == .sagas { return .fail(failure) }
      call.route = .unresolved
      return .backOff(atLeast: .zero)
    case .createdAhead: return call.sessionRefused(failure, isCurrent: true)
    case .wrongMode, .malformed, .scanExpired: return .fail(failure)
    case .none: return refusedWithoutReason(call, failure)
    }
  }

  /// Asks a second node, because the first may not have applied a recent grant yet.
  private func denied(_ call: inout Call, _ failure: Failure, by peer: Int, _ routes: RouteTable)
    -> CallStep
  {
    // Only the node that reads a saga's record can deny it. The others would redirect to that node.
    if case .get = call.work, call.keyspace == .sagas { return .fail(failure) }
    call.round.denials += 1
    return call.round.denials > 1 && !call.isMapFetch ? .fail(failure) : call.skip(peer, routes)
  }

  /// Waits for as long as the node asks, or fails at once if the deadline comes first. The call
  /// does not evade the limit by moving on to another node.
  private mutating func rateLimited(_ call: inout Call, _ failure: Failure, _ now: Instant)
    -> CallStep
  {
    call.lastFailure = failure
    let remaining = max(call.deadline, now) - now
    guard failure.retryAfter < remaining else {
      return call.awaitsOutcome ? .backOff(atLeast: failure.retryAfter) : .fail(failure)
    }
    // Jitter separates the calls that were limited together.
    let wait = failure.retryAfter.nanoseconds
    let slack = min(wait, remaining.nanoseconds - wait) / 2
    let jitter = random.amount(from: .zero, to: TimeAmount(nanoseconds: slack))
    return .backOff(atLeast: failure.retryAfter + jitter)
  }

  private func refusedWithoutReason(_ call: Call, _ failure: Failure) -> CallStep {
    switch failure.code {
    case .unavailable, .aborted, .cancelled, .deadlineExceeded: return .proceed
    case .resourceExhausted:
      if case .gets(let keys, _) = call.work, keys.count > 1 {
        return call.options.replyLimit == nil ? .halve : .fail(failure)
      }
      // The key has too many siblings or they are too large. Retrying would not help.
      if call.mode == .ap { return .fail(failure) }
      return .backOff(atLeast: min(failure.retryAfter, .seconds(1)))
    case .ok, .unknown, .invalidArgument, .notFound, .alreadyExists, .permissionDenied,
      .failedPrecondition, .outOfRange, .unimplemented, .internal, .dataLoss, .unauthenticated:
      return .fail(failure)
    }
  }
}

extension Call {
  /// Records that `peer` was unreachable or otherwise could not serve the call in the current retry
  /// round, and moves on to the next node.
  mutating func skip(_ peer: Int, _ routes: RouteTable) -> CallStep {
    round.blocked |= routes.mask(of: peer, route, round)
    return .proceed
  }

  /// Handles a Raft group's refusal of this client's session, for example because the session has
  /// expired. This attempt had no effect, but the refusal does not reveal whether an earlier
  /// attempt did.
  ///
  /// The call is retried under a new client ID if all earlier attempts are known to have had no
  /// effect, at most `ClientLimits.sessionRenewals` times. A client ID contains its creation time.
  /// The retry therefore also requires that the refusal names a creation time that the group
  /// accepts (`renewAt`).
  mutating func sessionRefused(_ failure: Failure, isCurrent: Bool) -> CallStep {
    lastFailure = failure
    guard isCurrent || attempts.uncertain > 0 else { return .stay }
    guard attempts.uncertain == 0, failure.renewAt > 0, renewals < ClientLimits.sessionRenewals,
      ticket != nil
    else { return .fail(failure) }
    renewals += 1
    round.begin()
    return .renewSession(createdAt: failure.renewAt)
  }
}
