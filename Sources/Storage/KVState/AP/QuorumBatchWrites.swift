internal import KVBase
internal import KVQuorum

/// What one batch has written so far: its reads see its own earlier writes. Most entries read
/// nothing, so writes are filed by key only when something is read.
struct QuorumBatchWrites {
  private struct Target: Hashable {
    var partition: PartitionID
    var name: KeyName
  }

  private var unfiled: [(target: Target, record: QuorumRecord)] = []
  private var latest: [Target: QuorumRecord] = [:]
  /// Partitions of which nothing was left.
  private var cleared: [PartitionID] = []

  mutating func removeAll() {
    unfiled.empty()
    cleared.empty()
    if !latest.isEmpty { latest.removeAll(keepingCapacity: latest.count < 4096) }
  }

  mutating func note(_ partition: PartitionID, _ name: KeyName, _ record: QuorumRecord) {
    unfiled.append((Target(partition: partition, name: name), record))
  }

  /// All that the store and this batch have of a partition is gone.
  mutating func clear(_ partition: PartitionID) {
    unfiled.removeAll { $0.target.partition == partition }
    latest = latest.filter { $0.key.partition != partition }
    if !isCleared(partition) { cleared.append(partition) }
  }

  func isCleared(_ partition: PartitionID) -> Bool {
    !cleared.isEmpty && cleared.contains(partition)
  }

  /// What this batch left of a key; `nil` where it did not write it.
  mutating func lookup(_ partition: PartitionID, _ name: KeyName) -> QuorumRecord? {
    for write in unfiled { latest[write.target] = write.record }
    unfiled.empty()
    return latest.isEmpty ? nil : latest[Target(partition: partition, name: name)]
  }
}
