internal import KVBase
internal import KVCommand

/// The planted faults of the node's core.
package enum NodeCoreFault: String, PlantedFault {
  case learnerNotVerified = "a learner becomes a voter before its state is compared"
  case fenceJudgedAtReplay =
    "log replay rejects ap writes as too old although they were valid when logged"
  case staleMapObeyed = "a restarted node adds and removes replicas based on a stale cluster map"
  case joinerNotFilled = "old ap replicas are removed before the new one has copied their data"
  case gossipDecidesOwnership = "members are left out of quorums when gossip reports them as down"
  case refusedPartitionEmpty = "a scan reports a partition that its node cannot serve as empty"
  case refusedWriteStarted = "a node with a slow disk starts a write that it reports as not started"
  case sickLeaderStays = "a node with a slow disk, a slow network or a broken link keeps leading"
}

extension ClusterMap {
  /// For the planted fault `gossipDecidesOwnership`.
  func withoutVoters(on nodes: [NodeID]) -> ClusterMap {
    var map: ClusterMap = self
    for at in replicaSets.indices {
      map.replicaSets[at].voters.removeAll { nodes.contains($0.node) }
    }
    return map
  }
}

/// The planted faults of history keyspaces that have no head yet, which unit tests catch.
package enum UnwrittenHistoryFault: String, PlantedFault {
  case restoreSkipsUnwritten =
    "a restore raises only the revisions of keyspaces that have a head in the backup"
  case copySkipsUnwritten =
    "a start from a copy raises only the revisions of keyspaces that have a head in the copy"
}

/// The planted fault of `RequestRouter`, which a unit test catches.
package enum RouterFault: String, PlantedFault {
  case swappedAPKeyspaceServed = "a node serves an ap keyspace while a restore swaps its contents"
}

/// The planted faults of `OtherWorkers`, which unit tests catch.
package enum WorkerFault: String, PlantedFault {
  case replicasMadeApart = "each worker's first replicas are created in a log write of their own"
  case workerQueueUnbounded =
    "the host passes requests to a worker however many are already waiting for it"
  case stalledWorkerWatched = "the partitions of a stalled worker keep accepting watches"
  case workerSagasUnchecked =
    "the saga records that another worker has read are sent without authorization"
  case clockOfOneWorker = "a node answers a clock query with the clock of only one of its workers"
}
