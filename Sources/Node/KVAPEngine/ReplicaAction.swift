internal import KVBase
internal import KVLeaderless
internal import KVWire

/// A side effect that a component of `APReplica` returns for the replica to execute.
enum ReplicaAction: Sendable {
  /// Send a message. If the body holds data that was read earlier, `stable` is the replica's stable
  /// time at that read. Otherwise the current stable time is sent.
  case send(APMessage.Body, to: ReplicaID, stable: HybridTime? = nil)
  case append(APEntry, then: APLog.DeferredAction?)
  case query(APQuery, QueryPurpose)
  case reply(Requester, Reply)
  /// Log an error that needs an operator's attention.
  case alarm(String)
  /// The full comparison (scrub) that an anti-entropy round is waiting for has finished a step.
  case scrubAdvanced(ScrubCursor)
  /// That scrub has ended. Unless it failed, the replicas agree on all writes up to `equalThrough`.
  case scrubEnded(round: UInt64, equalThrough: HybridTime?)
}

/// The destination of a message that may hold data that was read earlier.
struct Recipient: Sendable {
  let replica: ReplicaID
  /// The sender's stable time when it read the data, or `nil` to send the current stable time.
  let stable: HybridTime?

  init(_ replica: ReplicaID, dataAsOf stable: HybridTime?) {
    self.replica = replica
    self.stable = stable
  }
}
