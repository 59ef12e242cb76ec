internal import KVBase

/// Derives a grace period from the node's recent log writes. Heavy writes make the syncs, flushes
/// and applies of a healthy node slow, so every timeout that detects a stall adds this period.
///
/// It is the time that a slow disk would need to catch up with the writes. Writes below that disk's
/// rate earn none, even if they pile up behind a hung disk.
struct WriteLoad: Sendable {
  /// About 8 MiB/s.
  private static var nanosecondsPerByte: UInt64 { 120 }
  private static var shortestGrace: TimeAmount { .milliseconds(100) }
  private static var longestGrace: TimeAmount { .seconds(3) }
  /// The period outlasts the writes, because a node that has fallen behind refuses further ones.
  private static var holdTime: TimeAmount { .seconds(10) }

  /// The time at which the slow disk would finish.
  private var busyUntil: Instant = .zero
  private var inFlightBytes: Int = 0
  private var peak: TimeAmount = .zero
  private var peakEndsAt: Instant = .zero

  func grace(now: Instant) -> TimeAmount { now < peakEndsAt ? peak : .zero }

  mutating func began(bytes: Int, now: Instant) {
    inFlightBytes += bytes
    busyUntil = min(max(busyUntil, now) + Self.time(toWrite: bytes), now + Self.longestGrace)
    note(backlog: busyUntil - now, now: now)
  }

  /// An even slower disk earns the period for its actual backlog, as long as it makes progress.
  mutating func finished(bytes: Int, now: Instant) {
    inFlightBytes -= bytes
    note(backlog: min(Self.time(toWrite: inFlightBytes), Self.longestGrace), now: now)
  }

  private mutating func note(backlog: TimeAmount, now: Instant) {
    guard backlog >= Self.shortestGrace, backlog * 2 >= grace(now: now) else { return }
    peak = max(grace(now: now), backlog)
    peakEndsAt = now + Self.holdTime
  }

  private static func time(toWrite bytes: Int) -> TimeAmount {
    TimeAmount(nanoseconds: UInt64(bytes) * nanosecondsPerByte)
  }
}
