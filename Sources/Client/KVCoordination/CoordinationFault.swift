internal import KVBase

/// The planted faults of locks, fencing tokens and watches by revision.
package enum CoordinationFault: String, PlantedFault {
  case lockTakenWithoutKey = "a waiter takes a lock although its own key has expired"
  case fencingTokenIgnored = "a fenced write does not compare its fencing token"
  case progressAheadOfEvents = "a watch reports a revision before the events up to it"
  case futureWatchStartsEarly = "a watch from a future revision delivers earlier events"
}
