internal import KVBase

/// The planted faults of a recovery that the simulator rarely reaches. Unit tests catch them.
enum RecoveryFault: String, PlantedFault {
  case lostReleaseNotRepeated =
    "an ending saga does not repeat a release that its participant has lost"
}
