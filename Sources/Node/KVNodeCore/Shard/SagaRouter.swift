internal import KVBase
internal import KVCommand
internal import KVSaga

/// Routes a saga entry to the log of a group that this node leads, to a local ap replica, or to
/// another node.
struct SagaRouter: Sendable {
  /// If several nodes could handle a saga message, the choice of node changes at this interval.
  private static let rotationInterval = TimeAmount.seconds(3)

  private var writes = SagaWrites()

  /// Delivers a saga entry on this node or forwards it to another. The entry is dropped if neither
  /// is possible, for example under overload. `entry` is the decoded content of the envelope
  /// `post`. Returns the local leader's index in `table` if a proposal was attempted, and otherwise
  /// `nil`.
  mutating func deliver(
    _ post: SagaEnvelope, _ entry: SagaEntry, _ map: ClusterMap, now: Now,
    _ table: inout ReplicaTable, _ apPlane: inout APPlane, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) -> Int? {
    let slot = table.slot(of: post.group)
    // Rotate among the candidate nodes every few seconds, because a reachable node may still be
    // unable to handle the message.
    let turn = Int(now.instant.nanoseconds / Self.rotationInterval.nanoseconds % 1024)
    if case .message(let message, _) = entry, let attempt = message.apAttempt {
      if slot == nil || post.hops == 0 && turn % 2 == 1 {
        Self.forward(post, to: nil, turn: turn / 2, map, context, &outputs)
      } else {
        write(
          message, attempt: attempt, in: post.group, map, now: now, &apPlane, &context, &outputs)
      }
      return nil
    }
    guard let slot, table[slot].isLeader else {
      Self.forward(post, to: slot.flatMap { table[$0].leader }, turn: turn, map, context, &outputs)
      return nil
    }
    guard !context.isUnderPressure, !context.uncommitted.isFull else { return nil }
    _ = table[slot].proposeInternal(.saga(post.entry), now: now, &context)
    return slot
  }

  /// Forwards an envelope to the group's `leader` or, if that is `nil`, to any reachable replica.
  private static func forward(
    _ post: SagaEnvelope, to leader: NodeID?, turn: Int, _ map: ClusterMap,
    _ context: borrowing ShardContext, _ outputs: inout NodeOutputs
  ) {
    let reached = (map.replicaSet(of: post.group)?.nodes ?? []).filter {
      context.peers.connection(to: $0) != nil
    }
    guard post.hops < SagaEnvelope.maximumHops, !reached.isEmpty else { return }
    let node = leader ?? reached[turn % reached.count]
    guard let connection = context.peers.connection(to: node) else { return }
    let next = SagaEnvelope(
      from: context.node, to: node, group: post.group, hops: post.hops + 1, entry: post.entry)
    outputs.peerFrames.append(.saga(next), on: connection)
  }

  /// Executes a saga step in an ap keyspace through the local ap replica.
  private mutating func write(
    _ message: SagaMessage, attempt: UInt32, in group: GroupID, _ map: ClusterMap, now: Now,
    _ apPlane: inout APPlane, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    let keyspace = message.operation.keyspace
    guard let descriptor = map.keyspace(keyspace), let partition = group.partition,
      let stable = apPlane.stable(of: partition)
    else {
      guard map.dropped.contains(keyspace) else { return }
      let answer = SagaResponse(
        message.run, message.saga, number: message.number,
        .step(attempt: attempt, .refused(.keyspaceDropped)))
      return context.sagaOutbox.append(SagaOutboxEntry(to: answer))
    }
    guard
      let (request, caller) = writes.begin(
        message, in: descriptor, stable: stable, now: now.instant)
    else { return }
    _ = apPlane.request(
      request, of: partition, caller: caller, now: now, &context, &outputs)
  }

  /// Converts the replies to this node's internal ap requests into responses to the saga
  /// coordinators.
  mutating func takeOwnReplies(_ context: inout ShardContext, _ outputs: inout NodeOutputs) {
    for (stream, reply) in outputs.ownReplies {
      guard let answer = writes.finish(stream, reply) else { continue }
      context.sagaOutbox.append(SagaOutboxEntry(to: answer))
    }
    outputs.ownReplies.removeAll()
  }
}
