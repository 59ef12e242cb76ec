internal import KVBase

/// A leader's per-term state, apart from peer progress and heartbeat rounds: the heartbeat timer,
/// any leadership transfer in progress, and the size of its unapplied proposals. It is reset
/// whenever the replica gains or loses leadership.
struct Leadership: Sendable {
  /// A leadership transfer (dissertation §3.10).
  private struct Transfer: Sendable {
    var target: ReplicaID
    /// The transfer is aborted at this time.
    var deadline: Instant
    /// Whether TimeoutNow has been sent to the target.
    var isRequested = false
  }

  private struct Proposals: Sendable {
    var upTo: LogIndex
    var bytes: Int
  }

  /// Index of the leader's first entry in this term. Committing it also commits all earlier entries
  /// (Raft paper §8).
  let firstIndex: LogIndex
  private(set) var heartbeatAt: Instant
  private var transfer: Transfer?
  /// Whether the leader takes no further proposal in this term.
  var isClosed: Bool = false
  /// Bytes proposed but not yet applied: the total, and its breakdown by log index.
  private(set) var unappliedBytes = 0
  private var unapplied = RingQueue<Proposals>(limit: RaftLimits.unappliedProposals)

  /// The value for a replica that is not the leader.
  static var none: Leadership {
    Leadership(firstIndex: .zero, heartbeatAt: .zero)
  }

  init(firstIndex: LogIndex, heartbeatAt: Instant) {
    self.firstIndex = firstIndex
    self.heartbeatAt = heartbeatAt
  }

  /// Returns whether an entry of the leader's own term is committed.
  func hasCommittedInOwnTerm(_ commitIndex: LogIndex) -> Bool { commitIndex >= firstIndex }

  /// The time at which `tick` next has work to do.
  var nextDeadline: Instant { min(heartbeatAt, transfer?.deadline ?? .distantFuture) }

  /// Returns true if a heartbeat is due, and in that case schedules the next one for the next
  /// multiple of `interval`. All leaders on a node thus send their heartbeats at the same time.
  mutating func beginHeartbeat(now: Instant, interval: TimeAmount) -> Bool {
    guard now >= heartbeatAt else { return false }
    let period = interval.nanoseconds
    heartbeatAt = Instant(nanoseconds: (now.nanoseconds / period + 1) * period)
    return true
  }

  // MARK: Leadership transfer

  var transferTarget: ReplicaID? { transfer?.target }
  var isTransferring: Bool { transfer != nil }

  mutating func beginTransfer(to target: ReplicaID, deadline: Instant) {
    transfer = Transfer(target: target, deadline: deadline)
  }

  mutating func abortExpiredTransfer(now: Instant) {
    if let transfer, now >= transfer.deadline { self.transfer = nil }
  }

  /// Returns true if `replica` is the transfer target and has not been sent TimeoutNow yet.
  func isAwaitingTransfer(to replica: ReplicaID) -> Bool {
    guard let transfer else { return false }
    return transfer.target == replica && !transfer.isRequested
  }

  mutating func transferRequested() { transfer?.isRequested = true }

  // MARK: Proposals

  /// Returns whether a proposal of `bytes`, added to the unapplied proposals, fits within `limit`.
  /// If all proposals have been applied, an entry of any size is admitted.
  func admits(bytes: Int, limit: Int) -> Bool {
    unappliedBytes == 0 || unappliedBytes + bytes <= limit
  }

  mutating func proposed(upTo index: LogIndex, bytes: Int) {
    unappliedBytes += bytes
    var sum = bytes
    // The queue fills only if nothing is applied for a long time. In that case merge this proposal
    // into the last element, which makes the accounting coarser.
    if unapplied.isFull, let last = unapplied.popLast() { sum += last.bytes }
    unapplied.append(Proposals(upTo: index, bytes: sum))
  }

  mutating func applied(through index: LogIndex) {
    while let first = unapplied.first, first.upTo <= index {
      unappliedBytes -= first.bytes
      _ = unapplied.popFirst()
    }
  }

  /// Describes the first violated invariant, or is `nil` if all invariants hold.
  var brokenInvariant: String? {
    var bytes = 0
    var previous = LogIndex.zero
    for position in 0..<unapplied.count {
      let proposals = unapplied[position]
      if proposals.upTo <= previous {
        return "unapplied proposals out of order: index \(proposals.upTo) follows index \(previous)"
      }
      previous = proposals.upTo
      bytes += proposals.bytes
    }
    return bytes == unappliedBytes
      ? nil : "unapplied proposals total \(bytes) bytes, but the cached total is \(unappliedBytes)"
  }
}
