internal import KVBase
internal import KVState

/// Size and age limits for the hints stored for another node. When a limit is exceeded, all of a
/// partition's hints for that node are dropped, and anti-entropy repairs the replica instead.
struct HintBounds: Sendable {
  struct Excess: Hashable, Sendable {
    var partition: PartitionID
    var backlog: HintBacklog

    /// Bytes charged against the limit: the records, plus an estimate for each hint's row in the
    /// store and its entry in memory.
    fileprivate var cost: Int { backlog.bytes + backlog.keys * 128 }

    var message: String {
      "\(partition): dropped hints for \(backlog.replica.node) (\(backlog.keys) records, "
        + "\(backlog.bytes) bytes): size or age limit exceeded; anti-entropy will repair the "
        + "replica"
    }
  }

  var bytes: Int
  var ageMilliseconds: UInt64

  /// Returns the hint backlogs to drop: those that are too old, and, for each node over the size
  /// limit, the largest backlogs until the rest fit.
  func excess(_ hinted: [Excess], now: HybridTime) -> [Excess] {
    var excess = hinted.filter { $0.backlog.since.adding(milliseconds: ageMilliseconds) < now }
    var left = hinted.filter { !excess.contains($0) }
      .sorted { ($0.cost, $1.partition) > ($1.cost, $0.partition) }
    while let node = left.first?.backlog.replica.node {
      var total = left.reduce(0) { $0 + ($1.backlog.replica.node == node ? $1.cost : 0) }
      for hinted in left where hinted.backlog.replica.node == node && total > bytes {
        total -= hinted.cost
        excess.append(hinted)
      }
      left.removeAll { $0.backlog.replica.node == node }
    }
    return excess
  }
}
