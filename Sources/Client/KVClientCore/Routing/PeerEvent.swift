internal import KVWire

/// A change of a connection, which `PeerTable` queues for `ClientCore`.
enum PeerEvent {
  /// A peer's HELLO arrived. `ClientCore` must validate it and call `accept` or `refuse`.
  case hello(peer: Int, Hello)
  /// The connection is ready for requests. `waiting` lists the calls that waited for it.
  case ready(peer: Int, waiting: [CallRef])
  /// The connection closed or could not be opened.
  case lost(peer: Int, unanswered: [(stream: UInt32, call: CallRef)], waiting: [CallRef])
  /// Two peers turned out to be the same node. From now on, only `kept` is used.
  case merged(kept: Int, dropped: Int)
}

/// Whether a peer can take a request now.
enum PeerAvailability {
  case ready
  /// The peer is connected, but the connection's limit on in-flight requests is reached.
  case busy
  /// The connection is not established yet.
  case unconnected
  /// The peer is backing off or draining its connection, has recently left a request unanswered,
  /// or duplicates another peer.
  case unavailable
}
