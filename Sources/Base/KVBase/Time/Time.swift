/// Time types. The pure state machines (cores) never read a clock; they receive the current time
/// with each input.

/// A point in time on a node's monotonic clock. That clock keeps running while the machine is
/// suspended.
@frozen
@usableFromInline
package struct Instant: Hashable, Comparable, Sendable, CustomStringConvertible {
  @usableFromInline package let nanoseconds: UInt64
  @inlinable package init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }
  @inlinable package static var zero: Instant { Instant(nanoseconds: 0) }
  /// An instant later than any clock reading.
  @inlinable package static var distantFuture: Instant { Instant(nanoseconds: .max) }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.nanoseconds < b.nanoseconds }
  @inlinable package static func + (a: Self, b: TimeAmount) -> Self {
    let (sum, overflow) = a.nanoseconds.addingReportingOverflow(b.nanoseconds)
    return overflow ? .distantFuture : Instant(nanoseconds: sum)
  }
  /// Returns the instant `amount` earlier, clamped to zero.
  @inlinable package func earlier(by amount: TimeAmount) -> Self {
    Instant(nanoseconds: nanoseconds > amount.nanoseconds ? nanoseconds - amount.nanoseconds : 0)
  }
  /// Returns the time from `b` to `a`, or zero if `a` is earlier.
  @inlinable package static func - (a: Self, b: Self) -> TimeAmount {
    TimeAmount(nanoseconds: a.nanoseconds > b.nanoseconds ? a.nanoseconds - b.nanoseconds : 0)
  }
  @usableFromInline package var description: String { "\(nanoseconds / 1_000_000)ms" }
}

/// A non-negative duration.
@frozen
@usableFromInline
package struct TimeAmount: Hashable, Comparable, Sendable, CustomStringConvertible {
  @usableFromInline package let nanoseconds: UInt64
  @inlinable package init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }
  @inlinable package static func microseconds(_ n: UInt64) -> Self {
    TimeAmount(nanoseconds: n * 1_000)
  }
  @inlinable package static func milliseconds(_ n: UInt64) -> Self {
    TimeAmount(nanoseconds: n * 1_000_000)
  }
  @inlinable package static func seconds(_ n: UInt64) -> Self {
    TimeAmount(nanoseconds: n * 1_000_000_000)
  }
  @inlinable package static var zero: TimeAmount { TimeAmount(nanoseconds: 0) }
  @inlinable package var milliseconds: UInt64 { nanoseconds / 1_000_000 }
  @inlinable package var microseconds: UInt64 { nanoseconds / 1_000 }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.nanoseconds < b.nanoseconds }
  @inlinable package static func + (a: Self, b: Self) -> Self {
    TimeAmount(nanoseconds: a.nanoseconds + b.nanoseconds)
  }
  @inlinable package static func * (a: Self, b: UInt64) -> Self {
    TimeAmount(nanoseconds: a.nanoseconds * b)
  }
  @usableFromInline package var description: String {
    switch nanoseconds {
    case 10_000_000_000...: "\(nanoseconds / 1_000_000_000) s"
    case 1_000_000_000...:
      "\(nanoseconds / 1_000_000_000).\(nanoseconds / 100_000_000 % 10) s"
    case 1_000_000...: "\(nanoseconds / 1_000_000) ms"
    case 1_000...: "\(nanoseconds / 1_000) µs"
    case 0: "0 ms"
    default: "\(nanoseconds) ns"
    }
  }
}

/// The current time, which is passed to a state machine with every input.
@frozen
@usableFromInline
package struct Now: Sendable {
  /// Monotonic time, for measuring intervals such as timeouts, leases and latencies.
  @usableFromInline package let instant: Instant
  /// Milliseconds since 1970 on the node's wall clock. Used for the timestamps of log entries and
  /// for hybrid clocks, and never assumed to be accurate.
  @usableFromInline package let wallMilliseconds: UInt64
  @inlinable package init(instant: Instant, wallMilliseconds: UInt64) {
    self.instant = instant
    self.wallMilliseconds = wallMilliseconds
  }
}

/// A period in which a node or a worker did not run. Timers that detect failures exclude it. Leases
/// and the age of stale reads must include it, because the other nodes may have kept running.
package struct LocalPause: Sendable {
  package let length: TimeAmount
  package let end: Instant

  package init(length: TimeAmount, end: Instant) {
    self.length = length
    self.end = end
  }

  /// Moves the start of a wait forward by the part of the pause that followed it.
  package func shift(_ start: Instant) -> Instant { start + min(length, end - start) }
}
