internal import KVBase

/// The planted faults of history keyspaces.
package enum HistoryFault: String, PlantedFault {
  /// Some writes reuse the revision of the write before them.
  case revisionShared
  /// A read in a transaction does not see the transaction's earlier writes.
  case ownWritesUnseen
  /// The check for duplicate keys skips nested transactions.
  case nestedDuplicateAllowed
  /// A read of changes below the floor starts at the floor instead of failing.
  case compactedChangesSkipped
  /// Trimming also removes the changes of the floor's own revision.
  case floorChangesTrimmed
  /// A compaction sets the revision to the floor.
  case compactionLowersRevision
  /// The count of a range stops at the limit.
  case countStopsAtLimit
  /// A read of an old revision misses the keys that were deleted later.
  case deletedKeysForgotten
  /// An expired lease leaves its keys.
  case leaseLeavesKeys
  /// A new term ends all leases.
  case electionEndsLeases
  /// A restore keeps the revision and the floor.
  case restoreKeepsRevisions
  /// A keyspace that replaces another of the same name starts at revision 1.
  case reusedNameRestarts
}
