internal import KVBase

/// When the calls of a load at a fixed rate are due.
///
/// The latency of a call that begins late counts from when it was due: else a stall would hide
/// itself by holding back the calls that it delays (coordinated omission).
struct Pace {
  /// Of the timer that begins calls: so much lateness is the generator's own.
  static let resolution = TimeAmount.milliseconds(1)

  private let interval: TimeAmount
  private var due: Instant

  init(callsPerSecond: Double, from start: Instant) {
    interval = TimeAmount(nanoseconds: UInt64(1e9 / callsPerSecond))
    due = start
  }

  /// All calls that were due before this time have been begun.
  func isPast(_ time: Instant) -> Bool { due >= time }

  /// From when the next call's latency counts; `nil`: none is due.
  mutating func next(now: Instant) -> Instant? {
    guard due <= now else { return nil }
    defer { due = due + interval }
    return min(now, due + Self.resolution)
  }
}
