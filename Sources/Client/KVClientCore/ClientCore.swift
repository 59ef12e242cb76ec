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
/// **Components.**
/// - `RouteTable` holds the cluster map and the presumed leader of each group.
/// - `PeerTable` holds a `Link` to each node and the requests in flight on it.
/// - `Sessions` assigns sequence numbers to mutations.
/// - `CallTable` holds the calls and their deadlines.
/// - `ConcurrencyLimit` queues new single-key calls while the cluster is overloaded.
/// - `Composites` collects the results of the parts (sub-calls) of multi-gets and scans.
/// - `MapFetch` tracks the fetch of the cluster map.
/// - `EndpointComparison` holds the first calls until the endpoints agree on the cluster.
///
/// This type connects the components. An input updates one component, and then `run` drains the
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
/// call waits for a new map up to three times.
package struct ClientCore: Sendable {
  let settings: ClientSettings
  var peers: PeerTable
  var routes: RouteTable
  var sessions: Sessions
  var calls = CallTable()
  var concurrency = ConcurrencyLimit()
  var composites = Composites()
  var mapFetch: MapFetch
  var comparison: EndpointComparison
  /// The latest hybrid timestamp received from an ap keyspace. It is sent with each ap request, so
  /// that this client's writes are ordered after everything that the client has seen.
  var clock = HybridTime.zero
  /// The source of jitter for the back-off between retry rounds.
  var random: SeededRandom

  package init(settings: ClientSettings, random: SeededRandom, now: Now) {
    precondition(
      !settings.endpoints.isEmpty && settings.endpoints.count <= ClientLimits.endpoints,
      "invalid endpoint count \(settings.endpoints.count): expected 1 to \(ClientLimits.endpoints)"
    )
    self.settings = settings
    self.random = random
    sessions = Sessions(random: self.random.fork(), now: now)
    routes = RouteTable(rotation: Int(self.random.below(UInt64(settings.endpoints.count))))
    peers = PeerTable(settings: settings, random: self.random.fork())
    mapFetch = MapFetch(interval: settings.mapInterval)
    comparison = EndpointComparison(settings: settings, endpoints: peers.count)
    routes.rebuild(peers)
  }

  /// The newest cluster map that the client has received.
  package var map: ClusterView? { routes.view }

  /// Returns the keyspace as calls would resolve it now, without fetching the cluster map.
  package mutating func keyspace(named name: String) -> KeyspaceDescriptor? {
    routes.keyspace(named: name)
  }

  /// For tests, which check that no call is leaked: the number of unfinished calls. The count
  /// includes the client's internal calls and the sub-calls of multi-gets and scans.
  package var callsInProgress: Int { calls.count }

  /// Returns the ID of the node behind `peer`, or `nil` if it is not known yet.
  package func node(of peer: PeerID) -> NodeID? { peers.node(of: peer.index) }

  /// Returns the `host:port` address at which to connect to `peer`.
  package func address(of peer: PeerID) -> String { peers.address(of: peer.index) }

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
    if let failure = comparison.refusal(now.instant) {
      outputs.completions.append(.init(call: id, outcome: .rejected(failure)))
      return
    }
    let work = operation.work(onlyReads: options.onlyReads)
    // A get of pending values may wait for a saga, so its latency does not indicate overload.
    let isLimited = work.isSingleKey && !options.includesPending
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
    if isLimited {
      startOrQueue(inserted, now)
    } else if calls[inserted.slot].work.servesWatch {
      calls.addToWatches(id, inserted.slot)
    }
    run(now, &outputs)
  }

  /// Completes a call as cancelled. Does nothing if the call has already completed.
  package mutating func cancel(_ id: CallID, now: Now, into outputs: inout ClientOutputs) {
    if let slot = calls.slot(of: id) {
      // A parked poll counts against the node's limit on watches.
      if calls[slot].work.isWatch, case .sent(let peer, let stream) = calls[slot].state {
        outputs.send(.cancel, to: peer, stream: stream, from: outputs.sendBytes.count)
      }
      fail(
        slot, Failure(.cancelled, .none, notStarted: true, "the call was cancelled"), now,
        &outputs)
    }
    run(now, &outputs)
  }

  /// Cancels all calls and closes all connections.
  package mutating func shutDown(now: Now, into outputs: inout ClientOutputs) {
    cancelAll(now: now, into: &outputs)
    if let fetch = mapFetch.abandon(), calls.isLive(fetch) { calls.remove(fetch.slot) }
    peers.shutDown(now.instant, &outputs)
  }

  /// Cancels all application calls because the client is about to close.
  package mutating func cancelAll(now: Now, into outputs: inout ClientOutputs) {
    for slot in 0..<calls.capacity where calls[slot].id != nil {
      fail(
        slot, Failure(.cancelled, .shuttingDown, notStarted: true, "the client was closed"), now,
        &outputs)
    }
  }

  // MARK: Connections

  /// The HELLO message that the client sends first on every connection.
  private var hello: Hello {
    var hello = Hello(
      role: .client, clusterID: routes.clusterID, creationDigest: 0, node: NodeID(0),
      directoryID: 0, isEmptyNode: false, software: settings.software)
    hello.token = settings.token
    return hello
  }

  /// Called by the driver when a connection requested by a `connect` step has opened.
  ///
  /// - Parameter isConfidential: Whether the connection is encrypted or stays on this machine. A
  ///   client with a token closes any other connection without sending anything.
  package mutating func opened(
    _ peer: PeerID, isConfidential: Bool = true, now: Now, into outputs: inout ClientOutputs
  ) {
    guard settings.token != nil, !isConfidential else {
      return peers.opened(peer.index, hello, now.instant, &outputs)
    }
    let problem = PeerProblem.Kind.denied(
      "the token was not sent, because the connection has no TLS and the address is not a"
        + " loopback address; give the client the cluster's CA (--certs-dir or --ca-file)")
    outputs.steps.append(.close(peer))
    peers.closed(peer.index, isRefused: false, problem, now.instant, &outputs)
    run(now, &outputs)
  }

  /// Called by the driver when a frame arrives from `peer`.
  package mutating func received(
    _ type: FrameType, stream: UInt32, _ payload: Bytes, from peer: PeerID, now: Now,
    into outputs: inout ClientOutputs
  ) {
    if peers.receive(peer.index, type, stream, payload, now.instant, &outputs) {
      handleResponse(stream, payload, by: peer.index, now, &outputs)
    }
    run(now, &outputs)
  }

  /// Called by the driver when part of a frame has arrived or the peer has accepted more of the
  /// outgoing bytes.
  package mutating func progressed(_ peer: PeerID, now: Now) {
    peers.progressed(peer.index, now.instant)
  }

  /// Called by the driver when the bytes from `peer` cannot be decoded as a frame.
  package mutating func receivedGarbage(
    _ error: WireError, from peer: PeerID, now: Now, into outputs: inout ClientOutputs
  ) {
    peers.violatedProtocol(peer.index, error, nil, now.instant, &outputs)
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
    peers.closed(peer.index, isRefused: refused, problem, now.instant, &outputs)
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
    if peers.isDraining(peer.index) { problem = nil }
    if peers.isConnected(peer.index) { problem = .other(cause) }
    peers.closed(peer.index, isRefused: false, problem, now.instant, &outputs)
    run(now, &outputs)
  }

  /// Accepts a peer's HELLO if it comes from the expected node and cluster. Otherwise refuses the
  /// connection with GOAWAY.
  private mutating func validateHello(
    _ peer: Int, _ hello: Hello, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    guard let (reason, problem) = problem(with: hello, from: peer) else {
      return accept(hello, from: peer, now, &outputs)
    }
    let goaway = Goaway(reason, "the client rejected this connection: \(problem)")
    peers.refuse(peer, goaway, problem, now.instant, &outputs)
  }

  private mutating func accept(
    _ hello: Hello, from peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    guard !comparison.isDone else {
      routes.learn(clusterID: hello.clusterID)
      let isUnverified = settings.comparisonWait != nil && hello.clusterID != routes.clusterID
      return peers.accept(peer, as: hello.node, isUnverified: isUnverified, now.instant, &outputs)
    }
    if comparison.awaitsCluster, hello.clusterID != 0 { beginComparison(now, &outputs) }
    comparison.record(hello, from: peer)
    peers.accept(peer, as: nil, now.instant, &outputs)
  }

  private func problem(with hello: Hello, from peer: Int) -> (Goaway.Reason, String)? {
    if hello.role != .node { return (.wrongNode, "the peer is not a kvstore node") }
    if let expected = peers.node(of: peer), expected != hello.node {
      let address = peers.address(of: peer)
      return (.wrongNode, "wrong node: the node at \(address) identifies itself as \(hello.node)")
    }
    if routes.clusterID != 0, hello.clusterID != 0, hello.clusterID != routes.clusterID {
      return (
        .wrongCluster,
        "the node belongs to a different cluster; check that all endpoints are in one cluster"
      )
    }
    // Such a node does not bind client sessions to the token, so a retry could be executed twice.
    if settings.token != nil, hello.newestVersion == .first {
      return (.version, "the node's release does not support tokens: upgrade it, or omit the token")
    }
    return nil
  }

  private mutating func handle(
    _ event: PeerEvent, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    switch event {
    case .hello(let peer, let hello): validateHello(peer, hello, now, &outputs)
    case .ready(let peer, let waiting):
      for call in waiting { connectionReady(call, to: peer, now, &outputs) }
      peers.closeIfIdle(peer, now.instant, &outputs)
    case .lost(let peer, let unanswered, let waiting):
      for (stream, call) in unanswered { attemptLost(call, stream, peer, now, &outputs) }
      for call in waiting { connectionFailed(call, to: peer) }
    case .merged(let kept, let dropped):
      for slot in 0..<calls.capacity where calls[slot].route == .peer(dropped) {
        calls[slot].route = .peer(kept)
      }
      routes.rebuild(peers)
    }
  }

  // MARK: Comparing the endpoints

  mutating func beginComparison(_ now: Now, _ outputs: inout ClientOutputs) {
    comparison.begin(callDeadline: calls.earliestCallDeadline, &peers, now.instant, &outputs)
  }

  /// Resumes or fails the calls that were started before the verdict.
  private mutating func handle(
    _ verdict: EndpointComparison.Verdict, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    switch verdict {
    case .agreed(let clusterID):
      routes.learn(clusterID: clusterID)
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
    peers.brokenLinkInvariant(now: now.instant, isAfterTick: isAfterTick)
  }

  /// The time at which the driver must call `tick`, or `nil` if no timer is pending.
  package var nextDeadline: Instant? {
    // This getter modifies nothing. It is declared `mutating` to avoid a copy: if a class holds the
    // `ClientCore`, Swift copies the whole struct to call a non-mutating getter.
    mutating get {
      guard var link = peers.nextDeadline else { return calls.nextDeadline }
      // A comparison in progress waits for a connection, which has a deadline too.
      if let compared = comparison.deadline { link = min(link, compared) }
      return calls.nextDeadline.map { min($0, link) } ?? link
    }
  }

  package mutating func tick(now: Now, into outputs: inout ClientOutputs) {
    peers.tick(now.instant, &outputs)
    while let slot = calls.popDue(now.instant) { handleTimeout(slot, now, &outputs) }
    run(now, &outputs)
  }

  /// Handles connection events and advances ready calls until both queues are empty.
  private mutating func run(_ now: Now, _ outputs: inout ClientOutputs) {
    while true {
      while let event = peers.popEvent() { handle(event, now, &outputs) }
      if let slot = calls.popReady() {
        advance(slot, now, &outputs)
      } else if let call = concurrency.dequeue(now: now.instant) {
        if calls.isLive(call) { startQueued(call.slot, now) }
      } else if let verdict = comparison.conclude(&peers, now.instant, &outputs) {
        handle(verdict, now, &outputs)
      } else {
        return
      }
    }
  }
}
