internal import KVBase
internal import KVWire

/// The errors returned to clients for failed requests to ap keyspaces.
enum APRefusals {
  /// Too few replicas are reachable for the consistency level, or too few responded to a read in
  /// time. `state` describes which replicas are reachable.
  static func tooFewReplicas(
    _ partition: PartitionID, _ state: String, _ level: Consistency, hasQuorum: Bool
  ) -> Failure {
    Failure(
      .unavailable, .noQuorum, notStarted: true,
      "not enough replicas of partition \(partition.rawValue) for level \(level.name) (\(state)): "
        + "nothing was changed; retry",
      retryAfter: .milliseconds(200)
    ).advising(level == .all && hasQuorum ? .useLevelQuorum : .useLevelOne)
  }

  /// The write was sent but too few replicas acknowledged it. It may still take effect on all
  /// replicas.
  static func levelNotMet(_ partition: PartitionID, _ stored: Int, _ needed: Int) -> Failure {
    // `needed` dates from the start of the write, and a move can raise it.
    let needed = max(needed, stored + 1)
    return Failure(
      .deadlineExceeded, .none, notStarted: false,
      "only \(stored) of the \(needed) required replicas of partition \(partition.rawValue) "
        + "acknowledged the write in time; the write may still take effect")
  }

  static func notStarted(_ partition: PartitionID) -> Failure {
    Failure(
      .unavailable, .noQuorum, notStarted: true,
      "timed out waiting for a quorum of partition \(partition.rawValue): nothing was changed",
      retryAfter: .milliseconds(50))
  }

  static func mayBeHeld(_ partition: PartitionID) -> Failure {
    Failure(
      .unavailable, .none, notStarted: true,
      "a write of this session to partition \(partition.rawValue) may still be held by another "
        + "node; retry", retryAfter: .milliseconds(200))
  }

  static func noPeerForRepair(_ partition: PartitionID, _ state: String) -> Failure {
    Failure(
      .unavailable, .noQuorum, notStarted: true,
      "cannot repair partition \(partition.rawValue): no other replica is reachable (\(state)); "
        + "start the other nodes",
      retryAfter: .milliseconds(200))
  }

  static func repairTimedOut(_ partition: PartitionID, _ silent: [ReplicaID]) -> Failure {
    Failure(
      .unavailable, .none, notStarted: true,
      "repair of partition \(partition.rawValue) timed out waiting for a response from nodes "
        + "\(silent.map { "\($0.node)" }.joined(separator: ", ")); retry",
      retryAfter: .milliseconds(200))
  }

  static func clockAhead(_ node: NodeID, by milliseconds: UInt64) -> Failure {
    Failure(
      .failedPrecondition, .clock, notStarted: true,
      "clock skew: the latest timestamp that the client has seen is \(milliseconds) ms ahead of "
        + "the clock of node \(node.rawValue); synchronize the nodes' clocks, and "
        + "retry when all replicas are reachable",
      retryAfter: .seconds(1))
  }

  static func clockNotValidated(_ node: NodeID) -> Failure {
    Failure(
      .unavailable, .starting, notStarted: true,
      "node \(node.rawValue) is still checking its clock against the other nodes; "
        + "retry", retryAfter: .milliseconds(50))
  }

  static func quarantined(_ node: NodeID, _ reason: String) -> Failure {
    Failure(
      .unavailable, .clock, notStarted: true,
      "clock skew: node \(node.rawValue) refuses ap writes: \(reason)", retryAfter: .seconds(1))
  }

  static let badContext = Failure(
    .invalidArgument, .malformed, notStarted: true,
    "invalid context: the causal context of this write was not returned by a read of this key; "
      + "read the key again and use the returned context")

  /// `limits` are the maximum number and the maximum total size of a key's siblings.
  static func tooManySiblings(_ count: Int, limits: (count: Int, bytes: Int)) -> Failure {
    Failure(
      .resourceExhausted, .none, notStarted: true,
      "sibling limit reached: this write would add sibling number \(count + 1) to the key "
        + "(limits: \(limits.count) siblings, \(size(limits.bytes)) in total); read the key and "
        + "write with the returned context")
  }

  /// Advising a write with a context would destroy the values that the hold protects.
  static let expiredSiblingsAreHeld = Failure(
    .resourceExhausted, .none, notStarted: true,
    "sibling size limit reached: the key has expired siblings, which are kept after a restart or a "
      + "clock step; check the clocks, and retry when --purge-hold has passed",
    retryAfter: .seconds(60))

  /// With many replicas, the size limit for a sibling can be lower than the general value limit.
  static func siblingTooLong(_ bytes: Int, _ limit: Int, _ replicas: Int) -> Failure {
    Failure(
      .invalidArgument, .malformed, notStarted: true,
      "value too large: \(bytes) bytes; the limit in a siblings keyspace with \(replicas) replicas "
        + "is \(size(limit))")
  }

  private static func size(_ bytes: Int) -> String {
    bytes >= 1 << 20 ? "\(bytes >> 20) MiB" : "\(bytes >> 10) KiB"
  }

  /// Concurrent increments can take `value` itself out of range. An increment that leaves it there
  /// is refused too, because its response could not hold the result.
  static func counterOverflow(_ value: Int128, _ amount: Int64) -> Failure {
    let range: String = "the range of a signed 64-bit integer"
    let correction = Int128(Int64(clamping: value)) &- value
    let problem: String =
      correction == 0
      ? "adding \(amount) to \(value) would leave \(range)"
      : "its value \(value) is outside \(range), and adding \(amount) would not bring it back; "
        + (Int64(exactly: correction) == nil ? "" : "add \(correction) to reach that range, or ")
        + "delete the counter"
    return Failure(.outOfRange, .none, notStarted: true, "counter out of range: \(problem)")
  }

  static let valuesTooLarge = Failure(
    .resourceExhausted, .none, notStarted: true,
    "multi-get result too large: the values exceed \(Limits.multiGetBytes >> 20) MiB; request "
      + "fewer keys")
}
