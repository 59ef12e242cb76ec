internal import KVBase

/// Versions that were given to writes which are yet to come: whoever was told of one writes it down
/// before anything is sent. So long marks lie below it, as if the write were on its way; one that
/// comes later may find that no replica takes it any more.
struct ReservedVersions: Sendable {
  private static let longest = TimeAmount.seconds(3)

  /// By the time at which it is given up.
  private var all: [(version: Version, until: Instant)] = []

  /// Beyond a bound the first is given up.
  mutating func add(_ version: Version, now: Instant) {
    if all.count >= Limits.sagaWrites { all.removeFirst() }
    all.append((version, now + Self.longest))
  }

  /// The write has come, and could not be begun yet.
  mutating func renew(_ version: Version, now: Instant) {
    remove(version)
    add(version, now: now)
  }

  /// The write has begun.
  mutating func remove(_ version: Version) { all.removeAll { $0.version == version } }

  /// `nil`: there is none.
  mutating func earliest(now: Instant) -> HybridTime? {
    all.removeAll { $0.until < now }
    return all.map(\.version.time).min()
  }
}
