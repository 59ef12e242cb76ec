internal import KVBase

/// The limits of a Raft replica. Some are the defaults of `RaftSettings`.
package enum RaftLimits {
  /// Maximum number of terms by which a message may be ahead of a replica's own term. Elections
  /// never advance that far, so a higher term is a protocol violation and is not adopted.
  package static var termJump: UInt64 { 1 << 32 }
  /// Highest term that a replica adopts from a message, so that a next term always exists. A
  /// message with a higher term is a protocol violation.
  package static var highestTerm: UInt64 { 1 << 63 }
  /// Maximum bytes of entries in one append message, unless it has one entry. The rest follow.
  package static var appendBytes: Int { 1 << 20 }
  /// Unacknowledged bytes of entries per follower at which replication to that follower pauses.
  package static var inflightBytes: Int { 4 << 20 }
  /// That limit starts again from this size after a follower has dropped entries.
  static var restartWindowBytes: Int { 128 << 10 }
  /// Unacknowledged bytes per follower that the busy groups of a node share. Each group may exceed
  /// its share by one append. Replication in that group then pauses.
  package static var nodeInflightBytes: Int { 24 << 20 }
  /// The size from which a frame or an append is bulk data, which can delay other messages.
  package static var bulkBytes: Int { 16 << 10 }
  /// Maximum number of unacknowledged appends per follower. Replication to it then pauses.
  package static var inflightAppends: Int { 1024 }
  /// Maximum number of in-flight log writes that a replica tracks individually. At the limit, the
  /// newest writes are merged, so the durable index advances in coarser steps.
  package static var openPersists: Int { 4096 }
  /// Maximum number of unapplied proposals whose sizes a leader tracks individually. The bytes of
  /// further proposals are counted together.
  package static var unappliedProposals: Int { 4096 }
  /// Maximum number of unconfirmed ReadIndex rounds. Further reads wait for a later round.
  package static var openReadRounds: Int { 1024 }
  /// How long a ReadIndex round waits for the voters that it asked, before it asks all of them.
  static var readRoundPatience: TimeAmount { .milliseconds(5) }
  /// Maximum bytes of applied entries that a group caches. Older entries are read from disk.
  package static var logTailBytes: Int { 1 << 20 }
  /// Maximum bytes of proposed but unapplied entries per group. More gets RESOURCE_EXHAUSTED.
  package static var uncommittedBytes: Int { 16 << 20 }
  /// Maximum bytes of proposed but unapplied entries per node. More gets RESOURCE_EXHAUSTED.
  package static var nodeUncommittedBytes: Int { 128 << 20 }
  /// Bytes of applied entries that a node's groups may cache; older ones are read from disk. Each
  /// group gets an equal share, clamped to `minimumTailBytes...logTailBytes`.
  package static var nodeTailBytes: Int { 64 << 20 }
  package static var minimumTailBytes: Int { 64 << 10 }
  /// Maximum number of unapplied appends whose sizes a follower tracks individually. The bytes of
  /// further appends are counted together.
  package static var backlogRuns: Int { 1024 }
}
