package import KVBase
package import KVCommand
package import KVWire

/// The client as a pure state machine. It routes calls to nodes, retries them when that is safe,
/// maintains the client sessions that deduplicate retries, and reports the outcome of every call.
/// The real client and the simulator both run this code.
///
/// The driver passes in each input together with `now`, then executes and clears the outputs. It
/// calls `tick` at `nextDeadline` or soon after.
///
/// **Parts.** `CallTable` holds the calls and their deadlines, and `KnownCluster` holds the
/// connections and the routes. A call passes the other parts in this order:
/// - `ConcurrencyLimit` queues new single-key calls while the cluster is overloaded.
/// - `CallRouter` finds the nodes that can serve the call, and `MapFetch` gets the map for that.
/// - `CallSplitter` divides multi-gets and scans into sub-calls, and combines their results.
/// - `Sessions` assigns sequence numbers to mutations.
/// - `Dispatcher` chooses a node and sends the request.
/// - `ReplyReader` handles a successful response, and `RetryPolicy` any other end of an attempt.
///
/// Most parts return a `CallStep`, which this type performs. After each input, `run` drains the
/// queue of connection events and the queue of ready calls.
///
/// **Call states.** A call moves through the following states (`CallState`). At its deadline it
/// moves from any state to `finish`.
///
///     queued (only under overload) ──▶ ready
///     ready ── resolve ──▶ waitingForMap, waitingForParts
///       │ admit (a mutation) ──▶ waitingForSession
///       │ dispatch (the first calls) ──▶ waitingForComparison
///       │ dispatch ──▶ waitingForConnection ──▶ sent ──▶ finish
///       │                                        │ refused, lost, or overdue
///       │◀── the next candidate of this round ───┘
///       └ no candidate left ──▶ backingOff ──▶ ready, in the next round
///
/// **Routing.** A retry round tries each candidate node of the call's route once. A call that needs
/// the leader tries the presumed leader first. If a refusal names the leader, the call normally
/// goes there next, even if it has tried that node. Rounds are separated by back-off with jitter. A
/// cp call fails before its deadline for lack of a quorum only if every replica was unusable or
/// reported that it has no quorum.
///
/// **Denials.** One node may be misconfigured or have an outdated copy of the users and roles. A
/// denied request therefore fails when a second node has denied it, or no other node can serve it.
/// A node that denies the connection is skipped like one that is down (see `ConnectionDenial`).
///
/// **Outcomes.** An attempt is *uncertain* from the time it is sent until a response reveals its
/// effect. A failed call is `rejected` only if none of its attempts is uncertain; otherwise it is
/// `unknown`. In a cp keyspace, a retry carries the same sequence number as the first attempt, so
/// the mutation takes effect at most once. The applied result of a retry therefore also resolves
/// all earlier attempts, but a refusal of the retry does not. A write to an ap keyspace has no
/// sequence number and is not resent while an attempt is uncertain.
///
/// **Waiting.** A mutation with a sequence number needs an entry in its group's `SessionWindow`
/// before it is sent. Entries are released in any order, and each such mutation also carries the
/// group's lowest unacknowledged sequence number. If the cluster map lacks a call's keyspace, the
/// call waits for a new map up to three times. If the keyspace does not suit the call, the call
/// waits once, because another keyspace may have taken the name.
package struct ClientCore: Sendable {
  private var calls = CallTable()
  private var cluster: KnownCluster
  private var concurrency = ConcurrencyLimit()
  private var mapFetch: MapFetch
  private var splitter: CallSplitter
  private var sessions: Sessions
  private let dispatcher: Dispatcher
  private var replies = ReplyReader()
  private var retries: RetryPolicy

  package init(settings: ClientSettings, random: SeededRandom, now: Now) {
    precondition(
      !settings.endpoints.isEmpty && settings.endpoints.count <= ClientLimits.endpoints,
      "invalid endpoint count \(settings.endpoints.count): expected 1 to \(ClientLimits.endpoints)"
    )
    var random = random
    sessions = Sessions(random: random.fork(), now: now)
    cluster = KnownCluster(settings: settings, random: &random)
    mapFetch = MapFetch(interval: settings.mapInterval)
    dispatcher = Dispatcher(settings: settings)
    retries = RetryPolicy(settings: settings, random: random)
    splitter = CallSplitter(random: random.fork())
  }

  /// The newest cluster map that the client has received.
  package var map: ClusterView? { cluster.routes.view }

  /// Returns the keyspace as calls would resolve it now, without fetching the cluster map.
  package mutating func keyspace(named name: String) -> KeyspaceDescriptor? {
    cluster.routes.keyspace(named: name)
  }

  /// For tests, which check that no call is leaked: the number of unfinished calls. The count
  /// includes the client's internal calls and the sub-calls of multi-gets and scans.
  package var callsInProgress: Int { calls.count }

  /// For tests, because a read that starts over has the same outcome: the number of times that a
  /// read has lost its cut or found none.
  package var lostCuts: Int { splitter.lostCuts }

  /// Returns the ID of the node behind `peer`, or `nil` if it is not known yet.
  package func node(of peer: PeerID) -> NodeID? { cluster.peers.node(of: peer.index) }

  /// Returns the `host:port` address at which to connect to `peer`.
  package func address(of peer: PeerID) -> String { cluster.peers.address(of: peer.index) }

  // MARK: Calls

  /// Starts a call. The call produces exactly one completion, at the latest in the first `tick` at
  /// or after its deadline.
  package mutating func call(
    _ id: CallID, _ operation: ClientOperation, options: CallOptions, now: Now,
    into outputs: inout ClientOutputs
  ) {
    if let problem = operation.problem(with: options) {
      let failure = Failure(.invalidArgument, .none, notStarted: true, problem)
      outputs.completions.append(.init(call: id, outcome: .rejected(failure)))
      return
    }
    if let failure = cluster.comparison.refusal(now.instant) {
      outputs.completions.append(.init(call: id, outcome: .rejected(failure)))
      return
    }
    let work = operation.work(onlyReads: options.onlyReads)
    // A get of pending values may wait for a saga, so its latency does not indicate overload. A
    // call with `timeoutIfBusy` waits in the node's queue instead of being rejected here.
    let isLimited = work.isSingleKey && !options.includesPending && options.timeoutIfBusy == nil
    if isLimited, concurrency.rejects(timeout: options.timeout) {
      outputs.completions.append(.init(call: id, outcome: .rejected(ConcurrencyLimit.rejection)))
      return
    }
    guard calls.count < ClientLimits.calls else {
      let failure = Failure(
        .resourceExhausted, .overloaded, notStarted: true,
        "client overloaded: \(calls.count) calls are in progress; wait for some to finish")
      outputs.completions.append(.init(call: id, outcome: .rejected(failure)))
      return
    }
    let deadline = now.instant + options.timeout
    let inserted = calls.insert(
      Call(id: id, work: work, options: options, began: now.instant, deadline: deadline))
    if isLimited { concurrency.admit(inserted, &calls, now: now.instant) }
    run(now, &outputs)
  }

  /// Completes a call as cancelled. Does nothing if the call has already completed.
  package mutating func cancel(_ id: CallID, now: Now, into outputs: inout ClientOutputs) {
    if let slot = calls.slot(of: id) {
      perform(.refuse(.cancelled, .none, "the call was cancelled"), slot, now, &outputs)
    }
    run(now, &outputs)
  }

  /// Cancels all calls and closes all connections.
  package mutating func shutDown(now: Now, into outputs: inout ClientOutputs) {
    cancelAll(now: now, into: &outputs)
    mapFetch.abandon(&calls)
    cluster.peers.shutDown(now.instant, &outputs)
  }

  /// Cancels all application calls because the client is about to close.
  package mutating func cancelAll(now: Now, into outputs: inout ClientOutputs) {
    for slot in 0..<calls.capacity where calls[slot].id != nil {
      perform(.refuse(.cancelled, .shuttingDown, "the client was closed"), slot, now, &outputs)
    }
  }

  // MARK: Connections

  /// Called by the driver when a connection requested by a `connect` step has opened.
  ///
  /// - Parameter isConfidential: Whether the connection is encrypted or stays on this machine. A
  ///   client with a token closes any other connection without sending anything.
  package mutating func opened(
    _ peer: PeerID, isConfidential: Bool = true, now: Now, into outputs: inout ClientOutputs
  ) {
    if cluster.greet(peer.index, isConfidential: isConfidential, now.instant, &outputs) { return }
    run(now, &outputs)
  }

  /// Called by the driver with the further addresses of the host name that `peer` has dialed.
  package mutating func discovered(_ addresses: [String], through peer: PeerID) {
    cluster.addEndpoints(addresses, of: peer.index)
  }

  /// Called by the driver when a frame arrives from `peer`.
  package mutating func received(
    _ type: FrameType, stream: UInt32, _ payload: Bytes, from peer: PeerID, now: Now,
    into outputs: inout ClientOutputs
  ) {
    if cluster.peers.receive(peer.index, type, stream, payload, now.instant, &outputs) {
      handleResponse(stream, payload, by: peer.index, now, &outputs)
    } else if type == .pong {
      cluster.ranking.receivePong(payload, from: peer.index, now: now.instant)
    }
    run(now, &outputs)
  }

  /// Called by the driver when part of a frame has arrived or the peer has accepted more of the
  /// outgoing bytes.
  package mutating func progressed(_ peer: PeerID, now: Now) {
    cluster.peers.progressed(peer.index, now.instant)
  }

  /// Called by the driver when the bytes from `peer` cannot be decoded as a frame.
  package mutating func receivedGarbage(
    _ error: WireError, from peer: PeerID, now: Now, into outputs: inout ClientOutputs
  ) {
    cluster.peers.violatedProtocol(peer.index, error, nil, now.instant, &outputs)
    run(now, &outputs)
  }

  /// Called by the driver when a connection has closed or could not be opened.
  ///
  /// - Parameters:
  ///   - refused: Whether the connection was refused because no process listens at the address.
  ///   - because: An explanation to include in error messages.
  package mutating func closed(
    _ peer: PeerID, refused: Bool, because: String? = nil, now: Now,
    into outputs: inout ClientOutputs
  ) {
    let problem = because.map { PeerProblem.Kind.address($0) }
    cluster.peers.closed(peer.index, isRefused: refused, problem, now.instant, &outputs)
    run(now, &outputs)
  }

  /// Called by the driver instead of `closed` if a TLS error has closed the connection.
  ///
  /// - Parameter isCertificateRejected: Whether the node rejected the client's certificate.
  package mutating func tlsFailed(
    _ peer: PeerID, _ cause: String, isCertificateRejected: Bool, now: Now,
    into outputs: inout ClientOutputs
  ) {
    var problem: PeerProblem.Kind? = isCertificateRejected ? .denied(cause) : .tls(cause)
    // The node closes the connection after its GOAWAY, which has the better explanation.
    if cluster.peers.isDraining(peer.index) { problem = nil }
    if cluster.peers.isConnected(peer.index) { problem = .other(cause) }
    cluster.peers.closed(peer.index, isRefused: false, problem, now.instant, &outputs)
    run(now, &outputs)
  }

  /// Handles the payload of a RESPONSE frame. Responses to finished calls and unsolicited responses
  /// are ignored. A response that cannot be decoded closes the connection.
  private mutating func handleResponse(
    _ stream: UInt32, _ payload: Bytes, by peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    guard let call = cluster.peers.closeStream(peer, stream, now.instant) else { return }
    let reply: Reply
    do {
      reply = try Reply(decoding: payload, cluster.peers.layout(of: peer))
    } catch {
      attemptLost(call, stream, at: peer, now, &outputs)
      let problem = "cannot decode the response: \(error)"
      return cluster.peers.violatedProtocol(peer, error, problem, now.instant, &outputs)
    }
    // The refusal of a call that has timed out meanwhile counts too.
    if case .failed(let failure) = reply, failure.cause == .requestQueue,
      !calls.isLive(call) || calls[call.slot].isCounted
    {
      concurrency.shed(now: now.instant)
    }
    if calls.isLive(call) {
      let slot = call.slot
      let step =
        if case .failed(let failure) = reply {
          retries.refused(
            &calls[slot], failure, stream: stream, by: peer, in: &cluster, now.instant)
        } else {
          replies.read(reply, to: &calls[slot], stream: stream, from: peer, &cluster.routes)
        }
      perform(step, slot, now, &outputs)
    }
    if let group: Int = cluster.routes.groupWithNewLeader.take() { endBackOffs(in: group) }
    cluster.peers.closeIfIdle(peer, now.instant, &outputs)
  }

  /// Resumes the calls that have waited for an election, which could otherwise add their whole
  /// back-off to a failover.
  @inline(never) private mutating func endBackOffs(in group: Int) {
    for slot in 0..<calls.capacity
    where calls[slot].state == .backingOff && calls[slot].route == .group(group) {
      switch calls[slot].lastFailure?.reason {
      case .notLeader, .noLeader, .noQuorum, .leadershipLost:
        calls[slot].round.begin()
        calls.makeReady(slot)
      default: break
      }
    }
  }

  private mutating func attemptLost(
    _ call: CallRef, _ stream: UInt32, at peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    guard calls.isLive(call) else { return }
    let step = retries.lost(&calls[call.slot], stream: stream, at: peer, in: cluster, now.instant)
    perform(step, call.slot, now, &outputs)
  }

  private mutating func handle(
    _ event: PeerEvent, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    switch event {
    case .hello(let peer, let hello):
      cluster.validate(hello, from: peer, calls, now.instant, &outputs)
    case .ready(let peer, let waiting):
      cluster.ranking.connected(peer, handshake: cluster.peers.handshakeTime(of: peer))
      for call in waiting where calls.isLive(call) {
        let step = dispatcher.connected(&calls[call.slot], to: peer, in: cluster, now.instant)
        perform(step, call.slot, now, &outputs)
      }
      cluster.peers.closeIfIdle(peer, now.instant, &outputs)
    case .lost(let peer, let unanswered, let waiting):
      for (stream, call) in unanswered { attemptLost(call, stream, at: peer, now, &outputs) }
      for call in waiting where calls.isLive(call, in: .waitingForConnection(peer: peer)) {
        perform(calls[call.slot].skip(peer, cluster.routes), call.slot, now, &outputs)
      }
    case .merged(let kept, let dropped):
      for slot in 0..<calls.capacity where calls[slot].route == .peer(dropped) {
        calls[slot].route = .peer(kept)
      }
      cluster.rebuildRoutes()
    }
  }

  /// Resumes or fails the calls that were started before the verdict.
  private mutating func handle(
    _ verdict: EndpointComparison.Verdict, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    switch verdict {
    case .agreed(let clusterID):
      cluster.routes.learn(clusterID: clusterID)
      for slot in 0..<calls.capacity {
        switch calls[slot].state {
        case .waitingForComparison, .waitingForConnection, .backingOff:
          calls[slot].round = RetryRound()
          calls.makeReady(slot)
        case .free, .queued, .ready, .waitingForMap, .waitingForSession, .sent, .waitingForParts:
          break
        }
      }
    case .conflict(let failure):
      for slot in 0..<calls.capacity where calls[slot].state != .free {
        finish(slot, .rejected(failure), now, &outputs)
      }
      _ = mapFetch.releaseWaiting()
    }
  }

  // MARK: Time

  /// Checks the invariants of each connection's state machine (`Link`), for the simulator. Returns
  /// a description of the first violation, or `nil` if there is none.
  package mutating func brokenLinkInvariant(now: Now, isAfterTick: Bool = false) -> String? {
    cluster.peers.brokenLinkInvariant(now: now.instant, isAfterTick: isAfterTick)
  }

  /// The time at which the driver must call `tick`, or `nil` if no timer is pending.
  package var nextDeadline: Instant? {
    // This getter modifies nothing. It is declared `mutating` to avoid a copy: if a class holds the
    // `ClientCore`, Swift copies the whole struct to call a non-mutating getter.
    mutating get {
      guard var link = cluster.peers.nextDeadline else { return calls.nextDeadline }
      // A comparison in progress waits for a connection, which has a deadline too.
      if let compared = cluster.comparison.deadline { link = min(link, compared) }
      return calls.nextDeadline.map { min($0, link) } ?? link
    }
  }

  package mutating func tick(now: Now, into outputs: inout ClientOutputs) {
    cluster.peers.tick(now.instant, &outputs)
    while let slot = calls.popDue(now.instant) {
      perform(timerExpired(slot, now), slot, now, &outputs)
    }
    run(now, &outputs)
  }

  private mutating func timerExpired(_ slot: Int32, _ now: Now) -> CallStep {
    if case .queued = calls[slot].state { return .finish(.rejected(ConcurrencyLimit.rejection)) }
    if case .waitingForSession = calls[slot].state { sessions.extendWait(of: &calls[slot]) }
    if calls[slot].allowForDistance(in: cluster, now: now.instant) {
      return calls[slot].state == .backingOff ? .backOffBriefly : .wait(calls[slot].state)
    }
    if calls[slot].isOverdue(now.instant) { return expire(slot, now) }
    return retries.waitEnded(&calls[slot], in: &cluster, now.instant)
  }

  private mutating func expire(_ slot: Int32, _ now: Now) -> CallStep {
    let call = calls[slot]
    if call.isCounted, call.attempts.uncertain > 0 { concurrency.timedOut(now: now.instant) }
    let diagnosis = CallDiagnosis(call, cluster, now.instant)
    return .finish(diagnosis.timeout(mapRefusal: mapFetch.refusal(in: calls)))
  }

  // MARK: Steps

  /// Handles connection events and advances ready calls until both queues are empty.
  private mutating func run(_ now: Now, _ outputs: inout ClientOutputs) {
    while true {
      while let event = cluster.peers.popEvent() { handle(event, now, &outputs) }
      if let slot = calls.popReady() {
        perform(advance(slot, now, &outputs), slot, now, &outputs)
      } else if concurrency.startNext(&calls, now: now.instant) {
        continue
      } else if let verdict = cluster.comparison.conclude(&cluster.peers, now.instant, &outputs) {
        handle(verdict, now, &outputs)
      } else if let request = calls.abandoned.popLast() {
        cluster.peers.cancel(request.stream, of: request.call, at: request.peer, &outputs)
      } else {
        return
      }
    }
  }

  /// Takes a ready call as far as the choice of a node.
  private mutating func advance(_ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs)
    -> CallStep
  {
    _ = calls[slot].allowForDistance(in: cluster, now: now.instant)
    if calls[slot].isOverdue(now.instant) { return expire(slot, now) }
    if calls[slot].route == .unresolved, let step = CallRouter.resolve(&calls[slot], in: &cluster) {
      return step
    }
    let ref = calls.ref(slot)
    if calls[slot].work.isMutation, calls[slot].mode == .cp, calls[slot].ticket == nil,
      let step = sessions.admit(&calls[slot], ref)
    {
      return step
    }
    return dispatcher.dispatch(&calls[slot], ref, in: &cluster, now.instant, &outputs)
  }

  private mutating func perform(
    _ step: consuming CallStep, _ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    if cluster.routes.needsMap {
      cluster.routes.needsMap = false
      mapFetch.start(&calls, now.instant)
    }
    switch consume step {
    case .stay: break
    case .proceed: calls.makeReady(slot)
    case .fetchPart:
      let deadline = now.instant + calls[slot].options.timeout
      calls[slot].extendDeadline(to: deadline)
      calls.makeReady(slot)
    case .wait(let state, let until): calls.wait(slot, state, until: until)
    case .backOff(let minimum):
      let pause = retries.backOff(after: calls[slot].round.number, atLeast: minimum)
      calls.wait(slot, .backingOff, until: now.instant + pause)
    case .backOffBriefly: perform(.backOff(atLeast: retries.shortestBackoff), slot, now, &outputs)
    case .send(let peer):
      let ref = calls.ref(slot)
      let stamp = calls[slot].ticket.map { sessions.stamp($0) }
      let next = dispatcher.send(
        &calls[slot], ref, to: peer, stamp: stamp, clock: replies.clock, in: &cluster, now.instant,
        &outputs)
      perform(next, slot, now, &outputs)
    case .endRound where calls[slot].isMapFetch: endFetchRound(slot, now, &outputs)
    case .endRound:
      perform(retries.roundEnded(&calls[slot], in: &cluster, now.instant), slot, now, &outputs)
    case .awaitMap:
      calls[slot].hasAwaitedMap = true
      calls.wait(slot, .waitingForMap)
      mapFetch.wait(calls.ref(slot))
      let checksSloppy = calls[slot].checksSloppy
      mapFetch.start(&calls, now.instant, checksSloppy: checksSloppy)
    case .fail(let failure): finish(slot, calls[slot].outcome(failingWith: failure), now, &outputs)
    case .finish(let outcome): finish(slot, outcome, now, &outputs)
    case .split(let keyspace):
      guard let outcome = splitter.split(slot, in: keyspace, cluster.routes, &calls) else { return }
      finish(slot, outcome, now, &outputs)
    case .endSessions:
      let used = sessions.endAll(now: now)
      guard let outcome = splitter.endSessions(used, for: slot, cluster.routes, &calls) else {
        return
      }
      finish(slot, outcome, now, &outputs)
    case .halve: splitter.halve(slot, cluster.routes, &calls)
    case .switchKeyspace: perform(switchKeyspace(slot, now, &outputs), slot, now, &outputs)
    case .mergePages(let pages, let peer):
      let done = splitter.merge(
        pages, of: slot, from: peer, cluster.peers, cluster.routes, &calls, now: now.instant)
      if let done { finish(done.slot, done.outcome, now, &outputs) }
    case .installMap(let view, let peer): install(view, from: peer, for: slot, now, &outputs)
    case .renewSession(let time):
      perform(sessions.renew(&calls[slot], createdAt: time), slot, now, &outputs)
    case .protocolViolation(let what, let peer):
      perform(retries.distrust(&calls[slot], at: peer, what, in: cluster), slot, now, &outputs)
      // The connection can no longer be trusted, so it is closed.
      cluster.peers.violatedProtocol(peer, .invalid("response"), what, now.instant, &outputs)
    }
  }

  /// Starts a call over in the keyspace that has replaced its own. A sub-call cannot do that,
  /// because its parent has divided the work by the old partitions, so the parent starts over.
  private mutating func switchKeyspace(_ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs)
    -> CallStep
  {
    let parent = calls[slot].parent
    if let parent, calls.isLive(parent), splitter.startOver(parent.slot, &calls) { return .stay }
    guard parent == nil, !calls[slot].mayHaveWritten else {
      return .fail(calls[slot].keyspaceDropped)
    }
    // A sequence number is valid only in the group for which it was assigned.
    if let ticket = calls[slot].ticket.take() { sessions.release(ticket, appliedAt: nil, &calls) }
    calls[slot].keyspace = .system
    return advance(slot, now, &outputs)
  }

  /// Finishes a call and releases its state. Responses that arrive later are ignored.
  private mutating func finish(
    _ slot: Int32, _ outcome: consuming Outcome, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    if case .rejected(var failure) = outcome, failure.isOutage, cluster.reachesOnlyOtherCluster {
      failure.reason = .otherCluster
      outcome = .rejected(failure)
    }
    if calls[slot].holder != nil { outcome = .rejected(.scanExpired) }
    let call = calls.ref(slot)
    let id = calls[slot].id
    let parent = calls[slot].parent
    let ticket = calls[slot].ticket
    let composite = calls[slot].composite
    let work = id == nil ? calls[slot].work : nil
    if calls[slot].isCounted {
      concurrency.finished(outcome, after: calls[slot].attempts, now: now.instant)
    }
    calls.remove(slot)
    if let ticket {
      let appliedAt: Instant? = if case .applied = outcome { now.instant } else { nil }
      sessions.release(ticket, appliedAt: appliedAt, &calls)
    }
    if composite >= 0 { splitter.end(composite, &calls) }
    if let id {
      outputs.completions.append(.init(call: id, outcome: outcome))
    } else if let parent, let work, calls.isLive(parent),
      let whole = splitter.finished(call, work, outcome, of: parent.slot, cluster.routes, &calls)
    {
      finish(parent.slot, whole, now, &outputs)
    }
  }

  // MARK: The cluster map

  /// Finishes the call that fetched a cluster map, and resumes the calls that were waiting for it.
  private mutating func install(
    _ view: ClusterView, from peer: Int, for slot: Int32, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    if let step = cluster.install(view, from: peer, calls, now.instant, &outputs) {
      return perform(step, slot, now, &outputs)
    }
    sessions.prepare(groups: cluster.routes.partitions + 1)
    mapFetch.arrived(by: calls.ref(slot), now.instant)
    finish(slot, .map(view), now, &outputs)
    for call in mapFetch.releaseWaiting() where calls.isLive(call, in: .waitingForMap) {
      calls.makeReady(call.slot)
    }
  }

  /// Called when the client has tried every node and none returned the cluster map. If all nodes
  /// were unreachable, fails the calls that have waited long enough for the map. If no call is
  /// still waiting, abandons the fetch.
  private mutating func endFetchRound(_ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs) {
    let isBlocked = calls[slot].round.isBlocked(
      candidates: cluster.routes.candidates(of: .anyone).count)
    let failure = isBlocked ? CallDiagnosis(calls[slot], cluster, now.instant).mapUnavailable : nil
    var isWanted = false
    for call in mapFetch.releaseWaiting() where calls.isLive(call, in: .waitingForMap) {
      if let failure, retries.mayFailWithoutMap(calls[call.slot], cluster.peers, now.instant) {
        perform(.fail(failure), call.slot, now, &outputs)
      } else {
        mapFetch.wait(call)
        isWanted = true
      }
    }
    guard isWanted else { return mapFetch.abandon(&calls) }
    perform(.backOff(atLeast: .zero), slot, now, &outputs)
  }
}
