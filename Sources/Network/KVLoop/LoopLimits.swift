package import KVBase

/// The limits of the event loop and its connections.
package enum LoopLimits {
  /// Maximum number of closures queued for an event loop by other threads. `post` then fails.
  package static var loopPosts: Int { 65_536 }
  /// Maximum number of passes over the job queue per event loop iteration. Remaining jobs wait
  /// until the sockets have been polled.
  package static var jobRoundsPerTurn: Int { 64 }
  /// The time after which an iteration starts no further pass.
  package static var turnLength: TimeAmount { .milliseconds(5) }
  /// Output bytes above which a connection is flushed before the event loop iteration ends.
  package static var flushBytes: Int { 256 << 10 }
  /// The size from which a read is offered to its handler without a copy.
  static var largeReadBytes: Int { 16 << 10 }
  /// Maximum bytes of output buffer that an idle connection keeps. A larger buffer is released.
  package static var idleOutputBytes: Int { 64 << 10 }
  /// Unsent bytes up to which a connection copies shared bytes instead of referring to them.
  package static var copiedSharedBytes: Int { 16 << 10 }
  /// Maximum bytes of one write of shared bytes. The connection copies only that many at a time.
  package static var sharedWriteBytes: Int { 32 << 10 }
  /// Maximum unsent bytes before a connection counts as congested. The node stops reading from a
  /// congested inbound connection until half of these bytes have been sent.
  package static var congestedBytes: Int { 1 << 20 }
  /// Maximum unsent bytes of a connection. Above this, the connection is closed.
  package static var connectionOutputBytes: Int { 64 << 20 }
  /// Maximum number of connections waiting to be accepted. The kernel turns further ones away.
  package static var listenBacklog: Int { 1024 }
  /// A connection above a listener's limit is accepted and closed immediately, at most this often.
  package static var refusalPauseMilliseconds: UInt64 { 10 }
  /// Default maximum time to establish a connection. The attempt then fails with `timedOut`.
  package static var connectTimeout: TimeAmount { .seconds(5) }
  /// Default time that a closing connection has to send its remaining output before it closes.
  package static var closeFlushTimeout: TimeAmount { .seconds(2) }
  /// TCP keepalive: idle seconds before the first probe, seconds between probes, and the maximum
  /// number of unanswered probes. The connection then fails, after 30 s in total.
  package static var keepAliveIdleSeconds: Int32 { 15 }
  package static var keepAliveIntervalSeconds: Int32 { 5 }
  package static var keepAliveProbes: Int32 { 3 }
  /// Maximum milliseconds for which a peer's machine may ignore sent data. The connection then
  /// fails at the next check.
  static var acknowledgementMilliseconds: UInt32 { 30_000 }
  static var deadPeerInterval: TimeAmount { .seconds(5) }
  /// Time after which an unresponsive address gives way to the next address of its host.
  package static var addressTimeout: TimeAmount { .milliseconds(250) }
  /// If a connection ends within this time, which exceeds the timeouts of its handshakes, later
  /// attempts try the other addresses of its host first.
  static var addressProbation: TimeAmount { .seconds(10) }
  /// Age of a name's addresses after which a connection attempt looks the name up again.
  package static var nameRefreshMilliseconds: UInt64 { 2000 }
  /// Maximum number of host names whose addresses are remembered. All are then forgotten.
  package static var rememberedNames: Int { 1024 }
  /// Maximum number of resolved addresses tried for one host name. The rest are ignored.
  package static var addressesPerName: Int { 8 }
  /// Maximum number of TLS handshakes in progress on a listener. A further one replaces a stalled
  /// handshake or is refused.
  package static var handshakesPerListener: Int { 1024 }
  /// Age from which a handshake that is waiting for its peer counts as stalled.
  package static var stalledHandshakeAge: TimeAmount { .seconds(1) }
  /// Maximum duration of an inbound TLS handshake. The connection then fails with `timedOut`.
  package static var handshakeTimeout: TimeAmount { .seconds(5) }
  /// Maximum bytes received during a TLS handshake. The connection then fails.
  package static var handshakeBytes: Int { 64 << 10 }
  /// Maximum size of one read before the TLS handshake has completed.
  package static var handshakeReadBytes: Int { 16 << 10 }
  /// Maximum share of an event loop's time for inbound TLS handshakes. Further handshakes wait.
  package static var handshakeCPUPercent: Int { 25 }
  /// Maximum CPU time that an event loop can save up for a burst of inbound TLS handshakes.
  package static var handshakeBurstMilliseconds: Int { 25 }
  /// Time that a rejected TLS client has to read the alert before the connection is closed.
  package static var alertTimeout: TimeAmount { .milliseconds(500) }
}
