package import KVBase

/// Detects steps of a node's wall clock by comparing it with the monotonic clock.
///
/// Between two readings, both clocks should advance by the same amount. A larger difference than
/// rounding and slewing can explain is a step. A step while the process was not running cannot be
/// detected.
package struct WallClockSteps: Sendable {
  package struct Step: Hashable, Sendable {
    /// The monotonic time of the first reading after the step.
    package var at: Instant
    /// The size of the step. Positive if the wall clock moved forward.
    package var milliseconds: Int64
  }

  /// A smaller difference between two consecutive readings is not a step.
  package static let toleranceMilliseconds: UInt64 = 1000

  /// The most recent step, or `nil` if there has been none since the process started.
  package private(set) var last: Step?
  private var previous: Now?

  package init() {}

  /// Takes an uncorrected reading of both clocks.
  package mutating func observe(_ now: Now) {
    defer { previous = now }
    guard let previous else { return }
    let wall = Int64(clamping: now.wallMilliseconds) - Int64(clamping: previous.wallMilliseconds)
    let difference = wall - Int64((now.instant - previous.instant).milliseconds)
    guard difference.magnitude >= Self.toleranceMilliseconds else { return }
    last = Step(at: now.instant, milliseconds: difference)
  }
}
