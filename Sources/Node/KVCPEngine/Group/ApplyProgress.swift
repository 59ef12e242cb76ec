internal import KVBase
internal import KVRaft
internal import KVState

/// Tracks how far a replica's state machine has applied the log. The driver applies at most one
/// batch at a time. It may report the result in parts if some entries need records that are not in
/// memory.
///
/// A follower waits for the next tick before it applies new entries, because normally no client
/// waits for it. Larger batches are cheaper, and followers do two thirds of a node's apply work. If
/// a session read is waiting for an index, the follower applies without waiting for the tick.
struct ApplyProgress: Sendable {
  private(set) var index: LogIndex
  private(set) var term: Term
  /// Digest of all applied entries.
  private(set) var digest: UInt64
  private var isApplying = false
  /// Whether a follower may apply entries even if no read waits for them. It becomes false once all
  /// available entries have been dispatched, and true again on the next tick.
  private var mayApply = true
  /// The number of the pending log read whose entries will be applied.
  private var logRead: UInt64?
  /// The end of a range of committed entries that are no longer in memory. They are read back from
  /// the log store and applied in several steps.
  private var readThrough: LogIndex?

  init(_ status: GroupStatus) {
    index = status.appliedIndex
    term = status.appliedTerm
    digest = status.digest
  }

  mutating func ticked() { mayApply = true }

  /// Returns the next entries to apply, if a batch may start now. `isUrgent` means that a read is
  /// waiting for them.
  mutating func next(
    from raft: inout RaftCore, isUrgent: Bool, maxBytes: Int
  ) -> RaftCore.NextToApply {
    guard !isApplying, logRead == nil else { return .nothing }
    let isLeader = raft.role == .leader
    guard isLeader || mayApply || isUrgent else { return .nothing }
    if let through = readThrough {
      if index < through { return .readLog(from: index.next, through: through) }
      readThrough = nil
    }
    let next = raft.nextToApply(maxBytes: maxBytes)
    // Entries that did not fit in this batch do not wait for the next tick. With large entries, one
    // batch per tick could not keep up.
    mayApply = isLeader || raft.hasMoreToApply
    return next
  }

  /// Records that a batch was passed to the driver.
  mutating func batchStarted() { isApplying = true }

  /// Records that a log read was requested to fetch entries to apply.
  mutating func logReadStarted(_ read: UInt64) { logRead = read }

  /// Completes a log read. Returns false if its result is no longer wanted.
  mutating func finishLogRead(_ read: UInt64, through: LogIndex) -> Bool {
    guard logRead == read else { return false }
    logRead = nil
    readThrough = through
    return true
  }

  /// Records that the driver applied a batch or a part of one. Returns the first index applied, or
  /// `nil` if no batch was pending.
  mutating func applied(_ result: ApplyResult) -> LogIndex? {
    guard isApplying else { return nil }
    isApplying = !result.isComplete
    let first = index.next
    index = result.index
    term = result.term
    digest = result.digest
    return first
  }

  /// Resets the progress to that of an installed snapshot.
  mutating func replace(by status: GroupStatus) {
    index = status.appliedIndex
    term = status.appliedTerm
    digest = status.digest
    isApplying = false
    logRead = nil
    readThrough = nil
  }
}
