internal import KVBase
internal import KVWire

/// The errors returned to clients for failed requests to ap keyspaces.
enum QuorumRefusals {
  /// Too few replicas are reachable for the consistency level. `state` describes which replicas are
  /// reachable.
  static func tooFew(_ partition: PartitionID, _ state: String, _ level: Consistency) -> Failure {
    // If level `all` cannot be met, `quorum` may still be available.
    let weaker = level == .all ? "quorum or one" : "one"
    return Failure(
      .unavailable, .noQuorum, notStarted: true,
      "not enough replicas of partition \(partition.rawValue) for level \(level.name) (\(state)): "
        + "nothing was done; retry, or use level \(weaker) (kvctl: --consistency)",
      retryAfter: .milliseconds(200))
  }

  /// The write was sent but too few replicas acknowledged it. It may still take effect on all
  /// replicas.
  static func notMet(_ partition: PartitionID, _ stored: Int, _ needed: Int) -> Failure {
    Failure(
      .deadlineExceeded, .none, notStarted: false,
      "\(stored) of the \(needed) replicas of partition \(partition.rawValue) that the level asks "
        + "for have stored it in time: it may take effect")
  }

  static func notBegun(_ partition: PartitionID) -> Failure {
    Failure(
      .unavailable, .noQuorum, notStarted: true,
      "no quorum of partition \(partition.rawValue) answered in time: nothing was done",
      retryAfter: .milliseconds(50))
  }

  static func notCompared(_ partition: PartitionID, _ state: String) -> Failure {
    Failure(
      .unavailable, .noQuorum, notStarted: true,
      "there is nobody to compare partition \(partition.rawValue) with (\(state)): "
        + "start the others",
      retryAfter: .milliseconds(200))
  }

  static func repairEnded(_ partition: PartitionID, _ silent: [ReplicaID]) -> Failure {
    Failure(
      .unavailable, .none, notStarted: true,
      "\(silent.map { "\($0.node)" }.joined(separator: ", ")) did not answer in time while "
        + "partition \(partition.rawValue) was compared: retry", retryAfter: .milliseconds(200))
  }

  static func clockAhead(_ node: NodeID) -> Failure {
    Failure(
      .failedPrecondition, .clock, notStarted: true,
      "the client has seen a time that is more than a second ahead of the clock of node "
        + "\(node.rawValue): set the clocks of the nodes", retryAfter: .seconds(1))
  }

  static func clockNotCompared(_ node: NodeID) -> Failure {
    Failure(
      .unavailable, .starting, notStarted: true,
      "node \(node.rawValue) compares its clock with those of the others first: "
        + "retry", retryAfter: .milliseconds(50))
  }

  static func quarantined(_ node: NodeID, _ sentence: String) -> Failure {
    Failure(
      .unavailable, .clock, notStarted: true,
      "node \(node.rawValue) gives no versions: \(sentence)", retryAfter: .seconds(1))
  }

  static let badContext = Failure(
    .invalidArgument, .malformed, notStarted: true,
    "the context is none that a read of this key gave: read the key again")

  /// A delete supersedes only the versions in its context, so without a context it has no effect.
  static let blindDelete =
    "a delete without the context of a read deletes nothing where siblings are kept: read the key,"
    + " and give its context"

  /// `limit` is the maximum total size of a key's siblings, in bytes.
  static func tooManySiblings(_ count: Int, _ limit: Int) -> Failure {
    Failure(
      .resourceExhausted, .none, notStarted: true,
      "the key has \(count) siblings, and this write would add one: the limits are "
        + "\(Limits.siblings) siblings and \(size(limit)); read it, and write with the context of "
        + "that read")
  }

  /// With many replicas, the size limit for a sibling can be lower than the general value limit.
  static func siblingTooLong(_ bytes: Int, _ limit: Int, _ replicas: Int) -> Failure {
    Failure(
      .invalidArgument, .malformed, notStarted: true,
      "a value of \(bytes) bytes: a keyspace that keeps siblings on \(replicas) replicas takes up "
        + "to \(size(limit))")
  }

  private static func size(_ bytes: Int) -> String {
    bytes >= 1 << 20 ? "\(bytes >> 20) MiB" : "\(bytes >> 10) KiB"
  }

  static let valuesTooLarge = Failure(
    .resourceExhausted, .none, notStarted: true,
    "the values of these keys are more than \(Limits.multiGetBytes >> 20) MiB: ask for fewer")
}
