internal import KVBase

/// The planted faults of the node's driver.
package enum DriverFault: String, PlantedFault {
  case persistedBeforeSync = "log writes are reported as durable before they are synced"
  case uncommittedReplayed = "a restarted node applies log entries that are not committed"
  case installBeforeDurable = "an installed snapshot is used before it is durable"
  case joinedMapNotReplayed = "a restart recovers an older map than an ap replica has joined"
  case diskReadsUnbounded = "client reads from disk start at once, however many are running"
}
