internal import KVBase
internal import KVRaft

/// An index that should rise, and since when it has stood still while something waits for that.
private struct Standstill: Sendable {
  private var patience: Patience
  private var index = LogIndex.zero
  private var since = Instant.zero

  init(_ patience: Patience) { self.patience = patience }

  /// Time that passed before does not count: a term begins.
  mutating func restart(now: Instant) { since = now }

  /// Where the index is now. True where it has stood still for longer than is waited.
  mutating func lasts(at index: LogIndex, isWaitedFor: Bool, now: Instant) -> Bool {
    if index != self.index {
      if index > self.index { patience.stepDone(after: now - since, now: now) }
      self.index = index
      since = now
    } else if !isWaitedFor {
      since = now
    }
    return now - since > patience.limit
  }

  mutating func ranOut(now: Instant) {
    patience.ranOut()
    since = now
  }
}

/// An index that follows another one, and for how long it has not come to where that was: what is
/// missing then is at least as old, also where the index rises all the time.
private struct Lag: Sendable {
  private var patience: Patience
  private var index = LogIndex.zero
  /// Where the other one was, and since when.
  private var goal = LogIndex.zero
  private var since = Instant.zero

  init(_ patience: Patience) { self.patience = patience }

  /// Time that passed before does not count: a term begins.
  mutating func restart(now: Instant) { since = now }

  /// Where both are now. True where it is behind for longer than is waited.
  mutating func lasts(at index: LogIndex, behind leading: LogIndex, now: Instant) -> Bool {
    if index >= goal {
      if index > self.index { patience.stepDone(after: now - since, now: now) }
      self.index = index
      goal = leading
      since = now
    }
    return now - since > patience.limit
  }

  mutating func ranOut(now: Instant) {
    patience.ranOut()
    since = now
  }
}

/// Alive means "makes progress": a leader steps down that for a while
/// - commits nothing of what it has to commit: its followers answer and do not store, and who waits
///   for an answer gets one. Followers that take no entries are no reason, nor is one that a
///   snapshot is on its way to: nobody else could do better, and a new term begins it again;
/// - does not store what was committed then: its followers are faster, and its clients wait for its
///   disk, whether that stands still or is slow;
/// - applies nothing of what it could.
///
/// For the last two only where a follower is there that is fit to lead. What is slow may be so
/// everywhere, so each time makes it wait longer the next time (`Patience`).
struct ProgressWatch: Sendable {
  private static let commitLimit = TimeAmount.seconds(2)

  private var commit = Standstill(Patience(from: commitLimit, to: .seconds(10)))
  private var stable = Lag(Patience(from: .seconds(1), to: .seconds(10)))
  private var applied = Standstill(Patience(from: .seconds(2), to: .seconds(10)))

  mutating func leadershipBegan(now: Instant) {
    commit.restart(now: now)
    stable.restart(now: now)
    applied.restart(now: now)
  }

  /// To be asked in any role: a follower's work says how long to wait as leader.
  mutating func mustStepDown(
    _ raft: borrowing RaftCore, applied index: LogIndex, hasFitSuccessor: Bool, now: Instant
  ) -> Bool {
    let isCommitDue =
      raft.lastIndex > raft.commitIndex && raft.majorityTakesEntries
      && !Self.sendsSnapshot(raft, now: now)
    let commits = !commit.lasts(at: raft.commitIndex, isWaitedFor: isCommitDue, now: now)
    let stores = !stable.lasts(at: raft.stableIndex, behind: raft.commitIndex, now: now)
    let applies = !applied.lasts(
      at: index, isWaitedFor: index < min(raft.commitIndex, raft.stableIndex), now: now)
    guard raft.role == .leader, raft.configuration.voters.count > 1 else { return false }
    if !commits { commit.ranOut(now: now) }
    guard hasFitSuccessor else { return !commits }
    if !stores { stable.ranOut(now: now) }
    if !applies { applied.ranOut(now: now) }
    return !commits || !stores || !applies
  }

  /// To a voter that is there: it may be what the majority lacks.
  private static func sendsSnapshot(_ raft: borrowing RaftCore, now: Instant) -> Bool {
    for peer in raft.progress where !peer.isLearner && peer.state == .snapshot {
      if let contact = peer.lastContact, now - contact < commitLimit { return true }
    }
    return false
  }
}
