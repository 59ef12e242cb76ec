internal import Glibc

/// Measures nanoseconds since a run's load started. The history, the faults and the node states all
/// use the same clock.
package struct RunClock: Sendable {
  private let beganNanoseconds: UInt64

  package init() { beganNanoseconds = Self.read() }

  package var now: UInt64 { Self.read() &- beganNanoseconds }

  private static func read() -> UInt64 {
    var time = timespec()
    unsafe clock_gettime(CLOCK_MONOTONIC, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
  }
}
