/// The limits of a node that its engines and its driver share.
package enum NodeLimits {
  /// Maximum number of reads in progress on a node. Further reads get RESOURCE_EXHAUSTED.
  package static var openReads: Int { 32_768 }
  /// Maximum bytes of committed but unapplied entries on a follower, which then accepts no entries
  /// until half are applied. An ap replica accepts no writes while its backlog is larger.
  package static var backlogBytes: Int { 8 << 20 }
  /// Maximum bytes waiting to be applied on a node, counted separately for cp and ap. Above this, a
  /// replica with at least `smallBacklogBytes` waiting accepts no more entries.
  package static var nodeBacklogBytes: Int { 64 << 20 }
  package static var smallBacklogBytes: Int { 256 << 10 }
  /// Payload bytes above which messages to a node are split into several frames.
  package static var peerFrameBytes: Int { 1 << 20 }
  /// Maximum bytes of a group's apply batch, unless it has one entry. The rest go in later batches.
  package static var applyBytes: Int { 256 << 10 }
  /// Approximate bytes of one snapshot chunk. A single large record can exceed this.
  package static var snapshotChunkBytes: Int { 256 << 10 }
  /// Limits on a node's pending ap storage queries. Near `clientQueries`, clients get
  /// RESOURCE_EXHAUSTED. At `readQueries`, reads from other nodes are dropped, so those nodes try
  /// another replica. At `queries`, hint delivery and anti-entropy rounds have to restart.
  package static var clientQueries: Int { 32_768 }
  package static var readQueries: Int { 49_152 }
  package static var queries: Int { 65_536 }
  /// Default maximum bytes of hints kept for one node. Above this, all hints for an affected
  /// replica are dropped, and anti-entropy repairs that replica.
  package static var hintBytes: Int { 1 << 30 }
  /// Maximum size of the log that is retained for replicas that are behind, which a start reads
  /// completely, and its number of records, each of which takes 24 bytes of memory.
  package static var catchUpLogBytes: Int { 8 << 30 }
  package static var catchUpLogRecords: Int { 8 << 20 }
  /// This much log may be kept for the receiver of a snapshot even if disk space is short. It would
  /// otherwise need another snapshot as soon as it had installed this one.
  package static var transferLogBytes: Int { 1 << 30 }
}
