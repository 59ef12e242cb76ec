internal import KVBase
internal import KVCommand
internal import KVQuorum
internal import KVSaga
internal import KVWire

/// Steps of sagas in ap keyspaces: this node asks its own replica for them, as a client would.
///
/// A step has one version, however often its home sends it: a coordinator reserves one, the home
/// writes it down, and only then the step is written, with this one. Else a retry would replace
/// what others have written since. When replicas are stable past that version none takes it any
/// more, and what the record is says whether the step took effect.
struct SagaWrites: Sendable {
  /// How long a replica has to answer; then the home sends the step again.
  private static let patience = TimeAmount.seconds(2)

  private struct Open: Sendable {
    var stream: UInt32
    var message: SagaMessage
    /// The record is looked at, and nothing is written.
    var isLook: Bool
    /// From then on no answer is expected.
    var until: Instant
  }

  private var open: [Open] = []
  private var lastStream: UInt32 = 0

  /// What to ask the replica; `nil`: it is being asked, or there is too much to do. `stable`: of
  /// the replica.
  mutating func begin(
    _ message: SagaMessage, in keyspace: KeyspaceDescriptor, stable: HybridTime, now: Instant
  ) -> (QuorumRequest, Caller)? {
    open.removeAll { $0.until < now }
    let isOpen = open.contains {
      $0.message.run == message.run && $0.message.number == message.number
        && $0.message.body == message.body
    }
    guard !isOpen, open.count < Limits.sagaWrites else { return nil }
    let name = KeyName(keyspace.id, message.operation.key)
    var value: Bytes?
    if case .put(let put) = message.operation.mutation { value = put.value }
    var request = QuorumRequest(
      body: .write(name, value), settings: keyspace.quorum,
      level: keyspace.quorum.level.consistency, deadline: now + Self.patience, terms: .none)
    var isLook = false
    if case .write(let version, _) = message.body {
      request.versioning = .given(version)
      isLook = version.time <= stable
    } else {
      request.versioning = .reserved
    }
    if isLook {
      request.body = .read(name)
      request.level = .one
    }
    lastStream &+= 1
    open.append(
      Open(stream: lastStream, message: message, isLook: isLook, until: now + Self.patience * 2))
    return (request, Caller(connection: .own, stream: lastStream))
  }

  /// What to tell the home; `nil`: nothing, and it sends the step again.
  mutating func ended(_ stream: UInt32, _ reply: Reply) -> SagaAnswer? {
    guard let at = open.firstIndex(where: { $0.stream == stream }) else { return nil }
    let ended = open.remove(at: at)
    let message = ended.message
    let body: SagaAnswer.Body
    switch (message.body, reply) {
    case (.version, .stored(let receipt)): body = .version(receipt.version)
    case (.write(let version, _), .stored): body = .step(attempt: 0, Self.applied(version))
    case (.write(let version, let attempt), .values(let found, _)) where ended.isLook:
      body = Self.judge(
        found.values.last?.version, of: message.operation, version, attempt: attempt)
    default: return nil
    }
    return SagaAnswer(message.run, message.saga, number: message.number, body)
  }

  private static func applied(_ version: Version) -> SagaStepAnswer {
    .applied(.written(version: LogIndex(version.time.rawValue)))
  }

  /// The replica is stable past `version`. `found`: of the record that is there.
  private static func judge(
    _ found: Version?, of operation: SagaOperation, _ version: Version, attempt: UInt32
  ) -> SagaAnswer.Body {
    if let found {
      // What is newer has replaced it, or would have.
      return found >= version ? .step(attempt: 0, applied(version)) : .outdated(version)
    }
    if case .delete = operation.mutation { return .step(attempt: 0, applied(version)) }
    return .step(attempt: attempt, .refused(.sagaRefused(.unclear)))
  }
}
