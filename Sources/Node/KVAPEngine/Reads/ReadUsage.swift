/// Resources held by the pending reads of a node's ap replicas.
struct ReadUsage: Sendable {
  /// Number of multi-get keys that have not been requested yet.
  var unrequestedKeys = 0
  /// Bytes of values held while waiting for other replicas.
  var heldBytes = 0
}
