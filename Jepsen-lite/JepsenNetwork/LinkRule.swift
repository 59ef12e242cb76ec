/// The faults applied to bytes sent from one endpoint to another. Several can be active at once.
package struct LinkRule: Hashable, Sendable {
  /// Blocks all traffic, like a firewall that drops packets. TCP bytes are held back, and are lost
  /// if the connection ends. New connections get no response. Datagrams are dropped.
  package var isCut = false
  /// Changes how `isCut` behaves: existing connections are reset and new ones are refused, rather
  /// than left hanging. Has no effect without `isCut`.
  package var resets = false
  package var delayNanoseconds: UInt64 = 0
  /// Maximum additional delay, drawn uniformly at random.
  package var jitterNanoseconds: UInt64 = 0
  /// Bandwidth limit; 0 means unlimited.
  package var bytesPerSecond: Int = 0
  /// Rate per 1,000 at which frames and datagrams are sent twice. TCP streams are affected only if
  /// the network was created with `isFramed`.
  package var duplicatePerThousand: Int = 0
  /// Rate per 1,000 at which a frame is swapped with the next one, or a datagram is delayed so that
  /// later ones overtake it. TCP streams are affected only if the network was created with
  /// `isFramed`.
  package var reorderPerThousand: Int = 0
  /// Rate per 1,000 at which a chunk of a TCP stream, or a datagram, gets one bit flipped. The
  /// first frame of a framed stream is exempt.
  package var flipPerThousand: Int = 0

  /// Whether the rule forwards bytes immediately and unchanged.
  var isPlain: Bool { self == .open }
  var resetsNow: Bool { isCut && resets }
  /// Whether the rule duplicates or reorders frames, which requires finding their boundaries.
  var movesFrames: Bool { duplicatePerThousand > 0 || reorderPerThousand > 0 }

  package static let open = LinkRule()
  package static let cut: LinkRule = {
    var rule = LinkRule()
    rule.isCut = true
    return rule
  }()

  package init() {}
}

/// Cumulative traffic and fault counters of a link.
package struct LinkCounters: Hashable, Sendable {
  package var forwardedBytes: UInt64 = 0
  /// Bytes that arrived while the link was cut, or were lost when a connection ended.
  package var blockedBytes: UInt64 = 0
  /// New connections that got no response because the link was cut.
  package var heldConnections: UInt64 = 0
  /// New connections that were reset immediately.
  package var refusedConnections: UInt64 = 0
  package var resetConnections: UInt64 = 0
  /// Bytes that had to wait at the front of a queue because of a delay or a throttle.
  package var delayedBytes: UInt64 = 0
  package var duplicatedFrames: UInt64 = 0
  package var reorderedFrames: UInt64 = 0
  package var flippedBits: UInt64 = 0
  /// UDP traffic is counted only in `forwardedDatagrams` and `droppedDatagrams`. All other counters
  /// are for TCP.
  package var forwardedDatagrams: UInt64 = 0
  package var droppedDatagrams: UInt64 = 0

  package init() {}
}

/// One end of a link.
package enum Endpoint: Hashable, Sendable {
  case node(Int)
  /// All clients, treated as a single endpoint.
  case clients
  /// The clients colocated with a node. The test cluster applies the cuts and delays of that node's
  /// links to them too.
  case clientsBeside(Int)
}
