internal import KVBase
internal import KVCommand
internal import KVWire

/// Sends the steps of one attempt to the partitions.
struct RestoreAttempt: Sendable {
  /// Maximum number of steps, or of pages of rows, in flight.
  static let window = 8

  let cluster: TargetCluster
  let map: ClusterMap
  let id: Epoch

  var partitions: [PartitionID] { map.partitionIDs }

  /// The partitions whose Raft groups hold the keyspace's records.
  func groups(of keyspace: KeyspaceDescriptor) -> [PartitionID] {
    keyspace.mode == .ap ? [] : keyspace.pinnedPartition.map { [$0] } ?? partitions
  }

  @discardableResult
  func send(_ step: RestoreEntry.Step, to partition: PartitionID) async throws -> CommandResult {
    let entry = RestoreEntry(id, step)
    return try await cluster.send(.entry(entry), to: GroupID(partition: partition)).result
  }

  /// Sends a step to all ap replicas of a partition, and returns the latest of their clocks.
  @discardableResult
  func sendToReplicas(_ request: RestoreRequest, of partition: PartitionID) async throws
    -> HybridTime
  {
    let group = GroupID(partition: partition)
    let clocks = try await Self.each(map.replicaSet(of: group)?.voters ?? []) {
      try await cluster.send(request, to: group, on: $0.node).receipt.index
    }
    return HybridTime(clocks.max()?.rawValue ?? 0)
  }

  /// In the stage `checking`, this also waits for the ap writes in flight.
  @discardableResult
  func apClock(of partition: PartitionID) async throws -> HybridTime {
    try await sendToReplicas(.apWrites(attempt: id, Bytes()), of: partition)
  }

  /// Runs `body` for a few elements at a time, and returns the results in any order.
  @discardableResult
  static func each<Element: Sendable, Result: Sendable>(
    _ elements: [Element], _ body: @escaping @Sendable (Element) async throws -> Result
  ) async throws -> [Result] {
    try await withThrowingTaskGroup(of: Result.self) { tasks in
      var results: [Result] = []
      for (started, element) in elements.enumerated() {
        if started >= window, let result = try await tasks.next() { results.append(result) }
        tasks.addTask { try await body(element) }
      }
      for try await result in tasks { results.append(result) }
      return results
    }
  }

  func forEachPartition(_ body: @escaping @Sendable (PartitionID) async throws -> Void) async throws
  {
    try await Self.each(partitions, body)
  }
}
