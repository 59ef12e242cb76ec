package import KVBase

/// The planted faults of versions and mergeable records.
package enum LeaderlessFault: String, PlantedFault {
  /// The hybrid clock is reset at a restart and ignores the upper bound that it saved on disk, so
  /// a timestamp can be assigned twice.
  case versionGivenAgain
  /// A client's clock is accepted no matter how far in the future it is.
  case futureClockAccepted
  /// A hybrid clock that is ahead of the wall clock waits for the wall clock to catch up.
  case versionTimeStalls
}
