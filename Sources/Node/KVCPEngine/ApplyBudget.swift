internal import KVBase
internal import KVNodeContract

/// Limits the bytes that a node's groups dispatch for applying in one event loop iteration. After a
/// stall, every group may have a large backlog. The excess waits for the next iteration, first
/// come, first served, so that iterations stay short and heartbeats are sent between them.
struct ApplyBudget: Sendable {
  /// The limit for one group. A batch cannot be interrupted, and the entries of a history keyspace
  /// take so long that a larger one could delay heartbeats.
  private static var groupBytes: Int { 64 << 10 }

  private let turnBytes: Int
  private var bytesLeft: Int
  /// Replicas that found the budget exhausted in this iteration.
  private var waiting: [ReplicaHandle] = []

  init(_ limits: ReplicaLimits) {
    turnBytes = limits.applyTurnBytes
    bytesLeft = turnBytes
  }

  /// Returns how many bytes of entries the replica may apply in this event loop iteration. Returns
  /// `nil` if the budget is exhausted; the replica is then scheduled again in the next iteration.
  mutating func room(for replica: ReplicaHandle) -> Int? {
    guard bytesLeft > 0 else {
      waiting.append(replica)
      return nil
    }
    return min(bytesLeft, Self.groupBytes)
  }

  mutating func spend(_ entries: [LogEntry]) {
    for position in entries.indices { bytesLeft -= entries[position].encodedSize }
  }

  /// Resets the budget at the end of an iteration. Returns the replicas to schedule in the next
  /// one.
  mutating func turnEnded() -> [ReplicaHandle] {
    bytesLeft = turnBytes
    defer { waiting.removeAll(keepingCapacity: true) }
    return waiting
  }
}
