package import KVBase

/// A peer that could take over leadership. A leader uses this ranking to pick a successor if no
/// transfer target is given.
///
/// Peers are ranked first by being nearly caught up, so that they can take over quickly, then by
/// reported health, then by log length. A peer that needs a snapshot is never a successor, because
/// it can neither win an election nor catch up in time. Neither is a quarantined one, or a
/// stopping one, which would hand the leadership back.
package struct Successor: Sendable {
  /// How the successor takes over.
  package enum Mode: Sendable {
    /// The successor campaigns with its current log. It wins only if it has all committed entries.
    case immediate
    /// The successor first receives the entries that it lacks, which is fast if the leader has them
    /// in memory.
    case afterCatchUp
  }

  fileprivate static var steadyTime: TimeAmount { .seconds(10) }

  package let replica: ReplicaID
  private let isCaughtUp: Bool
  private let isHealthy: Bool
  private let match: LogIndex

  /// Returns `nil` if the peer cannot take over. The peer counts as nearly caught up if its match
  /// index is at least `needed`.
  fileprivate init?(_ peer: borrowing Progress, needed: LogIndex) {
    guard peer.isIncomingVoter, peer.state != .snapshot,
      peer.condition.isDisjoint(with: [.quarantined, .stopping])
    else {
      return nil
    }
    replica = peer.replica
    match = peer.match
    isCaughtUp = peer.state == .replicate && match >= needed
    isHealthy = peer.condition.isEmpty
  }

  /// Whether the peer is nearly caught up and healthy, and so preferable to an unhealthy leader.
  package var isReady: Bool { isCaughtUp && isHealthy }

  fileprivate func isBetter(than other: Self) -> Bool {
    if isCaughtUp != other.isCaughtUp { return isCaughtUp }
    return isHealthy == other.isHealthy ? match > other.match : isHealthy
  }
}

extension RaftCore {
  /// Returns the best ready successor among the peers that have been healthy for a while. If load
  /// overwhelms all nodes in turn, a peer that is healthy at the moment would be no better leader.
  package func steadySuccessor(
    _ mode: Successor.Mode, now: Instant, where isReachable: (NodeID) -> Bool = { _ in true }
  ) -> Successor? {
    let best: Successor? = bestSuccessor(mode, now: now) { node in
      isReachable(node)
        && replication.peers.allSatisfy { peer in
          guard peer.replica.node == node, let time = peer.lastUnhealthy else { return true }
          return now - time >= Successor.steadyTime
        }
    }
    return best?.isReady == true ? best : nil
  }

  /// Returns the best successor among the peers that responded recently and satisfy `isReachable`.
  /// Leader only.
  package func bestSuccessor(
    _ mode: Successor.Mode, now: Instant, where isReachable: (NodeID) -> Bool = { _ in true }
  ) -> Successor? {
    let needed =
      switch mode {
      case .immediate: volatile.commitIndex
      case .afterCatchUp: persistent.log.tailFirst.previous
      }
    var best: Successor?
    for position in replication.peers.indices {
      guard replication.isInContact(peerAt: position, now: now),
        let candidate = Successor(replication.peers[position], needed: needed),
        isReachable(candidate.replica.node)
      else { continue }
      if best.map(candidate.isBetter) ?? true { best = candidate }
    }
    return best
  }
}
