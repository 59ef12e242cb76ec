package import KVBase
package import KVLeaderless

/// Durable log entries for a partition's ap replica to apply. The batches are in sequence order,
/// and continue directly after those of the previous request. Entries that are already applied are
/// skipped.
package struct APApplyRequest: Sendable {
  package var partition: PartitionID
  package var batches: [APEntries]
  /// Once all batches are applied, the replica needs the node's log only from this position on.
  package var end: LogPosition
  /// Records read from disk for parked entries, which are applied before `batches`.
  var records: LookedUpRecords?

  package init(partition: PartitionID, batches: [APEntries], end: LogPosition) {
    self.partition = partition
    self.batches = batches
    self.end = end
  }
}

/// A summary of an ap replica's applied state.
package struct APStatus: Sendable, Hashable {
  package var partition: PartitionID
  /// Sequence number of the last data record that is fully applied.
  package var sequence: UInt64 = 0
  package var stable: HybridTime = .zero
  package var fence: HybridTime = .zero
  package var ceiling: HybridTime = .zero
  /// Upper bound for the timestamps of all versions merged so far.
  package var latest: HybridTime = .zero
  /// The latest replica set epoch that the replica has joined. See `APEntry.join`.
  package var joined = Epoch(0)
  /// Number of tombstones that have not been purged yet.
  package var tombstones = 0
  /// Pending hints, sorted by replica. Replicas without hints are omitted.
  package var hints: [HintBacklog] = []
  /// Keyspaces that had records after the log was replayed at node startup.
  package var keyspaces: [KeyspaceID] = []
  /// Whether the table of recent keys is complete, so that `APQuery.sums` can return sums.
  package var knowsRecentKeys = true

  package init(partition: PartitionID) { self.partition = partition }

  /// Whether the replica has no data, no write fence and no stable time.
  package var isBlank: Bool { latest == .zero && fence == .zero && stable == .zero }
}

/// Totals of the hints stored for one replica.
package struct HintBacklog: Sendable, Hashable {
  package var replica: ReplicaID
  package var keys: Int
  /// Size of the hinted keys and their records, as of when each hint was last updated.
  package var bytes: Int
  /// The latest merged timestamp at the time when the replica's first pending hint was stored.
  package var since: HybridTime

  package init(replica: ReplicaID, keys: Int, bytes: Int, since: HybridTime) {
    self.replica = replica
    self.keys = keys
    self.bytes = bytes
    self.since = since
  }
}

/// A partition whose next entry needs records that are not in memory. `APStates` holds back that
/// entry and all later ones.
///
/// To resume, read `keys` on any thread with `StateMachines.lookUp`, which may return only some of
/// them. Then pass the result of `resumed(with:)` to `APStates.apply`.
package struct ParkedAPApply: Sendable {
  package let partition: PartitionID
  /// Store keys to read: at least one and at most `Limits.applyLookups`.
  package let keys: [Bytes]

  package func resumed(with records: LookedUpRecords) -> APApplyRequest {
    var request = APApplyRequest(partition: partition, batches: [], end: .zero)
    request.records = records
    return request
  }
}

package struct APApplyOutcome: Sendable {
  /// The new status of each partition that had anything applied.
  package var results: [APStatus] = []
  package var parked: [ParkedAPApply] = []
  /// Partitions that need a background task. For each, call `APStates.runBackgroundTask` on another
  /// thread, and then call `apply`, with or without requests. A partition is not listed again until
  /// that is done. Tasks are returned only to callers that apply with the memory tier.
  package var backgroundTasks: [PartitionID] = []
}
