internal import KVBase
internal import KVQuorum

/// When a value of an ap keyspace is gone by itself.
struct Expiry: Hashable, Sendable {
  /// Since 1970.
  let milliseconds: UInt64

  init(milliseconds: UInt64) { self.milliseconds = milliseconds }

  /// `nil`: the value stays until it is superseded.
  init?(_ value: VersionedValue) {
    guard value.expiry > .zero else { return nil }
    self.init(milliseconds: value.expiry.milliseconds)
  }

  func isOver(at wallMilliseconds: UInt64) -> Bool { milliseconds <= wallMilliseconds }

  /// For a write of the value anew: at least a millisecond.
  func timeToLive(at wallMilliseconds: UInt64) -> TimeAmount {
    let left = isOver(at: wallMilliseconds) ? 1 : milliseconds - wallMilliseconds
    return .milliseconds(min(left, Self.longest))
  }

  /// What a `TimeAmount` can hold: 584 years.
  private static let longest = UInt64.max / 1_000_000
}
