internal import KVBase

/// A replica's commit and applied indexes (Raft paper figure 2, "volatile state on all servers"),
/// and the freshness of its applied state.
///
/// An entry is dispatched to the state machine only once it is both committed and locally durable.
/// Otherwise the state could be ahead of the log after a crash.
///
/// Invariant: applied ≤ dispatched ≤ commit.
struct VolatileState: Sendable {
  private(set) var commitIndex: LogIndex
  /// Index of the last entry that was passed to the caller to be applied.
  private(set) var dispatchedIndex: LogIndex
  private(set) var appliedIndex: LogIndex
  /// Whether a snapshot is about to replace the state and the log. No entries are appended or
  /// dispatched meanwhile.
  private(set) var isInstalling = false
  /// Whether the state was discarded, and no snapshot has replaced it yet.
  private(set) var lacksState: Bool = false
  /// Whether the state is known to be wrong, and no snapshot has replaced it yet.
  private(set) var isQuarantined: Bool = false
  /// The commit index in the last heartbeat. It may be beyond the end of the local log.
  var leaderCommit: LogIndex = .zero
  private var freshness: Freshness
  private(set) var backlog = ApplyBacklog()
  /// The backpressure and health flags that this replica reports in its responses to the leader.
  private(set) var condition: FollowerCondition = []

  init(applied: LogIndex, stampOffset: UInt64, now: Instant) {
    freshness = Freshness(offset: stampOffset, now: now)
    commitIndex = applied
    dispatchedIndex = applied
    appliedIndex = applied
  }

  var hasUsableState: Bool { !lacksState && !isQuarantined }
  /// Whether the log cannot continue without a snapshot. That of a quarantined replica can.
  var needsSnapshot: Bool { lacksState && !isQuarantined }

  /// Sets `condition` to the given flags and those that describe the state.
  mutating func report(as flags: FollowerCondition) {
    condition = flags.subtracting([.needsSnapshot, .quarantined])
    if needsSnapshot { condition.insert(.needsSnapshot) }
    if isQuarantined { condition.insert(.quarantined) }
  }

  /// Returns true if the commit index advanced.
  mutating func advanceCommit(to index: LogIndex) -> Bool {
    guard index > commitIndex else { return false }
    commitIndex = index
    return true
  }

  /// Returns the highest index that is both committed and durable, and so may be applied.
  func applicableIndex(stable: LogIndex) -> LogIndex { min(commitIndex, stable) }

  /// Returns the next range of entries to dispatch for applying, or `nil` if there is none.
  func readyToApply(stable: LogIndex) -> (from: LogIndex, through: LogIndex)? {
    let through = applicableIndex(stable: stable)
    guard dispatchedIndex < through, !isInstalling, hasUsableState else { return nil }
    return (dispatchedIndex.next, through)
  }

  mutating func markDispatched(through index: LogIndex) {
    precondition(
      index > dispatchedIndex && index <= commitIndex,
      "cannot pass entries through index \(index) to the state machine: the index must be above "
        + "the last one passed (\(dispatchedIndex)) and at most the commit index (\(commitIndex))")
    dispatchedIndex = index
  }

  /// Returns true if the applied index advanced.
  mutating func applied(through index: LogIndex) -> Bool {
    guard index > appliedIndex else { return false }
    precondition(
      index <= dispatchedIndex,
      "applied index \(index) exceeds the last index passed to the state machine "
        + "(\(dispatchedIndex))")
    appliedIndex = index
    backlog.applied(through: index)
    return true
  }

  // MARK: Apply backlog

  /// Adds the entries of an append request to the backlog of unapplied entries. The entries must
  /// already be in the log; duplicates are not counted twice. Follower only.
  mutating func received(_ entries: [LogEntry], logEnd: LogIndex) {
    // A full backlog would refuse entries until the rebuild, and the group may need them stored.
    guard !isQuarantined else { return }
    backlog.received(entries, logEnd: logEnd)
    // A late duplicate may hold only applied entries. No later apply is certain to remove them.
    backlog.applied(through: appliedIndex)
  }

  /// Size in bytes of the entries received from a leader that are committed but not yet applied.
  var committedBacklogBytes: Int { backlog.bytes(through: commitIndex) }

  // MARK: Snapshots

  mutating func beginInstall() { isInstalling = true }
  mutating func abandonInstall() { isInstalling = false }

  mutating func discardState() {
    lacksState = true
    report(as: condition)
    backlog = ApplyBacklog()
  }

  mutating func quarantine() {
    isQuarantined = true
    report(as: condition)
    backlog = ApplyBacklog()
  }

  mutating func installed(through index: LogIndex) {
    lacksState = false
    isQuarantined = false
    report(as: condition)
    isInstalling = false
    commitIndex = max(commitIndex, index)
    dispatchedIndex = index
    appliedIndex = index
    backlog = ApplyBacklog()
  }

  // MARK: Freshness

  /// Returns a local timestamp for the next heartbeat response. The leader later echoes it, which
  /// tells this replica how fresh its state is.
  func stamp(at now: Instant) -> FollowerStamp { freshness.stamp(at: now) }

  /// Records that the group's commit index was at most `commit` when this replica created the
  /// timestamp `stamp`.
  mutating func noteLeaderCommit(_ commit: LogIndex, asOf stamp: FollowerStamp, now: Instant) {
    freshness.note(leaderCommit: commit, asOf: stamp, applied: appliedIndex, now: now)
  }

  /// Records that a majority confirmed a heartbeat round that started at `time`. This proves that
  /// the group's commit index at `time` was no higher than this leader's.
  mutating func noteConfirmedRound(startedAt time: Instant) {
    freshness.note(commit: commitIndex, at: time, applied: appliedIndex)
  }

  /// The latest time at which the applied state is known to have been up to date: it includes every
  /// entry committed by then. `nil` if unknown.
  var asOf: Instant? { isQuarantined ? nil : freshness.asOf(applied: appliedIndex) }

  /// Describes the first violated invariant, or returns `nil` if all invariants hold.
  func brokenInvariant(base: LogIndex, stable: LogIndex, last: LogIndex) -> String? {
    if commitIndex > last { return "commit index \(commitIndex) exceeds last index \(last)" }
    if base > appliedIndex {
      return "unapplied entries were compacted: the log starts after index \(base), but the "
        + "applied index is \(appliedIndex)"
    }
    if appliedIndex > dispatchedIndex {
      return "applied index \(appliedIndex) exceeds the last index passed to the state machine "
        + "(\(dispatchedIndex))"
    }
    if dispatchedIndex > commitIndex {
      return "uncommitted entry \(dispatchedIndex) was passed to the state machine; the commit "
        + "index is \(commitIndex)"
    }
    if dispatchedIndex > stable && !isInstalling {
      return "entry \(dispatchedIndex) was passed to the state machine before it was durable; the "
        + "last durable index is \(stable)"
    }
    return nil
  }
}
