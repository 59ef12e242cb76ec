package import KVBase
package import KVWire

/// The state machine of one connection: handshake, liveness, reconnection and shutdown. It is used
/// between nodes in both directions, for a node's clients, and in the client library. A driver
/// opens and closes transports, moves bytes, and keeps one timer.
///
/// A link either *dials* (this side opens the transport and sends HELLO first) or is *accepted*
/// (the other side opened it and sends HELLO first). It has these states:
///
/// | state | transport | waits for | times out after |
/// | --- | --- | --- | --- |
/// | `idle` | none | `dial`; an accepted link is finished | – |
/// | `connecting` | requested | `opened` or `closed` | `connectTimeout` |
/// | `greeting` | open | HELLO, then the owner's `accept` or `refuse` | `helloTimeout` |
/// | `ready` | open | frames, which go to the owner | `silenceLimit`, if monitored |
/// | `draining` | open | `drained`, after either side sent GOAWAY | `drainLimit` |
/// | `backingOff` | none | the end of the delay, or `otherSideAppeared` | the delay |
///
/// The owner passes in each event with the current time and executes the single action returned. It
/// calls `tick` at or soon after `nextDeadline`. After an action tells it to close a transport, it
/// passes in no further events from that transport.
///
/// **HELLO.** A dialer sends HELLO as soon as the transport is open. An accepted link sends it
/// after accepting the other side's. The link checks the frame, its payload and the versions. The
/// owner decides whether to accept that node or client (`validate`); a rejection is sent as GOAWAY.
///
/// **Liveness.** Links between nodes are always *monitored*; a client's link only while a request
/// is unanswered. A monitored link sends PING after `pingInterval` of silence and closes after
/// `silenceLimit`, because TCP's timeouts are long. Any received frame ends a silence, and so does
/// `progressed`.
///
/// **Reconnecting.** A dialer with `staysConnected` reconnects by itself; others wait for `dial`.
/// If a link breaks after being ready for `stableAfter`, it may reconnect at once to learn the
/// cause: a refused connection means a dead process, not a network glitch. After any other failure
/// the link backs off, longer each time, unless the other side shows a sign of life. GOAWAY and
/// refusals count as failures, because the other side has just declined the connection.
///
/// **Unexpected frames.** A frame that is invalid in the current state is a protocol violation: the
/// link sends GOAWAY and closes the connection. No frame is processed before HELLO.
package struct Link: Sendable {
  package enum Side: Hashable, Sendable {
    case dialsAsClient
    case dialsAsNode
    case accepted
  }

  package enum State: Hashable, Sendable {
    case idle
    case connecting(giveUpAt: Instant)
    case greeting(Greeting)
    case ready(Ready)
    indirect case draining(Draining)
    case backingOff(until: Instant)
  }

  package let side: Side
  package let settings: LinkSettings
  package private(set) var state: State
  /// For an outbound link, whether the owner wants it to be connected.
  private var isWanted: Bool
  private(set) var backoff: Backoff
  /// For an outbound link, how long the last accepted HELLO took to arrive.
  package private(set) var handshakeTime: TimeAmount = .zero

  /// Creates an outbound link. It stays idle until `dial` is called.
  package init(dialing side: Side, settings: LinkSettings, random: SeededRandom) {
    precondition(side != .accepted, "an outbound link cannot have side '\(side)'")
    self.init(side, settings, .idle, random)
  }

  /// Creates a link for a connection that the other side has opened.
  package init(acceptedAt now: Instant, settings: LinkSettings = .accepted) {
    let greeting = Greeting(giveUpAt: now + settings.helloTimeout)
    // An accepted link never backs off, so the random seed is unused.
    self.init(.accepted, settings, .greeting(greeting), SeededRandom(seed: 0))
  }

  private init(_ side: Side, _ settings: LinkSettings, _ state: State, _ random: SeededRandom) {
    self.side = side
    self.settings = settings
    self.state = state
    isWanted = false
    backoff = Backoff(
      shortest: settings.shortestBackoff, longest: settings.longestBackoff, random: random)
  }

  // MARK: Queries

  /// Whether the handshake is complete and the link is neither draining nor closed.
  package var isReady: Bool {
    if case .ready = state { true } else { false }
  }

  /// Whether the underlying connection is open or being opened.
  package var hasTransport: Bool {
    switch state {
    case .idle, .backingOff: false
    case .connecting, .greeting, .ready, .draining: true
    }
  }

  /// Whether the link has failed and is still waiting before its next attempt.
  package func isBackingOff(_ now: Instant) -> Bool {
    if case .backingOff(let until) = state { now < until } else { false }
  }

  /// When `tick` must be called next, or `nil` if there is no deadline.
  package var nextDeadline: Instant? {
    switch state {
    case .idle: return nil
    case .connecting(let giveUpAt): return giveUpAt
    case .greeting(let greeting): return greeting.giveUpAt
    case .ready(let ready):
      guard ready.isMonitored else { return nil }
      let end = silenceDeadline(ready)
      return pingDeadline(ready).map { min($0, end) } ?? end
    case .draining(let draining): return draining.giveUpAt
    case .backingOff(let until): return settings.staysConnected ? until : nil
    }
  }

  private func silenceDeadline(_ ready: Ready) -> Instant {
    if LinkFault.silentPeerUnnoticed.isPlanted, side != .accepted { return .distantFuture }
    return ready.silentSince + settings.silenceLimit
  }

  private func pingDeadline(_ ready: Ready) -> Instant? {
    guard settings.pingInterval > .zero else { return nil }
    return max(ready.silentSince, ready.pingedAt) + settings.pingInterval
  }

  // MARK: Dialing

  /// Requests a connection. Does not open one if one exists or the link is still backing off.
  package mutating func dial(now: Instant) -> LinkAction {
    precondition(side != .accepted, "cannot dial on an inbound link (state \(state))")
    isWanted = true
    switch state {
    case .idle: return open(now)
    case .backingOff(let until): return now >= until ? open(now) : .none
    case .connecting, .greeting, .ready, .draining: return .none
    }
  }

  /// Ends the back-off early, if `staysConnected`, because the other side showed a sign of life.
  package mutating func otherSideAppeared(now: Instant) -> LinkAction {
    switch state {
    case .backingOff where settings.staysConnected && !LinkFault.linkNeverReconnects.isPlanted:
      backoff.reset()
      return open(now)
    case .idle, .connecting, .greeting, .ready, .draining, .backingOff: return .none
    }
  }

  private mutating func open(_ now: Instant) -> LinkAction {
    state = .connecting(giveUpAt: now + settings.connectTimeout)
    return .open
  }

  // MARK: Transport events

  /// Reports that the connection requested by the `open` action is established.
  package mutating func opened(now: Instant) -> LinkAction {
    switch state {
    case .connecting:
      let limit = settings.helloTimeout * (LinkFault.helloAwaitedTooLong.isPlanted ? 100 : 1)
      state = .greeting(Greeting(giveUpAt: now + limit))
      return .sendHello
    case .idle, .greeting, .ready, .draining, .backingOff: return .none
    }
  }

  /// Reports that the transport closed or failed to open. `isRefused` means "connection refused".
  package mutating func closed(isRefused: Bool, now: Instant) -> LinkAction {
    switch state {
    case .connecting, .greeting, .ready: return end(isRefused ? .refused : .lost, .gone, now)
    case .draining(let draining): return end(draining.cause, .gone, now)
    case .idle, .backingOff: return .none
    }
  }

  // MARK: HELLO

  /// Accepts the other side's HELLO in response to the `validate` action. If `isMonitored` is true,
  /// the link is closed when the other side goes silent.
  package mutating func accept(isMonitored: Bool, now: Instant) -> LinkAction {
    guard case .greeting(let greeting) = state, let role = greeting.peerRole else { return .none }
    handshakeTime = now + settings.helloTimeout - greeting.giveUpAt
    let traffic: Traffic =
      switch side {
      case .dialsAsClient: .client
      case .dialsAsNode: .peerSender
      case .accepted: role == .client ? .server : .peerReceiver
      }
    state = .ready(
      Ready(
        since: now, traffic: traffic, isMonitored: isMonitored, silentSince: now, pingedAt: .zero))
    return side == .accepted ? .sendHello : .none
  }

  /// Rejects the other side's HELLO in response to the `validate` action.
  package mutating func refuse(_ goaway: Goaway, now: Instant) -> LinkAction {
    guard case .greeting(let greeting) = state, greeting.peerRole != nil else { return .none }
    return end(.rejected(goaway), .closeAfter(goaway), now)
  }

  // MARK: Frames

  /// Handles a received frame. Only the payloads of HELLO, PING and GOAWAY are inspected.
  package mutating func receive(
    _ type: FrameType, _ payload: Bytes, now: Instant
  ) -> LinkAction {
    switch state {
    case .ready(var ready):
      ready.silentSince = now
      state = .ready(ready)
      if ready.traffic.delivers(type) { return .deliver }
      return act(on: Reception(type, payload, on: ready.traffic), now)
    case .draining(let draining):
      if draining.traffic.delivers(type) { return .deliver }
      return act(on: Reception(type, payload, on: draining.traffic), now)
    case .greeting(let greeting):
      let reception = Reception(greeting: type, payload, isFirst: greeting.peerRole == nil)
      return act(on: reception, now)
    // The frame came from a connection that has already been closed.
    case .idle, .connecting, .backingOff: return .none
    }
  }

  private mutating func act(on reception: Reception, _ now: Instant) -> LinkAction {
    switch reception {
    case .ignore: return .none
    case .ping: return .sendPong
    case .hello(let hello):
      guard case .greeting(var greeting) = state else {
        preconditionFailure("HELLO was processed outside the handshake, in link state \(state)")
      }
      greeting.peerRole = hello.role
      state = .greeting(greeting)
      return .validate(hello)
    case .goaway(let goaway): return receive(goaway, now)
    case .violation(let cause): return violation(cause, now)
    }
  }

  private mutating func receive(_ goaway: Goaway, _ now: Instant) -> LinkAction {
    switch state {
    case .ready(let ready):
      beginDraining(ready, .goaway(goaway), now)
      return .drain(goaway)
    case .greeting: return end(.goaway(goaway), .close, now)
    case .draining, .idle, .connecting, .backingOff: return .none
    }
  }

  /// Reports bytes that are not a valid frame, or a frame whose payload the owner cannot decode.
  package mutating func protocolViolation(_ error: WireError, now: Instant) -> LinkAction {
    switch state {
    case .greeting, .ready, .draining: return violation(.unreadable(error), now)
    case .idle, .connecting, .backingOff: return .none
    }
  }

  private mutating func violation(_ cause: LinkEnd.Cause, _ now: Instant) -> LinkAction {
    var isFirst = false
    if case .greeting(let greeting) = state { isFirst = greeting.peerRole == nil }
    return end(cause, .closeAfter(Goaway(violation: cause, isFirst: isFirst)), now)
  }

  // MARK: Liveness

  /// Reports that part of a frame arrived, or that the other side consumed some of the sent data.
  /// Either shows that the other side is alive, however long a whole frame takes.
  package mutating func progressed(now: Instant) {
    guard case .ready(var ready) = state else { return }
    ready.silentSince = now
    state = .ready(ready)
  }

  /// Starts monitoring liveness: from now on, the link closes if the other side goes silent.
  package mutating func startMonitoring(now: Instant) {
    guard case .ready(var ready) = state, !ready.isMonitored else { return }
    ready.isMonitored = true
    ready.silentSince = now
    state = .ready(ready)
  }

  /// Stops monitoring liveness, because no response from the other side is pending.
  package mutating func stopMonitoring() {
    guard case .ready(var ready) = state else { return }
    ready.isMonitored = false
    state = .ready(ready)
  }

  // MARK: Timers

  /// Excludes a pause of the owner from the wait for a connection, a HELLO or a sign of life.
  package mutating func exclude(_ pause: LocalPause) {
    switch state {
    case .connecting(let giveUpAt):
      let latest: Instant = pause.end + settings.connectTimeout
      state = .connecting(giveUpAt: min(giveUpAt + pause.length, latest))
    case .greeting(var greeting):
      greeting.giveUpAt = min(greeting.giveUpAt + pause.length, pause.end + settings.helloTimeout)
      state = .greeting(greeting)
    case .ready(var ready):
      ready.silentSince = pause.shift(ready.silentSince)
      state = .ready(ready)
    case .idle, .draining, .backingOff: break
    }
  }

  package mutating func tick(now: Instant) -> LinkAction {
    switch state {
    case .idle: return .none
    case .connecting(let giveUpAt):
      return now >= giveUpAt ? end(.connectTimeout, .close, now) : .none
    case .greeting(let greeting):
      return now >= greeting.giveUpAt ? endGreeting(now) : .none
    case .ready(var ready):
      guard ready.isMonitored else { return .none }
      if now >= silenceDeadline(ready) { return end(.silence, .close, now) }
      guard let due = pingDeadline(ready), now >= due else { return .none }
      ready.pingedAt = now
      state = .ready(ready)
      return .sendPing
    case .draining(let draining):
      return now >= draining.giveUpAt ? end(draining.cause, .close, now) : .none
    case .backingOff(let until):
      return settings.staysConnected && now >= until ? open(now) : .none
    }
  }

  private mutating func endGreeting(_ now: Instant) -> LinkAction {
    guard side == .accepted else { return end(.helloTimeout, .close, now) }
    let goaway = Goaway(.noHello, "no HELLO within \(settings.helloTimeout)")
    return end(.helloTimeout, .closeAfter(goaway), now)
  }

  // MARK: Closing

  /// Closes the link gracefully. Requests in flight may still receive their responses.
  package mutating func leave(_ goaway: Goaway, now: Instant) -> LinkAction {
    isWanted = false
    switch state {
    case .idle, .backingOff:
      state = .idle
      return .none
    case .connecting: return end(.requested, .close, now)
    case .greeting: return end(.requested, .closeAfter(goaway), now)
    case .ready(let ready):
      beginDraining(ready, .requested, now)
      return .sendGoaway(goaway)
    case .draining: return .none
    }
  }

  private mutating func beginDraining(_ ready: Ready, _ cause: LinkEnd.Cause, _ now: Instant) {
    state = .draining(
      Draining(
        since: ready.since, giveUpAt: now + settings.drainLimit, traffic: ready.traffic,
        cause: cause))
  }

  /// Closes the connection immediately and does not reconnect.
  package mutating func hangUp(now: Instant) -> LinkAction {
    isWanted = false
    switch state {
    case .idle, .backingOff:
      state = .idle
      return .none
    case .connecting, .greeting, .ready, .draining: return end(.requested, .close, now)
    }
  }

  /// Reports that a draining link has nothing left in flight.
  package mutating func drained(now: Instant) -> LinkAction {
    guard case .draining(let draining) = state else { return .none }
    return end(draining.cause, .close, now)
  }

  // MARK: Termination

  /// Ends the connection or the connection attempt, and decides whether and when to reconnect.
  private mutating func end(
    _ cause: LinkEnd.Cause, _ transport: LinkEnd.Transport, _ now: Instant
  ) -> LinkAction {
    var wasReady = false
    var isStable = false
    switch state {
    case .ready(let ready):
      wasReady = true
      isStable = now - ready.since >= settings.stableAfter
    case .draining(let draining):
      wasReady = true
      isStable = now - draining.since >= settings.stableAfter
    case .idle, .connecting, .greeting, .backingOff: break
    }
    if isStable { backoff.reset() }
    var end = LinkEnd(cause: cause, transport: transport, wasReady: wasReady, reopens: false)
    guard side != .accepted, isWanted else {
      state = .idle
      return .end(end)
    }
    if LinkFault.linkNeverReconnects.isPlanted {
      state = .backingOff(until: .distantFuture)
    } else if (isStable && cause.isNetworkFailure) || LinkFault.linkWithoutBackoff.isPlanted {
      state = .idle
      if settings.staysConnected {
        end.reopens = true
        state = .connecting(giveUpAt: now + settings.connectTimeout)
      }
    } else {
      state = .backingOff(until: now + backoff.next())
    }
    return .end(end)
  }
}
