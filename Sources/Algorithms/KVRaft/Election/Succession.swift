package import KVBase

/// A peer that could lead next, where a leader gives leadership up: one order for every reason to
/// do so.
///
/// The best is one that can take over promptly, since it follows and lacks little. Among those, one
/// that is fit to lead, by what it says of itself; then the one with the longest log. One that
/// needs a snapshot is none: it can't win an election, nor catch up in time.
package struct Successor: Sendable {
  /// How it is to take over.
  package enum Way: Sendable {
    /// It campaigns with the log that it has: it wins only where that holds all that is committed.
    case atOnce
    /// It gets what it lacks first, which is quick where the leader has that in memory.
    case onceCaughtUp
  }

  package let replica: ReplicaID
  private let isPrompt: Bool
  private let isFit: Bool
  private let match: LogIndex

  /// `needed`: what it must hold to be prompt.
  fileprivate init?(_ peer: borrowing Progress, needed: LogIndex) {
    guard peer.isIncomingVoter, peer.state != .snapshot else { return nil }
    replica = peer.replica
    match = peer.match
    isPrompt = peer.state == .replicate && match >= needed
    isFit = peer.condition.isEmpty
  }

  /// It would do better than a leader that can't do its work.
  package var isReady: Bool { isPrompt && isFit }

  fileprivate func isBetter(than other: Self) -> Bool {
    if isPrompt != other.isPrompt { return isPrompt }
    return isFit == other.isFit ? match > other.match : isFit
  }
}

extension RaftCore {
  /// As leader: the best of the peers that were heard from lately and that `isReachable` admits.
  package func bestSuccessor(
    _ way: Successor.Way, now: Instant, where isReachable: (NodeID) -> Bool = { _ in true }
  ) -> Successor? {
    let needed =
      switch way {
      case .atOnce: volatile.commitIndex
      case .onceCaughtUp: persistent.log.tailFirst.previous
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
