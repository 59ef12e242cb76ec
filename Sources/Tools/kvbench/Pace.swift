internal import KVBase

/// The schedule of a fixed-rate workload.
///
/// If a call starts late, its latency is measured from the time it was due, plus `resolution`.
/// Otherwise a stall would hide itself by delaying the calls that would have measured it
/// (coordinated omission).
struct Pace {
  /// The period of the timer that starts calls. The timer itself can delay a call by up to one
  /// period. This much delay is therefore not counted as latency.
  static let resolution = TimeAmount.milliseconds(1)
  /// Further calls wait for the next iteration, and that wait counts as latency. A generator that
  /// is behind would otherwise read its responses only after the calls have timed out.
  static let callsPerPoll: Int = 4096

  private let interval: TimeAmount
  private var due: Instant

  init(callsPerSecond: Double, from start: Instant) {
    interval = TimeAmount(nanoseconds: UInt64(1e9 / callsPerSecond))
    due = start
  }

  /// Whether all calls due before `time` have been started.
  func isPast(_ time: Instant) -> Bool { due >= time }

  /// Whether a call is later than the timer can explain, because no client was free to start it.
  func hasBacklog(now: Instant) -> Bool { due + Self.resolution < now }

  /// Takes the next call that is due and returns the time from which its latency is measured.
  /// Returns `nil` if no call is due.
  mutating func next(now: Instant) -> Instant? {
    guard due <= now else { return nil }
    defer { due = due + interval }
    return min(now, due + Self.resolution)
  }
}
