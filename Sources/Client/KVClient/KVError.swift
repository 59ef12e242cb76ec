internal import KVBase
internal import KVCommand
internal import KVText
package import KVWire

/// The error thrown by a failed client call. `kind` identifies the cause, and `outcome` tells you
/// whether the call may have taken effect.
public struct KVError: Error, Hashable, Sendable, CustomStringConvertible {
  /// Whether a failed call may have taken effect.
  public enum Outcome: String, Hashable, Sendable {
    /// The call had no effect and never will.
    case rejected
    /// The call may have taken effect, may take effect later, or may never do so. It takes effect
    /// at most once. Read the record to find out.
    case unknown
  }

  /// The cause of an error, classified by how a program should react.
  public enum Kind: String, Hashable, Sendable {
    /// The request is invalid, for example because of its key, value, name, consistency level or
    /// address. No node would accept it.
    case invalidArgument
    /// The keyspace, node, saga or lease does not exist.
    case notFound
    /// A keyspace with this name already exists.
    case alreadyExists
    /// The condition of a write did not hold, and `currentVersion` has the record's version. Also,
    /// a read that returns one value per key found several siblings.
    case conditionFailed
    /// The write cannot be applied to the current value. For example, a counter is not an integer
    /// or would leave its bounds, or an append would make the value too long.
    case outOfRange
    /// A saga blocks the write, a request about a saga was refused, or the cluster's first ap
    /// keyspace was requested during a membership change. Also, `readModifyWrite` had only
    /// conflicts.
    case aborted
    /// A scan has lost the state from which it reads, so its remaining records could show a part of
    /// a transaction. Start it again, or continue it with `scanToken`.
    case scanExpired
    /// The cluster cannot serve the call now, for example because no node or quorum is reachable.
    case unavailable
    /// A limit was reached. If the cause is overload, wait and then retry.
    case resourceExhausted
    /// No response arrived before the timeout, or too few replicas acknowledged an ap write.
    case deadlineExceeded
    /// The calling task was cancelled or the client was closed.
    case cancelled
    /// The client's credentials are missing or invalid, the node requires TLS, or the user lacks
    /// the permission for the request.
    case permissionDenied
    /// The cluster does not support the requested feature.
    case unimplemented
    /// A node failed internally or sent an invalid response.
    case `internal`
  }

  /// The operation that has made a transaction fail.
  public struct FailedOperation: Hashable, Sendable {
    /// Whether the comparisons held, so that the operation is in `then` instead of `otherwise`.
    public let isInThenBranch: Bool
    /// The position of the operation in its branch, starting at 0.
    public let index: Int
    /// The operation's key.
    public let key: [UInt8]
  }

  /// Whether the call may have taken effect.
  public var outcome: Outcome
  /// The cause of the error.
  public var kind: Kind
  /// A human-readable description of the failure and how to remedy it.
  public var message: String
  /// For `conditionFailed`, the version of the record at that time, or 0 if the record did not
  /// exist.
  public var currentVersion: UInt64?
  /// Whether the call failed because too few of the nodes that it needs were available, such as a
  /// majority of a partition's replicas.
  public var isNoQuorum: Bool
  /// If the user has exceeded a rate limit, how long to wait before the next call. The kind is then
  /// `resourceExhausted`.
  public var retryAfter: Duration?
  /// Whether a `resourceExhausted` error is due to the size of the request or of the stored data,
  /// so that waiting and retrying does not help.
  public package(set) var isAtFixedLimit = false
  /// If a revision of a history keyspace was compacted, the oldest one that can still be read.
  public var revisionFloor: Int64?
  /// For `scanExpired`, the position after the scan's last record, for `Scan.resumed(at:)`.
  public var scanToken: [UInt8]?
  /// If a write of a transaction has failed, that operation.
  public package(set) var failedOperation: FailedOperation?
  /// Whether the cause of an `aborted` error does not pass by itself.
  package var isPermanentConflict = false
  package var remedy: Remedy?

  /// Creates an error, for example in a test double.
  public init(
    outcome: Outcome, kind: Kind, message: String, currentVersion: UInt64? = nil,
    isNoQuorum: Bool = false
  ) {
    self.init(outcome, kind, message, currentVersion: currentVersion, isNoQuorum: isNoQuorum)
  }

  package init(
    _ outcome: Outcome, _ kind: Kind, _ message: String, currentVersion: UInt64? = nil,
    isNoQuorum: Bool = false
  ) {
    self.outcome = outcome
    self.kind = kind
    self.message = message
    self.currentVersion = currentVersion
    self.isNoQuorum = isNoQuorum
  }

  /// Creates the error for a read that cannot return the `count` siblings of `key`.
  init(siblings count: Int, of key: [UInt8], remedy: String) {
    self.init(
      .rejected, .conditionFailed,
      "key '\(Escaping.printable(key))' has \(count) siblings, but this call returns one value: use"
        + " \(remedy) to get all of them")
  }

  package init(_ outcome: Outcome, _ failure: Failure) {
    let kind: Kind =
      switch failure.code {
      case .invalidArgument: .invalidArgument
      case .notFound: .notFound
      case .alreadyExists: .alreadyExists
      case .failedPrecondition:
        failure.reason == .tooOld || failure.reason == .clock ? .unavailable : .conditionFailed
      case .outOfRange: .outOfRange
      case .unavailable, .aborted: failure.reason == .scanExpired ? .scanExpired : .unavailable
      case .resourceExhausted: .resourceExhausted
      case .deadlineExceeded: .deadlineExceeded
      case .cancelled: .cancelled
      case .permissionDenied, .unauthenticated: .permissionDenied
      case .unimplemented: .unimplemented
      case .ok, .unknown, .internal, .dataLoss: .internal
      }
    self.init(outcome, kind, failure.message, isNoQuorum: failure.reason == .noQuorum)
    remedy = failure.remedy
    isAtFixedLimit =
      failure.code == .resourceExhausted && failure.reason == .none && failure.retryAfter == .zero
    if failure.reason == .rateLimited { retryAfter = .nanoseconds(failure.retryAfter.nanoseconds) }
  }

  /// The message for a caller that accepts only the consistency `levels`.
  package func message(forLevels levels: [String]) -> String {
    remedy?.fitting(message, toLevels: levels) ?? message
  }

  /// The same text as `message`.
  public var description: String { message }
}
