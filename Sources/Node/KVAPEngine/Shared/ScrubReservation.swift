internal import KVBase
internal import KVNodeContract

/// Lets a worker scrub (fully compare the replicas of) only one partition at a time.
struct ScrubReservation: Sendable {
  /// A reservation expires, in case the partition's local replica is removed during the scrub.
  private static let lifetime = TimeAmount.seconds(10)

  private var holder: (partition: PartitionID, until: Instant)?
  var share = BulkShare()

  func isHeld(now: Instant) -> Bool { holder.map { now < $0.until } ?? false }

  /// Returns false if another partition holds the reservation.
  mutating func reserve(for partition: PartitionID, now: Instant) -> Bool {
    if let holder, holder.partition != partition, now < holder.until { return false }
    holder = (partition, now + Self.lifetime)
    return true
  }

  mutating func release(by partition: PartitionID) {
    if holder?.partition == partition { holder = nil }
  }
}
