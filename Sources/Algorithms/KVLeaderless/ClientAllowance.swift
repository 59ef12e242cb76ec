internal import KVBase

/// Limits how fast clients can advance a hybrid clock that is ahead of the wall clock.
///
/// A client that comes from another node may be slightly ahead of this node. A fixed tolerance per
/// request would let a client add that much with every request, until the timestamps overflow. The
/// allowance is therefore a token bucket. It holds `LeaderlessLimits.clockAheadMilliseconds`, and
/// refills at a tenth of the monotonic rate.
struct ClientAllowance: Sendable {
  private static let slowdown: UInt64 = 10

  private var fullAt = Instant.zero

  /// Takes the distance from `current` to the later time `wanted` from the allowance. Returns
  /// false, and takes nothing, if too little is left.
  mutating func take(from current: HybridTime, to wanted: HybridTime, now: Instant) -> Bool {
    let limit = LeaderlessLimits.clockAheadMilliseconds
    guard wanted <= current.adding(milliseconds: limit) else { return false }
    // The counter is charged too, because it carries into the milliseconds.
    let nanoseconds = ((wanted.rawValue - current.rawValue) * 1_000_000) >> 16
    let after = max(fullAt, now) + TimeAmount(nanoseconds: nanoseconds) * Self.slowdown
    guard after - now <= .milliseconds(limit * Self.slowdown) else { return false }
    fullAt = after
    return true
  }
}
