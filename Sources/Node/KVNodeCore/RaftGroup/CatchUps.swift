internal import KVBase
internal import KVRaft

/// Tracks followers that have installed a snapshot and still need the entries after it.
///
/// Under load, those entries may exceed the part of the log that the group normally retains for
/// followers. They are kept, as they were during the snapshot transfer, until the follower is
/// within the normal retention window. A former leader keeps them for `stallLimit`, so that if it
/// is re-elected by then, its followers can continue from the log.
struct CatchUps: Sendable {
  /// Entries are no longer retained for a follower that makes no progress for this long.
  private static let stallLimit = TimeAmount.seconds(10)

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

  /// Returns the lowest match index of the followers that are catching up, or `nil` if there are
  /// none. The entries after that index must be kept. `share` is the first entry of the group's
  /// normal retention window.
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
      guard !isWithinShare, now - open[at].advancedAt < Self.stallLimit else {
        open.remove(at: at)
        continue
      }
      lowest = min(lowest ?? open[at].match, open[at].match)
    }
    return lowest
  }
}
