internal import KVBase
internal import KVLeaderless

/// Decides whether the node can trust its wall clock, and corrects readings that are too far ahead.
///
/// A `HybridClock` never decreases. If it followed a brief forward jump of the wall clock, the jump
/// would persist in this node's new versions, in its log and in its clients' clocks, and would
/// spread to the other nodes.
///
/// After the wall clock has been compared with other nodes' clocks, `ClockOffsets` provides the
/// correction. Before that, a starting node checks the wall clock against the time found on its
/// disk. A wall clock close to that time is trusted immediately. One that is far ahead (the node
/// was down for long, or the clock is wrong) is not trusted until the comparison completes or the
/// node appears to be isolated. A large forward jump at run time triggers the same validation as a
/// restart.
struct ClockValidator: Sendable {
  /// How long a correction is cached while the wall clock advances normally, so that it is not
  /// recomputed for every message.
  private static let cacheDuration = TimeAmount.milliseconds(100)
  /// If the wall clock shifts against the monotonic clock by more than this many milliseconds, it
  /// is assumed to have been adjusted, and the cached correction is recomputed.
  private static let slack: UInt64 = 2
  private static let maxForwardJump = Int64(LeaderlessLimits.clockOffset.milliseconds)
  /// How long to wait for other nodes' clocks before assuming that this node is isolated.
  private static let comparisonTimeout = TimeAmount.seconds(2)

  /// The time that an unvalidated wall clock is checked against, in milliseconds, and the instant
  /// at which validation started. At startup the reference is the hybrid clock recovered from disk.
  /// After a forward jump it is the wall clock without the jump.
  private var referenceTime: UInt64
  private var validationStart: Instant?
  /// Whether the wall clock has been compared with other nodes' clocks, or no other node is
  /// available for comparison.
  private var isValidated = false

  /// The wall clock at the zero point of the monotonic clock, in milliseconds.
  private var origin: Int64 = 0
  private var cachedUntil = Instant.zero
  /// Milliseconds by which the wall clock is ahead of the other nodes' clocks, or 0 if it is within
  /// the limit.
  private var ahead: UInt64 = 0

  /// Whether the corrected time may advance the hybrid clock.
  private(set) var isTrusted = true

  init(referenceTime: HybridTime) { self.referenceTime = referenceTime.milliseconds }

  /// Returns `now` with the wall clock corrected, and updates `isTrusted`.
  mutating func correct(_ now: Now, _ offsets: borrowing ClockOffsets, isAlone: Bool) -> Now {
    let uptime = Int64(now.instant.nanoseconds / 1_000_000)
    let origin = Int64(clamping: now.wallMilliseconds) - uptime
    if isValidated, origin > self.origin, origin - self.origin > Self.maxForwardJump {
      isValidated = false
      referenceTime = UInt64(max(0, self.origin + uptime))
      validationStart = now.instant
    }
    if !isValidated || now.instant >= cachedUntil
      || (origin &- self.origin).magnitude > Self.slack
    {
      self.origin = origin
      cachedUntil = now.instant + Self.cacheDuration
      ahead = now.wallMilliseconds - offsets.physicalMilliseconds(now: now)
    }
    if !isValidated { validate(now, offsets, isAlone: isAlone) }
    guard ahead > 0 else { return now }
    return Now(instant: now.instant, wallMilliseconds: now.wallMilliseconds - ahead)
  }

  private mutating func validate(_ now: Now, _ offsets: borrowing ClockOffsets, isAlone: Bool) {
    let startedAt = validationStart ?? now.instant
    self.validationStart = startedAt
    let elapsed = now.instant - startedAt
    isValidated = isAlone || elapsed >= Self.comparisonTimeout || offsets.isConclusive(now: now)
    let near = referenceTime + elapsed.milliseconds + LeaderlessLimits.clockAheadMilliseconds
    isTrusted = isValidated || now.wallMilliseconds <= near
  }
}
