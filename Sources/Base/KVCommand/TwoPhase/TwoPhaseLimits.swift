package import KVBase

/// The limits of transactions across partitions. Apply rules depend on the counts and sizes, so
/// they must be equal on all replicas.
package enum TwoPhaseLimits {
  /// Maximum number of partitions of a transaction that can write, and of one that only reads. More
  /// are rejected. A client session keeps a log index for each partition of the former.
  package static var partitions: Int { 64 }
  package static var readPartitions: Int { 256 }
  /// Maximum number of a coordinator's unfinished transactions, and of those that use one other
  /// partition. A further one is refused as overloaded.
  package static var runs: Int { 512 }
  package static var runsPerParticipant: Int { 128 }
  /// The number and size of a partition's prepared parts at which it prepares no further one.
  package static var parts: Int { 512 }
  package static var partBytes: Int { 16 << 20 }
  /// Maximum `TransactionResult.approximateSize` of a result, and of both branches in a vote. More
  /// is refused as `tooLarge`.
  package static var resultBytes: Int { TransactionLimits.returnedBytes + 128 << 10 }
  /// The largest such size with which a log entry or an idempotency key keeps the results. It has
  /// room for the results of a whole branch of writes.
  package static var storedResultBytes: Int { 8 << 10 }
  /// Maximum number of other runs that one decision ends. Further ones need another entry.
  package static var carriedEnds: Int { 16 }
  /// How long a request waits for a lock, and a coordinator for a vote. The request then fails as
  /// overloaded and not started, so its client repeats it. A slow network lengthens a vote's wait.
  package static var wait: TimeAmount { .seconds(2) }
}
