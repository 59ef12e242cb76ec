internal import KVBase
internal import KVCommand
internal import KVLink
internal import KVNodeContract
internal import KVWire

/// The outbound links to the other nodes, on which this node sends its messages. The peers come
/// from `Membership.others` (see `set`). `InboundLinks` holds the links that peers open to this
/// node.
struct PeerDirectory: Sendable {
  private struct Peer: Sendable {
    let node: NodeID
    var address: String
    var link: Link
    /// The link's connection, if one is open or being opened.
    var connection: ConnectionID?
    var channel = ChannelSecurity()
    /// When the link was created, or last became ready or stopped being ready.
    var since: Instant
    /// When this node last acted on a sign that the peer is up. It dials only if the link is
    /// backing off at that time.
    var redialedAt: Instant?
    var refusedAt: Instant?
    /// The peer's identity from its HELLO. The data directory ID is 0 until a HELLO is accepted,
    /// and is reset to 0 when the established link ends.
    var advertised: MemberRecord
    var comparesStarts = false
    var lacksDatagrams = false
    var etcdURLs: [EtcdURL] = []
    var redis: RedisAddress?
    /// When a HELLO of the peer was last accepted, on a link in either direction.
    var helloAt = Instant.zero
    /// This node's feature bits as last sent on the link.
    var sentFeatures: UInt32 = 0

    mutating func record(_ hello: Hello, now: Instant) {
      helloAt = now
      etcdURLs = hello.etcdURLs
      redis = hello.redis
      advertised.directoryID = hello.directoryID
      advertised.address = hello.address
      comparesStarts = hello.features & Hello.comparesStarts != 0
      lacksDatagrams = hello.features & Hello.lacksDatagrams != 0
    }
  }

  /// A change in a link's state that the host has to act on.
  enum Change: Sendable {
    case none
    case validate(NodeID, Hello)
    case up(NodeID, ConnectionID, Hello.BootstrapState)
    case down(NodeID, LinkEnd)
  }

  /// A peer that appears to be up is dialed without waiting for the back-off, but at most once in
  /// this interval. Otherwise a peer that keeps connecting but rejects this node would be dialed
  /// constantly.
  private static let redialInterval = TimeAmount.milliseconds(100)
  /// After a peer rejects this node, the back-off is not skipped for this long even if the peer
  /// appears to be up, because the peer would reject this node again.
  private static let refusalPause = TimeAmount.milliseconds(500)

  private var peers: [Peer]
  var queues: PeerOutputs = PeerOutputs()
  /// The ID of the next outbound connection. The driver assigns the IDs of inbound connections;
  /// outbound IDs have the highest bit set to keep the two apart.
  private var nextConnection: UInt64 = 1 << 63

  private var random: SeededRandom

  init(random: SeededRandom) {
    peers = []
    self.random = random
  }

  var nodes: [NodeID] { peers.map(\.node) }
  func allSatisfy(_ holds: (NodeID) -> Bool) -> Bool { peers.allSatisfy { holds($0.node) } }
  var etcdURLs: [(NodeID, EtcdURL)] {
    peers.flatMap { peer in peer.etcdURLs.map { (peer.node, $0) } }
  }
  func redis(of node: NodeID) -> RedisAddress? { peers.first { $0.node == node }?.redis }
  func owns(_ connection: ConnectionID) -> Bool { connection.rawValue >= 1 << 63 }
  func node(at connection: ConnectionID) -> NodeID? { find(connection).map { peers[$0].node } }
  func advertised(by node: NodeID) -> MemberRecord {
    peers.first { $0.node == node }?.advertised
      ?? MemberRecord(node: node, directoryID: 0, address: "")
  }

  /// Discards the advertised data directory ID, so that only a new HELLO can get it registered.
  mutating func forgetDirectory(of node: NodeID) {
    for at in peers.indices where peers[at].node == node { peers[at].advertised.directoryID = 0 }
  }

  func channel(to node: NodeID) -> ChannelSecurity {
    peers.first { $0.node == node }?.channel ?? ChannelSecurity()
  }

  func address(of node: NodeID) -> String { peers.first { $0.node == node }?.address ?? "" }
  func lacksDatagrams(_ node: NodeID) -> Bool {
    peers.contains { $0.node == node && $0.lacksDatagrams }
  }
  func nodes(connectedSince time: Instant) -> [NodeID] {
    peers.compactMap { $0.helloAt >= time ? $0.node : nil }
  }
  /// Returns the connection to `node` if its link is ready, otherwise `nil`.
  func connection(to node: NodeID) -> ConnectionID? {
    peers.first { $0.node == node && $0.link.isReady }?.connection
  }

  /// The established connections to peers that support rollback detection. Only these peers
  /// understand POSITION frames, which report the durable log length.
  var positionReportConnections: [ConnectionID] {
    peers.compactMap { $0.comparesStarts && $0.link.isReady ? $0.connection : nil }
  }

  /// The peers that have no ready link.
  var unreachable: [NodeID] { peers.filter { !$0.link.isReady }.map(\.node) }

  func unreachable(for time: TimeAmount, now: Instant) -> [NodeID] {
    peers.filter { !$0.link.isReady && now - $0.since >= time }.map(\.node)
  }

  /// Reports the state of each link. `wiped` lists the peers that were rejected because their data
  /// directory changed.
  func reports(now: Instant, wiped: [NodeID]) -> [NodeReport.Peer] {
    peers.map {
      NodeReport.Peer(
        node: $0.node,
        link: $0.link.isReady ? .connected : wiped.contains($0.node) ? .refused : .lost,
        sinceMilliseconds: (now - $0.since).milliseconds)
    }
  }

  /// Describes the first violated link invariant, or `nil` if all hold.
  func brokenInvariant(now: Instant, isAfterTick: Bool) -> String? {
    for at in peers.indices {
      if let broken = peers[at].link.brokenInvariant(now: now, isAfterTick: isAfterTick) {
        return "outbound link to \(peers[at].node): \(broken)"
      }
    }
    return nil
  }

  /// Describes a peer or a connection that has two links. See `HostInvariants`.
  var brokenAccounting: String? {
    let connections = peers.compactMap(\.connection)
    if Set(nodes).count == peers.count, Set(connections).count == connections.count { return nil }
    return "the links to \(nodes) with the connections \(connections) are not distinct"
  }

  // MARK: Events

  /// Replaces the set of peers: dials new peers and closes the links to removed ones. A changed
  /// address is used the next time that the link dials. Returns the removed peers.
  mutating func set(
    _ others: [(node: NodeID, address: String)], hello: Hello, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> [NodeID] {
    var gone: [NodeID] = []
    for at in peers.indices.reversed()
    where !others.contains(where: { $0.node == peers[at].node }) {
      let action = peers[at].link.hangUp(now: now)
      _ = execute(action, at, hello: hello, now: now, &outputs)
      gone.append(peers.remove(at: at).node)
    }
    for other in others {
      if let at = peers.firstIndex(where: { $0.node == other.node }) {
        peers[at].address = other.address
        continue
      }
      var link = Link(dialing: .dialsAsNode, settings: .toNode, random: random.fork())
      let action = link.dial(now: now)
      peers.append(
        Peer(
          node: other.node, address: other.address, link: link, since: now,
          advertised: MemberRecord(node: other.node, directoryID: 0, address: "")))
      _ = execute(action, peers.count - 1, hello: hello, now: now, &outputs)
    }
    return gone
  }

  /// Called when a peer has dialed this node. The peer is evidently up, so this node dials back
  /// without waiting for the back-off, subject to rate limits.
  ///
  /// The address in the peer's HELLO is recorded, because the peer may have moved. The cluster map
  /// then has the old address, so this node could not have contacted the peer first.
  mutating func appeared(
    _ other: Hello, hello: Hello, now: Instant, _ outputs: inout NodeOutputs
  ) {
    guard let at = peers.firstIndex(where: { $0.node == other.node }) else { return }
    peers[at].record(other, now: now)
    appeared(other.node, hello: hello, now: now, &outputs)
  }

  /// Called when there is evidence that `node` is up. Dials it without waiting for the back-off,
  /// subject to rate limits.
  mutating func appeared(
    _ node: NodeID, hello: Hello, now: Instant, _ outputs: inout NodeOutputs
  ) {
    guard let at = peers.firstIndex(where: { $0.node == node }),
      peers[at].redialedAt.map({ now - $0 >= Self.redialInterval }) ?? true,
      peers[at].refusedAt.map({ now - $0 >= Self.refusalPause }) ?? true
    else { return }
    peers[at].redialedAt = now
    let action = peers[at].link.otherSideAppeared(now: now)
    _ = execute(action, at, hello: hello, now: now, &outputs)
  }

  /// Closes the link to `node` and opens a new one, so that both sides exchange HELLO again. Does
  /// nothing if the link is not ready.
  mutating func dialAgain(
    _ node: NodeID, hello: Hello, now: Instant, _ outputs: inout NodeOutputs
  ) -> Change {
    guard let at = peers.firstIndex(where: { $0.node == node }), peers[at].link.isReady else {
      return .none
    }
    let action = peers[at].link.hangUp(now: now)
    let change = execute(action, at, hello: hello, now: now, &outputs)
    let dial = peers[at].link.dial(now: now)
    _ = execute(dial, at, hello: hello, now: now, &outputs)
    return change
  }

  mutating func opened(
    _ connection: ConnectionID, hello: Hello, now: Instant, _ outputs: inout NodeOutputs
  ) {
    guard let at = find(connection) else { return }
    let action = peers[at].link.opened(now: now)
    _ = execute(action, at, hello: hello, now: now, &outputs)
  }

  mutating func secured(_ connection: ConnectionID, _ channel: ChannelSecurity) {
    if let at = find(connection) { peers[at].channel = channel }
  }

  mutating func exclude(_ pause: LocalPause) {
    for at in peers.indices { peers[at].link.exclude(pause) }
  }

  /// Records that part of a frame was transferred on `connection`, which shows that the peer is
  /// alive. Returns false if `connection` is not an outbound connection to a peer.
  mutating func progressed(_ connection: ConnectionID, now: Instant) -> Bool {
    guard let at = find(connection) else { return false }
    peers[at].link.progressed(now: now)
    return true
  }

  mutating func receive(
    _ frame: Frame, on connection: ConnectionID, hello: Hello, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Change {
    guard let at = find(connection) else { return .none }
    let action = peers[at].link.receive(frame.type, frame.payload, now: now)
    if frame.type == .pong { queues.receivePong(frame.stream, on: connection, now: now) }
    if case .sendPong = action {
      outputs.sendPong(to: frame, on: connection)
      return .none
    }
    return execute(action, at, hello: hello, now: now, &outputs)
  }

  mutating func unreadable(
    _ connection: ConnectionID, _ error: WireError, hello: Hello, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Change {
    guard let at = find(connection) else { return .none }
    let action = peers[at].link.protocolViolation(error, now: now)
    return execute(action, at, hello: hello, now: now, &outputs)
  }

  mutating func closed(
    _ connection: ConnectionID, isRefused: Bool, hello: Hello, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Change {
    guard let at = find(connection) else { return .none }
    let action = peers[at].link.closed(isRefused: isRefused, now: now)
    return execute(action, at, hello: hello, now: now, &outputs)
  }

  /// Accepts a peer's HELLO, or rejects it if there is a `problem`.
  mutating func decide(
    _ node: NodeID, _ hello: Hello, _ problem: Goaway?, own: Hello, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Change {
    guard let at = peers.firstIndex(where: { $0.node == node }) else { return .none }
    if let problem {
      let action = peers[at].link.refuse(problem, now: now)
      return execute(action, at, hello: own, now: now, &outputs)
    }
    _ = peers[at].link.accept(isMonitored: true, now: now)
    guard let connection = peers[at].connection, peers[at].link.isReady else { return .none }
    peers[at].record(hello, now: now)
    peers[at].since = now
    let queue = SendQueue(handshake: peers[at].link.handshakeTime, now: now)
    queues.open(connection, queue)
    return .up(node, connection, hello.bootstrapState)
  }

  mutating func tick(hello: Hello, now: Instant, _ outputs: inout NodeOutputs) -> [Change] {
    var changes: [Change] = []
    if let node = queues.overflowed.flatMap({ node(at: $0) }) {
      changes.append(dialAgain(node, hello: hello, now: now, &outputs))
    }
    for at in peers.indices {
      if peers[at].sentFeatures != hello.features, peers[at].link.isReady,
        let connection = peers[at].connection
      {
        peers[at].sentFeatures = hello.features
        outputs.send(.features, number: UInt64(hello.features), on: connection)
      }
      guard let due = peers[at].link.nextDeadline, due <= now else { continue }
      let action = peers[at].link.tick(now: now)
      let change = execute(action, at, hello: hello, now: now, &outputs)
      if case .none = change { continue }
      changes.append(change)
    }
    return changes
  }

  private func find(_ connection: ConnectionID) -> Int? {
    peers.firstIndex { $0.connection == connection }
  }

  private mutating func execute(
    _ action: LinkAction, _ at: Int, hello: Hello, now: Instant, _ outputs: inout NodeOutputs
  ) -> Change {
    let connection = peers[at].connection
    switch action {
    case .none, .deliver, .sendPong: return .none
    case .open:
      open(at, &outputs)
      return .none
    case .sendPing where HostFault.helloInsteadOfPing.isPlanted: fallthrough
    case .sendHello:
      peers[at].sentFeatures = hello.features
      if let connection { outputs.send(hello, on: connection) }
      return .none
    case .validate(let hello): return .validate(peers[at].node, hello)
    case .sendPing:
      if let connection, let ping = queues.ping(on: connection, now: now) {
        outputs.frames.append(ping)
      }
      return .none
    case .sendGoaway(let goaway):
      if let connection { outputs.send(goaway, on: connection) }
      return .none
    case .drain:
      // Messages between nodes have no responses to wait for, so the link is drained immediately.
      let action = peers[at].link.drained(now: now)
      return execute(action, at, hello: hello, now: now, &outputs)
    case .end(let end):
      close(end.transport, at, &outputs)
      if end.wasReady {
        peers[at].since = now
        // Forget the data directory ID, because the peer may return with a different disk.
        peers[at].advertised.directoryID = 0
      }
      if case .goaway = end.cause { peers[at].refusedAt = now }
      if end.reopens { open(at, &outputs) }
      return .down(peers[at].node, end)
    }
  }

  private mutating func open(_ at: Int, _ outputs: inout NodeOutputs) {
    let connection = ConnectionID(nextConnection)
    if let old = peers[at].connection {
      requireInvariant(false, "opening \(connection) to \(peers[at].node), which has \(old)")
    }
    nextConnection += 1
    peers[at].connection = connection
    peers[at].channel = ChannelSecurity()
    outputs.connections.append(.open(connection, address: peers[at].address))
  }

  private mutating func close(
    _ transport: LinkEnd.Transport, _ at: Int, _ outputs: inout NodeOutputs
  ) {
    guard let connection = peers[at].connection else { return }
    queues.close(connection)
    switch transport {
    case .gone: break
    case .close: outputs.connections.append(.close(connection))
    case .closeAfter(let goaway): outputs.close(connection, saying: goaway)
    }
    peers[at].connection = nil
  }
}
