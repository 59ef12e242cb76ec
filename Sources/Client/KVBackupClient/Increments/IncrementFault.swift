internal import KVBase

/// The planted faults of increments that unit tests catch.
enum IncrementFault: String, PlantedFault {
  case baseNotIdentified = "another backup with the name of an increment's base is accepted"
  case mergeNotChecked = "a merged file is accepted although it differs from the full backup's"
  case baseEndNotRead = "an increment succeeds although its base is damaged after the last change"
  case baseNotRewound = "a file that is started again continues at its position in the base"
}
