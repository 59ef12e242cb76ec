package import KVBase

/// The planted faults of links.
package enum LinkFault: String, PlantedFault {
  /// A link never reconnects after its first failure.
  case linkNeverReconnects
  /// A failed link always reconnects immediately, without back-off.
  case linkWithoutBackoff
  /// A link stays open although the peer has gone silent.
  case silentPeerUnnoticed
  /// A link waits for HELLO much longer than its configured timeout.
  case helloAwaitedTooLong
}
