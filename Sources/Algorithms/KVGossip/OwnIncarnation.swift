/// This node's SWIM incarnation number. A number is sent only after an equal or higher number is
/// durable, so that the node never reuses a number after a restart.
struct OwnIncarnation: Sendable {
  /// How many incarnation numbers are reserved with each disk write.
  private static let reservation: UInt64 = 1024

  /// The highest incarnation number that is durable.
  private var reserved: UInt64
  private var wanted: UInt64
  /// The highest incarnation number for which a disk write was requested.
  private var requested: UInt64 = 0
  /// The current incarnation number, or zero if there is none yet.
  private(set) var number: UInt64 = 0

  /// - Parameter reserved: The highest number ever persisted, or zero for a new data directory.
  init(reserved: UInt64) {
    self.reserved = reserved
    wanted = reserved + 1
  }

  /// Returns the number to persist before the next incarnation number (`wanted`) may be sent.
  /// Returns `nil` if a high enough number is already durable or being written.
  mutating func nextReservation() -> UInt64? {
    guard wanted > max(reserved, requested) else { return nil }
    requested = wanted + Self.reservation
    return requested
  }

  mutating func raise(above seen: UInt64) { wanted = max(wanted, max(number, seen) + 1) }

  mutating func persisted(_ number: UInt64) { reserved = max(reserved, number) }

  /// Switches to the next incarnation number (`wanted`) if an equal or higher number is durable.
  /// Returns true if the current number changed.
  mutating func advance() -> Bool {
    guard wanted <= reserved, wanted > number else { return false }
    number = wanted
    return true
  }
}
