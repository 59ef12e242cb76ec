internal import KVBase
internal import KVRaft

/// How much of a group's log may be forgotten: what is in the durable state, and neither in the
/// group's share for followers that lack it, nor needed after a snapshot on its way.
enum LogRetention {
  /// The entry up to which nobody needs the log.
  static func lastUnneeded(
    _ flushed: FlushedGroup, applied: LogIndex, forTransfers needed: LogIndex?,
    _ raft: borrowing RaftCore, _ context: borrowing ShardContext, now: Instant
  ) -> LogIndex {
    var through = min(flushed.index, applied)
    #if PlantedFaults
      if raft.plantedFault == .compactedPastFlush { through = applied }
    #endif
    if let first = flushed.firstForFollowers {
      through = min(through, lastForNoFollower(before: first, raft, context, now: now))
    }
    if let needed, let first = flushed.firstForTransfers {
      through = min(through, max(needed, first.previous))
    }
    // A restart reads the replica's id from the log, so the new base must name it.
    return raft.isMember(at: through) ? through : raft.baseIndex
  }

  /// Whether the group keeps entries from before its share, and has no leader to commit or replace
  /// them. Without a rewrite, all that other replicas write meanwhile would stay on the disk.
  static func isStranded(
    _ flushed: FlushedGroup, _ raft: borrowing RaftCore, _ context: borrowing ShardContext,
    now: Instant
  ) -> Bool {
    raft.baseIndex.next < flushed.firstForFollowers ?? raft.lastIndex.next
      && raft.timeWithoutQuorum(now: now) >= context.electionTimeout
  }

  /// The entry up to which no follower needs the log, `first` being the first of the group's share.
  /// The leader knows what those that live lack. Who may lead next does not, and keeps all of the
  /// share: else a change of leadership costs a follower that is behind a snapshot.
  private static func lastForNoFollower(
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
