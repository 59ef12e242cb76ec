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
    _ message: HeartbeatMessage, on replica: inout RaftReplica, _ backlog: inout FollowerBacklog,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Outcome {
    guard message.to == replica.raft.id, message.term == replica.raft.term,
      !turn.status.disk.isFull, !backlog.space.needsReset
    else { return .notHandled }
    let peer = message.from
    let now = turn.now.instant
    switch message.body {
    case .request(let heartbeat):
      replica.raft.report(as: backlog.condition(of: replica.raft, in: &turn))
      guard let response = replica.raft.respondAtOnce(to: heartbeat, from: peer, now: now) else {
        return .notHandled
      }
      replica.identity.send(.response(response), to: peer, term: message.term, in: &turn, &outputs)
      return .done(nextTick: replica.raft.nextDeadline)
    case .response(let response):
      replica.raft.handleHeartbeatResponse(
        response, from: peer, now: now, into: &replica.raftOutputs)
      guard replica.raftOutputs.isEmpty, !replica.raft.needsFlush else { return .needsTurn }
      // A response makes none of the leader's deadlines earlier.
      return .done(nextTick: .distantFuture)
    }
  }
}
