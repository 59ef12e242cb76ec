package import KVBase
package import KVCommand
package import KVNodeContract
package import KVWire

/// A request that the router passes to the cp engine.
package enum CPRequest: Sendable {
  /// An encoded command, exactly as the client sent it.
  case mutate(Bytes)
  /// An encoded `CommandBody.begin`.
  case begin(Bytes)
  /// An encoded history operation that both writes and reads ranges. See `ScanningWrites`.
  indirect case scanningWrite(Bytes, deadline: Instant)
  case read(ReadCommand, ReadConstraints)
  /// A request that the leader executes in a job.
  indirect case call(LeaderJob.Call)
}

/// The consistency level and limits of a read.
package struct ReadConstraints: Sendable {
  package var level: Consistency
  /// The read fails if it is still waiting for a heartbeat round or an index at this time.
  package var deadline: Instant
  /// Whether the client has set the deadline. It then also ends the reading of the state.
  package var hasClientDeadline = true
  /// For session reads: the index that must be applied first.
  var after: LogIndex?
  /// For stale reads: the maximum acceptable age of the state.
  var maximumAge: TimeAmount?

  package init(level: Consistency, deadline: Instant, after: LogIndex?, maximumAge: TimeAmount?) {
    self.level = level
    self.deadline = deadline
    self.after = after
    self.maximumAge = maximumAge
  }
}

extension CPRequest {
  /// The version that a group must have applied, if this request is a transaction or a call.
  package var transactionVersion: ClusterVersion {
    if case .call = self { return .third }
    if case .begin = self { return .fourth }
    guard case .mutate(let encoded) = self else { return .second }
    return Command.hasIdempotencyKey(inEncoded: encoded) ? .third : .second
  }
}
