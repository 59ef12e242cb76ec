internal import KVBase

/// The planted faults of the node's core.
package enum NodeCoreFault: String, PlantedFault {
  /// A move promotes a learner without comparing its state with that of the voters.
  case learnerNotVerified
  /// Log replay rejects updates that were valid when they were logged, because it checks them
  /// against the latest write fence (the timestamp up to which new writes are rejected).
  case fenceJudgedAtReplay
  /// After a crash, a node creates and removes replicas according to a possibly stale cluster
  /// map.
  case staleMapObeyed
  /// The old replicas leave before the new replica has copied their data.
  case joinerNotFilled
  /// Members that gossip reports as down are left out of the replica sets of ap partitions.
  case gossipDecidesOwnership
  /// A scan of several partitions reports a partition that the node cannot serve as empty.
  case refusedPartitionEmpty
}

/// The planted faults of history keyspaces that have no head yet, which unit tests catch.
package enum UnwrittenHistoryFault: String, PlantedFault {
  /// A restore raises only the revisions of keyspaces that have a head in the backup.
  case restoreSkipsUnwritten
  /// A start from a copy raises only the revisions of keyspaces that have a head in the copy.
  case copySkipsUnwritten
}

/// The planted faults of `OtherWorkers`, which unit tests catch.
package enum WorkerFault: String, PlantedFault {
  /// Each worker's first replicas are created in a log write of their own.
  case replicasMadeApart
  /// The host passes requests to a worker however many are already waiting for it.
  case workerQueueUnbounded
  /// The partitions of a stalled worker keep accepting watches.
  case stalledWorkerWatched
  /// The saga records that another worker has read are sent without authorization.
  case workerSagasUnchecked
  /// A node responds to a clock query with the clock of its first worker alone.
  case clockOfOneWorker
}
