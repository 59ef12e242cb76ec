internal import KVBase
internal import KVQuorum
internal import KVWire

/// A write that this replica coordinates.
struct WriteOperation: Sendable {
  enum Phase: Sendable {
    /// `siblings` only: how many there are already is being looked up.
    case counting
    /// For a quorum of clocks that were read after the write came.
    case awaitsClocks(round: UInt64)
    /// For a time that the clock may give.
    case awaitsTime
    case sent
  }

  let request: QuorumRequest
  let name: KeyName
  /// `nil`: a deletion.
  let value: Bytes?
  let context: VersionContext?
  let needed: Int
  /// Of the set whose clocks it waits for.
  var era: Epoch
  /// When it began to wait for clocks.
  var began: Instant
  /// `nil`: it has been answered.
  var caller: Caller?
  var phase: Phase
  var version = Version.zero
  var sentAt = Instant.zero
  /// When those that have not answered are sent `update` again.
  var repeatAt = Instant.distantFuture
  var update: QuorumMessage.Body?
  /// Replicas that were sent it, and are counted as having it on its way until they answer.
  var asked: [ReplicaID] = []
  /// Replicas that have it durably.
  var stored: [ReplicaID] = []
  /// Replicas that were not sent it, or refused it.
  var missing: [ReplicaID] = []
  /// Of those, the ones that are owed the record by the entry that wrote it here.
  var owed: [ReplicaID] = []
  /// Replicas that had no room for it, and when these are sent it again if the caller still waits.
  var overloaded: [ReplicaID] = []
  var retryAt = Instant.distantFuture
  /// It is durable here: a crash of this node can no longer make it one that was never given.
  var isDurable = false
  var bytes = 0

  var wasSent: Bool { version > .zero }
  var isCounting: Bool { if case .counting = phase { true } else { false } }
  var awaitsClocks: Bool { if case .awaitsClocks = phase { true } else { false } }
  /// What it takes while it waits for its version.
  var requestBytes: Int { 256 + name.key.count + (value?.count ?? 0) }
  var addsSibling: Bool { Self.addsSibling(request, value) }

  static func addsSibling(_ request: QuorumRequest, _ value: Bytes?) -> Bool {
    request.settings.conflict == .siblings && value != nil
  }

  /// Nothing more is expected of this replica.
  func isDone(with replica: ReplicaID) -> Bool {
    hasAnswered(replica) || caller == nil && overloaded.contains(replica)
  }

  func hasAnswered(_ replica: ReplicaID) -> Bool {
    stored.contains(replica) || missing.contains(replica)
  }
}

/// What a part of a replica asks the replica to do.
enum ReplicaOrder: Sendable {
  /// `stable`: that of the state which the message speaks of, where it is not the present one.
  case send(QuorumMessage.Body, to: ReplicaID, stable: HybridTime? = nil)
  /// `isEarly`: it is acknowledged before it is durable.
  case append(QuorumEntry, then: QuorumLog.Promise?, isEarly: Bool = false)
  case ask(QuorumQuery, QueryPurpose)
  case reply(Caller, Reply)
  /// Tell a person.
  case alarm(String)
  /// All records were compared for a round, and are equal as far as it needs that; or not.
  case scrubEnded(round: UInt64, isEqual: Bool)
}
