internal import KVBase

/// Versions that were reserved for future writes. The caller (a saga) durably records the version
/// before it sends the write.
///
/// While a reservation lasts, anti-entropy treats the write as in flight, so replicas still accept
/// its version. A write that arrives after its reservation has expired may be rejected by all
/// replicas.
struct ReservedVersions: Sendable {
  private static let lifetime = TimeAmount.seconds(3)

  /// Sorted by expiry time.
  private var reservations: [(version: Version, until: Instant)] = []

  /// Reserves a version. Evicts the oldest reservation if `APLimits.sagaWrites` is reached.
  mutating func add(_ version: Version, now: Instant) {
    if reservations.count >= APLimits.sagaWrites { reservations.removeFirst() }
    reservations.append((version, now + Self.lifetime))
  }

  /// Extends the reservation of a write that has arrived but may not be able to start yet.
  mutating func renew(_ version: Version, now: Instant) {
    remove(version)
    add(version, now: now)
  }

  /// Releases the reservation when the write is sent.
  mutating func remove(_ version: Version) {
    if !reservations.isEmpty { reservations.removeAll { $0.version == version } }
  }

  /// Discards expired reservations and returns the earliest reserved timestamp, if any.
  mutating func earliest(now: Instant) -> HybridTime? {
    reservations.removeAll { $0.until < now }
    return reservations.map(\.version.time).min()
  }
}
