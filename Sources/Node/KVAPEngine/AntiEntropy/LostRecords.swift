internal import KVBase

/// Raises an alarm when a read finds that a node has lost data: the node lacks a record that
/// another replica has, although anti-entropy has already reconciled writes of that age.
struct LostRecords: Sendable {
  /// Minimum interval between two alarms about the same nodes.
  private static let alarmInterval = TimeAmount.seconds(60)

  private var nodes: [NodeID] = []
  private var reportedNodes: [NodeID] = []
  private var reportedAt = Instant.zero

  mutating func found(_ nodes: [NodeID]) {
    for node in nodes where !self.nodes.contains(node) { self.nodes.append(node) }
  }

  /// Logs an error about the nodes found since the last call, unless all of them were reported
  /// recently. Returns the number of alarms raised (0 or 1).
  mutating func report(
    _ partition: PartitionID, now: Instant, _ events: inout [NodeEvent]
  ) -> UInt64 {
    guard !nodes.isEmpty else { return 0 }
    defer { nodes = [] }
    let hasNewNodes = nodes.contains { !reportedNodes.contains($0) }
    guard hasNewNodes || now - reportedAt > Self.alarmInterval else { return 0 }
    reportedNodes =
      hasNewNodes && now - reportedAt <= Self.alarmInterval ? reportedNodes + nodes : nodes
    reportedAt = now
    let list = nodes.sorted().map { "\($0)" }.joined(separator: ", ")
    events.append(
      .note(
        .error,
        "\(partition): possible data loss on \(list): a record that should be on all replicas is "
          + "missing, but another replica has it. Quorum reads return the record but do not "
          + "repair the replicas. Run 'kvctl repair' to list such records, or 'kvctl repair "
          + "--restore' to rewrite them"))
    return 1
  }
}
