internal import KVBase

/// The planted faults of locks, fencing tokens and watches by revision.
package enum CoordinationFault: String, PlantedFault {
  /// A waiter takes a lock without checking that its own key still exists.
  case lockTakenWithoutKey
  /// A fenced write does not compare its fencing token.
  case fencingTokenIgnored
  /// A watch reports the keyspace's revision before it has delivered the events up to it.
  case progressAheadOfEvents
  /// A watch from a future revision also delivers earlier events.
  case futureWatchStartsEarly
}
