package import KVBase
internal import Synchronization

package struct LogOptions: Sendable {
  /// Size of a segment. If a single batch is too large for this size, it gets a larger segment.
  package var segmentBytes: Int
  /// A free segment file is deleted instead of reused if there are already this many spares.
  package var keptSpares: Int
  /// The seed for the per-segment salts that are mixed into checksums. It is random on a real node
  /// and fixed if a run must be reproducible, as in simulations.
  package var saltSeed: UInt64

  package init(segmentBytes: Int = 16 << 20, keptSpares: Int = 2, saltSeed: UInt64) {
    precondition(
      segmentBytes >= 512 && segmentBytes <= LogLimits.batchBytes && segmentBytes % 8 == 0,
      "invalid segment size: \(segmentBytes) bytes")
    precondition(keptSpares >= 1, "at least 1 spare segment is required, got \(keptSpares)")
    self.segmentBytes = segmentBytes
    self.keptSpares = keptSpares
    self.saltSeed = saltSeed
  }
}

/// The node's log, stored as a directory of segments (`LogFormat`). This type contains all of the
/// logic; the on-disk and in-memory logs differ only in their `Directory`.
///
/// **States.** A log is *open* after `create` or `open`. The first failed write, failed sync,
/// damaged record or violated rule makes it permanently *failed*, because the page cache may then
/// differ from the disk and a second sync would falsely report success (fsync-gate, 2018).
/// `.compacted` is a normal result and does not fail the log. An open log has one *active* segment,
/// to which batches are appended. Earlier segments are *complete* and read-only. A *spare* is a
/// preallocated file for a future segment.
///
/// **Callers.** A single thread calls `append`, `rewrite`, `sync` and `seal`. Records that
/// accumulate during a sync form the next batch. Any thread may read (`read`, `replay`,
/// `position`). Any thread may also advance a replica's needed position (`compact`, `release`) once
/// the replica's durable state includes the earlier records, and may call `prepareSpare`. The log
/// makes no callbacks.
///
/// **Locking.** The `writer` lock is held during the I/O of an append, a sync or a seal. Only those
/// calls, `prepareSpare` and `extent` wait for it. `index` tracks where the records are and which
/// are needed. Its lock is held briefly and never during I/O, so reads and compactions never wait
/// for a sync. A reader looks up a record's location under that lock and reads the file after
/// releasing it. If the segment was overwritten in between, the record's own checksum fails and the
/// reader checks the index again.
///
/// **Starting a segment.** A new segment is started when a batch does not fit. Crash safety depends
/// on the order of these steps (ALICE, OSDI'14):
/// 1. Sync the active segment. The next segment's header states where this one ends, so that much
///    must be durable before the next segment exists. Otherwise an intact segment could follow one
///    with a torn tail.
/// 2. Write the header and the checkpoint to a spare, sync it, rename it, and sync the directory. A
///    file with a segment name therefore always has a complete header and checkpoint, and survives
///    a crash once anything has been appended to it.
/// 3. Write and sync the old segment's end marker. From then on, a missing next segment is detected
///    as damage instead of looking like a shorter log. This follows step 2, so that a crash between
///    the two leaves a valid log whose last segment holds only a checkpoint.
/// 4. Rename the segments that the new header no longer needs to spares, or delete them, and sync
///    the directory. This follows step 2 because those segments are needed to rebuild the
///    checkpoint until it is durable. A spare is written only after this directory sync; otherwise
///    a crash could leave the file with its old name and new contents.
///
/// **A needed position is never recycled.** The segments to recycle in step 4 and the needed
/// positions in the checkpoint are determined together, under one lock, and both only advance
/// afterwards. At the next start, `LogRecovery` checks them against the segments that it finds.
package final class SegmentLog<Directory: SegmentDirectory>: LogStore, Sendable {
  package let recovered: [(group: GroupID, log: RecoveredLog)]
  package let recoveredPartitions: [RecoveredPartition]
  /// Size of the torn tail found when the log was opened: bytes after the end of the log that were
  /// written to the last segment but not synced before a crash. Opening the log zeroed them.
  package let tornTailBytes: Int
  package let directory: Directory
  let identity: LogIdentity
  let options: LogOptions
  let index: RecordIndex<Directory.File>
  private let writer: Locked<SegmentWriter<Directory>>

  init(
    writer: SegmentWriter<Directory>, recovered: [(group: GroupID, log: RecoveredLog)],
    recoveredPartitions: [RecoveredPartition], tornTailBytes: Int
  ) {
    self.recovered = recovered
    self.recoveredPartitions = recoveredPartitions
    self.tornTailBytes = tornTailBytes
    directory = writer.directory
    identity = writer.identity
    options = writer.options
    index = writer.index
    self.writer = Locked(writer)
  }

  @discardableResult
  package func append(_ records: [LogRecord]) throws(StorageError) -> LogSpan {
    try withWriter { (writer) throws(StorageError) in try writer.append(records) }
  }

  package func sync() throws(StorageError) {
    if LogFault.skippedSync.isPlanted { return }
    if LogFault.failedSyncIgnored.isPlanted { return syncIgnoringFailure() }
    try withWriter { (writer) throws(StorageError) in try writer.sync() }
  }

  package func seal() throws(StorageError) {
    if LogFault.skippedSync.isPlanted || LogFault.failedSyncIgnored.isPlanted { return }
    try withWriter { (writer) throws(StorageError) in try writer.seal() }
  }

  package func recycle() throws(StorageError) {
    try withWriter { (writer) throws(StorageError) in try writer.recycleNow() }
  }

  /// Creates the file for the next segment if there is no spare, so that no append has to wait for
  /// that. Appends and syncs continue meanwhile. Does nothing if the disk is full.
  package func prepareSpare() throws(StorageError) {
    guard let name = writer.withLock({ $0.spares.isEmpty ? $0.takeSpareName() : nil }) else {
      return
    }
    do throws(StorageError) {
      let size = options.segmentBytes
      guard let file = try directory.createIfSpace(name, size: size, gently: true) else { return }
      writer.withLock { $0.spares.append(.init(name: name, file: file)) }
    } catch {
      index.fail(error)
      throw error
    }
  }

  /// Planted fault: treats a failed sync as successful.
  private func syncIgnoringFailure() { writer.withLock { $0.syncIgnoringFailure() } }

  private func withWriter<R: Sendable>(
    _ body: (inout SegmentWriter<Directory>) throws(StorageError) -> R
  ) throws(StorageError) -> R {
    do {
      return try writer.withLock { (writer) throws(StorageError) in try body(&writer) }
    } catch {
      index.fail(error)
      throw error
    }
  }

  // MARK: Retention

  package func compact(_ group: GroupID, through: LogIndex) throws(StorageError) {
    try updateRetention { (state) throws(StorageError) in
      try state.compact(group, through: through)
    }
  }

  /// All rewritten records go into one batch, because the first of them replaces all of the group's
  /// entries. A crash between two batches would therefore lose acknowledged entries. No sync is
  /// needed here: the writer always syncs before it recycles the old segments.
  package func rewrite(_ group: GroupID) throws(StorageError) {
    guard let held = retention(of: .cp(group)), held.heldBytes > options.segmentBytes,
      held.ownBytes <= LogLimits.rewriteBytes
    else { return }
    // Rewrite only if the group keeps enough of the log from being recycled: at least twice the
    // size of its records, multiplied by the number of groups. The rewrites of all groups together
    // are then at most half of all bytes written, so they cannot keep triggering each other.
    guard 2 * held.ownBytes * index.inspect({ $0.groups.count }) <= held.heldBytes else { return }
    var records: [LogRecord] = []
    var next = held.neededFrom
    while let from = next {
      let part = try replay(.cp(group), from: from, maxBytes: LogLimits.writeBytes)
      records += part.records.map(\.record)
      next = part.next
    }
    if LogFault.rewriteCutShort.isPlanted { records = Array(records.prefix(1)) }
    try append(records)
  }

  package func release(
    _ plane: Plane, _ partition: PartitionID, before position: LogPosition
  ) throws(StorageError) {
    try updateRetention { (state) throws(StorageError) in
      try state.release(plane, partition, before: position)
    }
  }

  private func updateRetention(
    _ body: (inout RecordIndex<Directory.File>.State) throws(StorageError) -> Void
  ) throws(StorageError) {
    do {
      try index.withState(body)
    } catch {
      index.fail(error)
      throw error
    }
  }

  package var end: LogPosition { index.inspect { $0.end } }

  package func retention(of replica: LogReplica) -> LogRetention? {
    index.inspect { $0.retention(of: replica) }
  }

  package var retainedRecords: Int {
    index.inspect { state in state.groups.values.reduce(0) { $0 + $1.count } }
  }

  package var retainedBytes: Int { index.inspect { $0.retainedBytes() } }

  package var statistics: LogStatistics {
    index.inspect { state in
      var statistics = state.statistics
      statistics.segments = state.segments.count
      statistics.retainedBytes = state.retainedBytes()
      return statistics
    }
  }

  /// The active segment's sequence number, the offset at which its batches end, and the offset up
  /// to which it is durable.
  package var extent: (sequence: UInt64, end: Int, synced: Int) {
    writer.withLock { ($0.active.sequence, $0.active.end, $0.synced) }
  }
}
