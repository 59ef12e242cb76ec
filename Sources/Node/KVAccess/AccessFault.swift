internal import KVBase

/// The planted faults of access control.
package enum AccessFault: String, PlantedFault {
  /// An open connection keeps the permissions that its user had when it was opened.
  case revocationIgnored
  /// Different users can use the same client session, and get its cached results.
  case sessionSharedByUsers
  /// Only the first step of a saga is authorized.
  case sagaStepsUnchecked
  /// A user's certificate suffices to act for another user.
  case userActsForOthers
}
