internal import KVBase

/// The limits of a link.
enum LinkLimits {
  /// Maximum time to wait for HELLO on an inbound connection. The connection is then closed.
  static var helloTimeout: TimeAmount { .seconds(10) }
  /// Ping interval on a connection to a peer, and the maximum silence before the node reconnects.
  static var peerPingInterval: TimeAmount { .milliseconds(500) }
  static var peerSilenceLimit: TimeAmount { .seconds(3) }
  /// Maximum bytes of a PING payload. A larger PING is a protocol violation.
  static var pingBytes: Int { 64 }
  /// The bounds of the unacknowledged bytes to a peer, and their limit on a new connection. Further
  /// data waits in the `SendQueue`.
  static var windowBytes: ClosedRange<Int> { 32 << 10...16 << 20 }
  static var firstWindowBytes: Int { 128 << 10 }
  /// The largest window that a `LocalLink` asks for.
  static var localWindowBytes: Int { 2 << 20 }
  /// The delay that a full window may add to that of one and a half round trips.
  static var queueDelay: TimeAmount { .milliseconds(50) }
  /// The smallest part into which a payload is split.
  static var partBytes: Int { 16 << 10 }
  /// Maximum bytes of one priority that wait for a peer. See `SendQueue.append`.
  static var queuedBytes: Int { 64 << 20 }
  /// Maximum number of unanswered PINGs that are timed. A further one replaces the newest.
  static var openPings: Int { 64 }
}
