package import KVBase

/// The number of a history keyspace's state. Revisions start at 1, and fields use 0 for "none".
/// It is signed because etcd's is, and requests can contain negative ones.
@frozen
@usableFromInline
package struct Revision: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible,
  ExpressibleByIntegerLiteral
{
  @usableFromInline package let rawValue: Int64
  @inlinable package init(rawValue: Int64) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: Int64) { self.rawValue = rawValue }
  @inlinable package init(integerLiteral value: Int64) { rawValue = value }
  @inlinable package static var max: Revision { Revision(rawValue: .max) }
  @inlinable package var next: Revision { advanced(by: 1) }
  @inlinable package var previous: Revision { advanced(by: -1) }
  @inlinable package func advanced(by count: Int64) -> Revision { Revision(rawValue + count) }
  @inlinable package func distance(to other: Revision) -> Int64 { other.rawValue - rawValue }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "\(rawValue)" }
}

/// Identifies a `HistoryLease` within its keyspace. Fields use 0 for "no lease".
@frozen
@usableFromInline
package struct HistoryLeaseID: RawRepresentable, Hashable, Comparable, Sendable,
  CustomStringConvertible, ExpressibleByIntegerLiteral
{
  @usableFromInline package let rawValue: Int64
  @inlinable package init(rawValue: Int64) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: Int64) { self.rawValue = rawValue }
  @inlinable package init(integerLiteral value: Int64) { rawValue = value }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "\(rawValue)" }
}

/// Both types are encoded as i64.
extension ByteWriter {
  package mutating func append(_ revision: Revision) { append(revision.rawValue) }
  package mutating func append(_ lease: HistoryLeaseID) { append(lease.rawValue) }
}

extension ByteReader {
  package mutating func readRevision() throws(WireError) -> Revision {
    Revision(try read(Int64.self))
  }

  package mutating func readHistoryLeaseID() throws(WireError) -> HistoryLeaseID {
    HistoryLeaseID(try read(Int64.self))
  }
}
