internal import KVBase
internal import KVNodeContract

/// State shared by the Raft groups of one engine: limits that apply to all of them together, and
/// the tables of reads that the driver is executing.
struct CPSharedState: Sendable {
  let linearizableReads: NodeConfiguration.LinearizableReads
  /// Total bytes of entries received from leaders but not yet applied, over all local replicas.
  var backlogBytes = 0
  var uncommitted = UncommittedBytes(limit: MemoryLimits().uncommittedBytes)
  var applyBudget = ApplyBudget()
  var readBudget = ReadBudget()
  var reads = OpenReads()
  var logReads = OpenLogReads()
  var snapshots: SnapshotBudget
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
    _ purpose: Purpose, _ own: LocalReplica, from: LogIndex, through: LogIndex, maxBytes: Int,
    _ outputs: inout NodeOutputs
  ) -> UInt64 {
    nextNumber += 1
    open[nextNumber] = Read(replica: own.handle, from: from, purpose: purpose)
    outputs.logReads.append(
      NodeOutputs.LogRead(
        number: nextNumber, group: own.group, from: from, through: through, maxBytes: maxBytes))
    return nextNumber
  }

  mutating func finish(_ number: UInt64) -> Read? { open.removeValue(forKey: number) }
}
