package import KVBase

/// How far a node's wall clock is from the others', measured with each request that another node
/// answers with its own wall clock.
///
/// A peer's clock is kept as what it showed at an instant of this node's monotonic clock. So a jump
/// of the wall clock here is seen at once, without another measurement.
package struct ClockOffsets: Sendable {
  /// How fast clocks may drift apart.
  private static let driftPerMille: Int64 = 1
  /// A peer not heard for so long, while another one was, is down or has left, and has no say.
  /// Where none was heard, this node is cut off, and keeps what it knew.
  private static let silenceLimit = TimeAmount.seconds(60)

  private struct Peer: Sendable {
    var node: NodeID
    /// What its wall clock showed when the monotonic clock here was zero, in microseconds.
    var origin: Int64
    /// Half of how long the answer took: it was written at some time in between.
    var error: Int64
    var measured: Instant

    func error(at now: Instant) -> Int64 {
      error + ClockOffsets.drift(since: measured, now: now)
    }
  }

  private var peers: [Peer] = []

  package init() {}

  /// `node` answered a request of `sent` at `received`, and its wall clock showed `physical`
  /// milliseconds.
  package mutating func measured(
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
    // A quick answer says more than a slow one that came later, unless the clock was set since.
    let old = peers[at]
    let oldError = old.error(at: received)
    if error <= oldError || abs(new.origin - old.origin) > error + oldError { peers[at] = new }
  }

  /// Why this node gives no versions now: a sentence; `nil` where its clock is good. That needs
  /// evidence: one other clock alone, or half of them, says nothing about which side is wrong.
  package func quarantine(now: Now) -> String? {
    guard let heard = peers.map(\.measured).max() else { return nil }
    let offset = offsetFromMedian(now)
    // How far it may have drifted since is no evidence: a node that hears nobody goes on.
    guard abs(offset) > Int64(Limits.clockOffset.microseconds) else { return nil }
    let distance = "\(abs(offset) / 1000) ms \(offset < 0 ? "behind" : "ahead of")"
    let found = "this node's clock is \(distance) the clocks of the other nodes"
    guard now.instant - heard > Self.silenceLimit else { return "\(found): set it" }
    return "\(found), and was last compared with them \(now.instant - heard) ago: set it"
  }

  /// Whether the comparison says what the wall clock is worth: another one agrees with it, or there
  /// are enough to tell which one is wrong.
  package func isConclusive(now: Now) -> Bool {
    let limit = Int64(Limits.clockOffset.microseconds)
    return peers.count > 1 || peers.contains { abs(offset(from: $0, now)) <= limit }
  }

  /// The wall clock for a `HybridClock`, which never falls: where it is in quarantine for being
  /// ahead, the others' median instead. Else a node whose clock was set ahead for a moment could
  /// give no versions until the others' clocks have come that far.
  package func physicalMilliseconds(now: Now) -> UInt64 {
    let offset = offsetFromMedian(now)
    guard offset > Int64(Limits.clockOffset.microseconds) else { return now.wallMilliseconds }
    return now.wallMilliseconds - min(now.wallMilliseconds, UInt64(offset / 1000))
  }

  /// How far the wall clock is ahead of the median of all, itself included, at the least.
  private func offsetFromMedian(_ now: Now) -> Int64 {
    let all = (peers.map { offset(from: $0, now) } + [0]).sorted()
    let (low, high) = (all[(all.count - 1) / 2], all[all.count / 2])
    return abs(low) < abs(high) ? low : high
  }

  /// How far the wall clock is ahead of a peer's, at the least.
  private func offset(from peer: Peer, _ now: Now) -> Int64 {
    let own = Self.microseconds(now.wallMilliseconds) - Int64(now.instant.nanoseconds / 1000)
    let offset = own - peer.origin
    let certain = max(0, abs(offset) - peer.error)
    return offset < 0 ? -certain : certain
  }

  private static func drift(since: Instant, now: Instant) -> Int64 {
    Int64((now - since).microseconds) * driftPerMille / 1000
  }

  /// Of a wall clock, which may show anything.
  private static func microseconds(_ milliseconds: UInt64) -> Int64 {
    Int64(min(milliseconds, UInt64.max >> 16)) * 1000
  }
}
