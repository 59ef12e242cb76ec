internal import KVBase

/// Decides when a node queries the other nodes' clocks.
struct ClockQuerySchedule: Sendable {
  /// Interval between queries while no write is waiting for them.
  private static let interval = TimeAmount.seconds(1)
  /// Interval between queries while a write is waiting, in case a query was lost.
  private static let retryInterval = TimeAmount.milliseconds(100)

  private var queriedAt: Instant?

  /// Returns true if a query should start now, and records it as started. A new connection triggers
  /// a query immediately, because a node that has just started has no clock measurements.
  mutating func isDue(isAwaited: Bool, lastConnected: Instant, now: Instant) -> Bool {
    let pause = isAwaited ? Self.retryInterval : Self.interval
    if let queriedAt, now - queriedAt < pause, lastConnected < queriedAt { return false }
    queriedAt = now
    return true
  }
}
