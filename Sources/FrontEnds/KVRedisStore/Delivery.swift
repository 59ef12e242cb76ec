internal import KVBase

/// An element that a blocking pop has removed. It returns to its key unless it is confirmed.
package struct Delivery: Sendable {
  let keyspace: KeyspaceID
  let partition: PartitionID
  /// See `RedisResult.delivery`.
  let number: UInt64
}
