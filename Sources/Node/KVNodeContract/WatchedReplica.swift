package import KVBase

/// The state of a cp replica that the replies to watch polls depend on.
package struct WatchedReplica: Sendable {
  package var applied: LogIndex
  /// The value of the `LineageMark` at `applied`.
  package var lineage: UInt32 = 0
  package var leader: NodeID?
  /// False if the replica may stay behind its group, so that watchers should use another node.
  package var isAvailable: Bool

  package init(applied: LogIndex, leader: NodeID?, isAvailable: Bool) {
    self.applied = applied
    self.leader = leader
    self.isAvailable = isAvailable
  }
}
