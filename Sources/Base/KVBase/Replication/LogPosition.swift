/// A byte offset in the node's log, counted over the log's entire lifetime. Positions keep
/// increasing across segment recycling and restarts, so the position of a durable record is never
/// reused. (Unsynced records may be lost in a power failure. Their positions are then reused for
/// the next records.)
///
/// The difference between two positions is the number of log bytes between them. `zero` precedes
/// every record.
@frozen
@usableFromInline
package struct LogPosition: RawRepresentable, Hashable, Comparable, Sendable,
  CustomStringConvertible
{
  @usableFromInline package let rawValue: UInt64
  @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package static var zero: LogPosition { LogPosition(0) }
  @inlinable package static func + (a: Self, b: Int) -> Self {
    LogPosition(a.rawValue + UInt64(b))
  }
  /// Returns the number of bytes from `b` to `a`, which is negative if `a` is lower.
  @inlinable package static func - (a: Self, b: Self) -> Int {
    Int(Int64(bitPattern: a.rawValue &- b.rawValue))
  }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "\(rawValue)" }
}
