internal import KVBase

/// The planted faults of the cluster map.
package enum ClusterMapFault: String, PlantedFault {
  case removedDiskAdmitted = "a removed data directory is admitted after its node ID was reused"
}
