internal import KVBase

/// The planted faults of links.
package enum LinkFault: String, PlantedFault {
  case linkNeverReconnects = "a link that has failed once is never dialed again"
  case linkWithoutBackoff = "a failed link is redialed immediately, without back-off"
  case silentPeerUnnoticed = "a connection to a silent peer is never closed"
  case helloAwaitedTooLong = "a link waits for HELLO beyond its timeout"
  case bulkDataNotPaced = "heartbeats wait behind all bulk data that was sent before them"
}
