internal import KVBase
internal import KVLeaderless
internal import KVWire

/// The state of one write that this replica coordinates.
struct WriteOperation: Sendable {
  enum Phase: Sendable {
    /// Counting the key's existing siblings. Only used in `siblings` keyspaces.
    case counting
    /// Waiting for a quorum of clock readings taken after the write arrived.
    case awaitsClocks(round: UInt64)
    /// Waiting for the local clock to assign a timestamp, or for enough replicas to have capacity.
    case awaitsTime
    case sent
  }

  let request: APRequest
  let name: KeyName
  /// The value to write, or `nil` for a delete.
  let value: Bytes?
  let context: VersionContext?
  /// Expired siblings that the write supersedes to make room for its value.
  var evicted = SeenVersions()
  let needed: Int
  /// The epoch of the replica set whose clocks the write waits for. See `QuorumSet.quorumEpoch`.
  var quorumEpoch: Epoch
  /// The start of the clock query timeout: the write's arrival, or the end of its sibling count.
  var startedAt: Instant
  /// The waiting client, or `nil` once the reply has been sent.
  var caller: Requester?
  var phase: Phase
  var version = Version.zero
  var sentAt = Instant.zero
  /// When to retransmit `update` to the replicas that have not responded.
  var retransmitAt = Instant.distantFuture
  var update: APMessage.Body?
  /// Replicas that were sent the update. It counts as in flight to each of them until that replica
  /// stores or refuses it, or the write is closed.
  var sentTo: [ReplicaID] = []
  /// Replicas that have acknowledged the write. They have stored it durably, unless the keyspace
  /// syncs periodically.
  var stored: [ReplicaID] = []
  /// Replicas that were not sent the update or rejected it.
  var missing: [ReplicaID] = []
  /// The replicas in `missing` that were never sent the update. Their hints are stored in the same
  /// log entry as the coordinator's own copy of the write.
  var hinted: [ReplicaID] = []
  /// Replicas that were overloaded. They are sent the update again at `retryAt` if the client is
  /// still waiting.
  var overloaded: [ReplicaID] = []
  var retryAt = Instant.distantFuture
  /// Whether the write is durable on the coordinator, so that a crash of this node cannot erase it.
  var isDurable = false
  var bytes = 0

  var wasSent: Bool { version > .zero }
  var isCounting: Bool { if case .counting = phase { true } else { false } }
  var awaitsClocks: Bool { if case .awaitsClocks = phase { true } else { false } }
  /// Approximate memory used while the write waits for its version, in bytes.
  var requestBytes: Int { 256 + name.key.count + (value?.count ?? 0) }
  var addsSibling: Bool { Self.addsSibling(request, value) }

  static func addsSibling(_ request: APRequest, _ value: Bytes?) -> Bool {
    request.settings.conflict == .siblings && value != nil
  }

  /// Whether no further response is expected from `replica`.
  func isDone(with replica: ReplicaID) -> Bool {
    hasResponded(replica) || caller == nil && overloaded.contains(replica)
  }

  func hasResponded(_ replica: ReplicaID) -> Bool {
    stored.contains(replica) || missing.contains(replica)
  }
}

/// A side effect that a component of `APReplica` returns for the replica to execute.
enum ReplicaAction: Sendable {
  /// Send a message. If the body holds data that was read earlier, `stable` is the replica's stable
  /// time at that read. Otherwise the current stable time is sent.
  case send(APMessage.Body, to: ReplicaID, stable: HybridTime? = nil)
  /// Append a log entry. `isEarly` means that it is acknowledged before it is durable.
  case append(APEntry, then: APLog.DeferredAction?, isEarly: Bool = false)
  case query(APQuery, QueryPurpose)
  case reply(Requester, Reply)
  /// Log an error that needs an operator's attention.
  case alarm(String)
  /// The full comparison (scrub) that an anti-entropy round was waiting for has ended. `isEqual` is
  /// true if the replicas now agree on all writes that the round covers.
  case scrubEnded(round: UInt64, isEqual: Bool)
}
