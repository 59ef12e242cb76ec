internal import KVBase
internal import KVQuorum

/// Decides whether the node can trust its wall clock, and corrects readings that are too far ahead.
///
/// A `HybridClock` never decreases. If it followed a brief forward jump of the wall clock, this
/// node's versions, its clock ceiling and its clients would all move ahead with it. Other nodes
/// would reject their timestamps until real time caught up.
///
/// After the wall clock has been compared with other nodes' clocks, `ClockOffsets` provides the
/// correction. Before that, a starting node checks the wall clock against the time found on its
/// disk. A wall clock close to that time is trusted immediately. One that is far ahead (the node
/// was down for long, or the clock is wrong) is not trusted until the comparison completes or the
/// node appears to be isolated. A large forward jump at run time triggers the same validation as a
/// start.
struct JudgedClock: Sendable {
  /// How long a correction is cached while the wall clock advances normally, so that it is not
  /// recomputed for every message.
  private static let life = TimeAmount.milliseconds(100)
  /// A wall clock that shifts by more than this many milliseconds against the monotonic clock is
  /// considered to have been set.
  private static let slack: UInt64 = 2
  private static let farthestStep = Int64(Limits.clockOffset.milliseconds)
  /// How long to wait for other nodes' clocks before assuming that this node is isolated.
  private static let patience = TimeAmount.seconds(2)

  /// The reference time in milliseconds, and the instant at which validation started. At startup
  /// the reference is the initial hybrid clock. After a jump it is the wall clock without the jump.
  private var begun: UInt64
  private var begunAt: Instant?
  /// Whether the wall clock has been compared with other nodes' clocks, or no other node is
  /// available for comparison.
  private var isSettled = false

  /// The wall clock at the zero point of the monotonic clock, in milliseconds.
  private var origin: Int64 = 0
  private var until = Instant.zero
  /// Milliseconds by which the wall clock is ahead of the other nodes' clocks, or 0 if it is within
  /// the limit.
  private var ahead: UInt64 = 0

  /// Whether the corrected time may advance the hybrid clock.
  private(set) var isBelieved = true

  init(begun: HybridTime) { self.begun = begun.milliseconds }

  /// Returns `now` with the wall clock corrected, and updates `isTrusted`.
  mutating func judge(_ now: Now, _ offsets: borrowing ClockOffsets, isAlone: Bool) -> Now {
    let uptime = Int64(now.instant.nanoseconds / 1_000_000)
    let origin = Int64(clamping: now.wallMilliseconds) - uptime
    if isSettled, origin > self.origin, origin - self.origin > Self.farthestStep {
      isSettled = false
      begun = UInt64(max(0, self.origin + uptime))
      begunAt = now.instant
    }
    if !isSettled || now.instant >= until
      || (origin &- self.origin).magnitude > Self.slack
    {
      self.origin = origin
      until = now.instant + Self.life
      ahead = now.wallMilliseconds - offsets.physicalMilliseconds(now: now)
    }
    if !isSettled { start(now, offsets, isAlone: isAlone) }
    guard ahead > 0 else { return now }
    return Now(instant: now.instant, wallMilliseconds: now.wallMilliseconds - ahead)
  }

  private mutating func start(_ now: Now, _ offsets: borrowing ClockOffsets, isAlone: Bool) {
    let begunAt = begunAt ?? now.instant
    self.begunAt = begunAt
    let elapsed = now.instant - begunAt
    isSettled = isAlone || elapsed >= Self.patience || offsets.isConclusive(now: now)
    let near = begun + elapsed.milliseconds + Limits.clockAheadMilliseconds
    isBelieved = isSettled || now.wallMilliseconds <= near
  }
}
