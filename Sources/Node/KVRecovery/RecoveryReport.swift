package import KVBase

/// Describes the data that a recovery keeps and the data that it may lose.
package struct RecoveryReport: Sendable {
  package struct Group: Sendable {
    package var choice: LogChoice
    /// The log time of the last entry that is known to be committed. Later entries may be from a
    /// deposed leader, whose successor acknowledged other writes in the meantime.
    package var confirmedMilliseconds: UInt64
  }

  package struct Partition: Sendable {
    /// `nil` if no survivor has a replica.
    package var cp: Group?
    package var ap: APChoice?
  }

  /// The writes that a survivor holds for one keyspace. The backup does not contain them.
  package struct HeldWrites: Sendable {
    package var node: NodeID
    package var keyspace: KeyspaceID
    package var count: Int
  }

  package var meta: Group
  package var partitions: [Partition]
  package var keyspaces: KeyspaceRepair
  package var sagas: [SuspectSaga]
  package var transactions: [SuspectTransaction]
  /// See `TransactionRepair.unlistedMilliseconds`.
  package var unlistedMilliseconds: UInt64?
  package var held: [HeldWrites]

  /// The partitions whose cp records are all lost.
  package var lostPartitions: [PartitionID] {
    partitions.indices.filter { partitions[$0].cp == nil }.map { PartitionID(UInt16($0)) }
  }
}
