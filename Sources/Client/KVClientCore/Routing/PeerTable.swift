internal import KVBase
internal import KVLink
internal import KVWire

/// The nodes and endpoints that a client knows, with a `Link` and the in-flight requests of each.
///
/// A peer is dialed when a call needs it. Connection changes are queued in `events`, which
/// `ClientCore` drains before it returns from an input. Transport actions go to the outputs.
///
/// **Suspicion.** A peer is suspected if a request times out and the peer has answered no other
/// request in that time. Calls avoid the peer for a while, and then one call probes it. Until a
/// frame arrives from the peer, it is used only if no other candidate is ready. Suspicion concerns
/// requests only; the link checks the connection itself with PING.
///
/// **Aliases.** An endpoint without a node ID is bound to a node by its HELLO. If another peer
/// already represents that node, one of the two becomes an alias and is never used again.
struct PeerTable: Sendable {
  private let settings: ClientSettings
  private var random: SeededRandom
  private var peers: [Peer] = []
  /// Never iterated, because dictionary order is not deterministic.
  private var indexOfNode: [NodeID: Int] = [:]
  private var events: [PeerEvent] = []
  private var nextEvent = 0

  init(settings: ClientSettings, random: SeededRandom) {
    self.settings = settings
    self.random = random
    for endpoint in settings.endpoints { add(endpoint) }
  }

  // MARK: Known peers

  var count: Int { peers.count }

  /// The indexes of the peers, excluding duplicates of the same node. Limited to 64, because each
  /// call tracks the peers that it has tried in a 64-bit mask.
  var usable: [Int32] {
    Array(peers.indices.lazy.filter { !peers[$0].isAlias }.prefix(64).map { Int32($0) })
  }

  var preferred: Int? { settings.preferredNode.flatMap(index(of:)) }

  func index(of node: NodeID) -> Int? { indexOfNode[node] }
  /// Returns the index of the peer for a configured endpoint address. If that endpoint turned out
  /// to be a known node, returns that node's peer.
  func index(ofEndpoint address: String) -> Int? {
    guard
      let index = peers.firstIndex(where: { $0.addresses.isConfigured && $0.addresses.has(address) }
      )
    else { return nil }
    guard peers[index].isAlias, let node = peers[index].node else { return index }
    return indexOfNode[node]
  }
  func node(of peer: Int) -> NodeID? { peers[peer].node }
  func layout(of peer: Int) -> FieldLayout { peers[peer].layout }
  func name(of peer: Int) -> String { peers[peer].name }
  func address(of peer: Int) -> String { peers[peer].addresses.current }

  private mutating func add(_ endpoint: Endpoint) {
    let addresses = PeerAddresses(
      endpoint.address, isConfigured: true, isOverride: endpoint.node != nil)
    if let known: Int = endpoint.node.flatMap(index(of:)) {
      return peers[known].addresses.merge(addresses)
    }
    if peers.contains(where: { $0.addresses.current == endpoint.address }) { return }
    if let node = endpoint.node { indexOfNode[node] = peers.count }
    append(endpoint.node, addresses)
  }

  /// Makes each further address of an endpoint's host name an endpoint too. Unless the endpoint has
  /// a node ID, these addresses may belong to other nodes.
  mutating func addEndpoints(_ addresses: [String], of peer: Int) {
    guard peers[peer].addresses.isAtEndpoint else { return }
    guard !peers[peer].addresses.isOverride else { return peers[peer].addresses.add(addresses) }
    for address in addresses where peers.count < ClientLimits.endpoints {
      guard !peers.contains(where: { $0.addresses.has(address) }) else { continue }
      append(nil, PeerAddresses(address, isConfigured: true, isOverride: false))
    }
  }

  private mutating func append(_ node: NodeID?, _ addresses: PeerAddresses) {
    peers.append(
      Peer(
        node: node, addresses: addresses,
        link: Link(dialing: .dialsAsClient, settings: settings.link, random: random.fork()),
        suspicion: Backoff(
          shortest: settings.link.shortestBackoff, longest: settings.link.longestBackoff,
          random: random.fork())))
  }

  /// Records a node and its address from the cluster map, adding a peer if necessary.
  mutating func learn(_ node: NodeID, _ address: String) {
    if let index = indexOfNode[node] {
      peers[index].addresses.adopt(fromMap: address)
      return
    }
    for index in peers.indices where peers[index].node == nil && !peers[index].isAlias {
      if peers[index].addresses.current == address {
        peers[index].node = node
        indexOfNode[node] = index
        return
      }
    }
    indexOfNode[node] = peers.count
    append(node, PeerAddresses(address, isConfigured: false, isOverride: false))
  }

  // MARK: Calls

  func availability(of peer: Int, _ now: Instant) -> PeerAvailability {
    if peers[peer].isAlias || now < peers[peer].suspectedUntil { return .unavailable }
    switch peers[peer].link.state {
    case .ready: return peers[peer].streams.isFull ? .busy : .ready
    case .connecting, .greeting, .idle: return .unconnected
    case .draining: return .unavailable
    case .backingOff: return peers[peer].link.isBackingOff(now) ? .unavailable : .unconnected
    }
  }

  func problem(of peer: Int) -> PeerProblem.Kind? { peers[peer].problem?.kind }

  /// Whether another cluster has taken the place of the client's: it has the address of a member,
  /// and no node is connected. An outdated endpoint proves nothing.
  func reachesOnlyOtherCluster(members: [NodeID]) -> Bool {
    !peers.indices.contains(where: isConnected)
      && members.contains {
        if case .otherCluster? = index(of: $0).flatMap(problem) { true } else { false }
      }
  }

  func isSilent(_ peer: Int) -> Bool { peers[peer].isSilent }

  func handshakeTime(of peer: Int) -> TimeAmount { peers[peer].link.handshakeTime }

  /// The round trip of the last handshake, rounded down to 10 ms. It is at most 500 ms, because a
  /// slower handshake more likely met a pause of the node.
  func roundTrip(to peer: Int) -> TimeAmount {
    .milliseconds(min(handshakeTime(of: peer).milliseconds, 500) / 10 * 10)
  }

  var longestRoundTrip: TimeAmount { peers.indices.map(roundTrip).max() ?? .zero }

  /// Whether the candidates may only be far away: none is connected, and a first attempt to connect
  /// to one of them is still in progress.
  func awaitsFirstConnection(among candidates: [Int32]) -> Bool {
    !candidates.contains { isConnected(Int($0)) }
      && candidates.contains { isConnecting(Int($0)) && peers[Int($0)].problem == nil }
  }

  func hasUntriedAddress(among candidates: [Int32]) -> Bool {
    candidates.contains { peers[Int($0)].addresses.hasUntried }
  }

  /// Whether a peer with an unanswered request is alive. It has half an interval for each PONG.
  func answersPings(_ peer: Int, _ now: Instant) -> Bool {
    guard case .ready(let ready) = peers[peer].link.state else { return false }
    return (now - ready.silentSince) * 2 < settings.link.pingInterval * 3
  }

  func isConnected(_ peer: Int) -> Bool { peers[peer].link.isReady }

  func isDraining(_ peer: Int) -> Bool { peers[peer].isEstablished && !isConnected(peer) }

  /// Whether a connection to `peer` is being opened or is waiting for the peer's HELLO.
  func isConnecting(_ peer: Int) -> Bool {
    peers[peer].link.hasTransport && !peers[peer].isEstablished
  }

  /// Makes `call` wait for a connection to `peer`, and dials unless a dial is in progress.
  mutating func connect(
    _ peer: Int, for call: CallRef, _ now: Instant, _ outputs: inout ClientOutputs
  ) {
    peers[peer].waiting.append(call)
    execute(peers[peer].link.dial(now: now), peer, now, &outputs)
  }

  /// Whether a connection attempt or a request to `peer` has timed out, so that waiting for a new
  /// connection may be futile.
  func hasHung(_ peer: Int) -> Bool {
    peers[peer].isSlowToConnect || peers[peer].problem?.kind.isHang ?? false
  }

  /// Records that a call timed out while waiting for a connection to `peer`.
  mutating func connectionOverdue(_ peer: Int) { peers[peer].isSlowToConnect = true }

  /// Dials `peer` in the background to find out whether it has recovered.
  mutating func probe(_ peer: Int, _ now: Instant, _ outputs: inout ClientOutputs) {
    execute(peers[peer].link.dial(now: now), peer, now, &outputs)
  }

  /// Allocates a stream for a request of `call`. The connection must be ready.
  mutating func openStream(_ peer: Int, for call: CallRef, _ now: Instant) -> UInt32 {
    peers[peer].openStream(for: call, probeTimeout: settings.attemptTimeout, now)
  }

  /// Closes the stream of a response. Returns its call, or `nil` if no request was pending on it.
  mutating func closeStream(_ peer: Int, _ stream: UInt32, _ now: Instant) -> CallRef? {
    peers[peer].closeStream(stream, now)
  }

  /// Sends CANCEL if the call's request is still unanswered.
  func cancel(_ stream: UInt32, of call: CallRef, at peer: Int, _ outputs: inout ClientOutputs) {
    guard peers[peer].streams.call(on: stream) == call else { return }
    outputs.send(.cancel, to: peer, stream: stream, from: outputs.sendBytes.count)
  }

  /// Closes a draining or unverified connection if no requests are in flight on it. An empty node
  /// may join another cluster at any time, and only a new HELLO reveals that.
  mutating func closeIfIdle(_ peer: Int, _ now: Instant, _ outputs: inout ClientOutputs) {
    guard peers[peer].streams.count == 0 else { return }
    if peers[peer].isUnverified, peers[peer].link.isReady { return hangUp(peer, now, &outputs) }
    execute(peers[peer].link.drained(now: now), peer, now, &outputs)
  }

  /// Called when a request that was sent at `sentAt` has timed out. Makes calls avoid `peer` for a
  /// while. Does nothing if the peer has responded since then, is not ready, or is already avoided.
  mutating func responseOverdue(_ peer: Int, sentAt: Instant, _ now: Instant) {
    guard peers[peer].lastResponseAt < sentAt, peers[peer].link.isReady,
      now >= peers[peer].suspectedUntil
    else { return }
    peers[peer].note(.timedOut, now)
    peers[peer].isSilent = true
    peers[peer].suspectedUntil = now + peers[peer].suspicion.next()
  }

  /// Closes the connection after a protocol violation. If `problem` is set, error messages use it
  /// instead of `error`.
  mutating func violatedProtocol(
    _ peer: Int, _ error: WireError, _ problem: String?, _ now: Instant,
    _ outputs: inout ClientOutputs
  ) {
    let action = peers[peer].link.protocolViolation(error, now: now)
    execute(action, peer, now, &outputs, problem.map { .other($0) })
  }

  // MARK: Connections

  mutating func opened(
    _ peer: Int, _ hello: Hello, _ now: Instant, _ outputs: inout ClientOutputs
  ) {
    guard peers[peer].link.opened(now: now) == .sendHello else { return }
    let start = outputs.sendBytes.count
    hello.encode(into: &outputs.sendBytes)
    outputs.send(.hello, to: peer, from: start)
  }

  mutating func progressed(_ peer: Int, _ now: Instant) { peers[peer].link.progressed(now: now) }

  /// Handles a frame. Returns `true` for a RESPONSE on an established connection, which the caller
  /// must handle.
  mutating func receive(
    _ peer: Int, _ type: FrameType, _ stream: UInt32, _ payload: Bytes, _ now: Instant,
    _ outputs: inout ClientOutputs
  ) -> Bool {
    peers[peer].isSilent = false
    let action = peers[peer].link.receive(type, payload, now: now)
    switch action {
    case .deliver: return true
    case .sendPong:
      let start = outputs.sendBytes.count
      outputs.sendBytes.append(raw: payload)
      outputs.send(.pong, to: peer, stream: stream, from: start)
    default: execute(action, peer, now, &outputs)
    }
    return false
  }

  /// Accepts the peer's HELLO and makes the connection ready for requests. If `node` is `nil`, the
  /// caller binds the peer to its node later.
  mutating func accept(
    _ peer: Int, _ hello: Hello, as node: NodeID?, isUnverified: Bool = false, _ now: Instant,
    _ outputs: inout ClientOutputs
  ) {
    guard peers[peer].link.accept(isMonitored: false, now: now) == .none, peers[peer].link.isReady
    else { return }
    peers[peer].isUnverified = isUnverified
    peers[peer].layout = hello.replyLayout
    peers[peer].addresses.connected()
    peers[peer].lastResponseAt = now
    peers[peer].clearProblem()
    let waiting = peers[peer].takeWaiting()
    if let node { bind(peer, to: node, now, &outputs) }
    events.append(.ready(peer: peer, waiting: waiting))
  }

  /// Refuses the peer's HELLO with `goaway`. `problem` is recorded for error messages.
  mutating func refuse(
    _ peer: Int, _ goaway: Goaway, _ problem: String, _ now: Instant,
    _ outputs: inout ClientOutputs
  ) {
    let kind: PeerProblem.Kind =
      goaway.reason == .wrongCluster ? .otherCluster(problem) : .address(problem)
    execute(peers[peer].link.refuse(goaway, now: now), peer, now, &outputs, kind)
  }

  /// Handles a closed transport or a failed dial. `problem` is the cause, if it is known.
  mutating func closed(
    _ peer: Int, isRefused: Bool, _ problem: PeerProblem.Kind?, _ now: Instant,
    _ outputs: inout ClientOutputs
  ) {
    let action = peers[peer].link.closed(isRefused: isRefused, now: now)
    execute(action, peer, now, &outputs, problem)
  }

  /// Closes the connection to `peer`, if there is one, without counting that as a failure.
  mutating func hangUp(_ peer: Int, _ now: Instant, _ outputs: inout ClientOutputs) {
    guard peers[peer].link.hasTransport else { return }
    execute(peers[peer].link.hangUp(now: now), peer, now, &outputs)
    peers[peer].clearProblem()
  }

  /// Records the node ID from an endpoint's HELLO, unless the ID is known. If another peer already
  /// represents that node, the two are merged. The other peer is kept only if it is connected,
  /// because its address may be unreachable.
  mutating func bind(
    _ peer: Int, to node: NodeID, _ now: Instant, _ outputs: inout ClientOutputs
  ) {
    guard peers[peer].node == nil else { return }
    peers[peer].node = node
    guard let other = indexOfNode[node], other != peer else {
      indexOfNode[node] = peer
      return
    }
    let (kept, dropped) = peers[other].isEstablished ? (other, peer) : (peer, other)
    peers[kept].addresses.merge(peers[dropped].addresses)
    // The dropped peer has just connected or is not connected, so it has no requests in flight.
    if peers[dropped].link.hasTransport { outputs.steps.append(.close(PeerID(dropped))) }
    _ = peers[dropped].link.hangUp(now: now)
    peers[dropped].isAlias = true
    indexOfNode[node] = kept
    events.append(.merged(kept: kept, dropped: dropped))
    events.append(.lost(peer: dropped, unanswered: [], waiting: peers[dropped].takeWaiting()))
  }

  // MARK: Time

  var nextDeadline: Instant? {
    mutating get {
      var earliest: Instant?
      for index in peers.indices { peers[index].link.mergeDeadline(into: &earliest) }
      return earliest
    }
  }

  mutating func tick(_ now: Instant, _ outputs: inout ClientOutputs) {
    for index in peers.indices { execute(peers[index].link.tick(now: now), index, now, &outputs) }
  }

  /// Closes all connections and discards the pending events.
  mutating func shutDown(_ now: Instant, _ outputs: inout ClientOutputs) {
    for index in peers.indices {
      execute(peers[index].link.hangUp(now: now), index, now, &outputs)
    }
    events = []
    nextEvent = 0
  }

  // MARK: Events

  /// Removes and returns the next event, or `nil` if the queue is empty.
  mutating func popEvent() -> PeerEvent? {
    guard nextEvent < events.count else { return nil }
    let event = events[nextEvent]
    nextEvent += 1
    if nextEvent == events.count {
      events.removeAll(keepingCapacity: true)
      nextEvent = 0
    }
    return event
  }

  /// Executes an action that the peer's link has requested.
  private mutating func execute(
    _ action: LinkAction, _ peer: Int, _ now: Instant, _ outputs: inout ClientOutputs,
    _ problem: PeerProblem.Kind? = nil
  ) {
    switch action {
    case .none: break
    case .open: outputs.steps.append(.connect(PeerID(peer)))
    case .validate(let hello): events.append(.hello(peer: peer, hello))
    case .sendPing: outputs.send(.ping, to: peer, from: outputs.sendBytes.count)
    case .drain(let goaway):
      peers[peer].note(PeerProblem.Kind(goaway), now)
      closeIfIdle(peer, now, &outputs)
    case .end(let end): self.end(peer, end, now, &outputs, problem)
    case .deliver, .sendHello, .sendPong, .sendGoaway:
      preconditionFailure("unexpected action \(action) from the link to \(peers[peer].name)")
    }
  }

  private mutating func end(
    _ peer: Int, _ end: LinkEnd, _ now: Instant, _ outputs: inout ClientOutputs,
    _ problem: PeerProblem.Kind?
  ) {
    switch end.transport {
    case .gone: break
    case .close: outputs.steps.append(.close(PeerID(peer)))
    case .closeAfter(let goaway):
      let start = outputs.sendBytes.count
      goaway.encode(into: &outputs.sendBytes)
      outputs.send(.goaway, to: peer, from: start)
      outputs.steps.append(.closeAfterSending(PeerID(peer)))
    }
    peers[peer].note(problem ?? PeerProblem.Kind(end), now)
    // An address that has just worked is the most likely to work again.
    if !end.wasReady { peers[peer].addresses.advance() }
    peers[peer].isSlowToConnect = false
    peers[peer].isSilent = false
    let waiting = peers[peer].takeWaiting()
    events.append(
      .lost(peer: peer, unanswered: peers[peer].streams.closeAll(), waiting: waiting))
    if end.reopens { outputs.steps.append(.connect(PeerID(peer))) }
    // An endpoint that has not been identified yet may lead to this node, as a forwarded port does.
    guard !end.wasReady, end.cause != .requested, peers[peer].node != nil else { return }
    for other in peers.indices where peers[other].node == nil { probe(other, now, &outputs) }
  }

  /// Checks each connection's invariants. Describes the first violation, or returns `nil`.
  func brokenLinkInvariant(now: Instant, isAfterTick: Bool) -> String? {
    for index in peers.indices {
      if let broken = peers[index].link.brokenInvariant(now: now, isAfterTick: isAfterTick) {
        return "invalid state of the connection to \(address(of: index)): \(broken)"
      }
    }
    return nil
  }

  // MARK: Error messages

  func describe(_ peer: Int, _ now: Instant) -> String { peers[peer].describe(now) }

  /// Returns the distinct remedies for the problems of `candidates`, or `nil` if there are none.
  func advice(on candidates: [Int32]) -> String? {
    let fitting = candidates.compactMap { peers[Int($0)].obstacle?.advice }
    let texts = PeerProblem.Advice.allCases.filter { fitting.contains($0) }.map(\.text)
    return texts.isEmpty ? nil : texts.joined(separator: "; ")
  }

  /// Lists the state of up to eight peers, for an error message.
  func describeUsable(_ now: Instant) -> String {
    usable.prefix(8).map { describe(Int($0), now) }.joined(separator: ", ")
  }
}
