internal import KVBase

/// The planted faults of the execution of Redis calls.
package enum RedisFault: String, PlantedFault {
  /// A retry without an effect is not recorded, so a delayed first attempt still runs.
  case emptyRetryUnrecorded
  /// `EXEC` ignores the writes to its watched keys that are not applied yet.
  case watchMissesUnapplied
  /// A popped element whose delivery was not confirmed never returns to its key.
  case heldElementLost
}
