internal import KVBase

/// Counts the node's events since it started.
struct EventCounts: Sendable {
  private(set) var elections: UInt64 = 0
  private(set) var leaderChanges: UInt64 = 0
  private(set) var snapshots: UInt64 = 0
  private(set) var antiEntropyRounds: UInt64 = 0
  private(set) var repairedRecords: UInt64 = 0
  private(set) var refusedConnections: UInt64 = 0
  /// The last known leader of each group. It is kept while the group has none.
  private var leaders: [GroupID: NodeID] = [:]

  mutating func count(_ event: NodeEvent) {
    switch event {
    case .role(let group, let role, _, let leader):
      if role == .candidate { elections += 1 }
      guard let node = leader?.node else { return }
      if let previous = leaders.updateValue(node, forKey: group), previous != node {
        leaderChanges += 1
      }
    case .snapshotInstalled: snapshots += 1
    case .round(_, _, let records, _, _):
      antiEntropyRounds += 1
      repairedRecords += UInt64(clamping: records)
    case .connectionRefused: refusedConnections += 1
    case .committed, .configuration, .peer, .note: break
    }
  }
}
