internal import KVBase
internal import KVCommand
internal import KVWire

/// The next step of a call. `CallRouter`, `Dispatcher`, `ReplyReader` and `RetryPolicy` look at one
/// call and return a step, and `ClientCore` performs it. They therefore never finish a call.
enum CallStep: Sendable {
  /// The call keeps its state and its timer.
  case stay
  /// The call continues at once, with the next candidate of its retry round.
  case proceed
  /// Like `proceed`, with a new time limit for the next part of a result.
  case fetchPart
  case wait(CallState, until: Instant = .distantFuture)
  /// The call pauses, and then starts its next retry round.
  case backOff(atLeast: TimeAmount)
  /// Like `backOff`, for at least `ClientSettings.shortestBackoff`.
  case backOffBriefly
  case send(peer: Int)
  /// The call has tried every candidate of its retry round.
  case endRound
  case awaitMap
  /// The call ends as `rejected` or as `unknown` (see `Call.outcome(failingWith:)`).
  case fail(Failure)
  case finish(Outcome)

  /// The call is a multi-get or a scan, and is divided among the partitions of the keyspace.
  case split(KeyspaceDescriptor)
  case endSessions
  /// The call is a sub-call of a multi-get, and its response would be too large.
  case halve
  /// The call's keyspace was dropped and created again, possibly in other partitions.
  case switchKeyspace

  // These steps follow a response.
  case mergePages([ReceivedPage], peer: Int)
  indirect case installMap(ClusterView, peer: Int)
  case renewSession(createdAt: UInt64)
  case protocolViolation(String, peer: Int)

  /// Fails the call with an error that the client has found itself.
  static func refuse(_ code: StatusCode, _ reason: Reason, _ message: String) -> Self {
    .fail(Failure(code, reason, notStarted: true, message))
  }
}
