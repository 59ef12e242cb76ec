internal import KVBase
internal import KVState

/// What other replicas may be owed: so many bytes, and for so long. Beyond that all that one of
/// them is owed of a partition is forgotten, and left to a round.
struct HintBounds: Sendable {
  struct Excess: Hashable, Sendable {
    var partition: PartitionID
    var backlog: HintBacklog

    /// Bytes that it takes: beside the record a hint has a row, and a place in memory.
    fileprivate var cost: Int { backlog.bytes + backlog.keys * 128 }

    var sentence: String {
      "\(partition): what \(backlog.replica.node) is owed has become too much or too old "
        + "(\(backlog.keys) records, \(backlog.bytes) bytes): it is left to a round"
    }
  }

  var bytes = Limits.hintBytes
  var ageMilliseconds = Limits.hintAgeMilliseconds

  /// What is to be forgotten: of a node that is owed too much, the largest first.
  func excess(_ owed: [Excess], now: HybridTime) -> [Excess] {
    var excess = owed.filter { $0.backlog.since.adding(milliseconds: ageMilliseconds) < now }
    var left = owed.filter { !excess.contains($0) }
      .sorted { ($0.cost, $1.partition) > ($1.cost, $0.partition) }
    while let node = left.first?.backlog.replica.node {
      var total = left.reduce(0) { $0 + ($1.backlog.replica.node == node ? $1.cost : 0) }
      for owed in left where owed.backlog.replica.node == node && total > bytes {
        total -= owed.cost
        excess.append(owed)
      }
      left.removeAll { $0.backlog.replica.node == node }
    }
    return excess
  }
}
