package import KVBase
internal import KVCommand
package import KVNodeContract
internal import KVWire

/// State shared by the Raft groups of one engine: limits that apply to all of them together, and
/// the tables of reads that the driver is executing.
package struct CPSharedState: Sendable {
  let linearizableReads: NodeConfiguration.LinearizableReads
  /// Total bytes of entries received from leaders but not yet applied, over all local replicas.
  var backlogBytes = 0
  var uncommitted: UncommittedBytes
  var staging = StagingBudget()
  /// The replicas with entries that wait for room in the log, which any group can free.
  var awaitingLogSpace: [ReplicaHandle] = []
  let partsInFlight: Int
  var applyBudget: ApplyBudget
  var readBudget: ReadBudget
  var reads = OpenReads()
  var logReads = OpenLogReads()
  var snapshots: SnapshotBudget
  package internal(set) var catchUps: CatchUpStatus = CatchUpStatus()
  /// The first free slot of `SweepPace`.
  var nextSweepSlot: Instant = .zero
  /// The number of the last `LeaderJob`.
  var lastJob: UInt64 = 0
  /// Messages for the leaders of partitions. The worker delivers them before its iteration ends.
  package var outbox: [(message: LeaderMessage, to: PartitionID)] = []
  var partReads: PartReads = PartReads()
  private let layout: PassedByAddress = nil

  init(_ configuration: NodeConfiguration, firstTransfer: UInt64) {
    linearizableReads = configuration.linearizableReads
    let memory = configuration.memory.share(for: configuration.workers)
    uncommitted = UncommittedBytes(limit: memory.uncommittedBytes)
    applyBudget = ApplyBudget(configuration.replicaLimits)
    partsInFlight = configuration.replicaLimits.largeWrites.partsInFlight
    readBudget = ReadBudget(memory)
    snapshots = SnapshotBudget(firstTransfer: firstTransfer, workers: configuration.workers)
  }

  /// Fails a read, and releases its charge in the `ReadBudget`.
  mutating func failRead(
    of origin: ReadOrigin, charged bytes: Int?, with failure: Failure, _ outputs: inout NodeOutputs
  ) {
    if let bytes { readBudget.release(bytes, of: origin) }
    switch origin {
    case .client(let caller): outputs.fail(caller, failure)
    case .part(let number): declinePart(number, with: failure)
    }
  }

  mutating func send(_ message: TwoPhaseMessage, to partition: PartitionID) {
    outbox.append((.transaction(message), partition))
  }

  /// Answers a message of an atomic read that `PartReads.finish` has returned.
  mutating func respond(
    to part: PartReads.Open, with step: AtomicReadMessage.Step,
    expiring: [AtomicReadMessage.Expiring] = [], clockMilliseconds: UInt64 = 0
  ) {
    var response = AtomicReadMessage(part.message.attempt, step)
    response.round = part.message.round
    response.expiring = expiring
    response.clockMilliseconds = clockMilliseconds
    outbox.append((.atomicRead(response), response.attempt.coordinator))
  }

  mutating func declinePart(_ number: PartReads.Number, with failure: Failure) {
    let part: PartReads.Open = partReads.finish(number)
    respond(to: part, with: .declined(part.partition, reply: failure.reply))
  }

  /// Whether the entries that are proposed but not yet applied have reached the node's limit.
  package var isUncommittedFull: Bool { uncommitted.isFull }

  /// The bytes of waiting and staged writes, which only a leader may have.
  package var leaderBytes: Int { uncommitted.waitingBytes + uncommitted.sagaBytes + staging.bytes }

  /// Returns the caller of an open read, if it reads saga records.
  package func sagaReader(_ number: UInt64) -> Caller? { reads.caller(of: number, reading: .sagas) }

  package var hasSnapshotTransfers: Bool { snapshots.hasTransfers }

  /// Allows `bytes` of snapshot data to be sent until the next refill.
  package mutating func refillSnapshotBudget(_ bytes: Int) { snapshots.refill(bytes) }
}

/// The log reads that the driver is executing, by number.
struct OpenLogReads: Sendable {
  enum Purpose: Sendable {
    /// The read is for a follower that needs entries that are no longer in memory.
    case replicate
    case apply(through: LogIndex)
  }

  struct Read: Sendable {
    var replica: ReplicaHandle
    var from: LogIndex
    var purpose: Purpose
  }

  private var nextNumber: UInt64 = 0
  /// Never iterated, because dictionary order is not deterministic.
  private var open: [UInt64: Read] = [:]

  /// Asks the driver to read entries from the log. Returns the number of the read.
  mutating func begin(
    _ read: Read, of group: GroupID, through: LogIndex, maxBytes: Int,
    _ outputs: inout NodeOutputs
  ) -> UInt64 {
    nextNumber += 1
    open[nextNumber] = read
    outputs.logReads.append(
      NodeOutputs.LogRead(
        number: nextNumber, group: group, from: read.from, through: through, maxBytes: maxBytes))
    return nextNumber
  }

  mutating func finish(_ number: UInt64) -> Read? { open.removeValue(forKey: number) }
}

extension Failure {
  /// The encoded reply with which a participant declines its part.
  var reply: Bytes {
    var writer = ByteWriter()
    Reply.failed(self).encode(into: &writer, .fixed)
    return writer.take()
  }
}
