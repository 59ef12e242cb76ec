internal import KVBase
internal import KVLeaderless

/// The records written by the current batch, so that reads within the batch see its earlier writes.
/// Most entries read nothing, so the writes are indexed by key only on the first lookup.
struct APBatchWrites {
  private struct Target: Hashable {
    var partition: PartitionID
    var name: KeyName
  }

  private var unindexed: [(target: Target, record: APRecord)] = []
  private var latest: [Target: APRecord] = [:]
  /// Partitions that this batch has cleared.
  private var cleared: [PartitionID] = []

  mutating func removeAll() {
    unindexed.empty()
    cleared.empty()
    if !latest.isEmpty { latest.removeAll(keepingCapacity: latest.count < 4096) }
  }

  mutating func note(_ partition: PartitionID, _ name: KeyName, _ record: APRecord) {
    unindexed.append((Target(partition: partition, name: name), record))
  }

  /// Records that the partition's data was deleted, both in the store and in this batch.
  mutating func clear(_ partition: PartitionID) {
    unindexed.removeAll { $0.target.partition == partition }
    latest = latest.filter { $0.key.partition != partition }
    if !isCleared(partition) { cleared.append(partition) }
  }

  func isCleared(_ partition: PartitionID) -> Bool {
    !cleared.isEmpty && cleared.contains(partition)
  }

  /// Returns the last record that this batch wrote for the key, or `nil` if it wrote none.
  mutating func lookup(_ partition: PartitionID, _ name: KeyName) -> APRecord? {
    for write in unindexed { latest[write.target] = write.record }
    unindexed.empty()
    return latest.isEmpty ? nil : latest[Target(partition: partition, name: name)]
  }
}
