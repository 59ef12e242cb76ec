internal import KVBase

/// Decides when a group's leader transfers leadership to the preferred node in the cluster map. A
/// transfer waits until the leader has led, and the preferred node has been reachable, for
/// `minimumUptime`.
///
/// The preferred node may step down again soon, because its disk is slow or its state store cannot
/// keep up. Each time that happens, the delay before the next transfer doubles, up to
/// `longestPause`. Every replica tracks the delay, because otherwise each new leader would start
/// with the shortest delay. The delay resets once the preferred node has led for
/// `stableLeadershipTime`, or when another node becomes the preferred one.
struct LeaderBalance: Sendable {
  /// Minimum time for which the current leader must have led, and the preferred node must have been
  /// reachable, before a transfer.
  static let minimumUptime = TimeAmount.seconds(2)
  /// Maximum number of entries by which the target may lag when a transfer starts. Proposals are
  /// rejected while the target catches up.
  static let transferLag = 64
  private static let shortestPause = TimeAmount.seconds(2)
  private static let longestPause = TimeAmount.seconds(60)
  private static let stableLeadershipTime = longestPause

  private var leaderSince: Instant?
  private var preferredSince: Instant?
  private var nextAttempt = Instant.zero
  private var pause = LeaderBalance.shortestPause
  /// Whether a transfer was attempted and the preferred node has not been the leader since.
  private var hasUnconfirmedAttempt = false

  /// Called when the role, the term or the known leader changes.
  mutating func roleChanged(isLeader: Bool, preferredLeads: Bool, now: Instant) {
    leaderSince = isLeader ? leaderSince ?? now : nil
    if preferredLeads {
      preferredSince = preferredSince ?? now
      hasUnconfirmedAttempt = false
    } else if let since = preferredSince {
      preferredSince = nil
      if now - since >= Self.stableLeadershipTime { pause = Self.shortestPause }
      nextAttempt = now + pause
      pause = longerPause
    }
  }

  /// Resets the back-off between leadership transfers when a different node becomes the preferred
  /// leader. The back-off applied only to the previously preferred node.
  mutating func preferenceChanged() {
    let since = leaderSince
    self = LeaderBalance()
    leaderSince = since
  }

  /// Returns whether leadership should be transferred now, and if so records the attempt.
  mutating func beginAttempt(now: Instant) -> Bool {
    guard let leaderSince, now - leaderSince > Self.minimumUptime, now >= nextAttempt else {
      return false
    }
    nextAttempt = now + pause
    if hasUnconfirmedAttempt { pause = longerPause }
    hasUnconfirmedAttempt = true
    return true
  }

  private var longerPause: TimeAmount { min(pause * 2, Self.longestPause) }
}
