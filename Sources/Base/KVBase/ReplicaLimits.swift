/// The limits on replicated data that the simulator lowers, so that its small workloads reach them.
///
/// All replicas must use the same values. The limits of sessions and sagas affect the results of
/// log entries, so replicas with different values would reach different states. The
/// limits of ap keyspaces must hold whichever replica coordinates. No flag changes these values and
/// they are not stored, so every real node uses the defaults.
package struct ReplicaLimits: Sendable {
  /// Maximum number of client sessions per partition. At the limit, an ended session is evicted, or
  /// the least recently used one if none has ended. Clients created ahead of the log's clock are
  /// spared. A client without a session is then rejected unless it is newer than the evicted one.
  package var sessionsPerGroup = 4096
  /// Maximum number of idempotency keys per partition and keyspace below `ClusterVersion.sixth`.
  /// Another key is refused until one expires, because a retry would run again after an eviction.
  package var idempotencyKeys = 1_000_000

  /// Bytes written, or bytes of records read, at which an apply batch ends. The remaining entries
  /// are applied in later event loop iterations. Must be positive.
  package var batchBytes = 8 << 20
  package var largeWrites = LargeWriteLimits()

  /// Number of sagas that add to one record concurrently, at which a further saga conflicts in its
  /// first step. Later steps conflict at twice this number.
  package var sagaIntentsPerKey = 64
  /// Maximum number and age (in milliseconds) of finished sagas that a partition remembers. The
  /// oldest are then purged. A caller's ID leaves a receipt until it reaches that age.
  package var keptSagas = 10_000
  package var keptSagaMilliseconds: UInt64 = 7 * 86_400_000
  /// Maximum number of finished sagas that one log entry purges. Later entries purge the rest.
  package var sagasPurgedAtOnce = 16
  /// Maximum number of unfinished sagas per partition. Further sagas are rejected.
  package var liveSagas = Limits.liveSagas
  /// Numbers of waiting sagas and of their queues, at which a partition rejects a saga that would
  /// add to them.
  package var parkedSagas: Int = 1_000_000
  package var sagaQueues: Int = 256
  /// Maximum number of tasks or signals at the head of a queue that a replica keeps in memory.
  package var sagaQueueRows: Int = 64
  /// Number of sagas that are rolling back, at which a partition defers the timers of the others.
  package var sagasWokenByTimers: Int = 64

  /// Maximum bytes of cp entries that all groups together apply in one event loop iteration. The
  /// rest wait, so that the backlog from a stall does not delay heartbeats.
  package var applyTurnBytes = 512 << 10

  /// Maximum number of siblings of one key, including writes in progress. A write that would add
  /// another is rejected, unless it shrinks an oversized record. A merge never rejects siblings.
  package var siblings = 100
  /// The length of a counter's run, in milliseconds. See `MergeableCounter`.
  package var counterRunMilliseconds: UInt64 = 3_600_000
  /// Maximum age of hints, in milliseconds. Above this, all hints for an affected replica are
  /// dropped, and anti-entropy repairs that replica.
  package var hintAgeMilliseconds: UInt64 = 3 * 3_600_000
  /// Maximum number of hinted keys that are delivered in one batch. The rest follow.
  package var hintBatchKeys = Limits.pageRecords
  /// Maximum bytes of unacknowledged updates sent to one node. Further updates become hints.
  package var outstandingUpdateBytes = 8 << 20
  /// Maximum bytes of ap records that a replica reads for one page of a scan, a hint delivery, an
  /// anti-entropy round or a move. A page has at least one record, and the rest follow.
  package var apPageBytes = Limits.pageBytes
  /// Maximum number of recently changed keys that a node tracks in memory for anti-entropy, split
  /// equally among its ap replicas. A replica that exceeds its share drops its list, and later
  /// reloads it in parts from its key journal.
  package var recentKeys = 1 << 20
  /// Maximum number of tombstones and expired values that one background step selects for purging.
  /// The next apply purges them, and a later step selects the rest.
  package var dueRows = 1024
  /// Records after which one step of a background scan or scrub stops. The rest follow.
  package var scannedRecords = 8192
  /// Maximum bytes of an ap record that is sent in one message, and of the ap entries in one log
  /// record. Anything larger is split into fragments of this size.
  package var fragmentBytes = min(Limits.frameBytes, Limits.logDataBytes) - 64 << 10

  /// The defaults, with the changes that `adjust` makes.
  package init(_ adjust: (inout ReplicaLimits) -> Void = { _ in }) { adjust(&self) }
}

/// The sizes into which a large write is divided. See
/// Sources/Storage/KVState/LargeWrites/README.md.
package struct LargeWriteLimits: Sendable {
  /// The number of changes, and their size, at which a step ends. Every step has at least one.
  package var stepKeys = 2048
  package var stepBytes = 512 << 10
  /// Maximum size of the effects of Redis commands in one log entry. Larger ones are staged.
  package var unstagedBytes = Limits.entryBytes
  /// Maximum number of a group's staged parts that are proposed but not applied. The next waits.
  package var partsInFlight = 4

  package init() {}
}
