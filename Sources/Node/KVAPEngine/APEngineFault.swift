internal import KVBase

/// The planted faults of the ap engine.
package enum APEngineFault: String, PlantedFault {
  case hintCountedAsCopy = "a hint stored for a replica counts toward the write quorum"
  case purgedBeforeExpiry = "values are purged a minute before they expire"
  case committedBeforeExchange = "anti-entropy declares replicas in sync before they converge"
  case fenceIgnored =
    "an ap replica accepts writes older than the cutoff time that it promised to enforce"
  case fencedBeforeDurable =
    "an ap replica confirms a cutoff time for old writes before the cutoff is durable"
  case markAboveOpenWrite =
    "a replica tells anti-entropy that its writes have finished while one is still in flight"
  case exchangeDeletes =
    "anti-entropy deletes a replica's values just because another replica lacks them"
  case unfetchedReplicaSkipped =
    "anti-entropy sends no records to a replica that it has not asked for its own"
  case contextCoversUnseen = "a causal context also covers siblings that the client never read"
  case claimCoversUnseen =
    "an update overwrites siblings that its client never read, if they share its coordinator"
  case floorNotSeen = "a merge keeps old values that the sending replica has overwritten or deleted"
  case commitNotTakenFirst =
    "a replica handles a message before recording the anti-entropy progress in that message"
  case pieceMergedAsWhole = "one sibling of a record is merged as if it were the whole record"
  case writeWithoutClocks =
    "a quorum write gets its timestamp without first reading the other replicas' clocks"
  case allWithQuorumClocks = "a write at level all reads the clocks of only a majority"
  case readWithoutWriteBack = "a read returns before read repair has reached a majority"
  case readIgnoresMismatch = "a quorum read returns its local record although another one differs"
  case laggingReplicaFlooded = "a read queries a lagging replica again at every tick"
  case scanWithoutWriteBack = "a scan returns before read repair has reached a majority"
  case readBeforeApplied = "a read does not wait for acknowledged writes to be applied"
  case updateCountedForever =
    "an update that a replica never acknowledges counts against the in-flight limit forever"
  case epochIgnored = "ap replicas accept writes from coordinators with an outdated replica set"
  case oversizedRecordNotSent = "a record that exceeds one message is not replicated"
  case jointQuorumIgnored =
    "during a replica move, writes succeed without a quorum of the new replicas"
  case oldQuorumSizeKept =
    "while the replication factor changes, the quorum of the new replicas has the old size"
}
