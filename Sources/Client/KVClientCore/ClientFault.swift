internal import KVBase

/// The planted faults of the client library.
enum ClientFault: String, PlantedFault {
  case unknownWriteFollowsName =
    "a write with an unknown outcome is repeated in the keyspace that has replaced its own"
  case dropHidesEarlierAttempt =
    "a write that the leader executes counts as rejected if its retry finds the keyspace dropped"
  case plannedCallFollowsName =
    "a call that was planned for one keyspace runs in the keyspace that has replaced it"
}
