/// The limits of the gossip protocol.
enum GossipLimits {
  /// Maximum bytes and number of gossip updates per datagram, chosen to fit the smallest common
  /// packet size. Further updates go in the next datagram.
  static var datagramUpdateBytes: Int { 1280 }
  static var updatesPerDatagram: Int { 64 }
  /// An update that raises a member's known incarnation number by this much or more is ignored.
  static var incarnationJump: UInt64 { 1 << 32 }
  /// Maximum number of unanswered gossip pings. At the limit, no further member is probed.
  static var openProbes: Int { 256 }
}
