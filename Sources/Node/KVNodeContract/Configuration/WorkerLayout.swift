package import KVBase

/// The number of a node's workers, and the position of one of them. Worker 0 runs on the host's
/// event loop and owns the meta group. No stored data and no other node depends on the layout.
package struct WorkerLayout: Hashable, Sendable {
  package static var limit: Int { 16 }

  package let count: Int
  package let index: Int

  package init(count: Int = 1, index: Int = 0) {
    precondition(
      (1...Self.limit).contains(count) && (0..<count).contains(index),
      "there is no worker \(index) of \(count)")
    self.count = count
    self.index = index
  }

  package var isHost: Bool { index == 0 }

  /// The host's sockets cost about 40 % of a put. Worker 0 therefore gets a fifth of the
  /// partitions if there are two workers, and none if there are more.
  ///
  /// Multiples of the golden ratio spread any regular selection of partitions evenly. With the
  /// remainder of a division, one worker could get all partitions that its node leads.
  package func owner(of group: GroupID) -> Int {
    guard count > 1, group != .meta else { return 0 }
    let fraction = UInt64(group.rawValue &* 0x9E37_79B9)
    guard count == 2 else { return 1 + Int((fraction * UInt64(count - 1)) >> 32) }
    return fraction * 5 < 1 << 32 ? 0 : 1
  }

  package func owns(_ group: GroupID) -> Bool { count == 1 || owner(of: group) == index }
  package func owns(_ partition: PartitionID) -> Bool { owns(GroupID(partition: partition)) }

  /// Returns one worker's part of a limit of the node. A worker with only the meta group needs next
  /// to none of its part, so it does not count.
  package func share(of limit: Int) -> Int {
    max(limit / (count > 2 ? count - 1 : count), min(limit, 1))
  }
}

/// A worker's part of the node's rates for bulk work: transfers, digests and scrubs.
package struct BulkShare: Sendable {
  private var weight = 1
  private var total = 1

  package init() {}
  package init(_ weight: Int, of total: Int) {
    self.weight = weight
    self.total = total
  }

  package func of(_ rate: Int) -> Int { max(rate / total * weight, min(rate, 1)) }
}
