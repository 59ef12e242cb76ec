/// A hybrid logical clock timestamp (Kulkarni et al., "Logical Physical Clocks", 2014). The high 48
/// bits are milliseconds since 1970. The low 16 bits are a counter that overflows into the
/// milliseconds.
@frozen
@usableFromInline
package struct HybridTime: RawRepresentable, Hashable, Comparable, Sendable,
  CustomStringConvertible
{
  @usableFromInline package let rawValue: UInt64
  @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  /// Creates the first timestamp of the given millisecond, clamped to the largest representable
  /// millisecond.
  @inlinable package init(milliseconds: UInt64) {
    rawValue = min(milliseconds, UInt64.max >> 16) << 16
  }
  @inlinable package static var zero: HybridTime { HybridTime(0) }
  @inlinable package var milliseconds: UInt64 { rawValue >> 16 }
  @inlinable package var seconds: UInt64 { milliseconds / 1000 }
  /// The next timestamp. Saturates at the maximum value.
  @inlinable package var next: HybridTime {
    HybridTime(rawValue == .max ? .max : rawValue + 1)
  }
  /// This timestamp rounded down to a whole second.
  @inlinable package var wholeSecond: HybridTime { HybridTime(milliseconds: seconds * 1000) }
  @inlinable package func adding(milliseconds: UInt64) -> HybridTime {
    let (sum, overflow) = rawValue.addingReportingOverflow(
      min(milliseconds, UInt64.max >> 16) << 16)
    return HybridTime(overflow ? .max : sum)
  }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String {
    "\(milliseconds).\(rawValue & 0xFFFF)"
  }
}

/// Identifies one write in an ap keyspace by the coordinating replica's hybrid timestamp and ID. A
/// version is never assigned twice. Versions are ordered by timestamp, then by replica.
@frozen
@usableFromInline
package struct Version: Hashable, Comparable, Sendable, CustomStringConvertible {
  @usableFromInline package let time: HybridTime
  @usableFromInline package let replica: ReplicaID
  @inlinable package init(time: HybridTime, replica: ReplicaID) {
    self.time = time
    self.replica = replica
  }
  /// A version lower than every assigned version.
  @inlinable package static var zero: Version {
    Version(time: .zero, replica: ReplicaID(rawValue: 0))
  }
  @inlinable package static func < (a: Self, b: Self) -> Bool {
    a.time != b.time ? a.time < b.time : a.replica < b.replica
  }
  @usableFromInline package var description: String { "\(time)@\(replica)" }
}

extension Version {
  package static let encodedSize = 16

  /// Encoding: u64 timestamp, u64 replica ID.
  package func encode(into writer: inout ByteWriter) {
    writer.append(time.rawValue)
    writer.append(replica.rawValue)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let time = HybridTime(try reader.read(UInt64.self))
    self.init(time: time, replica: ReplicaID(rawValue: try reader.read(UInt64.self)))
  }
}
