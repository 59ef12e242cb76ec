import KVBase

/// Checks that a history keyspace gets no new revision while a majority of the disks is full. Every
/// change there adds data, even a delete or an expiry.
struct FullDiskCheck {
  /// The time in which the nodes measure their disks and notify each other, in nanoseconds.
  private static let noticeTime: UInt64 = 500_000_000

  /// Whether each disk is full, and since when that has not changed.
  private var disks: (areFull: [Bool], since: UInt64) = ([], 0)
  /// The last entry that a leader may have proposed without knowing that.
  private var lastUnaware: LogIndex?

  mutating func check(_ nodes: [SimulatedNode], _ world: World) {
    let areFull = nodes.map(\.machine.disk.space.isFull)
    let ledger = world.observer.history
    if areFull != disks.areFull {
      disks = (areFull, world.time)
      lastUnaware = nil
    }
    guard areFull.count(where: { $0 }) > nodes.count / 2, let group = ledger.group,
      world.time >= disks.since + Self.noticeTime
    else { return }
    let replicas = world.observer.raft.groups[Int(group.rawValue)].replicas
    let index = lastUnaware ?? LogIndex(replicas.map(\.last).max() ?? 0)
    lastUnaware = index
    guard ledger.latest.revision > ledger.revision(at: index) else { return }
    world.violate(.revisions, "revision \(ledger.latest.revision) was added on full disks")
  }
}
