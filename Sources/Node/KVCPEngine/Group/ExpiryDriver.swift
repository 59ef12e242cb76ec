internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVState

/// Decides when a group's leader proposes to expire records and leases. The apply rules decide
/// which of them expire, so a wrong decision here can only delay expiry or waste an entry. See
/// Sources/Base/KVBase/README.md.
///
/// An expiry in a history keyspace copies its value, so it waits while the group lacks disk space.
/// The copies bypass the log, so they are also paced by the size of the disk reserve. A burst would
/// otherwise use up the reserve between two measurements, or with one large compaction.
struct ExpiryDriver: Sendable {
  /// While deadlines exist, an idle leader proposes an entry at this interval. An election loses
  /// the time since the last entry.
  private static let tickInterval = TimeAmount.seconds(1)
  /// The same if only receipts have deadlines, which may pass late.
  private static let receiptTickInterval: TimeAmount = .seconds(3600)
  /// The longest pause between two batches while deadlines have passed.
  private static let longestPause = TimeAmount.milliseconds(100)
  /// The delay before a refused proposal is repeated.
  private static let retryInterval = TimeAmount.milliseconds(50)

  /// The elapsed time of an entry of this leader's term, and the instant when it was applied. The
  /// entry was stamped before that instant, so counting from there never overestimates.
  private var reference: (elapsed: UInt64, time: Instant)?
  /// The earliest of the deadlines of an `ApplyResult`. Both are in elapsed time. They follow a
  /// step of the wall clock with the next entry.
  private var earliestExpiry: ExpiryDeadline?
  private var historyDeadline: ExpiryDeadline?
  private var earliestAbsolute: ExpiryDeadline?
  private var inFlight: (index: LogIndex, since: Instant, elapsed: UInt64)?
  private var sweeps: SweepPace = SweepPace()
  private var pausedUntil = Instant.zero
  /// When to propose the next expiry entry.
  private(set) var nextDeadline = Instant.distantFuture

  /// A lower bound on the elapsed time of an entry that is proposed at `now`. It is `nil` unless
  /// this replica leads and has applied an entry of its term, and while elapsed time is paused.
  func elapsed(at now: Instant) -> UInt64? {
    guard let reference else { return nil }
    let passed = now > reference.time ? (now - reference.time).milliseconds : 0
    // One entry cannot add more than this.
    return reference.elapsed + min(passed, UInt64(UInt32.max))
  }

  /// Whether a deadline in the index may have passed for a read that starts now.
  func mayHaveOverdue(at now: Now) -> Bool {
    guard reference != nil else { return true }
    guard let earliestExpiry else { return false }
    // An entry's wall time can be ahead of the clock.
    let wall: UInt64 = now.wallMilliseconds + LogEntry.smallestLeadMilliseconds
    let time = GroupTime(elapsed: elapsed(at: now.instant) ?? .max, wall: wall)
    return earliestExpiry.isDue(at: time) || earliestAbsolute?.isDue(at: time) == true
  }

  /// Discards the estimate, which would run ahead during the pause.
  mutating func elapsedTimePaused() {
    reference = nil
    nextDeadline = .distantFuture
  }

  /// Call this for results that end with an entry of the leader's own term. `hasLocks` is whether
  /// the group has a prepared transaction.
  mutating func applied(
    _ result: ApplyResult, by raft: borrowing RaftCore, hasLocks: Bool, in turn: inout CPTurn
  ) {
    let now = turn.now.instant
    let followsSteps = reference == nil
    // Keep the highest estimate, so that a slow commit does not extend a time to live. A restore
    // replaces the elapsed time.
    if reference == nil || earliestExpiry == nil || turn.status.isRestoring
      || result.elapsedMilliseconds > (elapsed(at: now) ?? 0)
    {
      reference = (result.elapsedMilliseconds, now)
    }
    let previous = earliestExpiry
    let plain: ExpiryDeadline? = noteDeadlines(of: result, at: turn.now)
    sweeps.noteWrites(result)
    if let batch = inFlight, batch.index <= result.index {
      sweeps.swept(leaving: plain, proposedAt: batch.elapsed, hasLocks: hasLocks, in: &turn)
      // Pausing for as long as the batch took leaves half of the time to the clients' entries.
      pausedUntil = now + min(now - batch.since, Self.longestPause)
      // A batch skips the keys that transactions have locked, so their deadline stays due.
      let isStuck: Bool =
        earliestExpiry == previous || earliestAbsolute != nil && result.changes.isEmpty
      if hasLocks, isStuck { pausedUntil = now + Self.longestPause }
      let copied = result.changes.reduce(0) { $0 + ($1.kind == .expire ? $1.event?.count ?? 0 : 0) }
      let size = UInt64(Self.mebibytes(turn.status.disk)) << 20
      // At most one entry's size is copied between two measurements of the disk. The changes of
      // steps have no events, so their size is unknown.
      let interval = DiskStatus.measurementInterval.milliseconds
      let pace = TimeAmount.milliseconds(followsSteps ? interval : interval * UInt64(copied) / size)
      pausedUntil = max(pausedUntil, now + min(pace, Self.tickInterval))
      inFlight = nil
    }
    guard inFlight == nil, earliestExpiry != nil, let elapsed = elapsed(at: now) else {
      nextDeadline = .distantFuture
      return
    }
    var due: ExpiryDeadline =
      (sweeps.slot == nil ? plain : result.nextUnpacedDeadline) ?? .distantFuture
    if let historyDeadline, historyMayExpire(raft, in: &turn) { due = min(due, historyDeadline) }
    let tick: TimeAmount = result.onlyReceiptsExpire ? Self.receiptTickInterval : Self.tickInterval
    var remaining = min(due.remainingMilliseconds(at: elapsed), tick.milliseconds)
    if CPEngineFault.overdueHiddenLocally.isPlanted { remaining = Self.tickInterval.milliseconds }
    let next: Instant = min(now + .milliseconds(remaining), sweeps.slot ?? .distantFuture)
    nextDeadline = max(pausedUntil, next)
  }

  /// Returns the earliest deadline outside the history keyspaces, in elapsed time.
  private mutating func noteDeadlines(of result: ApplyResult, at now: Now) -> ExpiryDeadline? {
    func earlier(_ a: ExpiryDeadline?, _ b: ExpiryDeadline?) -> ExpiryDeadline? {
      if let a, let b { min(a, b) } else { a ?? b }
    }
    let time = GroupTime(elapsed: elapsed(at: now.instant) ?? 0, wall: now.wallMilliseconds)
    let absolute = result.nextAbsoluteDeadlines
    let plain: ExpiryDeadline? = earlier(
      result.nextDeadline, absolute.plain?.inElapsedTime(at: time))
    historyDeadline = earlier(result.nextHistoryDeadline, absolute.history?.inElapsedTime(at: time))
    earliestExpiry = earlier(plain, historyDeadline)
    earliestAbsolute = earlier(absolute.plain, absolute.history)
    return plain
  }

  /// The size of an entry's copies. The default reserve of a large disk allows the maximum.
  private static func mebibytes(_ disk: DiskStatus) -> UInt8 {
    let range = HistoryLimits.expiryMebibytes
    guard disk.reserveBytes > 0 else { return range.upperBound }
    return min(max(UInt8(clamping: disk.reserveBytes >> 25), range.lowerBound), range.upperBound)
  }

  private func historyMayExpire(_ raft: borrowing RaftCore, in turn: inout CPTurn) -> Bool {
    guard historyDeadline != nil else { return false }
    return LeaderSpace.refusalOfExpiry(by: raft, in: &turn) == nil
  }

  /// Proposes a batch of expiry entries unless one is in flight. The result has its last index.
  @discardableResult
  mutating func proposeBatch(
    through writes: inout GroupWrites, to replica: inout RaftReplica, in turn: inout CPTurn
  ) -> Proposal {
    if let inFlight { return .proposed(at: inFlight.index) }
    // The deadline stays due, so the entry follows the job.
    if writes.mustWait(.expiry) { return .waiting }
    let now: Instant = turn.now.instant
    if !turn.status.isRestoring, !turn.status.isShuttingDown {
      for body in takeBatch(for: replica, in: &turn) {
        let proposal: Proposal = writes.proposeUpkeep(
          PendingWrite(body, usesReserve: true, now: turn.now),
          spaceForCopies: turn.status.spaceForCopies, to: &replica, now: turn.now)
        guard let index: LogIndex = proposal.index else { break }
        inFlight = (index, now, elapsed(at: now) ?? 0)
      }
    }
    nextDeadline = inFlight == nil ? now + Self.retryInterval : .distantFuture
    return inFlight.map { .proposed(at: $0.index) } ?? .refused(nil)
  }

  private mutating func takeBatch(for replica: borrowing RaftReplica, in turn: inout CPTurn)
    -> [CommandBody]
  {
    let now: Instant = turn.now.instant
    let time: UInt64 = elapsed(at: now) ?? 0
    let needsSweep: Bool = earliestExpiry?.isDue(at: time) == true
    // A full follower declines the larger entry, and must still get the ticks and the trimming.
    guard historyMayExpire(replica.raft, in: &turn),
      historyDeadline?.isDue(at: time) == true || !turn.status.disk.isAnyFull && !needsSweep
    else { return sweeps.takeSweeps(now: now) }
    let history: CommandBody = .expireDueWithHistory(mebibytes: Self.mebibytes(turn.status.disk))
    return [history] + (sweeps.slot == nil ? [] : sweeps.takeSweeps(now: now))
  }
}
