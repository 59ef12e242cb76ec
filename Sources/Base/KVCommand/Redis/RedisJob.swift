package import KVBase

/// Calls of one database that a leader executes together. A job changes nothing.
package struct RedisJob: Sendable {
  /// The circumstances of the calls.
  package struct Context: Sendable {
    package var keyspace = KeyspaceID.default
    /// The group's elapsed time, which deadlines refer to, and that of the last applied entry.
    package var elapsedMilliseconds: UInt64 = 1
    package var appliedMilliseconds: UInt64 = 0
    package var wallMilliseconds: UInt64 = 0
    package var seed: UInt64 = 0
    /// The partition and the number of partitions, unless the keyspace is pinned.
    package var shard: (partition: PartitionID, count: Int)?
    /// `nil` until the first entry for this database is applied.
    package var summary: DatabaseSummary?
    /// The entries that are proposed and may not be applied yet, oldest first.
    package var unapplied: [RedisEntry] = []
    package var isDiskFull = false
    /// Whether the job runs on the event loop, where it must not block or work for long.
    package var isInline = false

    package init() {}
  }

  package struct Outcome: Sendable {
    /// The results of one or more of the first calls. `nil` means that the disk is full.
    package var results: [CommandResult?] = []
    /// The entry that must commit before any result is sent, and its encoded command.
    package var entry: (effects: RedisEntry, command: Bytes)?

    package init() {}
  }

  /// Unique on the node.
  package let number: UInt64
  package let group: GroupID
  package let calls: [RedisCall]
  /// The driver adds the parts that describe the applied state.
  package var context = Context()
  /// The time from the start of the leader's term to the job, from which the driver derives the
  /// exact elapsed time. With a mere lower bound, a lock would end early.
  package let millisecondsInTerm: UInt64

  package init(number: UInt64, group: GroupID, calls: [RedisCall], millisecondsInTerm: UInt64) {
    (self.number, self.group, self.calls) = (number, group, calls)
    self.millisecondsInTerm = millisecondsInTerm
  }
}
