package import KVBase

/// The planted faults of the host.
package enum HostFault: String, PlantedFault {
  /// Data directory IDs are not compared, so a node that lost its disk is admitted under its old
  /// node ID.
  case lostDiskAdmitted
  /// Rollback detection compares only how often a node was started on its data directory, and not
  /// how much it had written.
  case copyJudgedByStartCount
  /// A restarted node forgets how far the logs of its peers had grown, so it cannot detect that a
  /// peer was restored from an older copy.
  case positionsForgotten
  /// A node with an empty data directory participates without waiting for admission by its peers.
  case formsWithoutAsking
  /// A node sends a second HELLO instead of a PING.
  case helloInsteadOfPing
  /// A node with a replacement disk recreates the lost disk's replicas, empty and under their old
  /// IDs.
  case lostReplicasMadeAnew
  /// Cluster IDs are not compared, so a node of another cluster at a member's address is
  /// accepted.
  case clustersMerged
  /// The meta group's leader raises the cluster version although another node holds the upgrade.
  case upgradeHoldIgnored
}
