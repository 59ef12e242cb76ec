package import KVBase
package import KVRaft

/// Finds the pauses of a core in the gaps between its ticks.
///
/// The first `longestGap` of each gap counts as running time. A node whose ticks are always late
/// therefore still detects a dead peer, after a bounded number of ticks.
package struct PauseDetector: Sendable {
  /// An idle node ticks once per heartbeat, but at least this often.
  package static var longestSleep: TimeAmount { .milliseconds(30) }

  /// The longest regular gap.
  package let longestGap: TimeAmount
  private var lastTick: Instant = .distantFuture

  package init(_ settings: RaftSettings) {
    let sleep: TimeAmount = min(settings.heartbeatInterval, Self.longestSleep)
    longestGap = sleep + NodeConfiguration.tickInterval * 2
  }

  package mutating func tick(now: Instant) -> LocalPause? {
    let length: TimeAmount = now - (lastTick + longestGap)
    lastTick = now
    return length > .zero ? LocalPause(length: length, end: now) : nil
  }
}
