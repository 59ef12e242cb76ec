package import KVBase
package import KVRaft

/// Finds the pauses of a core in the gaps between its ticks.
///
/// The first `longestGap` of each gap counts as running time. A node whose ticks are always late
/// therefore still detects a dead peer, after a bounded number of ticks.
package struct PauseDetector: Sendable {
  /// The longest regular gap. An idle node ticks only once per heartbeat.
  package let longestGap: TimeAmount
  private var lastTick: Instant = .distantFuture

  package init(_ settings: RaftSettings) {
    longestGap = settings.heartbeatInterval + NodeConfiguration.tickInterval * 2
  }

  package mutating func tick(now: Instant) -> LocalPause? {
    let length: TimeAmount = now - (lastTick + longestGap)
    lastTick = now
    return length > .zero ? LocalPause(length: length, end: now) : nil
  }
}
