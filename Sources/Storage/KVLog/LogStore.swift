package import KVBase

/// One change to the node's log. Records take effect in the order in which they were appended. A
/// group is created by a `reset`; appending a hard state or entries for an unknown group throws
/// `.misuse`.
package enum LogRecord: Sendable, Hashable {
  /// The group's term and vote. The term never decreases, and a vote never changes within a term.
  case hardState(GroupID, HardState)
  /// Entries with consecutive indexes and non-decreasing terms. The first index must be above the
  /// compacted prefix and at most one above the group's last index. Any existing entries from the
  /// first index on are replaced. This is how a follower truncates its log, which it does only on a
  /// conflict.
  case entries(GroupID, [LogEntry])
  /// Discards the group's entries and restarts its log after (`index`, `term`). Used for a new
  /// replica (index 0) and after a snapshot has been installed. The same record atomically selects
  /// `generation` as the live copy of the group's state. An existing group keeps its hard state.
  case reset(
    GroupID, generation: Generation, index: LogIndex, term: Term, configuration: GroupConfiguration)
  /// Selects another generation as the live copy of the group's state, and keeps the entries. The
  /// log must have the last entry of that state. Requires `ClusterVersion.sixth`.
  case generation(GroupID, Generation)
  /// The group's replica was removed from this node.
  case removed(GroupID)
  /// A change to an ap replica, which has no Raft log. The log does not interpret the bytes, which
  /// are limited to `Limits.logDataBytes`. A partition needs no `reset`; its first record makes it
  /// known to the log. The `Plane` must be `ap`, because cp replicas store Raft entries instead.
  case data(Plane, PartitionID, Bytes)
}

/// The state of one group in the log when the log is opened.
package struct RecoveredLog: Sendable, Hashable {
  package var hardState: HardState
  package var generation: Generation
  /// The index range of the group's log, and the terms and configurations of its entries.
  package internal(set) var outline: LogOutline

  package init(hardState: HardState, generation: Generation, outline: LogOutline) {
    self.hardState = hardState
    self.generation = generation
    self.outline = outline
  }

  package init(
    hardState: HardState, generation: Generation, baseIndex: LogIndex, baseTerm: Term,
    lastIndex: LogIndex, termRuns: [TermRun], configurations: [IndexedConfiguration]
  ) {
    guard
      let outline = LogOutline(
        baseIndex: baseIndex, baseTerm: baseTerm, lastIndex: lastIndex, termRuns: termRuns,
        configurations: configurations)
    else {
      preconditionFailure(
        "inconsistent recovered log: indexes \(baseIndex)...\(lastIndex), terms \(termRuns), base "
          + "term \(baseTerm), configurations \(configurations)")
    }
    self.init(hardState: hardState, generation: generation, outline: outline)
  }

  /// Index of the entry just before the first retained entry.
  package var baseIndex: LogIndex { outline.baseIndex }
  package var baseTerm: Term { outline.baseTerm }
  package var lastIndex: LogIndex { outline.lastIndex }
  var lastTerm: Term { outline.lastTerm }
  /// The first index of each term among the retained entries. Terms and indexes both increase.
  package var termRuns: [TermRun] { outline.termRuns }
  /// The configuration in effect at `baseIndex`, followed by the configurations in the retained
  /// entries, in index order.
  package var configurations: [IndexedConfiguration] { outline.configurations }
}

/// The node's write-ahead log, shared by all cp and ap replicas on the node. A record's position is
/// its byte offset in the whole log.
///
/// Only one thread at a time may call `append`, `sync`, `seal` and `rewrite`. The other methods may
/// be called from other threads and never wait for a sync. Appended records are durable only once
/// `sync` has returned. Every error except `.compacted` is fatal, and the node stops. A log that
/// has failed throws the same error from later reads and writes.
///
/// Each replica needs its records from some position on, initially from its first record. The
/// replica's owner advances that position once the replica's durable state includes the earlier
/// records and they are no longer kept for followers. It calls `compact` for a Raft group and
/// `release` for an ap replica. Space is recycled in whole segments, up to the lowest position that
/// any replica needs. After a restart, a replica may retain more of the log than before, but never
/// less than its owner asked for.
///
/// `KVFiles.FileLog` is the on-disk implementation and `MemoryLog` is the in-memory one. Both are a
/// `SegmentLog`, over different kinds of files. The tests run `LogStoreContract` against both.
package protocol LogStore: AnyObject {
  /// The state of each group when the log was opened, sorted by group ID.
  var recovered: [(group: GroupID, log: RecoveredLog)] { get }

  /// The state of the ap replicas when the log was opened, sorted by partition. Includes every ap
  /// replica that has ever appended a record.
  var recoveredPartitions: [RecoveredPartition] { get }

  /// Writes the records as one atomic batch of at most `LogLimits.batchBytes` and returns their
  /// location. After a crash, either all of the records are present or none is.
  @discardableResult
  func append(_ records: [LogRecord]) throws(StorageError) -> LogSpan

  /// Makes all appended records durable.
  func sync() throws(StorageError)

  /// Syncs the log and then writes a seal, which records that the last batch is durable. Called
  /// when no writes are expected for a while. Without a seal, damage to the most recently synced
  /// batches cannot be distinguished from a write torn by a crash. Starts a new segment instead if
  /// the seal does not fit. Does nothing if nothing was appended since the last seal.
  func seal() throws(StorageError)

  /// Starts a new segment if that lets an older one be recycled. Follows the same threading rule as
  /// `append`.
  func recycle() throws(StorageError)

  /// Returns consecutive entries of a group from `from` up to and including `through`. The result
  /// is limited to `maxBytes` of encoded entries but contains at least one entry. It may be shorter
  /// than the limit allows. Returns an empty list if `from` is after `through` or the last entry.
  /// Throws `.compacted` if `from` or the group is no longer retained. Entries that are appended
  /// but not yet synced may be returned.
  func read(
    _ group: GroupID, from: LogIndex, through: LogIndex, maxBytes: Int
  ) throws(StorageError) -> [LogEntry]

  /// Returns a replica's entries or data records at or after `from`, in order of position. The
  /// result is limited to `maxBytes` of encoded records and to `LogLimits.readRecords` records,
  /// but a record is returned even if it alone exceeds `maxBytes`. Compacted and replaced entries
  /// are omitted. So are hard states and resets, whose net effect is in `recovered`. Throws
  /// `.compacted` if `from` is before the replica's retained records or the replica is unknown.
  func replay(
    _ replica: LogReplica, from: LogPosition, maxBytes: Int
  ) throws(StorageError) -> LogReplay

  /// Returns the position of the record that contains an entry, or `nil` if the log does not retain
  /// the entry.
  func position(of group: GroupID, _ index: LogIndex) throws(StorageError) -> LogPosition?

  /// Returns the index of the group's first entry in a record at or after `position`, or `nil` if
  /// there is none. Used with `compact` to bound how much of the log one group retains.
  func firstIndex(of group: GroupID, at position: LogPosition) throws(StorageError) -> LogIndex?

  /// Marks the entries of `group` up to and including `through` as no longer needed. The group then
  /// needs the log only from its next entry on, or not at all if it has no later entry. The space
  /// is recycled when the next segment is started, unless a replica still needs a record in the
  /// same segment or an earlier one. The entries may reappear after a restart. Compaction does not
  /// change the hard state or the configuration that is recovered.
  func compact(_ group: GroupID, through: LogIndex) throws(StorageError)

  /// Appends a second copy of the group's retained entries, so that the old segments that hold them
  /// can be recycled. Does nothing if that would write too much or free too little. The logical
  /// contents of the log do not change, even if the node crashes at any point. Follows the same
  /// threading rule as `append`, and must not run concurrently with a `compact` of the group.
  func rewrite(_ group: GroupID) throws(StorageError)

  /// Marks the ap replica's data before `position` as no longer needed, as `compact` does for a
  /// group. `position` must be at most `end`. A position below an earlier released one has no
  /// effect.
  func release(
    _ plane: Plane, _ partition: PartitionID, before position: LogPosition
  ) throws(StorageError)

  /// The current end of the log, which is after every record. The next batch is written here,
  /// unless it starts a new segment.
  var end: LogPosition { get }

  /// Returns how much of the log a replica retains, or `nil` if the replica is unknown. The cost
  /// does not grow with the length of the log.
  func retention(of replica: LogReplica) -> LogRetention?

  /// Bytes of the log that cannot be recycled yet.
  var retainedBytes: Int { get }

  /// The number of retained records with Raft entries. The log keeps their locations in memory.
  var retainedRecords: Int { get }
}
