package import KVBase
package import KVLog
package import KVNodeContract
package import KVNodeCore

/// Executes the work that was queued for the log thread during its previous sync. All of the writes
/// share one batch and one sync (group commit), unless they are very large.
///
/// The log thread calls `writeNext` and syncs the log, until `writeNext` returns `nil`.
package struct LogWriter {
  package enum Work: Sendable {
    case persist(NodeOutputs.Persist)
    case compact(GroupID, through: LogIndex)
    case rewrite(GroupID)
    case seal
    case recycle
  }

  /// The sequence number of a log write, and the byte offset at which that write ends.
  package struct Written: Sendable {
    package var number: UInt64
    package var end: LogPosition

    /// The input that reports the write as durable.
    package var persisted: NodeInput { .persisted(number, end: end) }
  }

  private let work: [Work]
  /// The position in `work` of the first item that has not been written, or `nil` before the first
  /// call.
  private var next: Int?

  package init(_ work: [Work]) { self.work = work }

  /// Appends writes to the log and returns the last of them, which the next sync makes durable.
  /// Returns after `LogLimits.syncBytes`, so that the node sees progress. If no write is left,
  /// does the remaining work and returns `nil`.
  package mutating func writeNext(to log: some LogStore) throws(StorageError) -> Written? {
    if next == nil {
      // Run compactions before writes. A compaction refers to entries that were already durable
      // when it was requested. A queued write may recreate the same group, whose new entries must
      // not be compacted.
      for case .compact(let group, let through) in work { try log.compact(group, through: through) }
    }
    var written: Written?
    var unsynced = 0
    while unsynced < LogLimits.syncBytes, let batch = nextBatch() {
      written = Written(number: batch.number, end: try log.append(batch.records).end)
      unsynced += batch.bytes
    }
    if written == nil { try finish(log) }
    return written
  }

  /// Merges the next writes into one of at most `LogLimits.writeBytes`.
  private mutating func nextBatch() -> NodeOutputs.Persist? {
    var batch: NodeOutputs.Persist?
    var position = next ?? 0
    while position < work.count {
      if case .persist(let persist) = work[position] {
        if let bytes = batch?.bytes {
          guard bytes + persist.bytes <= LogLimits.writeBytes else { break }
          batch?.number = persist.number
          batch?.records += persist.records
          batch?.bytes += persist.bytes
        } else {
          batch = persist
        }
      }
      position += 1
    }
    next = position
    return batch
  }

  private func finish(_ log: some LogStore) throws(StorageError) {
    for case .rewrite(let group) in work { try log.rewrite(group) }
    for case .recycle in work { try log.recycle() }
    // Seal the log only if no write was queued after the seal request. The purpose of a seal is to
    // record on disk that the earlier batches are durable. The batch of a later write already
    // records that in its header.
    let lastWriteOrSeal = work.last { item in
      switch item {
      case .persist, .seal: true
      case .compact, .rewrite, .recycle: false
      }
    }
    if case .seal? = lastWriteOrSeal { try log.seal() }
  }
}
