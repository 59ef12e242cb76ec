internal import KVBase
internal import KVCommand
internal import KVLink
internal import KVWire

/// The addresses at which a peer may be reachable.
struct PeerAddresses: Sendable {
  /// The addresses, which are tried in turn. There can be several, for example if the cluster map
  /// and the configured endpoint differ.
  private var all: [String]
  private var index = 0
  /// The number of addresses that have failed since the last connection.
  private var failures: Int = 0
  /// Whether the user configured the address as `id=host:port`. Such an address overrides the
  /// node's address in the cluster map.
  let isOverride: Bool
  /// Whether the first address is a configured endpoint. That address is always kept, because the
  /// user expects it to work.
  let isConfigured: Bool

  init(_ address: String, isConfigured: Bool, isOverride: Bool) {
    all = [address]
    self.isConfigured = isConfigured
    self.isOverride = isOverride
  }

  var current: String { all[index % all.count] }

  var isAtEndpoint: Bool { isConfigured && current == all[0] }

  func has(_ address: String) -> Bool { all.contains(address) }

  /// Whether one address has failed and another has not been tried since.
  var hasUntried: Bool { failures > 0 && failures < all.count }

  mutating func connected() { failures = 0 }

  mutating func advance() {
    index += 1
    failures += 1
  }

  /// Adopts the node's address from the cluster map, unless the configured endpoint overrides it. A
  /// new address replaces all others except the peer's own configured endpoint.
  mutating func adopt(fromMap address: String) {
    guard !isOverride, !all.contains(address), MemberRecord.isConnectable(address) else { return }
    all = isConfigured ? [all[0], address] : [address]
  }

  /// Adds the addresses of another peer that turned out to be the same node.
  mutating func merge(_ other: PeerAddresses) { add(other.all) }

  /// Adds addresses of the same node, up to four in total. The current address stays.
  mutating func add(_ addresses: [String]) {
    index %= all.count
    for address in addresses where !all.contains(address) && all.count < 4 { all.append(address) }
  }
}

/// A connection target: a node, or an endpoint whose node ID is not known yet.
struct Peer: Sendable {
  var node: NodeID?
  var addresses: PeerAddresses
  /// Whether this entry is a duplicate, because another peer turned out to be the same node. No
  /// calls are sent to a duplicate.
  var isAlias = false
  /// Whether the node had no cluster when the connection opened, although the client had one.
  var isUnverified = false
  var link: Link
  /// The layout of the replies on the current connection.
  var layout: FieldLayout = .extensible
  /// The requests in flight on the current connection.
  var streams = StreamTable()
  /// The calls that are waiting for the connection to become ready.
  var waiting: [CallRef] = []
  /// Whether a call has timed out while waiting for the current connection attempt.
  var isSlowToConnect = false
  var problem: PeerProblem?
  /// Whether the peer became suspected on the current connection and has sent no frame since.
  var isSilent = false
  /// The time until which calls avoid this peer because it has left a request unanswered.
  var suspectedUntil: Instant = .zero
  var suspicion: Backoff
  /// The time of the peer's last response or accepted HELLO.
  var lastResponseAt: Instant = .zero

  var name: String { node.map { "\($0)" } ?? addresses.current }

  /// Whether the connection has completed its handshake, so that it may carry requests.
  var isEstablished: Bool {
    switch link.state {
    case .ready, .draining: true
    case .idle, .connecting, .greeting, .backingOff: false
    }
  }

  mutating func openStream(for call: CallRef, probeTimeout: TimeAmount, _ now: Instant) -> UInt32 {
    // This request tests whether the peer responds again. Other calls avoid it meanwhile.
    if case .timedOut? = problem?.kind { suspectedUntil = now + probeTimeout }
    link.startMonitoring(now: now)
    return streams.open(call)
  }

  /// A peer without a connection has no open streams.
  mutating func closeStream(_ stream: UInt32, _ now: Instant) -> CallRef? {
    guard let call = streams.close(stream) else { return nil }
    if streams.count == 0 { link.stopMonitoring() }
    lastResponseAt = now
    if problem != nil, link.isReady { clearProblem() }
    return call
  }

  mutating func takeWaiting() -> [CallRef] {
    defer { waiting = [] }
    return waiting
  }

  mutating func note(_ kind: PeerProblem.Kind, _ now: Instant) {
    problem = PeerProblem(kind: kind, since: problem?.since ?? now, address: addresses.current)
  }

  mutating func clearProblem() {
    problem = nil
    isSlowToConnect = false
    isSilent = false
    suspectedUntil = .zero
    suspicion.reset()
  }

  /// Why the peer is unusable, for error messages. If no problem was recorded, the reason is
  /// inferred from the state of the connection.
  var obstacle: PeerProblem.Kind? {
    if let problem { return problem.kind }
    return switch link.state {
    case .connecting: .unreachable
    case .greeting: .noHello(isClosed: false)
    case .ready: .timedOut
    case .idle, .draining, .backingOff: nil
    }
  }

  /// Describes the peer's state for error messages, such as
  /// `n2: connection refused for 12 s at db2:7401`.
  func describe(_ now: Instant) -> String {
    node == nil ? state(now) : "\(state(now)) at \(problem?.address ?? addresses.current)"
  }

  private func state(_ now: Instant) -> String {
    if let problem { return problem.describe(name, now) }
    switch link.state {
    case .greeting: return PeerProblem.Kind.noHello(isClosed: false).describe(name)
    case .connecting, .ready, .draining: return "\(name) is not responding"
    case .idle, .backingOff: return "\(name) was not contacted"
    }
  }
}
