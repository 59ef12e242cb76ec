internal import KVBase
internal import KVLog
internal import KVQuorum
internal import KVState

/// Tracks the entries that an ap replica appends to the node's log, and the actions that wait for
/// those entries.
///
/// The entries of one event loop iteration form one data record with the next sequence number, or
/// several records if they exceed `Limits.applyBytes`. When a record is durable, its entries are
/// passed to the state machine. When they have been applied, their `DeferredAction`s run. A replica
/// therefore acknowledges a write only after the write survives a crash and is visible to
/// subsequent reads.
struct QuorumLog: Sendable {
  /// An action to run when an entry is durable and applied.
  enum Promise: Sendable {
    /// Send a message to a replica.
    case send(QuorumMessage.Body, to: ReplicaID)
    /// Report that the coordinator has stored its own copy of a write.
    case stored(operation: UInt64)
    /// Run a query against the replica's state.
    case ask(QuorumQuery, QueryPurpose, of: NodeOutputs.ReadingClient? = nil)
    /// Report that a page of the initial copy is stored, so that the next page can be requested.
    case copied
    /// Confirm the write fence to the anti-entropy driver, which may be this replica.
    case fenced(round: UInt64, through: HybridTime, to: ReplicaID)
  }

  private struct Gathering: Sendable {
    var entries: [QuorumEntry] = []
    var writer = ByteWriter()
    /// Whether anything waits for these entries. If not, they may be buffered until the next tick.
    var isAwaited = false
  }

  /// Maximum number of bytes that may stay buffered until the next tick.
  private static let heldBytes = 64 << 10

  private let partition: PartitionID
  /// Sequence number of the last data record.
  private var sequence: UInt64
  /// Sequence number of the last record that the state machine has applied.
  private var applied: UInt64
  /// Sequence number of the last record with an entry that was acknowledged before it was durable.
  private var acknowledgedEarly: UInt64 = 0
  private var gathering = Gathering()
  /// Completed records of this event loop iteration that have not been added to the log batch yet.
  private var closed: [(sequence: UInt64, payload: Bytes)] = []
  /// Records that are not yet durable, in sequence order.
  private var undurable: [(entries: QuorumEntries, bytes: Int)] = []
  /// Durable records that the state machine has not applied yet, in sequence order.
  private var backlog: [(sequence: UInt64, bytes: Int)] = []
  /// Total size of the records in `backlog`, in bytes.
  private(set) var backlogBytes = 0
  /// Clock ceilings that are not yet durable, in sequence order.
  private var ceilings: [(sequence: UInt64, time: HybridTime)] = []
  /// Actions that wait for a record to be applied, in sequence order.
  private var promises: [(sequence: UInt64, promise: Promise)] = []

  /// The replica's stable time and write fence as of the last appended entry. They are updated on
  /// append, not on apply, so that every later entry is validated against them. Updates from
  /// coordinators at or below `fence` are rejected.
  private(set) var stable: HybridTime
  private(set) var fence: HybridTime

  init(_ status: QuorumStatus) {
    partition = status.partition
    sequence = status.sequence
    applied = status.sequence
    stable = status.stable
    fence = status.fence
  }

  var isEmpty: Bool { gathering.entries.isEmpty && undurable.isEmpty && promises.isEmpty }
  /// Whether every appended entry has been applied.
  var isApplied: Bool { gathering.entries.isEmpty && applied == sequence }

  // MARK: Appending

  /// Appends an entry, optionally with an action to run once the entry is durable and applied.
  ///
  /// - Parameter isEarly: The entry is acknowledged before it is durable, so nothing waits for its
  ///   sync.
  mutating func append(
    _ entry: QuorumEntry, then promise: Promise? = nil, isEarly: Bool = false
  ) {
    switch entry {
    case .fence(let through): fence = max(fence, through)
    case .commit(let through): stable = max(stable, through)
    case .clear: (stable, fence) = (.zero, .zero)
    default: break
    }
    let end = gathering.writer.count
    encode(entry)
    if gathering.writer.count > Limits.applyBytes, !gathering.entries.isEmpty {
      // Move the entry to a new record, because the log rejects records larger than
      // `Limits.logDataBytes`.
      gathering.writer.truncate(to: end)
      closeRecord()
      encode(entry)
    }
    gathering.entries.append(entry)
    if let promise { promises.append((sequence + 1, promise)) }
    if isEarly { acknowledgedEarly = sequence + 1 } else { gathering.isAwaited = true }
    if case .ceiling(let time) = entry { ceilings.append((sequence + 1, time)) }
  }

  private mutating func encode(_ entry: QuorumEntry) {
    if gathering.entries.isEmpty {
      QuorumEntries.encodeHead(sequence: sequence + 1, into: &gathering.writer)
    }
    QuorumEntries.encode(entry, into: &gathering.writer)
  }

  private mutating func closeRecord() {
    sequence += 1
    let payload = gathering.writer.take()
    let entries = QuorumEntries(sequence: sequence, entries: gathering.entries)
    undurable.append((entries, payload.count))
    closed.append((sequence, payload))
    gathering.entries = []
    gathering.isAwaited = false
  }

  /// Orders a read after all acknowledged writes. Returns the action if it can run now. Otherwise
  /// defers it until those writes are applied, and returns `nil`.
  mutating func whenReadable(_ promise: Promise) -> Promise? {
    guard acknowledgedEarly > applied else { return promise }
    promises.append((max(acknowledgedEarly, promises.last?.sequence ?? 0), promise))
    gathering.isAwaited = true
    return nil
  }

  /// Returns the action if all appended entries are already applied. Otherwise defers it until the
  /// last of them is applied, and returns `nil`.
  mutating func whenApplied(_ promise: Promise) -> Promise? {
    if isApplied { return promise }
    promises.append((gathering.entries.isEmpty ? sequence : sequence + 1, promise))
    gathering.isAwaited = true
    return nil
  }

  /// Whether any entries are buffered. They stay buffered until the next tick at the latest.
  var holdsEntries: Bool { !gathering.entries.isEmpty }

  /// Called on each tick, so that buffered entries are flushed in this event loop iteration.
  mutating func endHold() { if holdsEntries { gathering.isAwaited = true } }

  /// Moves the buffered entries into the log batch. Writes that were acknowledged early stay
  /// buffered for up to ten milliseconds so that they share a sync, unless something waits for one
  /// of the entries.
  mutating func flush(into log: inout LogBatch) {
    guard !gathering.entries.isEmpty,
      gathering.isAwaited || !closed.isEmpty || gathering.writer.count > Self.heldBytes
    else { return }
    closeRecord()
    for record in closed {
      log.append(.data(.ap, partition, record.payload))
      log.append(
        LogBatch.Completion(
          replica: .none, kind: .partition(partition, sequence: record.sequence)))
    }
    closed.removeAll()
  }

  // MARK: Persist and apply notifications

  /// Marks the records up to `sequence` as durable, and returns them for the state machine to
  /// apply.
  mutating func persisted(_ sequence: UInt64) -> [QuorumEntries] {
    let count = undurable.prefix { $0.entries.sequence <= sequence }.count
    defer { undurable.removeFirst(count) }
    for record in undurable[..<count] {
      backlog.append((record.entries.sequence, record.bytes))
      backlogBytes += record.bytes
    }
    return undurable[..<count].map(\.entries)
  }

  /// Returns the highest new clock ceiling in the durable records up to `sequence`, or `nil` if
  /// there is none. A ceiling is usable as soon as it is durable, because startup finds it in the
  /// log. It does not have to wait for apply, which can be delayed by disk reads.
  mutating func takeCeiling(through sequence: UInt64) -> HybridTime? {
    let durable = ceilings.prefix { $0.sequence <= sequence }
    defer { ceilings.removeFirst(durable.count) }
    return durable.last?.time
  }

  /// Marks the records up to `sequence` as applied, and returns the deferred actions that can now
  /// run.
  mutating func applied(_ sequence: UInt64) -> [Promise] {
    applied = max(applied, sequence)
    let done = backlog.prefix { $0.sequence <= applied }
    backlogBytes -= done.reduce(0) { $0 + $1.bytes }
    backlog.removeFirst(done.count)
    let count = promises.prefix { $0.sequence <= applied }.count
    guard count > 0 else { return [] }
    defer { promises.removeFirst(count) }
    return promises[..<count].map(\.promise)
  }
}

extension NodeOutputs {
  /// Queues durable entries for apply, with a single request per partition. The log is released up
  /// to `end` once a request is applied. With several requests for one sync, the first could be
  /// applied, and release the log, long before the last.
  mutating func apply(_ batches: [QuorumEntries], of partition: PartitionID, end: LogPosition) {
    if let at = quorumApplies.firstIndex(where: { $0.partition == partition }) {
      quorumApplies[at].batches += batches
      quorumApplies[at].end = end
    } else {
      quorumApplies.append(QuorumApplyRequest(partition: partition, batches: batches, end: end))
    }
  }
}
