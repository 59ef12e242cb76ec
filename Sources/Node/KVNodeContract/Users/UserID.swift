internal import KVBase

/// Identifies a user for scheduling, by a hash of the name. Two users with the same hash only share
/// their resources, so it must not decide any permission.
@usableFromInline package struct UserID: Hashable, Sendable {
  @usableFromInline package var rawValue: UInt32

  @inlinable init(rawValue: UInt32) { self.rawValue = rawValue }

  /// The name is empty while authentication is off.
  package init(name: String) {
    rawValue = name.isEmpty ? 0 : max(1, UInt32(truncatingIfNeeded: XXH3.hash(Bytes(name))))
  }

  /// Every caller while authentication is off.
  @inlinable package static var anonymous: UserID { UserID(rawValue: 0) }

  @inlinable package static func == (a: Self, b: Self) -> Bool { a.rawValue == b.rawValue }
  @inlinable package func hash(into hasher: inout Hasher) { hasher.combine(rawValue) }
}
