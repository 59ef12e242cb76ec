import KVBase
import KVLeaderless

/// A write to an ap keyspace: which nodes hold it, whether it was acknowledged, and whether it may
/// legitimately be lost.
struct ObservedUpdate {
  let version: Version
  let record: APRecord
  /// Nodes that applied the write as an update. Nodes that received it by a merge are not included.
  var holders: Set<Int> = []
  var isAcknowledged = false
  /// Whether only one replica acknowledged the write. Such a write may be lost with that disk.
  var isLevelOne = false
  /// The versions that the client had read, which this write supersedes.
  var shown: [Version] = []
  /// Holders whose disks are gone. `hasLostHolder` is set if one of these disks was lost before
  /// anti-entropy had replicated the write. A node that leaves the cluster in an orderly way loses
  /// nothing.
  var departed: Set<Int> = []
  var hasLostHolder = false
  var mayBeLost: Bool { isLevelOne && hasLostHolder && departed == holders }
}
