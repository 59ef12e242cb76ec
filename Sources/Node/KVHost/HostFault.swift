internal import KVBase

/// The planted faults of the host.
package enum HostFault: String, PlantedFault {
  case lostDiskAdmitted = "a node that has lost its disk may rejoin under its old ID"
  case copyJudgedByStartCount =
    "detection of rolled-back disks compares only how often a node started, not log positions"
  case positionsForgotten =
    "a restarted node forgets its peers' log positions, so a peer's rollback goes unnoticed"
  case formsWithoutAsking =
    "a node with an empty disk participates without waiting for its peers' approval"
  case roundTripIgnored = "the timers are those for loopback, however long the round trips are"
  case queueDelayIgnored = "records are sent again while they are still waiting for a thin link"
  case helloInsteadOfPing = "a node sends a second HELLO instead of PING"
  case lostReplicasMadeAnew =
    "a node that lost its disk recreates its replicas, empty and under their old IDs"
  case clustersMerged =
    "a node of another cluster is accepted as a member because it has that member's address"
  case upgradeHoldIgnored = "the cluster version rises although a node holds the upgrade"
}
