internal import KVBase

/// The planted faults of the ap engine.
package enum APEngineFault: String, PlantedFault {
  /// A hint for a replica is counted as that replica's acknowledgement of the write.
  case hintCountedAsCopy
  /// The purge point of an anti-entropy commit is a minute ahead of the replicas' wall clocks.
  case purgedBeforeExpiry
  /// Anti-entropy advances the stable time (up to which all replicas are known to agree) before
  /// all replicas have received the records that they lack.
  case committedBeforeExchange
  /// A replica accepts updates from a coordinator at or below its write fence, the timestamp up
  /// to which it has agreed to reject new writes.
  case fenceIgnored
  /// A replica confirms a write fence (its agreement to reject writes up to a timestamp) before
  /// the fence is durable.
  case fencedBeforeDurable
  /// A replica reports to anti-entropy that its writes up to some timestamp have finished,
  /// although one of them is still in flight.
  case markAboveOpenWrite
  /// Anti-entropy messages wrongly claim that the sender has seen every write that the round
  /// covers. The receiver then treats values that the sender lacks as deleted.
  case exchangeDeletes
  /// A write's causal context is treated as covering every version that the coordinator has.
  case contextCoversUnseen
  /// An update supersedes all earlier versions that its coordinator assigned to the key,
  /// including versions that the client has not seen.
  case claimCoversUnseen
  /// A merge ignores the sender's stable time, up to which the sender has seen every write. Old
  /// values that the sender has deleted or overwritten therefore survive.
  case floorNotSeen
  /// A message reports a newer stable time (up to which all replicas agree), but the receiver
  /// processes the message without adopting that time first.
  case commitNotTakenFirst
  /// A merge receives only the last sibling of a record but treats it as the whole record.
  case pieceMergedAsWhole
  /// A `quorum` write is assigned its version without first querying the other replicas' clocks.
  case writeWithoutClocks
  /// A write at `all` is assigned its version after only a majority has reported its clocks.
  case allWithQuorumClocks
  /// A read returns before its result has been written back to a majority.
  case readWithoutWriteBack
  /// A scan returns before its page has been written back to a majority.
  case scanWithoutWriteBack
  /// A read does not wait for writes that were acknowledged but are not yet applied.
  case readBeforeApplied
  /// If a replica never acknowledges an update, the update's bytes are counted as in flight
  /// forever.
  case updateCountedForever
  /// Replicas accept requests from coordinators that use an outdated replica set.
  case epochIgnored
  /// A record that exceeds the size of a message is never sent to another replica.
  case oversizedRecordNotSent
  /// While ap replicas are moving, operations need quorums of both the old and the new replicas.
  /// With this fault, a quorum of the old replicas is enough.
  case jointQuorumIgnored
  /// While the replication factor changes, the quorum of the new replicas has the old size.
  case oldQuorumSizeKept
}
