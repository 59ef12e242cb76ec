package import KVBase
package import KVCommand
internal import KVLeaderless
internal import KVPlacement

/// The rules by which clients and nodes find the partition of a request.
extension KeyspaceDescriptor {
  package func routingKey(of key: Bytes) -> Bytes { apSettings.conflict.routingKey(of: key) }

  package func partition(of key: Bytes, partitions: Int) -> PartitionID {
    pinnedPartition ?? Ring.partition(of: routingKey(of: key), partitions: partitions)
  }

  /// Returns `nil` if the range can have keys in several partitions. That is so unless the keyspace
  /// is pinned, the range is a single key or in one set, or its keys share a hash tag.
  package func partition(of range: KeyRange, partitions: Int) -> PartitionID? {
    let first = partition(of: range.from, partitions: partitions)
    if pinnedPartition != nil || partitions == 1 || range.onlyKey != nil { return first }
    let tag: Range<Int> = Ring.routingRange(of: range.from)
    let routed: Int = min(
      routingKey(of: range.from).count,
      tag.count < range.from.count ? tag.upperBound : range.from.count)
    // The prefix ends with the closing brace of the tag, or with the zero byte after the set's key.
    guard routed < range.from.count, let to = range.to,
      let end = KeyOrder.end(ofPrefix: range.from[0..<routed + 1]), to <= end
    else { return nil }
    return first
  }

  /// Returns `nil` if the transaction has no key, or can have keys in several partitions.
  package func partition(of transaction: Transaction, partitions: Int) -> PartitionID? {
    let (keys, ranges) = transaction.footprint
    let all =
      keys.map { partition(of: $0, partitions: partitions) }
      + ranges.map { partition(of: $0, partitions: partitions) }
    guard let first = all.first, all.allSatisfy({ $0 == first }) else { return nil }
    return first
  }

  /// Divides a transaction that has no single partition. Check the plan's `problem` before use.
  package func plan(of transaction: Transaction, partitions: Int) -> TransactionPlan {
    TransactionPlan(transaction, partitions: partitions) {
      partition(of: $0, partitions: partitions)
    }
  }
}
