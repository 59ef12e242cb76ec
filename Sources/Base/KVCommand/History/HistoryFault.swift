internal import KVBase

/// The planted faults of history keyspaces.
package enum HistoryFault: String, PlantedFault {
  case revisionShared = "two writes to a history keyspace get the same revision"
  case ownWritesUnseen = "a read in a transaction misses the transaction's earlier writes"
  case nestedDuplicateAllowed = "a nested transaction may change a key for a second time"
  case compactedChangesSkipped = "a watch from a compacted revision skips to the retained changes"
  case floorChangesTrimmed = "a compaction also removes the changes of its own revision"
  case compactionLowersRevision = "a compaction lowers the keyspace's revision"
  case countStopsAtLimit = "the count of a range stops at the limit"
  case deletedKeysForgotten = "a read of an old revision misses keys that were deleted later"
  case leaseLeavesKeys = "an expired lease of a history keyspace leaves its keys"
  case electionEndsLeases = "an election ends all leases"
  case restoreKeepsRevisions = "revisions repeat after a restore"
  case reusedNameRestarts = "revisions repeat when a keyspace's name is used again"
}

/// The planted faults of history entries that are applied in steps. Only unit tests catch them.
package enum HistoryStepFault: String, PlantedFault {
  case restartSplitsRevision = "a large delete takes a second revision after a restart"
  case laterWritesDropped = "a transaction omits the writes that follow a large delete"
  case laterPrefixesUnchecked = "a revocation checks the permission only for a lease's first key"
  case allowanceIgnored = "a large delete starts although the disk has no space for it"
  case revocationDivided = "a revocation without disk space succeeds, and leaves some keys"
  case stepsAgeLeases = "leases expire while their renewals wait for a large delete"
}
