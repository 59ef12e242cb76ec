internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVSaga
internal import KVWire

/// Executes saga steps in ap keyspaces. This node sends each step to its own ap replica, as a
/// client would.
///
/// A step that is resent keeps its version. Otherwise the resent write would overwrite what other
/// clients have written in the meantime. An ap replica therefore first reserves a version, the
/// saga's coordinator partition records it, and only then is the step written with that version.
///
/// All replicas agree on everything up to the stable time. Once the stable time has passed the
/// version, no replica accepts that version, and the stored record shows whether the step took
/// effect. If the record is older than the version, the step is retried with a new version.
struct SagaWrites: Sendable {
  /// The deadline for a request to the ap replica. After a timeout the saga's coordinator resends
  /// the step.
  private static let timeout = TimeAmount.seconds(2)

  private struct Open: Sendable {
    var step: UInt32
    var message: SagaMessage
    /// Whether the request only reads the record, to find out if the step took effect.
    var isOutcomeCheck: Bool
    /// No reply is expected after this time.
    var until: Instant
  }

  private var open: [Open] = []
  private var lastStep: UInt32 = 0

  /// Returns the request that executes a saga step on the local ap replica. Returns `nil` if the
  /// same request is already pending or too many are. `stable` is the replica's stable time, up to
  /// which all replicas agree. The request needs two round trips, each of which may take `delay`.
  mutating func begin(
    _ message: SagaMessage, in keyspace: KeyspaceDescriptor, stable: HybridTime,
    delay: TimeAmount = .zero, now: Instant
  ) -> (APRequest, step: UInt32)? {
    let deadline: Instant = now + Self.timeout + delay * 2
    open.removeAll { $0.until < now }
    let isOpen = open.contains {
      $0.message.run == message.run && $0.message.number == message.number
        && $0.message.body == message.body
    }
    guard !isOpen, open.count < APLimits.sagaWrites else { return nil }
    let name = KeyName(keyspace.id, message.operation.key)
    var value: Bytes?
    if case .put(let put) = message.operation.mutation { value = put.value }
    var request = APRequest(
      body: .write(name, value), settings: keyspace.apSettings,
      level: keyspace.apSettings.level.consistency, deadline: deadline, terms: .none)
    var isOutcomeCheck = false
    request.terms.context = message.operation.context
    if case .write(let version, _) = message.body {
      request.versioning = .preassigned(version)
      isOutcomeCheck = version.time <= stable
    } else if case .version = message.body {
      request.versioning = .reserve
    }
    if isOutcomeCheck {
      request.body = .read(name)
      request.level = .one
    }
    lastStep &+= 1
    open.append(
      Open(
        step: lastStep, message: message, isOutcomeCheck: isOutcomeCheck,
        until: deadline + Self.timeout))
    return (request, lastStep)
  }

  /// Converts the ap replica's reply into a response to the saga's coordinator. Returns `nil` if
  /// there is nothing to report; the coordinator then resends the step.
  mutating func finish(_ step: UInt32, _ reply: Reply) -> SagaResponse? {
    guard let at = open.firstIndex(where: { $0.step == step }) else { return nil }
    let ended = open.remove(at: at)
    let message = ended.message
    let body: SagaResponse.Body
    switch (message.body, reply) {
    case (.version, .stored(let receipt)): body = .version(receipt.version)
    case (.deleteSiblings, .stored(let receipt)):
      body = .step(attempt: 0, Self.applied(receipt.version))
    case (.write(let version, _), .stored): body = .step(attempt: 0, Self.applied(version))
    case (.write(let version, let attempt), .values(let found, _)) where ended.isOutcomeCheck:
      body = Self.outcome(
        found.values.last?.version, of: message.operation, version, attempt: attempt)
    default: return nil
    }
    return SagaResponse(message.run, message.saga, number: message.number, body)
  }

  private static func applied(_ version: Version) -> SagaStepResponse {
    .applied(.written(version: LogIndex(version.time.rawValue)))
  }

  /// Determines whether a step took effect, once its `version` is too old for any replica to
  /// accept. `found` is the version of the stored record, or `nil` if there is no record.
  private static func outcome(
    _ found: Version?, of operation: SagaOperation, _ version: Version, attempt: UInt32
  ) -> SagaResponse.Body {
    if let found {
      // A newer stored version counts as success. Whether or not the step's write arrived, the
      // newer write supersedes it.
      return found >= version ? .step(attempt: 0, applied(version)) : .outdated(version)
    }
    if case .delete = operation.mutation { return .step(attempt: 0, applied(version)) }
    return .step(attempt: attempt, .refused(.sagaRefused(.unclear)))
  }
}
