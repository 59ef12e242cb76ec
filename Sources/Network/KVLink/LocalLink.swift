internal import KVBase

/// Gives a short link a window that is large enough for a busy peer.
///
/// There, a late PONG almost always shows a busy node and not a full link. A small window would let
/// that node read few messages of its peers between many requests of its clients, and replication
/// would fall behind. A busy node sends its PONGs in groups, whereas a thin link spaces them out.
/// The window is a multiple of the largest group.
///
/// A pause of the peer also causes a group, and the link may have become longer. If every PONG is
/// late, the window is therefore suspended now and then. The queue drains, and the `SendWindow` can
/// measure the round trip again.
struct LocalLink: Sendable {
  private static var longestRoundTrip: TimeAmount { .milliseconds(5) }
  /// A PONG continues a group if it follows the previous one at this rate, which is 100 Mbit/s.
  private static var nanosecondsPerByte: UInt64 { 80 }
  private static var groupsPerWindow: Int { 8 }
  /// The link has become thin if all PONGs exceed the allowed delay by `lateness` for this time.
  private static var evidenceTime: TimeAmount { .seconds(1) }
  private static var lateness: TimeAmount { .milliseconds(150) }
  private static var suspensionInterval: TimeAmount { .seconds(3) }
  private static var suspensionTime: TimeAmount { .milliseconds(500) }

  private var isShort: Bool
  private var groupBytes: Int = 0
  private var largestGroup: Int = 0
  private var queuedSince: Instant?
  private var lateSince: Instant?
  private var suspendedUntil: Instant = .zero

  init(handshake: TimeAmount) { isShort = handshake < Self.longestRoundTrip }

  var smallestWindow: Int {
    isShort ? min(largestGroup * Self.groupsPerWindow, LinkLimits.localWindowBytes) : 0
  }

  /// A PONG has acknowledged `bytes` more than the previous one, `interval` after it.
  mutating func acknowledged(_ bytes: Int, after interval: TimeAmount) {
    let continuesGroup: Bool = interval.nanoseconds <= UInt64(bytes) * Self.nanosecondsPerByte
    groupBytes = continuesGroup ? groupBytes + bytes : 0
    largestGroup = max(largestGroup, groupBytes)
  }

  mutating func observe(_ delay: TimeAmount, allowed: TimeAmount, now: Instant) {
    if delay < Self.longestRoundTrip { isShort = true }
    queuedSince = delay > allowed + Self.lateness ? queuedSince ?? now : nil
    if let queuedSince, now - queuedSince >= Self.evidenceTime { largestGroup = 0 }
    lateSince = delay > allowed ? lateSince ?? now : nil
    if let since: Instant = lateSince, now - since >= Self.suspensionInterval {
      lateSince = nil
      suspendedUntil = now + Self.suspensionTime
    }
    if now < suspendedUntil { largestGroup = 0 }
  }
}
