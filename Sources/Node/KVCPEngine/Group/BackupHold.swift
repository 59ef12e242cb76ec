internal import KVBase
internal import KVNodeContract

/// A leader's pause between a backup's hold entry and its release entry, and the client commands
/// that wait for the pause to end.
///
/// The hold only makes a valid cut likely. The client decides from the two entries' indexes whether
/// the cut is valid, so a hold may end at any time and is not replicated.
struct BackupHold: Sendable {
  /// The time after which a hold ends without its release, for example because the client died.
  private static let timeout = TimeAmount.seconds(1)

  private(set) var attempt: UInt64?
  private(set) var deadline = Instant.distantFuture
  private var waiting: [(command: Bytes, caller: Caller)] = []
  /// The size of the waiting commands.
  private(set) var bytes = 0

  var isActive: Bool { attempt != nil }

  /// A hold that replaces another keeps its deadline, so that no write waits beyond `timeout`.
  mutating func begin(_ attempt: UInt64, now: Instant) {
    self.attempt = attempt
    deadline = min(deadline, now + Self.timeout)
  }

  /// Returns false if too many commands are waiting.
  mutating func enqueue(_ command: Bytes, of caller: Caller) -> Bool {
    guard waiting.count < CPLimits.heldWrites else { return false }
    waiting.append((command, caller))
    bytes += command.count
    return true
  }

  /// Returns the waiting commands in the order of their arrival.
  mutating func end() -> [(command: Bytes, caller: Caller)] {
    defer { self = BackupHold() }
    return waiting
  }
}
