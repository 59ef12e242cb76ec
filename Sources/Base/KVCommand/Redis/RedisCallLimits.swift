internal import KVBase

/// The limits of the Redis commands that a leader executes. See docs/internals/redis.md.
package enum RedisCallLimits {
  /// Maximum encoded size of a call's commands and watched keys. More is an error.
  package static var requestBytes: Int { Limits.frameBytes - (64 << 10) }
  /// Maximum size of the replies of a call. A pipeline's call ends earlier, and a single command, a
  /// script or a transaction is rolled back with an error.
  package static var replyBytes: Int { Limits.entryBytes }
  /// Maximum number of keys that one entry changes, and the size of its writes and messages. The
  /// behavior at these limits is that of `replyBytes`.
  package static var writtenKeys: Int { 16_384 }
  package static var writtenBytes: Int { 13 << 18 }
  /// Maximum size of the replies that a client session keeps. Larger ones are stored in a row.
  package static var sessionBytes: Int { 512 }
  /// The lifetime of such a row, unless it is a kept reply. A later retry has an unknown outcome.
  package static var replyMilliseconds: UInt64 { 60_000 }
  /// The size of the kept replies (`RedisResult.keptSince`) of one client session, and of a whole
  /// group, from which pops are refused. The entries in flight can add to either.
  package static var keptBytesPerSession: Int { 64 << 20 }
  package static var keptBytesPerGroup: Int { 1 << 30 }
  /// A group at its limit evicts a session whose newest kept reply is this old.
  package static var abandonedMilliseconds: UInt64 { 3_600_000 }
}
