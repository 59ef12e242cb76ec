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
}
