internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVState

/// Decides when a group's leader proposes to expire records and leases. The apply rules decide
/// which of them expire, so a wrong decision here can only delay expiry or waste an entry. See
/// docs/internals/time.md.
struct ExpiryDriver: Sendable {
  /// While deadlines exist, an idle leader proposes an entry at this interval. An election loses
  /// the time since the last entry.
  private static let tickInterval = TimeAmount.seconds(1)
  /// The longest pause between two batches while deadlines have passed.
  private static let longestPause = TimeAmount.milliseconds(100)
  /// The delay before a refused proposal is repeated.
  private static let retryInterval = TimeAmount.milliseconds(50)

  /// The elapsed time of an entry of this leader's term, and the instant when it was applied. The
  /// entry was stamped before that instant, so counting from there never overestimates.
  private var reference: (elapsed: UInt64, time: Instant)?
  /// See `ApplyResult.nextDeadline`.
  private var earliestExpiry: UInt64?
  private var inFlight: (index: LogIndex, since: Instant)?
  private var pausedUntil = Instant.zero
  /// When to propose the next `expireDue` entry.
  private(set) var nextDeadline = Instant.distantFuture

  /// A lower bound on the elapsed time of an entry that is proposed at `now`. It is `nil` unless
  /// this replica leads and has applied an entry of its term.
  func elapsed(at now: Instant) -> UInt64? {
    guard let reference else { return nil }
    let passed = now > reference.time ? (now - reference.time).milliseconds : 0
    // One entry cannot add more than this.
    return reference.elapsed + min(passed, UInt64(UInt32.max))
  }

  /// Whether a read that starts now can meet an overdue record or lease.
  func mayHaveOverdue(at now: Instant) -> Bool {
    guard reference != nil else { return true }
    return earliestExpiry.map { $0 <= elapsed(at: now) ?? .max } ?? false
  }

  /// Call this on the leader for results that end with an entry of its own term.
  mutating func applied(_ result: ApplyResult, in turn: inout CPTurn) {
    let now = turn.now.instant
    // Keep the highest estimate, so that a slow commit does not extend a time to live. A restore
    // replaces the elapsed time.
    if earliestExpiry == nil || turn.status.isRestoring
      || result.elapsedMilliseconds > elapsed(at: now) ?? 0
    {
      reference = (result.elapsedMilliseconds, now)
    }
    earliestExpiry = result.nextDeadline
    if let batch = inFlight, batch.index <= result.index {
      // Pausing for as long as the batch took leaves half of the time to the clients' entries.
      pausedUntil = now + min(now - batch.since, Self.longestPause)
      inFlight = nil
    }
    guard inFlight == nil, let earliestExpiry, let elapsed = elapsed(at: now) else {
      nextDeadline = .distantFuture
      return
    }
    var remaining = min(
      earliestExpiry - min(earliestExpiry, elapsed), Self.tickInterval.milliseconds)
    if CPEngineFault.overdueHiddenLocally.isPlanted { remaining = Self.tickInterval.milliseconds }
    nextDeadline = max(pausedUntil, now + .milliseconds(remaining))
  }

  /// Proposes an `expireDue` entry unless one is in flight. Returns the entry's index, or `nil` if
  /// it cannot be proposed now.
  @discardableResult
  mutating func proposeBatch(
    through writes: inout GroupWrites, to replica: inout RaftReplica, in turn: inout CPTurn
  ) -> LogIndex? {
    if let inFlight { return inFlight.index }
    guard !turn.status.isRestoring, !turn.status.isShuttingDown,
      let index = writes.proposeInternal(.expireDue, usesReserve: true, to: &replica, now: turn.now)
    else {
      nextDeadline = turn.now.instant + Self.retryInterval
      return nil
    }
    inFlight = (index, turn.now.instant)
    nextDeadline = .distantFuture
    return index
  }
}
