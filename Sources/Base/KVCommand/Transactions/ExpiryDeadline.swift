package import KVBase

/// A moment on both of the scales that deadlines use, in milliseconds.
package struct GroupTime: Hashable, Sendable {
  package var elapsed: UInt64
  /// Counts from 1970.
  package var wall: UInt64

  package init(elapsed: UInt64, wall: UInt64) {
    self.elapsed = elapsed
    self.wall = wall
  }
}

/// The point in a group's elapsed time, in milliseconds, at which a record, a lease or a retained
/// change ends. Fields use 0 for "no deadline". See Sources/Base/KVBase/README.md.
///
/// From `ClusterVersion.sixth` on, a user's record can have an *absolute* deadline instead. Its
/// highest bit is set, and the others are a wall time. Only the methods that take a `GroupTime`
/// are valid for it.
@frozen
@usableFromInline
package struct ExpiryDeadline: RawRepresentable, Hashable, Comparable, Sendable,
  CustomStringConvertible, ExpressibleByIntegerLiteral
{
  @usableFromInline package let rawValue: UInt64
  @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package init(integerLiteral value: UInt64) { rawValue = value }
  @inlinable package static var distantFuture: Self { Self(rawValue: .max) }

  /// The end of a time to live that starts at the elapsed time `now`.
  @inlinable package init(milliseconds: UInt64, after now: UInt64) {
    rawValue = now + min(milliseconds, .max - now)
  }

  @inlinable static var absoluteFlag: UInt64 { 1 << 63 }

  package init(wallMilliseconds: UInt64) { rawValue = wallMilliseconds | Self.absoluteFlag }

  @inlinable package var isAbsolute: Bool { rawValue >= Self.absoluteFlag }

  /// The time of an absolute deadline, in milliseconds since 1970.
  package var wallMilliseconds: UInt64? { isAbsolute ? rawValue - Self.absoluteFlag : nil }

  package func isDue(at now: GroupTime) -> Bool { remainingMilliseconds(at: now) == 0 }

  package func remainingMilliseconds(at now: GroupTime) -> UInt64 {
    guard let wallMilliseconds else { return remainingMilliseconds(at: now.elapsed) }
    return wallMilliseconds - min(wallMilliseconds, now.wall)
  }

  /// Converts an absolute deadline to elapsed time, as the two scales relate at `now`.
  package func inElapsedTime(at now: GroupTime) -> Self {
    guard let wallMilliseconds else { return self }
    let sum: UInt64 = min(now.elapsed + wallMilliseconds, Self.absoluteFlag - 1)
    return Self(max(1, sum - min(sum, now.wall)))
  }

  /// The deadline 0 is always due, so callers must exclude it if it means "no deadline".
  @inlinable package func isDue(at now: UInt64) -> Bool { rawValue <= now }

  /// Returns 0 if the deadline is due.
  @inlinable package func remainingMilliseconds(at now: UInt64) -> UInt64 {
    rawValue - min(rawValue, now)
  }

  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String {
    wallMilliseconds.map { "wall time \($0)" } ?? "\(rawValue)"
  }
}

/// A deadline is encoded as u64.
extension ByteWriter {
  package mutating func append(_ deadline: ExpiryDeadline) { append(deadline.rawValue) }
}

extension ByteReader {
  package mutating func readDeadline() throws(WireError) -> ExpiryDeadline {
    ExpiryDeadline(try read(UInt64.self))
  }
}
