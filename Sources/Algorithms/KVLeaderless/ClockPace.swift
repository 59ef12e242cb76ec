package import KVBase

/// Advances version time at the rate of the monotonic clock while it is far ahead of the wall
/// clock. Anti-entropy and moves need version time to pass, and cannot wait for the wall clock.
struct ClockPace: Sendable {
  /// A version time in milliseconds, and the instant at which it was reached.
  private var anchor: (milliseconds: UInt64, at: Instant)?
  /// The paced version time, or zero while version time follows the wall clock.
  private(set) var time = HybridTime.zero

  /// Advances `time` to `now`, and at least to `latest`.
  mutating func advance(to latest: HybridTime, now: Now) {
    var milliseconds = anchor.map { $0.milliseconds + (now.instant - $0.at).milliseconds } ?? 0
    if latest.milliseconds > milliseconds {
      milliseconds = latest.milliseconds
      anchor = (milliseconds, now.instant)
    }
    time = HybridTime(milliseconds: milliseconds)
    guard !time.isFarAhead(of: now.wallMilliseconds) || LeaderlessFault.versionTimeStalls.isPlanted
    else { return }
    self = ClockPace()
  }
}

extension HybridTime {
  /// Whether this time leads the wall clock reading `physical` by more than restarts and tolerated
  /// skew can explain. A smaller lead is left for the wall clock to make up, so that such leads do
  /// not accumulate.
  package func isFarAhead(of physical: UInt64) -> Bool {
    milliseconds > physical && milliseconds - physical > 2 * LeaderlessLimits.clockAheadMilliseconds
  }
}
