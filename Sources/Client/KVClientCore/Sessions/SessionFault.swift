internal import KVBase

/// The planted faults of session tokens.
package enum SessionFault: String, PlantedFault {
  case droppedKeyForgotten = "a session reads a key that its token has dropped from any replica"
  case minorityWriteForgotten = "a session reads a dropped key at quorum after writing it at one"
}
