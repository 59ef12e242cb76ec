internal import KVBase

/// The planted faults of access control.
package enum AccessFault: String, PlantedFault {
  case revocationIgnored = "an open connection keeps permissions that were revoked"
  case sessionSharedByUsers = "a user can use and end another user's client session"
  case sagaStepsUnchecked = "only the first step of a saga is authorized"
  case userActsForOthers = "a user's certificate suffices to act for another user"
}
