internal import KVBase
internal import KVWire

/// The errors of a node that cannot hold a write. Their reason makes the client try another node.
enum HolderRefusals {
  static func opening(_ node: NodeID, awaiting members: [NodeID]) -> Failure {
    let list = members.map { "\($0.rawValue)" }.joined(separator: ", ")
    return refusal(
      .unavailable,
      "node \(node.rawValue) cannot hold writes yet: all nodes must be reachable once after "
        + "--sloppy is set or the node has joined (waiting for: \(list))")
  }

  static func closed(_ node: NodeID) -> Failure {
    refusal(
      .unavailable,
      "node \(node.rawValue) holds no new writes: it is leaving, or --sloppy was turned off")
  }

  static func full(_ node: NodeID, limitBytes: Int) -> Failure {
    refusal(
      .resourceExhausted,
      "node \(node.rawValue) has reached its limit of held writes (\(limitBytes) bytes): "
        + "reconnect it to the replicas, or restart it with a higher --held-limit")
  }

  static func diskFull(_ node: NodeID) -> Failure {
    refusal(
      .resourceExhausted,
      "\(FailureCause.diskFull.phrase) on node \(node.rawValue): it holds no new writes; "
        + "add disk space, or write through another node", cause: .diskFull)
  }

  static var tooManySiblings: Failure {
    refusal(
      .resourceExhausted,
      "the key has no room for another sibling: read it, and write with the returned context")
  }

  /// An earlier attempt to deliver the write may have succeeded, so its outcome is unknown.
  static func undelivered(_ node: NodeID) -> Failure {
    Failure(
      .unavailable, .none, notStarted: false,
      "node \(node.rawValue) could not deliver the write: its keyspace was dropped, or the "
        + "replicas refused it as too old")
  }

  private static func refusal(_ code: StatusCode, _ message: String, cause: FailureCause? = nil)
    -> Failure
  {
    Failure(code, .tooOld, notStarted: true, message, retryAfter: .milliseconds(50), cause: cause)
  }
}
