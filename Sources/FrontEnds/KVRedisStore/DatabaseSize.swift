internal import KVCommand

/// The figures of `DBSIZE` and `INFO keyspace`.
package struct DatabaseSize: Sendable {
  package private(set) var keys: UInt64 = 0
  package private(set) var expiringKeys: UInt64 = 0
  private var totalMilliseconds: UInt128 = 0

  package var meanMilliseconds: UInt64 {
    UInt64(clamping: totalMilliseconds / UInt128(max(1, expiringKeys)))
  }

  /// Adds a partition whose time is `now`.
  mutating func add(_ summary: DatabaseSummary, at now: GroupTime) {
    keys &+= summary.keys
    expiringKeys &+= summary.expiringKeys
    totalMilliseconds &+= UInt128(summary.meanTimeToLive(at: now)) * UInt128(summary.expiringKeys)
  }
}
