internal import KVBase
internal import KVCommand
internal import KVLink
internal import KVWire

/// Sending calls: choosing a node and scheduling retry rounds.
extension ClientCore {
  /// Counts a new call as in flight, or queues it if the cluster is overloaded.
  mutating func startOrQueue(_ call: CallRef, _ now: Now) {
    guard !concurrency.isOpen else { return countAsInFlight(call.slot) }
    concurrency.enqueue(call)
    let wait = ConcurrencyLimit.longestWait(timeout: calls[call.slot].options.timeout)
    calls.wait(call.slot, .queued, until: now.instant + wait)
  }

  mutating func startQueued(_ slot: Int32, _ now: Now) {
    // The time in the queue must not shorten the call's wait for an election.
    calls[slot].began = now.instant
    countAsInFlight(slot)
    calls.makeReady(slot)
  }

  private mutating func countAsInFlight(_ slot: Int32) {
    calls[slot].isCounted = true
    concurrency.started()
  }

  /// Advances a call until it has to wait or finishes.
  mutating func advance(_ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs) {
    guard !calls[slot].isOverdue(now.instant) else {
      expire(slot, now, &outputs)
      return
    }
    if calls[slot].route == .unresolved {
      guard resolve(slot, now, &outputs) else { return }
    }
    if calls[slot].work.isMutation, calls[slot].mode == .cp, calls[slot].ticket == nil {
      guard admit(slot, now, &outputs) else { return }
    }
    dispatch(slot, now, &outputs)
  }

  /// Handles a call whose current wait has timed out or whose deadline has passed.
  mutating func handleTimeout(_ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs) {
    if case .queued = calls[slot].state {
      return finish(slot, .rejected(ConcurrencyLimit.rejection), now, &outputs)
    }
    guard !calls[slot].isOverdue(now.instant) else {
      expire(slot, now, &outputs)
      return
    }
    switch calls[slot].state {
    case .waitingForConnection(let peer):
      peers.connectionOverdue(peer)
      markBlocked(slot, peer)
      calls.makeReady(slot)
    case .sent(let peer, let stream):
      // The stream stays open, so a late response can still complete the call.
      if calls[slot].mayResend {
        if calls[slot].work.isMutation { calls[slot].attempts.overdue[peer] = stream }
        markBlocked(slot, peer)
        calls.makeReady(slot)
      } else {
        calls.wait(slot, calls[slot].state)
      }
      peers.responseOverdue(peer, sentAt: calls[slot].attempts.lastSentAt, now.instant)
    case .backingOff:
      calls[slot].round.begin()
      calls.makeReady(slot)
    case .free, .queued, .ready, .waitingForMap, .waitingForSession, .waitingForParts,
      .waitingForComparison:
      break
    }
  }

  /// Assigns a sequence number to a mutation, so that its retries can be deduplicated. Returns
  /// `false` if too many mutations to the same Raft group are in flight. The mutation is then
  /// queued, or fails if the queue is full.
  private mutating func admit(
    _ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs
  ) -> Bool {
    guard case .group(let group) = calls[slot].route else {
      preconditionFailure(
        "invalid route for a mutation: expected a Raft group, found \(calls[slot].route)")
    }
    switch sessions.admit(calls.ref(slot), to: group) {
    case .admitted(let ticket):
      calls[slot].ticket = ticket
      return true
    case .waits:
      calls.wait(slot, .waitingForSession)
      return false
    case .refused:
      let failure = Failure(
        .resourceExhausted, .overloaded, notStarted: true,
        "client overloaded: \(ClientLimits.waitingMutations) writes are queued for "
          + "\(name(ofGroup: group)); wait for some to finish, then retry")
      fail(slot, failure, now, &outputs)
      return false
    }
  }

  // MARK: Sending

  /// Sends the call to the best node that it has not tried yet in the current retry round (one pass
  /// over all nodes that could serve the call). Connects first if necessary. Ends the round if no
  /// node is left.
  private mutating func dispatch(
    _ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    guard !comparison.holdsCalls else { return calls.wait(slot, .waitingForComparison) }
    calls[slot].round.adopt(routesVersion: routes.version)
    let route = calls[slot].route
    let preference = calls[slot].preference
    let candidates = routes.candidates(of: route)
    while let position = routes.nextCandidate(
      of: route, candidates, tried: calls[slot].round.tried, preference: preference, peers,
      now.instant)
    {
      let peer = Int(candidates[position])
      calls[slot].round.markTried(position)
      switch peers.availability(of: peer, now.instant) {
      case .ready where peers.isSilent(peer) && hasReadyCandidate(slot, candidates, now):
        calls[slot].round.blocked |= 1 << UInt64(position)
      case .ready:
        send(slot, to: peer, now, &outputs)
        return
      case .busy: break
      case .unconnected where peers.hasHung(peer) && hasReadyCandidate(slot, candidates, now):
        peers.probe(peer, now.instant, &outputs)
        calls[slot].round.blocked |= 1 << UInt64(position)
      case .unconnected:
        connect(slot, to: peer, now, &outputs)
        return
      case .unavailable: calls[slot].round.blocked |= 1 << UInt64(position)
      }
    }
    endRound(slot, candidates, now, &outputs)
  }

  /// Whether the call has an alternative: a node that is connected and responsive, and that the
  /// call has not tried in the current retry round.
  private func hasReadyCandidate(_ slot: Int32, _ candidates: [Int32], _ now: Now) -> Bool {
    candidates.indices.contains { position in
      calls[slot].round.tried >> UInt64(position) & 1 == 0
        && peers.availability(of: Int(candidates[position]), now.instant) == .ready
        && !peers.isSilent(Int(candidates[position]))
    }
  }

  private mutating func connect(
    _ slot: Int32, to peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    var timeout = settings.connectionWait
    // The call can only go to this peer, so wait for the full connect timeout.
    if case .peer = calls[slot].route { timeout = settings.link.connectTimeout }
    calls.wait(slot, .waitingForConnection(peer: peer), until: now.instant + timeout)
    peers.connect(peer, for: calls.ref(slot), now.instant, &outputs)
    comparison.dial(&peers, now.instant, &outputs)
  }

  private mutating func send(
    _ slot: Int32, to peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    let base =
      calls[slot].work.isLong ? settings.longAttemptTimeout : settings.attemptTimeout
    var answerBy = now.instant + base * (1 << UInt64(min(calls[slot].attempts.count, 3)))
    // A node holds a watch until it has a change, so a late response does not mean a slow node.
    if calls[slot].work.isWatch { answerBy = calls[slot].deadline }
    // An earlier attempt to this peer timed out but is still pending. Keep waiting for its
    // response, because a second copy of the mutation would only lengthen the Raft log.
    if let stream = calls[slot].attempts.overdue[peer] {
      return calls.wait(slot, .sent(peer: peer, stream: stream), until: answerBy)
    }
    let stream = peers.openStream(peer, for: calls.ref(slot), now.instant)
    calls[slot].attempts.begin(now.instant)
    calls.wait(slot, .sent(peer: peer, stream: stream), until: answerBy)
    let start = outputs.sendBytes.count
    let epoch = routes.epoch(of: calls[slot].route)
    let stamp = calls[slot].ticket.map { sessions.stamp($0) }
    calls[slot].encodeRequest(
      epoch: epoch, stamp: stamp, clock: clock, now: now.instant, into: &outputs.sendBytes)
    outputs.send(.request, to: peer, stream: stream, from: start)
  }

  // MARK: Connections

  mutating func connectionReady(
    _ call: CallRef, to peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    guard calls.isLive(call) else { return }
    guard calls[call.slot].state == .waitingForConnection(peer: peer) else {
      // The call has moved on from this slow connection, but must not count it as unreachable.
      calls[call.slot].round.blocked &= ~mask(of: peer, for: call.slot)
      return
    }
    switch peers.availability(of: peer, now.instant) {
    case .ready where !comparison.holdsCalls: send(call.slot, to: peer, now, &outputs)
    case .ready, .busy, .unconnected, .unavailable: calls.makeReady(call.slot)
    }
  }

  mutating func connectionFailed(_ call: CallRef, to peer: Int) {
    guard calls.isLive(call), calls[call.slot].state == .waitingForConnection(peer: peer) else {
      return
    }
    markBlocked(call.slot, peer)
    calls.makeReady(call.slot)
  }

  /// Handles an attempt that will never get a usable response, because its connection has ended or
  /// its response could not be decoded.
  mutating func attemptLost(
    _ call: CallRef, _ stream: UInt32, _ peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    guard calls.isLive(call) else { return }
    let slot = call.slot
    calls[slot].attempts.end(at: peer, stream: stream, isCertain: !calls[slot].work.isMutation)
    guard calls[slot].state == .sent(peer: peer, stream: stream) else { return }
    markBlocked(slot, peer)
    if !calls[slot].mayResend {
      let lost = Failure(
        .unavailable, .none, notStarted: false,
        "the connection to \(peers.name(of: peer)) was lost before a response arrived")
      let denial = ConnectionDenial.failure(among: [Int32(peer)], peers, now.instant)
      fail(slot, denial ?? lost, now, &outputs)
    } else {
      calls.makeReady(slot)
    }
  }

  // MARK: Retry rounds

  /// Returns the bit for `peer` in the bit masks that record which nodes the call has tried (see
  /// `RetryRound`). Returns 0 if `peer` is not a candidate or the masks are outdated.
  func mask(of peer: Int, for slot: Int32) -> UInt64 {
    routes.mask(of: peer, calls[slot].route, calls[slot].round)
  }

  /// Records that `peer` was unreachable or otherwise could not serve the call during the call's
  /// current pass over the nodes.
  mutating func markBlocked(_ slot: Int32, _ peer: Int) {
    calls[slot].round.blocked |= mask(of: peer, for: slot)
  }

  private mutating func endRound(
    _ slot: Int32, _ candidates: [Int32], _ now: Now, _ outputs: inout ClientOutputs
  ) {
    let all: UInt64 = candidates.count >= 64 ? .max : (1 << UInt64(candidates.count)) - 1
    let isBlocked = !candidates.isEmpty && calls[slot].round.blocked & all == all
    if mapFetch.isFetch(calls.ref(slot)) {
      if endFetchRound(slot, isBlocked: isBlocked, now, &outputs) {
        backOff(slot, atLeast: .zero, now)
      }
      return
    }
    if isBlocked, calls[slot].attempts.outstanding == 0, mayFailEarly(slot, candidates, now) {
      failEarly(slot, candidates, now, &outputs)
      return
    }
    if calls[slot].round.number > 0, case .group = calls[slot].route { fetchMap(now) }
    let advised =
      calls[slot].mode == .ap ? calls[slot].lastFailure?.retryAfter ?? .zero : .zero
    backOff(slot, atLeast: min(advised, .seconds(1)), now)
  }

  private func mayFailEarly(_ slot: Int32, _ candidates: [Int32], _ now: Now) -> Bool {
    if case .peer = calls[slot].route { return true }
    if calls[slot].round.denials > 0 { return true }
    // This wait exceeds a link's back-off, so every node is dialed again before the call fails.
    if ConnectionDenial.isUnanimous(among: candidates, peers) {
      return now.instant - calls[slot].began >= settings.noQuorumTimeout
    }
    // An ap keyspace has no leader, so there is no election to wait for.
    let timeout =
      calls[slot].mode == .ap ? settings.connectionWait : settings.noQuorumTimeout
    return calls[slot].mayFailEarly(after: timeout, now.instant)
  }

  /// Schedules the next retry round with exponential back-off. Jitter keeps clients that failed
  /// together from retrying together.
  mutating func backOff(_ slot: Int32, atLeast floor: TimeAmount, _ now: Now) {
    let doubled = settings.shortestBackoff * (1 << UInt64(min(calls[slot].round.number, 10)))
    let longest = max(min(doubled, settings.longestBackoff), floor)
    let half = TimeAmount(nanoseconds: longest.nanoseconds / 2)
    let until = now.instant + random.amount(from: max(half, floor), to: longest)
    calls.wait(slot, .backingOff, until: until)
  }
}
