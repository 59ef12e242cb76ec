internal import KVBase

/// The limits of the Redis commands that a leader executes. See
/// Sources/FrontEnds/KVRedisCommands/README.md.
package enum RedisCallLimits {
  /// Maximum encoded size of a call's commands and watched keys. More is an error.
  package static var requestBytes: Int { Limits.frameBytes - (64 << 10) }
  /// Maximum size of the replies in one response. More are sent in parts (`ResultPart`).
  package static var replyBytes: Int { Limits.entryBytes }
  /// Maximum size of the replies of a call with `RedisCall.allowsLarge`. It leaves room for the
  /// encoding of 64 MiB of data. Beyond it, the command is rolled back with an error.
  package static var largeReplyBytes: Int { 80 << 20 }
  /// Maximum number of keys that one log entry changes, and the size of the writes and messages of
  /// a call that cannot be staged.
  package static var writtenKeys: Int { 16_384 }
  package static var writtenBytes: Int { 13 << 18 }
  /// Maximum size of the replies that a client session keeps. Larger ones are stored in a row.
  package static var sessionBytes: Int { 512 }
  /// The lifetime of such a row, unless it is a kept reply. A later retry has an unknown outcome.
  package static var replyMilliseconds: UInt64 { 60_000 }
  /// The size of the kept replies (`RedisResult.keptSince`) of one client session, and of a whole
  /// group, from which pops are refused. The entries in flight can add to either.
  package static var keptBytesPerSession: Int { 128 << 20 }
  package static var keptBytesPerGroup: Int { 1 << 30 }
  /// A group at its limit evicts a session whose newest kept reply is this old.
  package static var abandonedMilliseconds: UInt64 { 3_600_000 }
}
