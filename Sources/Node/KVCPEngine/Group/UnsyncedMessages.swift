internal import KVBase
internal import KVNodeContract
internal import KVRaft

/// Keeps a replica's outgoing Raft messages until the persist requests that they depend on are
/// durable. Snapshot messages never wait.
///
/// Every message from a new replica implies that the replica exists. All of its Raft messages
/// therefore wait until the log record that creates it is durable, and it ignores snapshot messages
/// until then. Bootstrap relies on this; see `BootstrapProtocol`.
struct UnsyncedMessages: Sendable {
  /// The replica's latest persist request that is durable.
  private var durable = PersistToken(0)
  /// True until the log record that creates the replica is durable.
  private(set) var delaysAll: Bool
  private var queue = RingQueue<RaftOutputs.Send>(limit: CPLimits.unsyncedMessages)

  init(delaysAll: Bool) { self.delaysAll = delaysAll }

  /// Sends the message if it may be sent now, and queues it otherwise. If the queue is full, the
  /// message is dropped, which is equivalent to a loss in the network.
  mutating func send(
    _ send: RaftOutputs.Send, from own: ReplicaIdentity, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    let term = send.message.term
    let to = send.to
    if !isReleased(send) {
      queue.append(send)
    } else if case .heartbeat(let heartbeat) = send.message.body {
      own.send(.request(heartbeat), to: to, term: term, in: &turn, &outputs)
    } else {
      own.send(.raft(send.message.body), to: to, term: term, in: &turn, &outputs)
    }
  }

  mutating func persisted(_ token: PersistToken) { if token > durable { durable = token } }
  mutating func replicaIsDurable() { delaysAll = false }

  /// Sends queued messages, oldest first, up to the first one that must still wait.
  mutating func release(
    from own: ReplicaIdentity, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    while let first = queue.first, isReleased(first) {
      _ = queue.popFirst()
      send(first, from: own, in: &turn, &outputs)
    }
  }

  private func isReleased(_ send: borrowing RaftOutputs.Send) -> Bool {
    guard !delaysAll else { return false }
    guard let after = send.after else { return true }
    return after <= durable
  }
}
