package import KVBase

/// The wall time by which a node sets and checks the expiry of values. Unlike a `HybridClock`, it
/// returns to the right time when a wrong wall clock is corrected.
///
/// The clock also advances to the readings of other nodes that are only slightly ahead. While wall
/// clocks are right it never decreases, so a value that has expired for one quorum read has expired
/// for all later ones.
///
/// Hiding a value is reversible, but purging it is not. The clock is therefore not *trusted* for
/// purging until `hold` has passed since the last step of the wall clock. A start with existing
/// data counts as a step, because the clock may have been changed while the node was down.
package struct ExpiryClock: Sendable {
  private let hold: TimeAmount
  private var time = HybridTime.zero
  private var startedAt: Instant?
  /// Whether the node has data from before this process started.
  package var hasOlderData: Bool

  package init(hold: TimeAmount, hasOlderData: Bool) {
    self.hold = hold
    self.hasOlderData = hasOlderData
  }

  /// Starts the hold that follows a restart. Only the first call has an effect.
  package mutating func start(at now: Instant) { startedAt = startedAt ?? now }

  package mutating func read(_ now: Now) -> HybridTime {
    let wall = HybridTime(milliseconds: now.wallMilliseconds)
    time = time > Self.latestAccepted(now) ? wall : max(time, wall)
    return time
  }

  /// Advances the clock to another node's reading, unless that is too far ahead.
  package mutating func observe(_ other: HybridTime, now: Now) {
    if other <= Self.latestAccepted(now) { time = max(read(now), other) }
  }

  package func isTrusted(_ steps: WallClockSteps, now: Instant) -> Bool {
    let restart = hasOlderData ? startedAt ?? now : nil
    return (steps.last?.at ?? restart).map { now - $0 >= hold } ?? true
  }

  private static func latestAccepted(_ now: Now) -> HybridTime {
    HybridTime(milliseconds: now.wallMilliseconds)
      .adding(milliseconds: LeaderlessLimits.clockAheadMilliseconds)
  }
}
