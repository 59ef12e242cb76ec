/// The number under which this node speaks of itself. None is sent before the disk has a number at
/// least as high, so that after a restart the node says nothing new under an old number.
struct OwnAnnouncement: Sendable {
  /// Numbers are made durable this many at a time.
  private static let reservation: UInt64 = 1024

  /// What the disk has.
  private var reserved: UInt64
  private var wanted: UInt64
  /// What the disk was last asked for.
  private var asked: UInt64 = 0
  /// 0: none yet.
  private(set) var number: UInt64 = 0

  /// `reserved`: the highest number that was ever made durable; 0 in a new directory.
  init(reserved: UInt64) {
    self.reserved = reserved
    wanted = reserved + 1
  }

  /// What is to be made durable before the wanted number is sent; `nil`: nothing, or it is on its
  /// way.
  mutating func nextReservation() -> UInt64? {
    guard wanted > max(reserved, asked) else { return nil }
    asked = wanted + Self.reservation
    return asked
  }

  mutating func raise(above seen: UInt64) { wanted = max(wanted, max(number, seen) + 1) }

  mutating func persisted(_ number: UInt64) { reserved = max(reserved, number) }

  /// Takes the wanted number if it may be sent; whether it is a new one.
  mutating func advance() -> Bool {
    guard wanted <= reserved, wanted > number else { return false }
    number = wanted
    return true
  }
}
