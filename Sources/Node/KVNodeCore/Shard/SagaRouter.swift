internal import KVBase
internal import KVCommand
internal import KVSaga

/// Takes an entry of a saga to where it is carried out: the log of a group that is led here, an ap
/// replica here, or another node.
struct SagaRouter: Sendable {
  /// How long what is said of sagas goes to the same node, where several could take it.
  private static let turn = TimeAmount.seconds(3)

  private var writes = SagaWrites()

  /// `entry`: that of the post, decoded. Answers the slot of the group that it was proposed to.
  mutating func deliver(
    _ post: SagaPost, _ entry: SagaEntry, _ map: ClusterMap, now: Now,
    _ table: inout ReplicaTable, _ quorums: inout QuorumPlane, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) -> Int? {
    let slot = table.slot(of: post.group)
    // Where several nodes could take it, another one every few seconds: one that is reached need
    // not be able to help.
    let turn = Int(now.instant.nanoseconds / Self.turn.nanoseconds % 1024)
    if case .message(let message, _) = entry, let attempt = message.quorumAttempt {
      if slot == nil || post.hops == 0 && turn % 2 == 1 {
        Self.forward(post, to: nil, turn: turn / 2, map, context, &outputs)
      } else {
        write(
          message, attempt: attempt, in: post.group, map, now: now, &quorums, &context, &outputs)
      }
      return nil
    }
    guard let slot, table[slot].isLeader else {
      Self.forward(post, to: slot.flatMap { table[$0].leader }, turn: turn, map, context, &outputs)
      return nil
    }
    guard !context.isUnderPressure, !context.uncommitted.isFull else { return nil }
    _ = table[slot].proposeOwn(.saga(post.entry), now: now, &context)
    return slot
  }

  /// `leader`: of the group, where that is known.
  private static func forward(
    _ post: SagaPost, to leader: NodeID?, turn: Int, _ map: ClusterMap,
    _ context: borrowing ShardContext, _ outputs: inout NodeOutputs
  ) {
    let reached = (map.replicaSet(of: post.group)?.nodes ?? []).filter {
      context.peers.connection(to: $0) != nil
    }
    guard post.hops < SagaPost.mostHops, !reached.isEmpty else { return }
    let node = leader ?? reached[turn % reached.count]
    guard let connection = context.peers.connection(to: node) else { return }
    let next = SagaPost(
      from: context.node, to: node, group: post.group, hops: post.hops + 1, entry: post.entry)
    outputs.peerFrames.append(.saga(next), on: connection)
  }

  /// A step in an ap keyspace.
  private mutating func write(
    _ message: SagaMessage, attempt: UInt32, in group: GroupID, _ map: ClusterMap, now: Now,
    _ quorums: inout QuorumPlane, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    let keyspace = message.operation.keyspace
    guard let descriptor = map.keyspace(keyspace), let partition = group.partition,
      let stable = quorums.stable(of: partition)
    else {
      guard map.dropped.contains(keyspace) else { return }
      let answer = SagaAnswer(
        message.run, message.saga, number: message.number,
        .step(attempt: attempt, .refused(.keyspaceDropped)))
      return context.sagaMail.append(SagaMail(to: answer))
    }
    guard
      let (request, caller) = writes.begin(
        message, in: descriptor, stable: stable, now: now.instant)
    else { return }
    _ = quorums.request(
      request, of: partition, caller: caller, now: now, &context, &outputs)
  }

  /// What the node has asked itself for sagas goes to their homes.
  mutating func takeOwnReplies(_ context: inout ShardContext, _ outputs: inout NodeOutputs) {
    for (stream, reply) in outputs.ownReplies {
      guard let answer = writes.ended(stream, reply) else { continue }
      context.sagaMail.append(SagaMail(to: answer))
    }
    outputs.ownReplies.removeAll()
  }
}
