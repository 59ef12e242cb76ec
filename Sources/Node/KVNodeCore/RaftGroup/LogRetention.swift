internal import KVBase
internal import KVRaft

/// Decides how much of a group's log may be compacted. An entry may be discarded once the flushed
/// state includes it, unless it is retained for lagging followers or is needed after a snapshot in
/// flight.
enum LogRetention {
  /// Returns the highest index through which the log may be compacted.
  static func lastUnneeded(
    _ flushed: FlushedGroup, applied: LogIndex, forTransfers needed: LogIndex?,
    _ raft: borrowing RaftCore, _ context: borrowing ShardContext, now: Instant
  ) -> LogIndex {
    var through = min(flushed.index, applied)
    #if PlantedFaults
      if raft.plantedFault == .compactedPastFlush { through = applied }
    #endif
    if let first = flushed.firstForFollowers {
      through = min(through, lastUnneededByFollowers(before: first, raft, context, now: now))
    }
    if let needed, let first = flushed.firstForTransfers {
      through = min(through, max(needed, first.previous))
    }
    // A restart reads the replica's ID from the log, so the configuration at the new base must
    // include this replica.
    return raft.isMember(at: through) ? through : raft.baseIndex
  }

  /// Returns whether the group holds entries older than its retention window and has no leader to
  /// commit or replace them. Such entries must be rewritten at the end of the node's shared log.
  /// Otherwise everything that other replicas write meanwhile would stay on disk.
  static func isStranded(
    _ flushed: FlushedGroup, _ raft: borrowing RaftCore, _ context: borrowing ShardContext,
    now: Instant
  ) -> Bool {
    raft.baseIndex.next < flushed.firstForFollowers ?? raft.lastIndex.next
      && raft.timeWithoutQuorum(now: now) >= context.electionTimeout
  }

  /// Returns the highest index through which no follower needs the log. `first` is the first entry
  /// of the group's retention window.
  ///
  /// The leader knows which entries its live followers lack. Any other voter does not, so it keeps
  /// the whole window. Otherwise a lagging follower would need a snapshot after a change of leader.
  private static func lastUnneededByFollowers(
    before first: LogIndex, _ raft: borrowing RaftCore, _ context: borrowing ShardContext,
    now: Instant
  ) -> LogIndex {
    guard raft.role == .leader else {
      return raft.role == .learner ? raft.lastIndex : first.previous
    }
    var last = raft.lastIndex
    for follower in raft.progress {
      guard let heard = follower.lastContact, now - heard < context.electionTimeout * 2 else {
        continue
      }
      last = min(last, max(follower.match, first.previous))
    }
    return last
  }
}
