internal import KVBase
internal import KVRaft

/// Holds a replica's outgoing Raft messages until the persist requests that they depend on are
/// durable. Snapshot messages are not held.
///
/// Every message from a new replica implies that the replica exists. All of its Raft messages
/// therefore wait until the log record that creates it is durable. Bootstrap relies on this; see
/// `BootstrapProtocol`.
struct HeldMessages: Sendable {
  /// The replica's latest persist request that is durable.
  private(set) var durable = PersistToken(0)
  /// True until the log record that creates the replica is durable.
  private(set) var holdsAll: Bool
  private var queue = RingQueue<RaftOutputs.Send>(limit: Limits.heldMessages)

  init(holdsAll: Bool) { self.holdsAll = holdsAll }

  /// Returns true if the message may be sent now, and queues it otherwise. If the queue is full,
  /// the message is dropped, which is equivalent to a loss in the network.
  mutating func admits(_ send: RaftOutputs.Send) -> Bool {
    guard !isReleased(send) else { return true }
    queue.append(send)
    return false
  }

  mutating func persisted(_ token: PersistToken) { if token > durable { durable = token } }
  mutating func replicaIsDurable() { holdsAll = false }

  /// Removes and returns the oldest held message, if it may now be sent.
  mutating func popReleased() -> RaftOutputs.Send? {
    guard let first = queue.first, isReleased(first) else { return nil }
    return queue.popFirst()
  }

  private func isReleased(_ send: borrowing RaftOutputs.Send) -> Bool {
    guard !holdsAll else { return false }
    guard let after = send.after else { return true }
    return after <= durable
  }
}
