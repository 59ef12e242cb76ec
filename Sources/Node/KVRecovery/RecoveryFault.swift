internal import KVBase

/// The planted faults of a recovery that the simulator rarely reaches. Unit tests catch them.
enum RecoveryFault: String, PlantedFault {
  case lostReleaseNotRepeated =
    "an ending saga does not repeat a release that its participant has lost"
  case lostCompensationPublished =
    "a recovery publishes a locked value whose compensation was lost"
  case survivingCompensationDropped = "a recovery discards the result of a surviving compensation"
  case resolvedSagaNotListed = "a recovery does not report a resolved saga's lost compensation"
  case loggedCommitIgnored = "a recovery aborts a transaction whose commit only a log shows"
  case lostPartNotListed = "a recovery does not report a transaction that has lost a part"
}
