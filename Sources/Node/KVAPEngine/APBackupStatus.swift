package import KVBase
internal import KVState

/// The status of an ap replica that serves reads, as far as a backup depends on it.
package struct APBackupStatus: Sendable {
  /// The epoch of the replica set.
  package let epoch: Epoch
  /// The last log record with a write that was acknowledged before it was applied.
  package let acknowledged: UInt64
  /// The last log record that is applied.
  package let applied: UInt64

  init?(_ replica: APReplica) {
    guard replica.local.serves else { return nil }
    epoch = replica.set.epoch
    acknowledged = replica.local.log.acknowledgedEarly
    applied = replica.appliedStatus.sequence
  }
}
