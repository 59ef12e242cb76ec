internal import KVBase

/// The planted faults of a restore that replaces a keyspace, which the simulator catches.
package enum SwapFault: String, PlantedFault {
  case replacedKeyspaceWritten = "a leader with an outdated map writes to a replaced keyspace"
  case replacedKeyspaceRead = "a leader with an outdated map reads from a replaced keyspace"
  case swapNeverAborted = "a keyspace stays unavailable after kvctl has died during a swap"
  case takeoverDiscardsWrite = "a restore takes over a keyspace that was written during its load"
}

/// The planted faults of such a restore that only unit tests catch.
package enum SuccessorFault: String, PlantedFault {
  case successorVersionsFall = "restored records get lower versions than those that they replace"
  case successorRevisionsFall = "a restored history gets lower revisions than the one it replaces"
  case successorLosesGrants = "a keyspace loses its grants when a restore replaces it"
  case emptiedTakenForUnwritten = "a restore takes over a Redis database whose keys were removed"
}
