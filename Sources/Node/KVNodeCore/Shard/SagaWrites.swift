internal import KVBase
internal import KVCommand
internal import KVQuorum
internal import KVSaga
internal import KVWire

/// Executes saga steps in ap keyspaces. This node sends each step to its own ap replica, as a
/// client would.
///
/// A step is always written with the same version, however often it is resent. Otherwise a retry
/// would overwrite later writes by others. An ap replica first reserves a version, the saga's
/// coordinator partition records it, and only then is the step written with that version. Once the
/// stable time has passed the version, no replica accepts it any more, and the stored record shows
/// whether the step took effect.
struct SagaWrites: Sendable {
  /// The deadline for a request to the ap replica. After a timeout the saga's coordinator resends
  /// the step.
  private static let patience = TimeAmount.seconds(2)

  private struct Open: Sendable {
    var stream: UInt32
    var message: SagaMessage
    /// Whether the request only reads the record, to find out if the step took effect.
    var isLook: Bool
    /// No reply is expected after this time.
    var until: Instant
  }

  private var open: [Open] = []
  private var lastStream: UInt32 = 0

  /// Returns the request to send to the ap replica, or `nil` if the same request is already pending
  /// or too many are. `stable` is the replica's stable time.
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

  /// Converts the ap replica's reply into a response to the saga's coordinator. Returns `nil` if
  /// there is nothing to report; the coordinator then resends the step.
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

  /// Determines the outcome of a step after the stable time has passed its `version`. `found` is
  /// the version of the stored record, or `nil` if there is no record.
  private static func judge(
    _ found: Version?, of operation: SagaOperation, _ version: Version, attempt: UInt32
  ) -> SagaAnswer.Body {
    if let found {
      // A newer version counts as success: it overwrote the step's write, or would have.
      return found >= version ? .step(attempt: 0, applied(version)) : .outdated(version)
    }
    if case .delete = operation.mutation { return .step(attempt: 0, applied(version)) }
    return .step(attempt: attempt, .refused(.sagaRefused(.unclear)))
  }
}
