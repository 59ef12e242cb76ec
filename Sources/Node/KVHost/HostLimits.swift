package import KVBase

/// The limits of the host.
package enum HostLimits {
  /// The longest `NetworkTimes` that timeouts allow for. Longer measurements count as these.
  static var longestRoundTrip: TimeAmount { .seconds(1) }
  static var longestQueueDelay: TimeAmount { .seconds(120) }
  /// A partition move is aborted if its target node is unreachable for this long, unless a current
  /// voter is lost. The move starts again when the node returns.
  package static var moveTargetTimeout: TimeAmount { .seconds(30) }
  /// The meta group's leader aborts a restore that has been swapping a keyspace for this long,
  /// because the keyspace is unavailable meanwhile.
  static var swapTimeout: TimeAmount { .seconds(10) }
  /// When the connection limit is reached, the oldest connection that has not sent HELLO is closed
  /// to make room for a new one, provided that it has been open for at least this long.
  package static var helloTimeoutWhenFull: TimeAmount { .milliseconds(200) }
  /// A client that has lost permissions is disconnected after this time, in which it can receive
  /// the replies to its requests in flight.
  package static var revocationDelay: TimeAmount { .milliseconds(250) }
  /// Maximum number of peer data directories that a node remembers for rollback detection. At the
  /// limit, the node forgets the directory whose last HELLO is oldest.
  package static var rememberedDirectories: Int { 2 * Limits.nodes }
  /// Lower bound for throttling a busy node's transfers, in bytes per second. The bound rises to a
  /// tenth of the configured rate limit if that is higher, and never exceeds that limit.
  package static var busyTransferBytesPerSecond: Int { 6 << 20 }
  /// The transfer rate of an idle cluster, in bytes per second, unless the operator has set one.
  static var idleTransferBytesPerSecond: Int { 1 << 30 }
  /// While a move has been running for longer than this, the load does not throttle transfers.
  package static var throttledMoveTime: TimeAmount { .seconds(1800) }
  /// The event loop utilization, of 1000, from which a node does not count as slow.
  package static var busyLoad: UInt16 { 900 }
  /// Maximum number of log writes in flight per node. Further records wait until one completes.
  package static var persistsInFlight: Int { 64 }
  /// After this long without writes, the log is sealed once: empty batches are appended that record
  /// the last write as durable, so that recovery can tell later damage from a torn write.
  package static var logSealDelay: TimeAmount { .milliseconds(500) }
}
