internal import KVBase
internal import KVNodeContract
internal import KVRaft

/// Detects that a log index, such as the commit index, has stopped advancing although work is
/// waiting for it.
private struct StallDetector: Sendable {
  private var timeout: AdaptiveTimeout
  private var index = LogIndex.zero
  private var since = Instant.zero

  init(_ timeout: AdaptiveTimeout) { self.timeout = timeout }

  /// Restarts the timer at the start of a term, so that earlier time does not count.
  mutating func restart(now: Instant) { since = now }

  mutating func exclude(_ pause: LocalPause) { since = pause.shift(since) }

  /// Records the current index. Returns true if it has been stalled for longer than both the
  /// timeout plus `grace`, and `minimum`.
  mutating func isStalled(
    at index: LogIndex, isWaitedFor: Bool, minimum: TimeAmount = .zero, grace: TimeAmount,
    now: Instant
  ) -> Bool {
    if index != self.index {
      if index > self.index { timeout.stepDone(after: now - since, now: now) }
      self.index = index
      since = now
    } else if !isWaitedFor {
      since = now
    }
    return now - since > max(timeout.limit + grace, minimum)
  }

  mutating func timedOut(now: Instant) {
    timeout.expired()
    since = now
  }
}

/// Detects that one log index trails another for too long, such as the durable index behind the
/// commit index. It samples the leading index and measures how long the trailing index takes to
/// reach the sample. This detects lag even if the trailing index keeps advancing.
private struct LagDetector: Sendable {
  private var timeout: AdaptiveTimeout
  private var index = LogIndex.zero
  /// The leading index's value at time `since`, which the trailing index has to reach.
  private var goal = LogIndex.zero
  private var since = Instant.zero

  init(_ timeout: AdaptiveTimeout) { self.timeout = timeout }

  /// Restarts the timer at the start of a term, so that earlier time does not count.
  mutating func restart(now: Instant) { since = now }

  mutating func exclude(_ pause: LocalPause) { since = pause.shift(since) }

  /// Records both indexes. Returns true if `index` has been behind for longer than the timeout.
  mutating func isLagging(
    at index: LogIndex, behind leading: LogIndex, grace: TimeAmount, now: Instant
  ) -> Bool {
    if index >= goal {
      if index > self.index { timeout.stepDone(after: now - since, now: now) }
      self.index = index
      goal = leading
      since = now
    }
    return now - since > timeout.limit + grace
  }

  mutating func timedOut(now: Instant) {
    timeout.expired()
    since = now
  }
}

/// Makes a leader step down if it is alive but makes no progress. Three conditions are monitored:
///
/// - The commit index is stalled although there are entries to commit: the followers respond but do
///   not store them. Stepping down gives the waiting clients a response. The condition does not
///   apply while no majority accepts entries, or while a responsive voter is receiving a snapshot.
///   No other leader could do better then, and a new term would restart the snapshot transfer.
/// - The leader's last durable entry lags behind the commit index: its disk is stalled or slower
///   than the followers' disks, and its clients wait for that disk.
/// - The applied index is stalled although there are entries to apply. `ScanningWrites` get the
///   longest timeout, because a successor would need as long for them. Otherwise one user's
///   expensive entry could start an election.
///
/// The last two conditions apply only if a healthy successor exists. A group's only voter never
/// steps down. All nodes may be equally slow, so a timeout doubles each time it expires, up to a
/// maximum (`AdaptiveTimeout`).
struct ProgressMonitor: Sendable {
  private static let commitLimit = TimeAmount.seconds(2)
  private static let longest = TimeAmount.seconds(10)

  private var commit = StallDetector(AdaptiveTimeout(from: commitLimit, to: longest))
  private var stable = LagDetector(AdaptiveTimeout(from: .seconds(1), to: longest))
  private var applied = StallDetector(AdaptiveTimeout(from: .seconds(2), to: longest))
  /// Added to the timeouts while the node writes heavily. A commit gets it twice, because it waits
  /// for both the connection and the log of a follower.
  var grace: TimeAmount = .zero
  /// Added to the timeout of a commit.
  var networkDelay: TimeAmount = .zero

  mutating func exclude(_ pause: LocalPause) {
    commit.exclude(pause)
    stable.exclude(pause)
    applied.exclude(pause)
  }

  mutating func restart(now: Instant) {
    commit.restart(now: now)
    stable.restart(now: now)
    applied.restart(now: now)
  }

  mutating func stepApplied(now: Instant) { applied.restart(now: now) }

  /// Returns why the leader must step down, or `nil`. Must be called in every role, because
  /// progress as a follower also adapts the timeouts.
  mutating func causeToStepDown(
    _ raft: RaftCore, applied index: LogIndex, hasScanningWrites: Bool, hasHealthySuccessor: Bool,
    now: Instant
  ) -> StepDownCause? {
    let isCommitDue =
      raft.lastIndex > raft.commitIndex && raft.majorityAcceptsEntries
      && !Self.isSendingSnapshot(raft, now: now)
    let commits = !commit.isStalled(
      at: raft.commitIndex, isWaitedFor: isCommitDue, grace: grace * 2 + networkDelay, now: now)
    let stores = !stable.isLagging(
      at: raft.stableIndex, behind: raft.commitIndex, grace: grace, now: now)
    let applies = !applied.isStalled(
      at: index, isWaitedFor: index < min(raft.commitIndex, raft.stableIndex),
      minimum: hasScanningWrites ? Self.longest : .zero, grace: grace, now: now)
    if commits, stores, applies { return nil }
    guard raft.role == .leader, raft.configuration.voters.count > 1 else { return nil }
    if !commits { commit.timedOut(now: now) }
    guard hasHealthySuccessor else { return commits ? nil : .commitsStalled }
    if !stores { stable.timedOut(now: now) }
    if !applies { applied.timedOut(now: now) }
    return !stores ? .logBehind : !applies ? .appliesStalled : .commitsStalled
  }

  /// Returns whether a snapshot is being sent to a responsive voter. That voter may be needed for a
  /// majority.
  private static func isSendingSnapshot(_ raft: borrowing RaftCore, now: Instant) -> Bool {
    for peer in raft.progress where !peer.isLearner && peer.state == .snapshot {
      if let contact = peer.lastContact, now - contact < commitLimit { return true }
    }
    return false
  }
}
