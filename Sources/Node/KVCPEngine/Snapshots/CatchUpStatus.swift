package import KVBase
internal import KVNodeContract

/// The concessions that snapshot transfers need from all nodes, so that they end.
package struct CatchUpDemand: Hashable, Sendable {
  package enum Priority: UInt8, Sendable {
    /// Transfers slow down under load.
    case low = 0
    /// Transfers run at the full rate limit.
    case urgent = 1
    /// In addition, no snapshot starts that only balances the cluster.
    case redundancy = 2
  }

  package var priority: Priority = .low
  /// The bytes per second that each node may accept from writers, if they have to slow down.
  package var writeRate: Int?

  package init() {}

  /// Derives the demand of a catch-up that needs the entries after `index`.
  ///
  /// It is urgent once they take an eighth of the budget. From half of the budget on, the rest must
  /// last as long again as the catch-up has taken so far. That limit starts near the writers'
  /// average rate, and falls for as long as necessary. It needs no estimate of the snapshot's size.
  init(after index: LogIndex, in budget: TransferBudget, elapsed: TimeAmount, voters: Int) {
    let parts = TransferBudget.parts
    let used = budget.usedParts(after: index)
    if used >= parts / 8 { priority = .urgent }
    guard used >= parts / 2 else { return }
    // One part is partly used, and the log has grown since it was measured. At a quarter of a part,
    // one more part lasts until the elapsed time has grown fiftyfold.
    let room = budget.bytes / parts * max(1, 4 * (parts - used - 2)) / 4
    // A node's log gets the writes of as many nodes as a group has voters.
    writeRate = max(1 << 10, room / max(1, Int(elapsed.milliseconds / 1000)) / max(1, voters))
  }

  package mutating func raise(to other: Priority) {
    if other.rawValue > priority.rawValue { priority = other }
  }

  package mutating func add(_ other: CatchUpDemand) {
    raise(to: other.priority)
    if let rate = other.writeRate { writeRate = min(writeRate ?? rate, rate) }
  }
}

/// The catch-ups in which a worker's replicas take part, as of the last maintenance pass.
package struct CatchUpStatus: Sendable {
  package var demand: CatchUpDemand = CatchUpDemand()
  /// The local voters that are behind their leaders, with the expected size of a snapshot.
  package var behind: [(group: GroupID, entries: Int, bytes: Int)] = []

  package mutating func add(_ other: CatchUpStatus) {
    demand.add(other.demand)
    behind += other.behind
  }
}
