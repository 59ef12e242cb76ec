package import KVBase
package import KVCommand
internal import KVRaft

/// The worker's view of the other nodes: which are reachable, and since when. The host keeps it up
/// to date.
package struct PeerTable: Sendable {
  package struct Peer: Sendable {
    package let node: NodeID
    /// The connection to send on; `nil` if the peer is unreachable.
    package var connection: ConnectionID?
    /// Whether connections to the peer's address are refused.
    var isRefusing = false
    /// The time at which the peer last became reachable or unreachable.
    var since: Instant
    /// When contact with the peer was last recorded. Even an idle node responds to a PING every
    /// `LinkLimits.peerPingInterval`.
    package var lastContact = Instant.zero
    /// When a large frame or part of a frame last arrived. Other messages may be queued behind it.
    package var lastBulkData: Instant = .zero
  }

  package private(set) var peers: [Peer] = []
  /// Nodes that the failure detector considers suspect, down or stopped. They are queried last, and
  /// leader balancing does not transfer leadership to them. Suspicion never changes how a quorum is
  /// counted.
  package var suspected: [NodeID] = []
  /// The nodes with a slow disk, CPU or network, or a broken link, which may include this one. They
  /// are queried last, and lead only if no other voter can.
  package var sick: [NodeID] = []
  /// The sick nodes at the ends of broken links. Even a slow node is a better leader.
  package var cutOff: [NodeID] = []
  /// The members in the cluster map, which record the replicas that were lost with a disk. Such a
  /// replica does not count toward a majority even if its node is reachable.
  package var members: [MemberRecord] = []
  package var network: NetworkTimes = NetworkTimes()

  package func connection(to node: NodeID) -> ConnectionID? {
    for peer in peers where peer.node == node { return peer.connection }
    return nil
  }

  /// Returns whether `node` has been reachable for at least `time`.
  package func isUp(_ node: NodeID, for time: TimeAmount, now: Instant) -> Bool {
    peers.contains { $0.node == node && $0.connection != nil && now - $0.since >= time }
  }

  /// The most recent time at which any currently reachable peer became reachable.
  package var lastUp: Instant {
    var last = Instant.zero
    for peer in peers where peer.connection != nil { last = max(last, peer.since) }
    return last
  }

  package mutating func set(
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

  package mutating func recordContact(_ node: NodeID, isBulk: Bool = false, now: Instant) {
    for at in peers.indices where peers[at].node == node {
      peers[at].lastContact = now
      if isBulk { peers[at].lastBulkData = now }
    }
  }

  package mutating func recordFrame(from node: NodeID, bytes: Int, now: Instant) {
    recordContact(node, isBulk: bytes >= RaftLimits.bulkBytes, now: now)
  }

  package mutating func recordContacts(of host: PeerTable) {
    for at in peers.indices {
      guard let known = host.peers.first(where: { $0.node == peers[at].node }) else { continue }
      peers[at].lastContact = max(peers[at].lastContact, known.lastContact)
      peers[at].lastBulkData = max(peers[at].lastBulkData, known.lastBulkData)
    }
  }

  /// Returns whether a majority of `voters` is reachable. A voter counts if it is on this node, or
  /// on a connected node whose last contact was after `time`. Lost replicas do not count.
  package func reachesMajority(of voters: [ReplicaID], own: NodeID, after time: Instant) -> Bool {
    let heard = members.live(of: voters).count { voter in
      voter.node == own
        || peers.contains { $0.node == voter.node && $0.connection != nil && $0.lastContact > time }
    }
    return heard > voters.count / 2
  }

  package mutating func remove(_ node: NodeID) { peers.removeAll { $0.node == node } }

  /// Describes the voters' reachability, for example
  /// `2 of 3 replicas reachable; n2: connection refused for 12 s`.
  package func describe(_ voters: [ReplicaID], own: NodeID, now: Instant) -> String {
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
        let problem = peer.isRefusing ? ": connection refused" : " unreachable"
        absent += "; \(peer.node)\(problem) for \(now - peer.since)"
      }
    }
    return "\(reachable) of \(voters.count) replicas reachable\(absent)"
  }
}
