package import KVBase

/// An ap replica's progress in a replica move, as reported to the leader of the meta group.
package struct APMoveProgress: Hashable, Sendable {
  /// The version (epoch) of the replica set that this replica has adopted. The replica ignores
  /// coordinators that use an older version.
  package var joined: Epoch
  /// An upper bound on the timestamps of the writes that this replica accepted from coordinators
  /// that used an older replica set.
  package var since: HybridTime
  /// The replica's stable time, up to which all replicas are known to agree.
  package var stable: HybridTime

  package init(joined: Epoch, since: HybridTime, stable: HybridTime) {
    self.joined = joined
    self.since = since
    self.stable = stable
  }
}
