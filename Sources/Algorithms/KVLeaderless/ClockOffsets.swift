package import KVBase

/// Estimates the offset between this node's wall clock and the wall clocks of its peers. The
/// measurements come from the peers' responses to clock queries.
///
/// A peer's clock is stored relative to this node's monotonic clock. A jump of the local wall clock
/// is therefore detected immediately, without a new measurement.
package struct ClockOffsets: Sendable {
  /// Assumed maximum drift between two clocks, in parts per thousand.
  private static let driftPerMille: Int64 = 1
  /// A measurement older than this is discarded when any peer responds, because the measured peer
  /// may be down or removed. If no peer responds, this node is isolated and keeps all of its
  /// measurements.
  private static let silenceLimit = TimeAmount.seconds(60)

  private struct Peer: Sendable {
    var node: NodeID
    /// The peer's wall clock at the zero point of the local monotonic clock, in microseconds.
    var origin: Int64
    /// Measurement error in microseconds: half the round-trip time, because the peer read its clock
    /// at an unknown point during the round trip.
    var error: Int64
    var measured: Instant

    func error(at now: Instant) -> Int64 {
      error + ClockOffsets.drift(since: measured, now: now)
    }
  }

  private var peers: [Peer] = []

  package init() {}

  /// Records a measurement. `node` reported a wall clock of `physical` milliseconds in response to
  /// a request that was sent at `sent` and completed at `received`.
  package mutating func recordMeasurement(
    _ node: NodeID, physical: UInt64, sent: Instant, received: Instant
  ) {
    let error = Int64((received - sent).microseconds / 2)
    let new = Peer(
      node: node,
      origin: Self.microseconds(physical) - Int64(sent.nanoseconds / 1000) - error,
      error: error, measured: received)
    peers.removeAll { received - $0.measured > Self.silenceLimit }
    guard let at = peers.firstIndex(where: { $0.node == node }) else {
      if peers.count < Limits.nodes { peers.append(new) }
      return
    }
    // Prefer the measurement with the smaller error, even if it is older. If the two measurements
    // contradict each other, the peer's clock was changed, and the new measurement wins.
    let old = peers[at]
    let oldError = old.error(at: received)
    if error <= oldError || abs(new.origin - old.origin) > error + oldError { peers[at] = new }
  }

  /// Returns the reason why this node must not coordinate ap writes, or `nil` if its wall clock is
  /// acceptable.
  ///
  /// The wall clock is rejected only if it is too far from the median of all clocks. Disagreement
  /// with the only peer, or with just half of the clocks, does not show which side is wrong.
  package func quarantineReason(now: Now) -> String? {
    let limit = Int64(LeaderlessLimits.clockOffset.microseconds)
    // Every write asks, so the median is computed only if some clock is too far from this one.
    guard peers.contains(where: { abs(self.offset(from: $0, now)) > limit }),
      let heard = peers.map(\.measured).max()
    else { return nil }
    let offset = offsetFromMedian(now)
    // The clocks may have drifted apart since the last measurement, but that is not added to the
    // offset. Possible drift is no proof of a wrong clock, and an isolated node should keep
    // accepting writes.
    guard abs(offset) > limit else { return nil }
    let found = "\(Self.describe(offset)) the clocks of the other nodes"
    guard now.instant - heard > Self.silenceLimit else { return "\(found); correct the clock" }
    return "\(found) (measured \(now.instant - heard) ago); correct the clock"
  }

  /// Describes a disagreement with the only measured peer, which does not stop either node.
  package func disagreement(now: Now) -> String? {
    guard let peer = peers.first, !isConclusive(now: now) else { return nil }
    return "\(Self.describe(offset(from: peer, now))) the clock of node \(peer.node.rawValue); "
      + "correct the wrong clock"
  }

  private static func describe(_ offset: Int64) -> String {
    "this node's clock is \(abs(offset) / 1000) ms \(offset < 0 ? "behind" : "ahead of")"
  }

  /// Whether the measurements are sufficient to validate the wall clock: either a peer agrees with
  /// it, or there are enough peers to identify the wrong clock.
  package func isConclusive(now: Now) -> Bool {
    let limit = Int64(LeaderlessLimits.clockOffset.microseconds)
    return peers.count > 1 || peers.contains { abs(offset(from: $0, now)) <= limit }
  }

  /// Returns the physical time to pass to a `HybridClock`: the local wall clock, or the cluster
  /// median if the local clock is too far ahead.
  ///
  /// A hybrid clock never decreases. If it followed a brief forward jump of the wall clock, the
  /// version time of the whole cluster would stay ahead permanently.
  package func physicalMilliseconds(now: Now) -> UInt64 {
    let offset = offsetFromMedian(now)
    guard offset > Int64(LeaderlessLimits.clockOffset.microseconds) else {
      return now.wallMilliseconds
    }
    return now.wallMilliseconds - min(now.wallMilliseconds, UInt64(offset / 1000))
  }

  /// Returns how far the local wall clock is ahead of the median of all clocks, including its own,
  /// in microseconds. Only the part that exceeds the measurement error is counted.
  private func offsetFromMedian(_ now: Now) -> Int64 {
    let all = (peers.map { offset(from: $0, now) } + [0]).sorted()
    let low = all[(all.count - 1) / 2]
    let high = all[all.count / 2]
    return abs(low) < abs(high) ? low : high
  }

  /// Returns how far the local wall clock is ahead of the peer's, in microseconds. Only the part
  /// that exceeds the measurement error is counted.
  private func offset(from peer: Peer, _ now: Now) -> Int64 {
    let own = Self.microseconds(now.wallMilliseconds) - Int64(now.instant.nanoseconds / 1000)
    let offset = own - peer.origin
    let certain = max(0, abs(offset) - peer.error)
    return offset < 0 ? -certain : certain
  }

  private static func drift(since: Instant, now: Instant) -> Int64 {
    Int64((now - since).microseconds) * driftPerMille / 1000
  }

  /// Converts a wall clock reading to microseconds. The reading may have any value, so it is
  /// clamped to avoid overflow.
  private static func microseconds(_ milliseconds: UInt64) -> Int64 {
    Int64(min(milliseconds, UInt64.max >> 16)) * 1000
  }
}
