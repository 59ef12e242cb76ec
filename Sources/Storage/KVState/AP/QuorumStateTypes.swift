package import KVBase
package import KVQuorum

/// Entries of a partition's ap replica that are durable in the node's log: by sequence, the first
/// one directly after the last that was given before. What is applied already is passed over.
package struct QuorumApplyRequest: Sendable {
  package var partition: PartitionID
  package var batches: [QuorumEntries]
  /// Who has processed all of them needs the node's log from there.
  package var end: LogPosition
  /// What was read for entries that were parked, which are applied before `batches`.
  var records: LookedUpRecords?

  package init(partition: PartitionID, batches: [QuorumEntries], end: LogPosition) {
    self.partition = partition
    self.batches = batches
    self.end = end
  }
}

/// What an ap replica's state says of itself.
package struct QuorumStatus: Sendable, Hashable {
  package var partition: PartitionID
  /// Of the last entries that are wholly applied.
  package var sequence: UInt64 = 0
  package var stable: HybridTime = .zero
  package var fence: HybridTime = .zero
  package var ceiling: HybridTime = .zero
  /// No version merged so far is later.
  package var latest: HybridTime = .zero
  /// See `QuorumEntry.join`.
  package var joined = Epoch(0)
  /// Deletions that are remembered.
  package var deletions = 0
  /// By replica; none is empty.
  package var hints: [HintBacklog] = []
  /// Keyspaces of which there were records when the log had been carried out again, at the node's
  /// start.
  package var keyspaces: [KeyspaceID] = []
  /// Whether `QuorumQuery.sums` has an answer.
  package var knowsRecentKeys = true

  package init(partition: PartitionID) { self.partition = partition }

  /// It holds nothing, and has promised nothing of what it might hold.
  package var isBlank: Bool { latest == .zero && fence == .zero && stable == .zero }
}

/// What a replica is owed.
package struct HintBacklog: Sendable, Hashable {
  package var replica: ReplicaID
  package var keys: Int
  /// Of the keys and their records, as these were when they were last noted.
  package var bytes: Int
  /// The latest version merged when it began to be owed anything.
  package var since: HybridTime

  package init(replica: ReplicaID, keys: Int, bytes: Int, since: HybridTime) {
    self.replica = replica
    self.keys = keys
    self.bytes = bytes
    self.since = since
  }
}

/// A partition whose next entry needs records that are not in memory. `QuorumStates` keeps the
/// entry and all that comes after it. Any thread reads `keys` (`StateMachines.lookUp`, which may
/// answer a part of them); then `resumed(with:)` is given to `QuorumStates.apply`.
package struct ParkedQuorumApply: Sendable {
  package let partition: PartitionID
  /// Keys of the store; at most `Limits.applyLookups`, and at least one.
  package let keys: [Bytes]

  package func resumed(with records: LookedUpRecords) -> QuorumApplyRequest {
    var request = QuorumApplyRequest(partition: partition, batches: [], end: .zero)
    request.records = records
    return request
  }
}

package struct QuorumApplyOutcome: Sendable {
  /// Of each partition of which anything was applied, after that.
  package var results: [QuorumStatus] = []
  package var parked: [ParkedQuorumApply] = []
  /// Partitions that want a step in the background: on another thread, `QuorumStates.takeStep`,
  /// and then `apply`, with or without requests. Each is named once until that was done, and only
  /// to a caller that reads nothing but memory.
  package var steps: [PartitionID] = []
}
