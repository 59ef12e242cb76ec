internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVEtcdWire
internal import KVWire

extension EtcdError {
  static let unexpectedReply = Self(.internal, "the response type does not match the request")
  static let outOfMemory = Self(
    .resourceExhausted,
    "the response exceeds the node's free request memory (at most 128 MiB); nothing was changed: "
      + "request fewer keys or omit prev_kv, or retry if the response is below that size")
  /// The client discards the incomplete revision, and resumes its watches.
  static let revisionInterrupted = Self(
    .unavailable, "the rest of a large revision is no longer readable: resume the watch")

  init(any error: any Error) { self = error as? EtcdError ?? Self(.internal, "\(error)") }

  /// Describes a failed call. Only "request timed out" means that a write may have taken effect.
  init(_ outcome: Outcome) {
    guard case .rejected(let failure) = outcome else {
      let error = KVError(outcome)
      self = error.outcome == .unknown ? .timedOut : Self(.failedPrecondition, error.message)
      return
    }
    self =
      switch (failure.code, failure.reason) {
      case (.permissionDenied, _): .permissionDenied
      case (.unauthenticated, _): .invalidToken
      case (.resourceExhausted, _) where failure.cause == .diskFull: Self(.noSpace)
      case (.resourceExhausted, _): .tooManyRequests
      case (_, .noLeader), (_, .notLeader), (_, .noQuorum): .noLeader
      case (.deadlineExceeded, _): .timedOut
      case (.cancelled, _): Self(.unavailable, server: "server stopped")
      default: Self(failure.code, failure.message)
      }
  }

  /// The error for a watch stream. etcd's Go client resumes its watches after UNAVAILABLE, but
  /// abandons them after "too many requests" and "no leader".
  func resumable(requiresLeader: Bool) -> Self {
    if self == .tooManyRequests { return Self(.unavailable, "overloaded: retry later") }
    return self == .noLeader && !requiresLeader ? .timedOut : self
  }
}
