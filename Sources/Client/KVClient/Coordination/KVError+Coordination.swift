internal import KVBase
package import KVCoordination

extension KVError {
  package init(_ error: CoordinationError) {
    switch error {
    case .call(let outcome): self.init(outcome)
    case .tooOld(let partition):
      self.init(
        .rejected, .outOfRange,
        "watch position too old: no replica of partition \(partition.rawValue) still has the"
          + " changes that follow it; start a new watch with the initial records")
    case .otherLineage(let partition):
      self.init(
        .rejected, .outOfRange,
        "watch position discarded: partition \(partition.rawValue) was restored to an earlier"
          + " state; start a new watch with the initial records")
    case .compacted(let floor): self.init(compactedAt: floor)
    case .lockBusy:
      self.init(.rejected, .aborted, "lock not acquired: the time to wait for it has passed")
    case .leaseLost:
      self.init(
        .unknown, .aborted, "lease lost: it was revoked, or could not be renewed in time")
    }
  }
}
