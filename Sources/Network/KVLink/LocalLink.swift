internal import KVBase

/// Decides whether a link is short and fast, so that its window must not shrink.
///
/// There, a late PONG almost always shows a busy node and not a full link. A small window would let
/// that node read few messages of its peers between many requests of its clients, and replication
/// would fall behind. A busy node sends its PONGs in groups, whereas a thin link spaces them out.
struct LocalLink: Sendable {
  private static var longestRoundTrip: TimeAmount { .milliseconds(5) }
  /// The link is fast if a PONG follows the previous one at this rate, which is 100 Mbit/s.
  private static var nanosecondsPerByte: UInt64 { 80 }
  /// It has become thin if all PONGs exceed the allowed delay by `lateness` for `evidenceTime`.
  private static var lateness: TimeAmount { .milliseconds(150) }
  private static var evidenceTime: TimeAmount { .seconds(1) }

  private var isShort: Bool
  private var isFast: Bool = false
  private var queuedSince: Instant?

  init(handshake: TimeAmount) { isShort = handshake < Self.longestRoundTrip }

  var isLocal: Bool { isShort && isFast }

  /// A PONG has acknowledged `bytes` more than the previous one, `interval` after it.
  mutating func acknowledged(_ bytes: Int, after interval: TimeAmount) {
    guard bytes >= LinkLimits.windowBytes.lowerBound / 4 else { return }
    if interval.nanoseconds <= UInt64(bytes) * Self.nanosecondsPerByte { isFast = true }
  }

  mutating func observe(_ delay: TimeAmount, allowed: TimeAmount, now: Instant) {
    if delay < Self.longestRoundTrip { isShort = true }
    queuedSince = delay > allowed + Self.lateness ? queuedSince ?? now : nil
    if let queuedSince, now - queuedSince >= Self.evidenceTime { isFast = false }
  }
}
