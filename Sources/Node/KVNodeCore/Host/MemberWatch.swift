internal import KVBase
internal import KVGossip
internal import KVWire

/// Connects the gossip failure detector (`GossipCore`) to the node's transports: UDP datagrams and
/// the links to other nodes.
struct MemberWatch: Sendable {
  private var core: GossipCore
  private var asked = GossipOutputs()
  /// Nodes for which the warning about lost datagrams has already been logged.
  private var losing: [NodeID] = []

  init(_ configuration: NodeConfiguration, random: SeededRandom) {
    core = GossipCore(
      node: configuration.node, incarnation: configuration.incarnation,
      address: configuration.address, software: configuration.software,
      announcement: configuration.announcement, random: random)
  }

  /// Returns the failure detector's view of `node`.
  func report(of node: NodeID, now: Instant) -> MemberReport {
    var report = MemberReport()
    guard let status = core.status(of: node) else { return report }
    report.liveness = status.liveness
    report.sinceMilliseconds = (now - status.since).milliseconds
    report.load = status.load
    report.clockAheadMilliseconds = status.clockAheadMilliseconds
    report.roundTripMicroseconds = UInt32(clamping: status.roundTrip.microseconds)
    report.losesDatagrams = status.losesDatagrams
    return report
  }

  func isSuspected(_ node: NodeID) -> Bool {
    core.status(of: node).map { $0.liveness != .up && $0.liveness != .unknown } ?? false
  }

  /// Replaces each node's address with the one it advertises through gossip, which may be newer
  /// than the cluster map.
  func addressed(
    _ others: [(node: NodeID, address: String)]
  ) -> [(node: NodeID, address: String)] {
    others.map { ($0.node, core.address(of: $0.node) ?? $0.address) }
  }

  mutating func set(_ membership: Membership, now: Instant) {
    core.set(clusterID: membership.gossipID, membership.gossipMembers, now: now)
  }

  mutating func announced(_ number: UInt64) { core.persisted(announcement: number) }

  mutating func tick(
    load: UInt16, now: Now, _ peers: borrowing PeerDirectory, _ outputs: inout NodeOutputs
  ) -> GossipNews {
    core.tick(now: now, load: load, into: &asked)
    return carryOut(peers, &outputs)
  }

  mutating func receive(
    _ payload: Bytes, by transport: GossipOutputs.Transport, now: Now,
    _ peers: borrowing PeerDirectory, _ outputs: inout NodeOutputs
  ) throws(WireError) -> GossipNews {
    try core.receive(payload, by: transport, now: now, into: &asked)
    return carryOut(peers, &outputs)
  }

  mutating func stop(_ peers: borrowing PeerDirectory, _ outputs: inout NodeOutputs) {
    core.stop(into: &asked)
    _ = carryOut(peers, &outputs)
  }

  private mutating func carryOut(
    _ peers: borrowing PeerDirectory, _ outputs: inout NodeOutputs
  ) -> GossipNews {
    for message in asked.messages {
      switch message.transport {
      case .datagram:
        outputs.datagrams.append(
          NodeOutputs.Datagram(
            to: message.to, address: message.address, payload: message.payload))
      case .link:
        guard let connection = peers.connection(to: message.to) else { continue }
        outputs.sendGossip(message.payload, on: connection)
      }
    }
    if let number = asked.announcement { outputs.announcement = number }
    for node in asked.losingDatagrams where !losing.contains(node) {
      losing.append(node)
      outputs.events.append(
        .note(
          .warning,
          "UDP datagrams to or from node \(node.rawValue) are lost; it responds only over TCP: "
            + "allow UDP on the same port (\(core.address(of: node) ?? "-"))"))
    }
    let news = GossipNews(
      appeared: asked.changes.filter { $0.liveness == .up }.map(\.node), moved: asked.moved)
    asked.removeAll()
    return news
  }
}

/// Changes found by the failure detector that affect the links to peers.
struct GossipNews: Sendable {
  /// Nodes whose state has changed to up.
  var appeared: [NodeID]
  /// Nodes whose address has changed.
  var moved: [NodeID]
}
