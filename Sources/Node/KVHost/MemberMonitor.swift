internal import KVBase
internal import KVGossip
internal import KVNodeContract
internal import KVWire

/// Connects the gossip failure detector (`GossipCore`) to the node's transports: UDP datagrams and
/// the links to other nodes.
///
/// A node with certificates has no UDP port, because datagrams are not authenticated. Datagrams to
/// or from such a node are sent over the link instead, and are dropped while it is not ready.
struct MemberMonitor: Sendable {
  /// A pause of this length can make links time out. They get `reconnectTime` to recover.
  private static let longPause = TimeAmount.seconds(2)
  private static let reconnectTime = TimeAmount.seconds(1)

  private var core: GossipCore
  private var gossipOutputs = GossipOutputs()
  private var livenessLog = LivenessLog()
  /// Nodes for which the warning about lost datagrams has already been logged.
  private var warnedNodes: [NodeID] = []
  private let hasDatagrams: Bool
  private var seeds: SeedAddresses
  private var lastTick: Instant?
  private var reconnectingUntil = Instant.zero

  init(_ configuration: NodeConfiguration, random: SeededRandom) {
    hasDatagrams = configuration.security.mode == .off
    seeds = hasDatagrams ? SeedAddresses() : SeedAddresses(configuration)
    var settings = GossipSettings()
    settings.longestTickGap = PauseDetector(configuration.raft).longestGap
    core = GossipCore(
      node: configuration.node, directoryID: configuration.directoryID,
      address: configuration.address, software: configuration.software,
      incarnation: configuration.incarnation, settings: settings, random: random)
  }

  /// Returns the failure detector's view of `node`.
  func report(of node: NodeID, now: Instant, _ peers: borrowing PeerDirectory) -> MemberReport {
    var report = MemberReport()
    guard let status = core.status(of: node) else { return report }
    report.liveness = status.liveness
    report.sinceMilliseconds = (now - status.since).milliseconds
    report.load = status.load
    report.clockAheadMilliseconds = status.clockAheadMilliseconds
    let measured: TimeAmount? = peers.connection(to: node).flatMap(peers.queues.roundTrip)
    report.roundTripMicroseconds = UInt32(clamping: (measured ?? status.roundTrip).microseconds)
    report.losesDatagrams = status.losesDatagrams && usesDatagrams(node, peers)
    return report
  }

  /// Returns the event loop utilizations of those `nodes` that are up.
  func loads(of nodes: [NodeID]) -> [UInt16] {
    nodes.compactMap { core.status(of: $0) }.filter { $0.liveness == .up }.map(\.load)
  }

  /// Whether all peers that are up have reported that they are idle. It allocates nothing.
  func areIdle(_ peers: borrowing PeerDirectory) -> Bool {
    peers.allSatisfy { core.status(of: $0).map { $0.isIdle || $0.liveness != .up } ?? true }
  }

  private func usesDatagrams(_ node: NodeID, _ peers: borrowing PeerDirectory) -> Bool {
    hasDatagrams && !peers.lacksDatagrams(node)
  }

  func isSuspected(_ node: NodeID) -> Bool {
    core.status(of: node).map { $0.liveness != .up && $0.liveness != .unknown } ?? false
  }

  /// Replaces each node's address with the failure detector's address for it, if there is one.
  /// Gossip may know a newer address than the cluster map.
  func addressed(
    _ others: [(node: NodeID, address: String)]
  ) -> [(node: NodeID, address: String)] {
    others.map { ($0.node, seeds.address(of: $0.node) ?? core.address(of: $0.node) ?? $0.address) }
  }

  mutating func set(_ membership: Membership, now: Instant) {
    core.set(clusterID: membership.gossipID, membership.gossipMembers, now: now)
  }

  mutating func set(roundTrip: TimeAmount) { core.set(roundTrip: roundTrip) }

  mutating func gossipNumberSaved(_ number: UInt64) { core.persisted(incarnation: number) }

  /// Called when part of a large transfer to or from `node` has arrived. Probes that use the same
  /// links wait behind that transfer, so their timeout would not indicate a failure.
  mutating func transferProgressed(with node: NodeID, _ peers: borrowing PeerDirectory) {
    if !usesDatagrams(node, peers) { core.cancelProbes(of: node) }
  }

  /// Ends the probes that may have been lost on a link that was reconnecting.
  private mutating func cancelLostProbes(now: Instant, _ peers: borrowing PeerDirectory) {
    let previous = lastTick ?? now
    lastTick = now
    if now - previous >= Self.longPause { reconnectingUntil = now + Self.reconnectTime }
    let nodes = now < reconnectingUntil ? peers.nodes : peers.nodes(connectedSince: previous)
    for node in nodes where !usesDatagrams(node, peers) { core.cancelProbes(of: node) }
  }

  mutating func tick(
    load: UInt16, isIdle: Bool, now: Now, _ peers: borrowing PeerDirectory,
    _ outputs: inout NodeOutputs
  ) -> GossipChanges {
    cancelLostProbes(now: now.instant, peers)
    core.tick(now: now, load: load, isIdle: isIdle, into: &gossipOutputs)
    gossipOutputs.moved += seeds.tick(core, now: now.instant)
    livenessLog.tick(now: now.instant, &outputs.events)
    logChanges(now: now.instant, &outputs)
    return drainOutputs(peers, &outputs)
  }

  mutating func receive(
    _ payload: Bytes, by transport: GossipOutputs.Transport, now: Now,
    _ peers: borrowing PeerDirectory, _ outputs: inout NodeOutputs
  ) throws(WireError) -> GossipChanges {
    try core.receive(payload, by: transport, now: now, into: &gossipOutputs)
    logChanges(now: now.instant, &outputs)
    return drainOutputs(peers, &outputs)
  }

  private mutating func logChanges(now: Instant, _ outputs: inout NodeOutputs) {
    for change in gossipOutputs.changes {
      livenessLog.changed(change.node, to: change.liveness, now: now, &outputs.events)
    }
  }

  mutating func stop(_ peers: borrowing PeerDirectory, _ outputs: inout NodeOutputs) {
    core.stop(into: &gossipOutputs)
    _ = drainOutputs(peers, &outputs)
  }

  private mutating func drainOutputs(
    _ peers: borrowing PeerDirectory, _ outputs: inout NodeOutputs
  ) -> GossipChanges {
    for message in gossipOutputs.messages {
      switch message.transport {
      case .datagram where usesDatagrams(message.to, peers):
        outputs.datagrams.append(
          NodeOutputs.Datagram(
            to: message.to, address: message.address, payload: message.payload))
      case .datagram where message.address != core.address(of: message.to):
        // This is the copy for the seed address. The link carries only the original.
        continue
      case .datagram, .link:
        guard let connection = peers.connection(to: message.to) else { continue }
        outputs.sendGossip(message.payload, on: connection)
      }
    }
    if let number = gossipOutputs.incarnation { outputs.incarnation = number }
    for node in gossipOutputs.losingDatagrams where !warnedNodes.contains(node) {
      guard usesDatagrams(node, peers) else { continue }
      warnedNodes.append(node)
      outputs.events.append(
        .note(
          .warning,
          "UDP datagrams to or from node \(node.rawValue) are lost, so the node responds only over "
            + "TCP: allow UDP traffic to and from the address \(core.address(of: node) ?? "-")"))
    }
    let appeared = gossipOutputs.changes.filter { $0.liveness == .up }.map(\.node)
    let news = GossipChanges(
      appeared: appeared, moved: gossipOutputs.moved + seeds.remove(appeared))
    gossipOutputs.removeAll()
    return news
  }
}

/// Changes found by the failure detector that affect the links to peers.
struct GossipChanges: Sendable {
  /// Nodes whose state has changed to up.
  var appeared: [NodeID]
  /// Nodes whose address has changed.
  var moved: [NodeID]
}
