internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVRESP
internal import KVRedisCommands
internal import KVWire

/// The failure of a command. Unless the cause is `unknownOutcome`, the request had no effect.
struct StoreError: Error {
  enum Cause {
    /// A write may have taken effect or may still do so. It must not be sent again.
    case unknownOutcome
    /// The request does not suit the keyspace, whose cached descriptor may be outdated.
    case keyspace
    /// The keyspace for which the request was planned has been dropped or replaced.
    case dropped
    case tooLarge
    /// A read with several pages has lost its cut.
    case scanExpired
    /// The request was refused because of one of its keys.
    case refused
    case unavailable
  }

  /// The first word of a RESP error.
  enum Code: String {
    case generic = "ERR"
    case tryAgain = "TRYAGAIN"
    case noPermission = "NOPERM"
    case crossSlot = "CROSSSLOT"
    case wrongType = "WRONGTYPE"
    case unknown = "UNKNOWN"
  }

  let cause: Cause
  /// `nil` for any other code in a command's reply.
  let code: Code?
  /// Starts with the error code.
  var message: String

  var reply: RESPValue { .error(message) }
  /// Whether the request had no effect and may succeed later. The cause does not decide this:
  /// `refused` covers both a key that a saga uses and a missing permission.
  var isRetryable: Bool { code == .tryAgain }

  init(_ cause: Cause, _ code: Code, _ detail: String) {
    self.cause = cause
    self.code = code
    message = "\(code.rawValue) \(detail)"
  }

  /// Decodes the RESP error with which a command was refused.
  init(errorReply: String) {
    cause = .refused
    code = Code(rawValue: String(errorReply.prefix { $0 != " " }))
    message = errorReply
  }

  /// The error for a read that has failed, or for a write that is known to have had no effect.
  init(withoutEffect outcome: Outcome) {
    switch outcome {
    case .applied(.transactionRefused(.tooLarge), _): self = .valuesTooLarge
    case .values, .valuesOfKeys, .record: self = .modeChanged
    case .rejected(let failure) where failure.reason == .unknownKeyspace:
      self.init(.dropped, .tryAgain, "\(failure.message)")
    default: self.init(withoutEffect: KVError(outcome))
    }
  }

  init(withoutEffect error: KVError) {
    let (cause, code): (Cause, Code) =
      switch error.kind {
      case .permissionDenied: (.refused, .noPermission)
      case .invalidArgument: (.keyspace, .generic)
      case .notFound: (.keyspace, .tryAgain)
      case .aborted: (.refused, .tryAgain)
      case .scanExpired: (.scanExpired, .tryAgain)
      case .unavailable, .resourceExhausted, .deadlineExceeded, .cancelled:
        (.unavailable, .tryAgain)
      case .alreadyExists, .conditionFailed, .outOfRange, .unimplemented, .internal:
        (.refused, .generic)
      }
    // A Redis client cannot choose a consistency level.
    self.init(cause, code, error.message(forLevels: []))
  }

  static let timedOut = Self(
    .unavailable, .tryAgain, "the command timed out after 3 s; nothing was changed")
  static let contended = Self(
    .unavailable, .tryAgain,
    "the command timed out after 3 s because other clients kept changing its keys;"
      + " nothing was changed")
  static let afterUnknownOutcome = Self(
    .unavailable, .tryAgain,
    "the command was not run, because the outcome of an earlier command in the pipeline"
      + " is unknown")
  static let popDelayed = Self(
    .unavailable, .tryAgain, "the pop took too long to reach the leader; nothing was changed")
  static let clientLeft = Self(
    .unavailable, .tryAgain,
    "the client has ended its input, so the pop took nothing; keep the connection open in both"
      + " directions until the reply arrives")
  static let outOfMemory = Self(
    .unavailable, .tryAgain, "overloaded: too many large commands are running; nothing was changed")
  static let modeChanged = Self(.keyspace, .tryAgain, "the keyspace was replaced; retry")
  static let valuesTooLarge = Self(
    .tooLarge, .generic,
    "values too large: one command or transaction can read"
      + " \(TransactionLimits.returnedBytes >> 20) MiB and replace"
      + " \(TransactionLimits.visitedBytes >> 20) MiB; use fewer keys")
  static let writesTooLarge = Self(
    .refused, .generic,
    "values too large: one transaction can write \(TransactionLimits.writtenBytes >> 20) MiB;"
      + " use fewer keys")
  static let replyTooLarge = Self(
    .refused, .generic,
    "reply too large (limit \(StoreLimits.replyBytes >> 20) MiB); request fewer keys")

  static func tooManyKeys(_ count: Int, limit: Int) -> Self {
    Self(
      .refused, .generic,
      "too many keys for one atomic operation: \(count) (limit \(limit)); use fewer keys")
  }
}
