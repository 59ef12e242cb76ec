internal import KVBase
internal import KVQuorum

/// What a node takes its own wall clock for. A `HybridClock` never falls: one that followed a wall
/// clock which is set ahead for a moment would carry the versions, the ceiling and the clients of
/// this node with it, and nobody else takes what is so far ahead until the true time has come.
///
/// Once the wall clock was compared with those of others, `ClockOffsets` says how far it is ahead.
/// Before that a node that has started goes by what it found on its disk: a wall clock that is near
/// is taken at once, and one that is far ahead (the node was down for long, or the clock is wrong)
/// waits for the comparison, or until this node seems to be cut off. A clock that is set far ahead
/// while the node runs is judged like that of one that has started.
struct JudgedClock: Sendable {
  /// As long as a finding is kept where the clock goes on as it did, so that it is not compared
  /// with the others' for each message.
  private static let life = TimeAmount.milliseconds(100)
  /// In milliseconds: a clock that moved by more was set.
  private static let slack: UInt64 = 2
  private static let farthestStep = Int64(Limits.clockOffset.milliseconds)
  /// How long others are waited for.
  private static let patience = TimeAmount.seconds(2)

  /// Milliseconds of the hybrid clock that the node began with, and when that was.
  private var begun: UInt64
  private var begunAt: Instant?
  /// It was compared, or there is nobody to compare it with.
  private var isSettled = false

  /// The wall clock when the monotonic one was zero.
  private var origin: Int64 = 0
  private var until = Instant.zero
  /// Milliseconds that the wall clock is ahead of the others, where that is too far.
  private var ahead: UInt64 = 0

  /// Whether the time to go by may raise the hybrid clock.
  private(set) var isBelieved = true

  init(begun: HybridTime) { self.begun = begun.milliseconds }

  /// The time to go by.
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
