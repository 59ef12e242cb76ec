import KVBase
import KVLeaderless

/// A write to an ap keyspace: which nodes hold it, whether it was acknowledged, and whether it may
/// legitimately be lost.
struct ObservedUpdate {
  let version: Version
  let record: APRecord
  /// Nodes that applied the write as its coordinator or received it directly from the coordinator
  /// and applied it. Nodes that received it through hinted handoff or repair are not included.
  var holders: Set<Int> = []
  var isAcknowledged = false
  /// Whether the write was acknowledged at a level that needs only one replica. Such a write may be
  /// lost with that replica's disk.
  var isLevelOne = false
  /// The versions that the client had read, which this write supersedes.
  var shown: [Version] = []
  /// Nodes that held the write but no longer have the disk that stored it.
  var departed: Set<Int> = []
  /// Whether a disk that held the write was lost before anti-entropy had replicated the write. A
  /// node that leaves the cluster in an orderly way does not count, because it loses nothing.
  var hasLostHolder = false
  /// Whether this is a held write whose only certain copy was on a disk that is lost.
  var isLostBeforeDelivery = false
  var mayBeLost: Bool { isLostBeforeDelivery || isLevelOne && hasLostHolder && departed == holders }

  /// Whether a replica's final record contains this write or a later one. If the key has no value,
  /// this write or a later one must be a deletion, or `purge` must cover it.
  func isAccountedFor(
    by final: APRecord?, among updates: [ObservedUpdate], _ purge: PurgePoints
  ) -> Bool {
    if let last = final?.live.last { return last.version >= version }
    return updates.contains { later in
      later.version >= version && later.record.live.last?.isPurgeable(purge) ?? true
    }
  }
}
