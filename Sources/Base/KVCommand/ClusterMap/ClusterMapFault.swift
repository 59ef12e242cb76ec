package import KVBase

/// The planted faults of the cluster map.
package enum ClusterMapFault: String, PlantedFault {
  /// The data directory of a removed node is admitted once its node ID is in use again.
  case removedDiskAdmitted
}
