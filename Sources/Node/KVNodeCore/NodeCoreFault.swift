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
  case sickLeaderStays = "a sick node keeps leading"
  case backupsWaitForHealth = "nodes refuse the requests of a backup while any node is sick"
  case movesWaitForHealth = "the meta group's leader advances no move while any node is sick"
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
