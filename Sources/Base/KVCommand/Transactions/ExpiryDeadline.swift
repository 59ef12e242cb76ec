package import KVBase

/// The point in a group's elapsed time, in milliseconds, at which a record, a lease or a retained
/// change ends. Fields use 0 for "no deadline". See docs/internals/time.md.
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

  /// The deadline 0 is always due, so callers must exclude it if it means "no deadline".
  @inlinable package func isDue(at now: UInt64) -> Bool { rawValue <= now }

  /// Returns 0 if the deadline is due.
  @inlinable package func remainingMilliseconds(at now: UInt64) -> UInt64 {
    rawValue - min(rawValue, now)
  }

  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "\(rawValue)" }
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
