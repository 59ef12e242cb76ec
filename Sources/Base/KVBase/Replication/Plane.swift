/// A replica's replication mode: cp or ap. A node holds up to two replicas of a partition, one for
/// each mode. The raw values are the ASCII letters `c` and `a`.
@frozen
@usableFromInline
package enum Plane: UInt8, Comparable, Sendable, CaseIterable {
  /// Consistent: data is replicated through a Raft group's log.
  case cp = 0x63
  /// Available: records are replicated to quorums of replicas, without a leader.
  case ap = 0x61
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}
