internal import KVBase
internal import KVNodeContract
internal import KVRaft

/// Handles the heartbeats of a group whose leader and term are unchanged. The effect is that of
/// `RaftGroup.message`, but the replica normally needs no `finishTurn` afterwards.
enum HeartbeatShortcut {
  enum Outcome {
    case done(nextTick: Instant)
    /// The Raft core has outputs to execute, or must be flushed.
    case needsTurn
    /// Nothing has changed, and the message must go through `RaftGroup.message`.
    case notHandled
  }

  /// The replica must be durable, and must not be switching to a snapshot.
  @inline(__always) static func handle(
    _ message: HeartbeatMessage, _ own: ReplicaIdentity, _ raft: inout RaftCore,
    _ backlog: inout FollowerBacklog, now: Instant, _ raftOutputs: inout RaftOutputs,
    _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) -> Outcome {
    guard message.to == own.id, message.term == raft.term, !host.disk.isFull,
      !backlog.space.needsReset
    else { return .notHandled }
    switch message.body {
    case .request(let heartbeat):
      raft.report(as: backlog.condition(raft, host, &shared))
      guard let response = raft.respondAtOnce(to: heartbeat, from: message.from, now: now) else {
        return .notHandled
      }
      host.send(.response(response), term: message.term, from: own, to: message.from, &outputs)
      return .done(nextTick: raft.nextDeadline)
    case .response(let response):
      raft.handleHeartbeatResponse(response, from: message.from, now: now, into: &raftOutputs)
      // A response makes none of the leader's deadlines earlier.
      return raftOutputs.isEmpty && !raft.needsFlush ? .done(nextTick: .distantFuture) : .needsTurn
    }
  }
}
