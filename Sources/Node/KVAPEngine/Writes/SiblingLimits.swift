internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVWire

/// Enforces the limits on the number and size of a key's siblings.
///
/// Expired siblings do not count. They stay in the record until they are purged, which can take
/// long, so a put that needs their room supersedes them. That requires a trusted clock. Without
/// one, they remain, and count against the size limit so that the record still fits in a message.
enum SiblingLimits {
  /// Throws if the put would exceed a limit. Returns the expired siblings that it must supersede.
  static func check(
    _ put: WriteOperation, against stored: ReadResponse, and siblings: PendingSiblings,
    in set: QuorumSet, using shared: inout APSharedState
  ) throws(Failure) -> SeenVersions {
    let record = stored.record
    let stable = stored.stable
    var left = record
    var seenThrough = stable
    if let context = put.context {
      left = left.merged(
        with: APRecord(.siblings, seen: context.claims), stableTime: stable,
        otherStableTime: context.stableTime)
      seenThrough = max(seenThrough, context.stableTime)
    }
    let pending = siblings.missing(from: left, stableTime: seenThrough, of: put.name)
    let time = shared.clocks.expiryTime()
    let expired = left.live.filter { $0.isGone(at: time) }
    left.live.removeAll { $0.isGone(at: time) }
    let count = left.live.count + pending.count
    var bytes = left.valueBytes + pending.bytes + (put.value?.count ?? 0)
    let limit = MapLimits.siblingBytes(ofReplicas: set.count)
    let expiredBytes = expired.reduce(0) { $0 + APRecord.headerSize + ($1.value?.count ?? 0) }
    let needsRoom = count + expired.count >= shared.limits.siblings || bytes + expiredBytes > limit
    var evicted = SeenVersions()
    if needsRoom, shared.clocks.trustsExpiryTime {
      for version in expired.map(\.version) {
        let before = HybridTime(version.time.rawValue - 1)
        evicted.formUnion(SeenVersions(version.replica, after: before, through: version.time))
      }
    } else {
      bytes += expiredBytes
    }
    // Always allow a write that shrinks an oversized record. Clients can read and supersede only a
    // part of such a record at a time.
    let shrinks = record.encodedSize > LeaderlessLimits.recordBytes && bytes < record.valueBytes
    guard shrinks || count < shared.limits.siblings && bytes <= limit else {
      let isHeld = count < shared.limits.siblings && evicted == SeenVersions()
      throw isHeld && bytes - expiredBytes <= limit
        ? APRefusals.expiredSiblingsAreHeld
        : APRefusals.tooManySiblings(count, limits: (shared.limits.siblings, limit))
    }
    return evicted
  }
}
