internal import KVBase
internal import KVCommand

/// What a shard knows of the other nodes: who can be sent to, and since when. Told by the host.
struct PeerTable: Sendable {
  struct Peer: Sendable {
    let node: NodeID
    /// The connection to send on; `nil`: it can't be reached.
    var connection: ConnectionID?
    /// Nobody listens at its address.
    var isRefusing = false
    /// Since when it is up or down.
    var since: Instant
    /// When a frame of it last came. An idle node answers a PING every `Limits.peerPingInterval`.
    var heardAt = Instant.zero
  }

  private(set) var peers: [Peer] = []
  /// Those that the failure detector finds suspect, down or stopped. They are asked last and are
  /// handed no leadership; no quorum is counted differently for it.
  var suspected: [NodeID] = []
  /// As the map has them: a node that is heard may have lost a replica with its disk.
  var members: [MemberRecord] = []

  func connection(to node: NodeID) -> ConnectionID? {
    for peer in peers where peer.node == node { return peer.connection }
    return nil
  }

  /// Whether a node can be sent to, and could for at least so long.
  func isUp(_ node: NodeID, for time: TimeAmount, now: Instant) -> Bool {
    peers.contains { $0.node == node && $0.connection != nil && now - $0.since >= time }
  }

  /// When the last one came up of those that are.
  var lastUp: Instant {
    var last = Instant.zero
    for peer in peers where peer.connection != nil { last = max(last, peer.since) }
    return last
  }

  var hasAnyUp: Bool { peers.contains { $0.connection != nil } }

  mutating func set(
    _ node: NodeID, _ connection: ConnectionID?, isRefusing: Bool, now: Instant
  ) {
    guard let at = peers.firstIndex(where: { $0.node == node }) else {
      peers.append(
        Peer(node: node, connection: connection, isRefusing: isRefusing, since: now))
      return
    }
    if (peers[at].connection == nil) != (connection == nil) { peers[at].since = now }
    peers[at].connection = connection
    peers[at].isRefusing = isRefusing
  }

  mutating func heard(_ node: NodeID, now: Instant) {
    for at in peers.indices where peers[at].node == node { peers[at].heardAt = now }
  }

  /// Whether a majority of these voters is on this node, or on nodes that can be sent to and were
  /// heard from after `time`.
  func hearsMajority(of voters: [ReplicaID], own: NodeID, after time: Instant) -> Bool {
    let heard = members.live(of: voters).count { voter in
      voter.node == own
        || peers.contains { $0.node == voter.node && $0.connection != nil && $0.heardAt > time }
    }
    return heard > voters.count / 2
  }

  mutating func remove(_ node: NodeID) { peers.removeAll { $0.node == node } }

  /// Such as `1 of 3 replicas reachable; n2 down for 12 s`.
  func describe(_ voters: [ReplicaID], own: NodeID, now: Instant) -> String {
    var reachable = 0
    var absent = ""
    for voter in voters {
      guard voter.node != own, let peer = peers.first(where: { $0.node == voter.node }) else {
        if voter.node == own { reachable += 1 }
        continue
      }
      if peer.connection != nil {
        reachable += 1
      } else {
        absent +=
          "; \(peer.node) \(peer.isRefusing ? "down" : "unreachable") for \(now - peer.since)"
      }
    }
    return "\(reachable) of \(voters.count) replicas reachable\(absent)"
  }
}
