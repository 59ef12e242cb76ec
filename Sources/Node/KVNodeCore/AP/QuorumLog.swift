internal import KVBase
internal import KVLog
internal import KVQuorum
internal import KVState

/// What a replica of the ap plane appends to the node's log, and what waits for that.
///
/// The entries of a turn become data records, each with the next sequence: one, or several where
/// they are more than `Limits.applyBytes`. Once such a record is durable its entries are given to
/// the state, and once they are applied there, what was promised of them may be said (`Promise`).
/// So a replica acknowledges only what a crash leaves it with, and what a read after the
/// acknowledgement finds.
struct QuorumLog: Sendable {
  /// What is to be done when an entry is durable and applied.
  enum Promise: Sendable {
    /// Tell another replica.
    case send(QuorumMessage.Body, to: ReplicaID)
    /// The coordinator's own copy of a write.
    case stored(operation: UInt64)
    /// Read the state.
    case ask(QuorumQuery, QueryPurpose, of: NodeOutputs.ReadingClient? = nil)
    /// A page of a copy is here: the next one may come.
    case copied
    /// Answer the round's driver, which may be this replica.
    case fenced(round: UInt64, through: HybridTime, to: ReplicaID)
  }

  private struct Gathering: Sendable {
    var entries: [QuorumEntry] = []
    var writer = ByteWriter()
    /// Somebody waits for them; else they may stay until the next tick.
    var isAwaited = false
  }

  /// More than this does not stay in memory until the next tick.
  private static let heldBytes = 64 << 10

  private let partition: PartitionID
  /// Of the last data record.
  private var sequence: UInt64
  /// Applied by the state up to here.
  private var applied: UInt64
  /// The last one with an entry that was acknowledged before it was durable.
  private var acknowledgedEarly: UInt64 = 0
  private var gathering = Gathering()
  /// Records of this turn that are full.
  private var closed: [(sequence: UInt64, payload: Bytes)] = []
  /// Records on their way to the disk, by sequence.
  private var undurable: [(entries: QuorumEntries, bytes: Int)] = []
  /// Records that the state has and has not applied, by sequence.
  private var backlog: [(sequence: UInt64, bytes: Int)] = []
  /// Bytes of those.
  private(set) var backlogBytes = 0
  /// Ceilings of the node's clock that are not durable, by sequence.
  private var ceilings: [(sequence: UInt64, time: HybridTime)] = []
  /// By sequence.
  private var promises: [(sequence: UInt64, promise: Promise)] = []

  /// As appended, so before anything that is appended after them is judged: the replica is stable
  /// through `stable`, and takes nothing first-hand at or below `fence`.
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
  /// Nothing that was appended is on its way.
  var isApplied: Bool { gathering.entries.isEmpty && applied == sequence }

  // MARK: Appending

  /// `isEarly`: it is acknowledged before it is durable, and nobody waits for that.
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
      // It begins the next record: the log takes none above `Limits.logDataBytes`.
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

  /// Reads wait for what was acknowledged before: `nil`, and done then.
  mutating func whenReadable(_ promise: Promise) -> Promise? {
    guard acknowledgedEarly > applied else { return promise }
    promises.append((max(acknowledgedEarly, promises.last?.sequence ?? 0), promise))
    gathering.isAwaited = true
    return nil
  }

  /// Done at once where all that was appended is applied, else with the last of it.
  mutating func whenApplied(_ promise: Promise) -> Promise? {
    if isApplied { return promise }
    promises.append((gathering.entries.isEmpty ? sequence : sequence + 1, promise))
    gathering.isAwaited = true
    return nil
  }

  /// Entries stay here until the next tick.
  var holdsEntries: Bool { !gathering.entries.isEmpty }

  /// A tick: what was held goes with this turn.
  mutating func endHold() { if holdsEntries { gathering.isAwaited = true } }

  /// Puts what has gathered into the log's batch. Writes that were acknowledged before share a sync
  /// with those of the ten milliseconds around them, unless somebody waits for one.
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

  // MARK: Answers

  /// Records up to this one are durable: what the state is to apply.
  mutating func persisted(_ sequence: UInt64) -> [QuorumEntries] {
    let count = undurable.prefix { $0.entries.sequence <= sequence }.count
    defer { undurable.removeFirst(count) }
    for record in undurable[..<count] {
      backlog.append((record.entries.sequence, record.bytes))
      backlogBytes += record.bytes
    }
    return undurable[..<count].map(\.entries)
  }

  /// The highest ceiling up to this record, which is durable; `nil`: there is no new one. A start
  /// finds it in the log, so it need not be applied, which may wait for records in files.
  mutating func takeCeiling(through sequence: UInt64) -> HybridTime? {
    let durable = ceilings.prefix { $0.sequence <= sequence }
    defer { ceilings.removeFirst(durable.count) }
    return durable.last?.time
  }

  /// What may be said now that the state has applied the records up to this one.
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
  /// One request for all of a partition that a sync made durable: the log is let go up to `end`
  /// once it is applied, and the first of several may be long before the last.
  mutating func apply(_ batches: [QuorumEntries], of partition: PartitionID, end: LogPosition) {
    if let at = quorumApplies.firstIndex(where: { $0.partition == partition }) {
      quorumApplies[at].batches += batches
      quorumApplies[at].end = end
    } else {
      quorumApplies.append(QuorumApplyRequest(partition: partition, batches: batches, end: end))
    }
  }
}
