internal import KVBase
internal import KVLeaderless

/// A write with its version, as the coordinator passes it to each replica, including itself. It has
/// the fields of `APMessage.Body.update`.
struct ReplicaUpdate: Sendable {
  /// The ID of the write on its coordinator.
  let operation: UInt64
  let record: KeyedRecord
  /// The stable time in the client's causal context.
  let stableTime: HybridTime
  /// Whether replicas acknowledge the update before it is durable.
  let isPeriodic: Bool
}

/// A replica's response to a `ReplicaUpdate`.
struct UpdateResponse: Sendable {
  let operation: UInt64
  let replica: ReplicaID
  let result: APMessage.UpdateResult
}
