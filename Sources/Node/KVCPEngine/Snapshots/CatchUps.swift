internal import KVBase
internal import KVRaft

/// Tracks followers that have installed a snapshot and still need the entries after it.
///
/// A group normally retains only a limited window of its log for lagging followers. Under load, the
/// entries written during a snapshot transfer may exceed that window. The leader keeps them anyway,
/// within the separate limit `FlushedGroup.firstForTransfers`, until the follower has caught up
/// into the window or has stalled. A former leader keeps them for that time too, so that its
/// followers can continue from the log if it is re-elected by then.
struct CatchUps: Sendable {
  private struct CatchUp: Sendable {
    let follower: ReplicaID
    var match: LogIndex
    var advancedAt: Instant
  }

  private var open: [CatchUp] = []

  mutating func installed(_ follower: ReplicaID, through index: LogIndex, now: Instant) {
    open.removeAll { $0.follower == follower }
    open.append(CatchUp(follower: follower, match: index, advancedAt: now))
  }

  /// Continues the catch-ups that have followed a former leader's snapshot through `index`.
  mutating func adopt(after index: LogIndex, _ raft: borrowing RaftCore, now: Instant) {
    for peer in raft.progress
    where peer.match >= index && !open.contains(where: { $0.follower == peer.replica }) {
      installed(peer.replica, through: peer.match, now: now)
    }
  }

  /// Returns the lowest match index of the followers that are catching up after a snapshot, or
  /// `nil` if there are none. The entries after that index are still needed. `share` is the oldest
  /// entry that is normally retained for lagging followers.
  mutating func lowestIndex(
    _ raft: borrowing RaftCore, share: LogIndex?, now: Instant
  ) -> LogIndex? {
    let isLeader = raft.role == .leader
    var lowest: LogIndex?
    for at in open.indices.reversed() {
      let peer = raft.progress.first { $0.replica == open[at].follower }
      guard peer != nil || !isLeader else {
        open.remove(at: at)
        continue
      }
      if let peer, peer.match > open[at].match {
        open[at].match = peer.match
        open[at].advancedAt = now
      }
      let isWithinShare = share.map { open[at].match >= $0.previous } ?? false
      guard !isWithinShare, now - open[at].advancedAt < CPLimits.catchUpStall else {
        open.remove(at: at)
        continue
      }
      lowest = min(lowest ?? open[at].match, open[at].match)
    }
    return lowest
  }
}
