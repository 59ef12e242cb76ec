internal import KVBase

/// The planted faults of versions and mergeable records.
package enum LeaderlessFault: String, PlantedFault {
  case versionGivenAgain = "the hybrid clock resets at a restart, so versions can be reused"
  case futureClockAccepted =
    "a client's timestamp is accepted no matter how far in the future it is"
  case versionTimeStalls = "version time stops while it is ahead of the wall clock"
}
