package import KVBase

/// The planted faults of locks and fencing tokens.
package enum CoordinationFault: String, PlantedFault {
  /// A waiter takes a lock without checking that its own key still exists.
  case lockTakenWithoutKey
  /// A fenced write does not compare its fencing token.
  case fencingTokenIgnored
}
