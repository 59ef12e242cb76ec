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
  /// Records that were read from disk for earlier, waiting entries. The waiting entries are applied
  /// before `batches`.
  var records: LookedUpRecords?

  package init(partition: PartitionID, batches: [APEntries], end: LogPosition) {
    self.partition = partition
    self.batches = batches
    self.end = end
  }

  /// Roughly how many rows the request changes.
  package var work: Int {
    var rows: Int = records == nil ? 0 : StateLimits.applyLookups
    for batch in batches {
      for at in batch.entries.indices {
        switch batch.entries[at] {
        case .merge(let records, _): rows += records.count
        case .hintsDone(_, let names): rows += names.count
        // These can visit all recent keys.
        case .commit, .dropKeyspace: rows += StateLimits.applyLookups
        default: rows += 1
        }
      }
    }
    return rows
  }
}

/// A summary of an ap replica's applied state.
package struct APStatus: Sendable, Hashable {
  package var partition: PartitionID
  /// Sequence number of the last log record (`APEntries`) that is fully applied.
  package var sequence: UInt64 = 0
  package var stable: HybridTime = .zero
  package var fence: HybridTime = .zero
  package var ceiling: HybridTime = .zero
  /// Upper bound for the timestamps of all stored versions.
  package var latest: HybridTime = .zero
  /// The latest replica set epoch that the replica has adopted. See `APEntry.join`.
  package var joined = Epoch(0)
  /// See `APEntry.version`.
  package var version = ClusterVersion.first
  /// Number of tombstones that have not been purged yet.
  package var tombstones = 0
  package var purge = PurgePoints()
  /// The earliest stable time and the earliest wall time for which a purge is scheduled.
  package var nextPurge: HybridTime?
  package var nextExpiry: HybridTime?
  /// Pending hints, sorted by replica. Replicas without hints are omitted.
  package var hints: [HintBacklog] = []
  /// Keyspaces that had records after the log was replayed at node startup. Empty in later
  /// statuses.
  package var keyspaces: [KeyspaceID] = []
  /// The saved progress of the last scrub that this replica has driven for a round.
  package var scrub: ScrubCursor?

  package init(partition: PartitionID) { self.partition = partition }

  /// Whether the replica is empty and has made no commitment to other replicas: its latest write
  /// time, write fence and stable time are all zero.
  package var isBlank: Bool { latest == .zero && fence == .zero && stable == .zero }
}

/// Totals of the hints stored for one replica.
package struct HintBacklog: Sendable, Hashable {
  package var replica: ReplicaID
  package var keys: Int
  /// Approximate size of the hinted keys and their records, as of each hint's last update.
  package var bytes: Int
  /// The approximate time of the first hint: the replica's latest write timestamp when that hint
  /// was stored.
  package var since: HybridTime

  package init(replica: ReplicaID, keys: Int, bytes: Int, since: HybridTime) {
    self.replica = replica
    self.keys = keys
    self.bytes = bytes
    self.since = since
  }
}

/// A partition whose next entry needs records that are not in memory, or did not fit in the batch.
/// `APStates` holds back that entry and all later ones.
///
/// To resume, read `keys` on any thread with `StateMachines.lookUp`, which may return only some of
/// them. Then pass the result of `resumed(with:)` to `APStates.apply`.
package struct ParkedAPApply: Sendable {
  package let partition: PartitionID
  /// Store keys to read: at most `StateLimits.applyLookups`. It can be empty after a full batch.
  package let keys: [Bytes]

  package func resumed(with records: LookedUpRecords) -> APApplyRequest {
    var request = APApplyRequest(partition: partition, batches: [], end: .zero)
    request.records = records
    return request
  }
}

package struct APApplyOutcome: Sendable {
  /// The status of each partition that had a request or a finished background task.
  package var results: [APStatus] = []
  package var parked: [ParkedAPApply] = []
  /// Partitions that need disk reads in the background. For each, call `APStates.runBackgroundTask`
  /// on another thread, and then call `apply`, with or without requests. A partition is not listed
  /// again until that is done. Always empty unless `apply` was called with `tier: .memory`.
  package var backgroundTasks: [PartitionID] = []
}
