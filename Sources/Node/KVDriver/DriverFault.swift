package import KVBase

/// The planted faults of the node's driver.
package enum DriverFault: String, PlantedFault {
  /// The driver reports log writes as durable before they are synced.
  case persistedBeforeSync
  /// A restarted node applies its whole log, including the entries after its commit marks.
  case uncommittedReplayed
  /// A replica switches to a received snapshot before that snapshot is durable.
  case installBeforeDurable
  /// A restarted node does not recover the cluster map whose epoch its ap replicas have joined.
  case joinedMapNotReplayed
  /// The driver starts every client read from disk at once, however many are already running.
  case diskReadsUnbounded
}
