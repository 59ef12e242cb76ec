/// Identifier types. Each is a distinct type, so that a term cannot be mistaken for an index. All
/// are encoded big-endian with the width of their raw value.

/// Identifies a node: a `kvnode` process with one data directory. The operator chooses the ID, from
/// 1 to 65,535.
@frozen
@usableFromInline
package struct NodeID: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
  @usableFromInline package let rawValue: UInt32
  @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: UInt32) { self.rawValue = rawValue }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "n\(rawValue)" }
}

/// Identifies one node's replica of a partition. Every added replica gets a new ID, so that
/// messages for an earlier replica on the same node can be recognized. The low 32 bits are the node
/// ID. The high 32 bits are an ordinal that distinguishes successive replicas on that node.
@frozen
@usableFromInline
package struct ReplicaID: RawRepresentable, Hashable, Comparable, Sendable,
  CustomStringConvertible
{
  @usableFromInline package let rawValue: UInt64
  @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package init(node: NodeID, ordinal: UInt32 = 0) {
    rawValue = UInt64(ordinal) << 32 | UInt64(node.rawValue)
  }
  @inlinable package var node: NodeID { NodeID(UInt32(truncatingIfNeeded: rawValue)) }
  @inlinable package var ordinal: UInt32 { UInt32(truncatingIfNeeded: rawValue >> 32) }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String {
    ordinal == 0 ? "r\(node.rawValue)" : "r\(node.rawValue).\(ordinal)"
  }
}

/// Identifies a Raft group. Group 0 is the meta group; partition p is group p + 1.
@frozen
@usableFromInline
package struct GroupID: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
  @usableFromInline package let rawValue: UInt32
  @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: UInt32) { self.rawValue = rawValue }
  @inlinable package static var meta: GroupID { GroupID(0) }
  @inlinable package init(partition: PartitionID) { rawValue = UInt32(partition.rawValue) + 1 }
  /// The partition that this group replicates; `nil` for the meta group.
  @inlinable package var partition: PartitionID? {
    rawValue == 0 ? nil : PartitionID(UInt16(truncatingIfNeeded: rawValue - 1))
  }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "g\(rawValue)" }
}

/// Identifies a partition: one of the equal-sized token ranges of the hash ring.
@frozen
@usableFromInline
package struct PartitionID: RawRepresentable, Hashable, Comparable, Sendable,
  CustomStringConvertible
{
  @usableFromInline package let rawValue: UInt16
  @inlinable package init(rawValue: UInt16) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: UInt16) { self.rawValue = rawValue }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "p\(rawValue)" }
}

/// Identifies a keyspace, a named set of keys. IDs are never reused. ID 0 is reserved for the meta
/// group, and ID 1 is the keyspace `default`.
@frozen
@usableFromInline
package struct KeyspaceID: RawRepresentable, Hashable, Comparable, Sendable,
  CustomStringConvertible
{
  @usableFromInline package let rawValue: UInt32
  @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: UInt32) { self.rawValue = rawValue }
  @inlinable package static var system: KeyspaceID { KeyspaceID(0) }
  @inlinable package static var `default`: KeyspaceID { KeyspaceID(1) }
  /// Built-in keyspace that stores each saga under its ID, in the partition that coordinates the
  /// saga. Every cluster has this keyspace, but the cluster map does not list it.
  @inlinable package static var sagas: KeyspaceID { KeyspaceID(.max - 1) }
  /// Built-in keyspace for internal saga bookkeeping, such as write intents and executed steps.
  /// Only the Raft group that stores this data reads it; clients do not.
  @inlinable package static var sagaState: KeyspaceID { KeyspaceID(.max) }
  /// Built-in keyspaces for a group's leases, its index of deadlines and its idempotency keys.
  /// Clients cannot read them.
  @inlinable package static var leases: KeyspaceID { KeyspaceID(.max - 2) }
  @inlinable package static var deadlines: KeyspaceID { KeyspaceID(.max - 3) }
  @inlinable package static var idempotencyKeys: KeyspaceID { KeyspaceID(.max - 4) }
  /// Built-in keyspace for the past records, changes and leases of history keyspaces.
  @inlinable package static var history: KeyspaceID { KeyspaceID(.max - 5) }
  /// Built-in keyspace for the pages of Redis collections, and the other rows of Redis databases.
  @inlinable package static var redis: KeyspaceID { KeyspaceID(.max - 6) }
  /// Built-in keyspace for the runs and prepared parts of transactions across partitions.
  @inlinable package static var transactions: KeyspaceID { KeyspaceID(.max - 7) }
  /// Built-in keyspace for the staged parts and the cursor of an unfinished large write.
  @inlinable package static var staging: KeyspaceID { KeyspaceID(.max - 8) }
  /// Built-in keyspace for the receipts of purged sagas, by saga ID.
  @inlinable package static var sagaArchive: KeyspaceID { KeyspaceID(.max - 9) }
  /// Built-in keyspaces for the records of waiting sagas by ID, and for their places in queues.
  @inlinable package static var parkedSagas: KeyspaceID { KeyspaceID(.max - 10) }
  @inlinable package static var sagaQueues: KeyspaceID { KeyspaceID(.max - 11) }
  @inlinable package static var firstInternal: KeyspaceID { sagaQueues }
  /// Whether this is one of the built-in keyspaces that the cluster map does not list.
  @inlinable package var isInternal: Bool { rawValue >= Self.firstInternal.rawValue }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "k\(rawValue)" }
}

/// Raft's logical clock (Raft paper §5.1).
@frozen
@usableFromInline
package struct Term: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
  @usableFromInline package let rawValue: UInt64
  @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package static var zero: Term { Term(0) }
  @inlinable package var next: Term { Term(rawValue + 1) }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "\(rawValue)" }
}

/// The index of an entry in a group's log. The first entry has index 1; 0 means "before the log".
@frozen
@usableFromInline
package struct LogIndex: RawRepresentable, Hashable, Comparable, Sendable,
  CustomStringConvertible
{
  @usableFromInline package let rawValue: UInt64
  @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package static var zero: LogIndex { LogIndex(0) }
  @inlinable package var next: LogIndex { LogIndex(rawValue + 1) }
  /// The preceding index, or 0 if this index is 0.
  @inlinable package var previous: LogIndex { LogIndex(rawValue == 0 ? 0 : rawValue - 1) }
  @inlinable package static func + (a: Self, b: Int) -> Self { LogIndex(a.rawValue + UInt64(b)) }
  /// Returns the distance from `b` to `a`, which is negative if `a` is lower.
  @inlinable package static func - (a: Self, b: Self) -> Int {
    Int(Int64(bitPattern: a.rawValue &- b.rawValue))
  }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "\(rawValue)" }
}

/// The version of the cluster map.
@frozen
@usableFromInline
package struct Epoch: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
  @usableFromInline package let rawValue: UInt64
  @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "\(rawValue)" }
}

/// A position on the hash ring: the XXH3-64 hash of the part of a key that is used for routing.
@frozen
@usableFromInline
package struct Token: RawRepresentable, Hashable, Comparable, Sendable {
  @usableFromInline package let rawValue: UInt64
  @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// Identifies one copy of a replica's state on its node. A snapshot is installed as a new copy with
/// a higher number, which then replaces the old copy.
@frozen
@usableFromInline
package struct Generation: RawRepresentable, Hashable, Comparable, Sendable,
  CustomStringConvertible
{
  @usableFromInline package let rawValue: UInt32
  @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }
  @inlinable package init(_ rawValue: UInt32) { self.rawValue = rawValue }
  @inlinable package var next: Generation { Generation(rawValue + 1) }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  @usableFromInline package var description: String { "\(rawValue)" }
}

/// Identifies the client that sends a mutation: the time at which the client was created, plus 64
/// random bits. After a partition has discarded a client's session, the creation time lets the
/// partition reject that client as expired instead of treating it as new (see
/// Sources/Storage/KVState/Sessions/README.md).
@frozen
@usableFromInline
package struct ClientID: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// The creation time, in milliseconds since 1970 on the client's clock.
  @usableFromInline package let createdMilliseconds: UInt64
  @usableFromInline package let random: UInt64
  @inlinable package init(createdMilliseconds: UInt64, random: UInt64) {
    self.createdMilliseconds = createdMilliseconds
    self.random = random
  }
  /// The ID used without a client session: for internal commands and ap writes.
  @inlinable package static var none: ClientID { ClientID(createdMilliseconds: 0, random: 0) }
  @inlinable package static func < (a: Self, b: Self) -> Bool {
    a.createdMilliseconds != b.createdMilliseconds
      ? a.createdMilliseconds < b.createdMilliseconds : a.random < b.random
  }
  @usableFromInline package var description: String {
    "\(createdMilliseconds)-\(String(random, radix: 16))"
  }
}
