/// What the reads of a node's ap replicas hold while they wait for other replicas.
struct ReadRoom: Sendable {
  /// Keys of multi-gets that are not asked for yet.
  var unaskedKeys = 0
  /// Bytes of values.
  var heldBytes = 0
}
