internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// Distinguishes a failed peer from one that only this node has lost. A node that is being cut off
/// loses its peers one after another, and must not declare the first one failed.
///
/// A peer has failed if this node has lost it and a majority agrees. Another node agrees if its
/// `Vitals` list the peer as unreachable. A silent link takes seconds to end, so a node also agrees
/// if it has kept responding while gossip, which probes through other nodes too, found the peer
/// silent.
struct PeerFailures {
  /// The last contacts with nodes that went silent together differ by less than this, because an
  /// idle link has a PING in half the time.
  private static var silence: TimeAmount { .seconds(1) }

  let reports: [NodeReport.Peer]
  let contacts: PeerTable
  /// The nodes that each peer has recently reported as unreachable. Never iterated.
  let unreachable: [NodeID: [NodeID]]
  let map: ClusterMap

  private var margin: TimeAmount { Self.silence + contacts.network.roundTrip }

  /// Suspected peers count as absent, because a silent link outlasts the time limit of a command.
  func reachesMajority(now: Instant) -> Bool {
    let absent: [NodeReport.Peer] = reports.filter {
      $0.link != .connected || $0.isSuspected && now - lastContact(with: $0.node) >= margin
    }
    return map.hasMajority(without: absent.map(\.node))
  }

  func hasFailed(_ peer: NodeReport.Peer) -> Bool {
    if peer.member.liveness == .stopped { return true }
    guard peer.link != .connected || peer.isSuspected else { return false }
    let others: [NodeID] = reports.map(\.node).filter { $0 == peer.node || !agrees($0, on: peer) }
    return map.hasMajority(without: others)
  }

  private func agrees(_ witness: NodeID, on peer: NodeReport.Peer) -> Bool {
    let heard: Instant = lastContact(with: witness)
    // After an outage, the links and the gossip recover one peer at a time.
    guard contacts.isUp(witness, for: margin, now: heard) else { return false }
    return unreachable[witness]?.contains(peer.node) == true
      || peer.isSuspected && heard - lastContact(with: peer.node) >= margin
  }

  private func lastContact(with node: NodeID) -> Instant {
    contacts.peers.first { $0.node == node }?.lastContact ?? .zero
  }
}

extension NodeReport.Peer {
  fileprivate var isSuspected: Bool { member.liveness != .up && member.liveness != .unknown }
}
