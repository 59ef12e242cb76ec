/// The limits of the node's log.
package enum LogLimits {
  /// Maximum bytes of one log batch. A larger batch is a bug in the caller and stops the node.
  package static var batchBytes: Int { 1 << 30 }
  /// A Raft group without a leader cannot compact its entries, so they may be copied to the end of
  /// the shared log to free old segments. A group with more bytes than this is not copied, and
  /// keeps its segments in use until it has a leader again.
  package static var rewriteBytes: Int { 64 << 20 }
  /// Maximum bytes of one log write, unless it is a single record. More is split into several.
  package static var writeBytes: Int { 4 << 20 }
  /// Unsynced bytes in the log after which a sync is forced, even if more writes are queued. The
  /// limit is small so that a busy disk is not mistaken for a stalled disk.
  package static var syncBytes: Int { 4 << 20 }
  /// Maximum number of records visited by one log read or replay. The result is then partial.
  package static var readRecords: Int { 4096 }
}
