internal import KVBase

/// Flags that a follower reports in its responses to appends and heartbeats, so that the leader
/// does not give it work that it cannot do now. They implement flow control and do not indicate a
/// failure.
///
/// A follower acknowledges entries once they are durable, whether or not it can apply them. Without
/// flow control, a follower with a slow state store would accumulate entries in memory and in its
/// log without bound. So once its committed but unapplied entries exceed a limit, the follower
/// handles each append as if it were empty and reports `refusesEntries`. The leader then discards
/// its in-flight state for the follower and sends only heartbeats. When the flag clears, the leader
/// resumes from the last acknowledged entry. While no majority accepts entries, the leader rejects
/// proposals without appending them.
///
/// Only committed entries count toward the limit. A new leader commits nothing until an entry of
/// its own term is replicated (Raft paper §5.4.2), so a follower that refused that entry because of
/// its uncommitted backlog would deadlock.
@usableFromInline package struct FollowerCondition: OptionSet, Hashable, Sendable {
  @usableFromInline package let rawValue: UInt8

  @inlinable package init(rawValue: UInt8) { self.rawValue = rawValue }

  /// The follower's apply backlog is full, or it has no disk space for the next entry.
  @inlinable package static var refusesEntries: Self { Self(rawValue: 1) }
  /// The follower's disk is stalled or full, or its state store cannot keep up. It should not lead.
  @inlinable package static var unhealthy: Self { Self(rawValue: 2) }
  /// The follower has discarded its state, so no entry can help it.
  @inlinable package static var needsSnapshot: Self { Self(rawValue: 4) }
  /// The follower accepts entries, but needs a snapshot to apply them. Needs cluster version 6.
  @inlinable package static var quarantined: Self { Self(rawValue: 8) }
  /// The follower's node is shutting down. Needs cluster version 6.
  @inlinable package static var stopping: Self { Self(rawValue: 16) }
  @inlinable package static var all: Self {
    [.refusesEntries, .unhealthy, .needsSnapshot, .quarantined, .stopping]
  }
}

/// Tracks the size of the entries received from a leader but not yet applied. Sizes are stored per
/// range of consecutive indexes (`Run`).
struct ApplyBacklog: Sendable {
  private struct Run: Sendable {
    var through: LogIndex
    var bytes: Int
  }

  private var runs = RingQueue<Run>(limit: RaftLimits.backlogRuns)
  private(set) var bytes = 0

  /// Adds the entries of one append request, which are already in the log. `logEnd` is the log's
  /// last index. Entries beyond `logEnd` were truncated after a conflict and are no longer counted.
  mutating func received(_ entries: [LogEntry], logEnd: LogIndex) {
    while let newest = runs.last, newest.through > logEnd {
      bytes -= newest.bytes
      _ = runs.popLast()
    }
    let counted = runs.last?.through ?? .zero
    guard let last = entries.last?.index, last > counted else { return }
    var sum = 0
    for position in entries.indices where entries[position].index > counted {
      sum += entries[position].encodedSize
    }
    bytes += sum
    // The queue fills if many appends are waiting to be applied. In that case merge the two oldest
    // index ranges, so that precision is lost at the committed end of the backlog.
    if runs.isFull, let oldest = runs.popFirst() { runs[0].bytes += oldest.bytes }
    runs.append(Run(through: last, bytes: sum))
  }

  mutating func applied(through index: LogIndex) {
    while let oldest = runs.first, oldest.through <= index {
      bytes -= oldest.bytes
      _ = runs.popFirst()
    }
  }

  /// Returns the size in bytes of the index ranges that end at or before `index`.
  func bytes(through index: LogIndex) -> Int {
    var sum = 0
    for position in 0..<runs.count where runs[position].through <= index {
      sum += runs[position].bytes
    }
    return sum
  }
}

extension RaftCore {
  /// Sets the backpressure and health flags that this replica reports to the leader from now on.
  package mutating func report(as condition: FollowerCondition) { volatile.report(as: condition) }

  /// Reports that a follower's state is gone. Until it has installed a snapshot, it neither
  /// appends, applies nor campaigns. It keeps its log and still votes, so every entry that it has
  /// acknowledged remains protected by the election restriction (Raft paper §5.4.1).
  package mutating func stateDiscarded() { volatile.discardState() }
  package var lacksState: Bool { volatile.lacksState }

  /// Reports that the state is wrong. Until the replica has installed a snapshot, it neither
  /// applies entries nor takes proposals or reads. It still stores entries and votes, so the group
  /// keeps its majority. It also campaigns, because no other voter may have all of its entries. A
  /// leader must step down after this call.
  package mutating func quarantine() { volatile.quarantine() }
  package var isQuarantined: Bool { volatile.isQuarantined }
  package var hasUsableState: Bool { volatile.hasUsableState }

  /// The number of entries that a leader has reported as committed, and that are not applied here.
  package var missingEntries: Int { max(0, volatile.leaderCommit - volatile.appliedIndex) }

  /// Approximate size in bytes of the entries received from a leader but not yet applied.
  package var backlogBytes: Int { volatile.backlog.bytes }
  /// The part of `backlogBytes` that is committed.
  package var committedBacklogBytes: Int { volatile.committedBacklogBytes }

  /// Whether a majority currently accepts entries. Always true on a replica that is not the leader.
  package var majorityAcceptsEntries: Bool { replication.majorityAcceptsEntries }
}
