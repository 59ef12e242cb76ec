internal import KVBase
internal import KVRaft

/// When a group's leader hands over to the node that the map prefers: after both have been there
/// for a while, and ever less often where that does not last.
///
/// The preferred node may be one that soon gives leadership up again, since its disk is slow or its
/// store can't keep up. Every replica sees it lead and cease to, and waits twice as long after each
/// time that was short; whoever leads next would else begin with the shortest pause. Only once it
/// has led for `lastingTime` is the pause the shortest again.
struct LeaderBalance: Sendable {
  /// A leader, and the node that should lead, must have been there for this long.
  static let settlingTime = TimeAmount.seconds(2)
  /// Entries that the next leader may lack when it is asked: proposals are refused until it has
  /// them.
  private static let transferLag = 64
  private static let shortestPause = TimeAmount.seconds(2)
  private static let longestPause = TimeAmount.seconds(60)
  private static let lastingTime = longestPause

  private var leaderSince: Instant?
  private var preferredSince: Instant?
  private var nextAttempt = Instant.zero
  private var pause = LeaderBalance.shortestPause
  /// The preferred node was asked, and has not led since.
  private var isUnanswered = false

  /// The role, the term or the leader changed.
  mutating func roleChanged(isLeader: Bool, preferredLeads: Bool, now: Instant) {
    leaderSince = isLeader ? leaderSince ?? now : nil
    if preferredLeads {
      preferredSince = preferredSince ?? now
      isUnanswered = false
    } else if let since = preferredSince {
      preferredSince = nil
      if now - since >= Self.lastingTime { pause = Self.shortestPause }
      nextAttempt = now + pause
      pause = longerPause
    }
  }

  /// Another node is preferred now: the back-off was earned by the one before.
  mutating func preferenceChanged() {
    let since = leaderSince
    self = LeaderBalance()
    leaderSince = since
  }

  /// Whether leadership should go to `target` now. Notes the attempt.
  mutating func attempts(
    _ target: RaftCore.PeerProgress, lastIndex: LogIndex, now: Instant
  ) -> Bool {
    guard let leaderSince, now - leaderSince > Self.settlingTime, now >= nextAttempt,
      target.isReadyToLead, lastIndex - target.match <= Self.transferLag
    else { return false }
    nextAttempt = now + pause
    if isUnanswered { pause = longerPause }
    isUnanswered = true
    return true
  }

  private var longerPause: TimeAmount { min(pause * 2, Self.longestPause) }
}
