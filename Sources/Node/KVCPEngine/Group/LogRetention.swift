internal import KVBase
internal import KVNodeContract
internal import KVRaft

/// Decides how much of a group's log may be compacted. An entry may be discarded once the flushed
/// state includes it, unless a follower may need it. A limited window of recent entries is retained
/// for lagging followers. The entries that follow a snapshot are retained for its receiver, within
/// a separate limit.
enum LogRetention {
  /// Compacts the entries that are no longer needed now that the state has been flushed. Snapshot
  /// transfers need the entries after `needed`.
  static func compact(
    _ flushed: FlushedGroup, keepingAfter needed: LogIndex?, on replica: inout RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let applied = replica.appliedIndex
    let now = turn.now.instant
    var through = min(flushed.index, applied)
    if CPEngineFault.compactedPastFlush.isPlanted { through = applied }
    // A replica on a full disk needs the space, and will not lead if another one can.
    let keepsLog = replica.isLeader || !flushed.isTrimming && !turn.status.disk.isFull
    if let first = flushed.firstForFollowers, keepsLog {
      let last = lastUnneededByFollowers(
        before: first, isTrimming: flushed.isTrimming, replica.raft, turn.status, now: now)
      through = min(through, last)
    }
    if let needed, let first = flushed.firstForTransfers {
      through = min(through, max(needed, first.previous))
    }
    // After a restart, a replica learns its own ID from the configurations in its log. So compact
    // only up to an index whose configuration includes this replica.
    if replica.raft.isMember(at: through), through > replica.raft.baseIndex {
      replica.raft.compacted(through: through)
      outputs.compactions.append((flushed.group, through))
    }
    if isStranded(flushed, replica.raft, turn.status, now: now) {
      outputs.rewrites.append(flushed.group)
    }
  }

  /// Returns whether the group holds old entries that it cannot compact, because it has no leader
  /// to commit or replace them. "Old" means older than the entries retained for lagging followers.
  ///
  /// Such entries must be rewritten at the end of the log that all groups on the node share.
  /// Otherwise they would keep everything that the other groups write meanwhile on disk.
  private static func isStranded(
    _ flushed: FlushedGroup, _ raft: RaftCore, _ status: NodeStatus, now: Instant
  ) -> Bool {
    raft.baseIndex.next < (flushed.firstForFollowers ?? raft.lastIndex.next)
      && raft.timeWithoutQuorum(now: now) >= status.electionTimeout
  }

  /// Returns the highest index that can be compacted without hurting a lagging follower. Entries
  /// before `first` are never retained for followers.
  ///
  /// The leader knows which entries its live followers lack. Other voters do not, so they keep
  /// everything from `first` on. Otherwise a lagging follower would need a snapshot after a change
  /// of leader.
  private static func lastUnneededByFollowers(
    before first: LogIndex, isTrimming: Bool, _ raft: borrowing RaftCore, _ status: NodeStatus,
    now: Instant
  ) -> LogIndex {
    guard raft.role == .leader else {
      return raft.role == .learner ? raft.lastIndex : first.previous
    }
    var last = raft.lastIndex
    for follower in raft.progress {
      guard let heard = follower.lastContact, now - heard < status.electionTimeout * 2 else {
        continue
      }
      // A voter that reports a full disk or an overload is better off with a snapshot, which lacks
      // the data whose deletion has caused the trimming.
      if isTrimming, !follower.isLearner, follower.state == .replicate, !follower.isReadyToLead,
        follower.match < raft.commitIndex
      {
        continue
      }
      last = min(last, max(follower.match, first.previous))
    }
    return last
  }
}
