internal import KVBase

/// Nodes that lack what other replicas hold from before the stable time, as reads have found them,
/// and what a person is told of that.
struct LostRecords: Sendable {
  /// The same nodes are not named again for so long.
  private static let pause = TimeAmount.seconds(60)

  private var nodes: [NodeID] = []
  private var told: [NodeID] = []
  private var toldAt = Instant.zero

  mutating func found(_ nodes: [NodeID]) {
    for node in nodes where !self.nodes.contains(node) { self.nodes.append(node) }
  }

  /// How many alarms are to be counted: one where there is any news.
  mutating func report(
    _ partition: PartitionID, now: Instant, _ events: inout [NodeEvent]
  ) -> UInt64 {
    guard !nodes.isEmpty else { return 0 }
    defer { nodes = [] }
    let isNews = nodes.contains { !told.contains($0) }
    guard isNews || now - toldAt > Self.pause else { return 0 }
    told = isNews && now - toldAt <= Self.pause ? told + nodes : nodes
    toldAt = now
    let list = nodes.sorted().map { "\($0)" }.joined(separator: ", ")
    events.append(
      .note(
        .error,
        "\(partition): \(list) lacks a record from before the stable time that another replica "
          + "holds: reads at quorum answer with it, and no replica is changed; 'kvctl repair' "
          + "lists such records, and 'kvctl repair --restore' writes them again"))
    return 1
  }
}
