internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVSaga
internal import KVState
internal import KVWire

/// Decides whether the state that a read has found may be returned. Any replica can reply or fail,
/// but only a leader can remove an obstacle and repeat the read (`GroupLeader.unblock`).
enum ReadVerdict: Sendable {
  enum Obstacle: Sendable {
    /// A prepared transaction has locked one of these keys.
    case lock(Footprint)
    /// These entries release the keys that a saga still locks after it has released another.
    case sagaLocks([SagaEntry])
    case overdue(Overdue)
  }

  struct Overdue: Sendable {
    /// The keys of the overdue records. If there are none, a lease is overdue.
    let keys: [Bytes]
    let isFirstAttempt: Bool
    /// Whether the read is part of a scan of several partitions, which cannot wait for it.
    let isShared: Bool
  }

  struct Blocked: Sendable {
    let read: PendingRead
    let obstacle: Obstacle
  }

  case reply
  indirect case fail(Failure)
  indirect case blocked(Blocked)

  /// `elapsed` is the leader's estimate of the elapsed time; see `ExpiryDriver.elapsed`.
  @inline(__always) static func decide(
    _ found: inout AppliedRead, of read: borrowing OpenReads.Read,
    on replica: borrowing RaftReplica, elapsed: UInt64?, in turn: inout CPTurn
  ) -> ReadVerdict {
    if let failure = refusal(of: found, for: read, on: replica) { return .fail(failure) }
    if found.meetsLock, read.receipt.served.isLinearizable,
      !TwoPhaseFault.readIgnoresLocks.isPlanted
    {
      // The transaction may already be visible in another partition.
      guard let again = read.repeatable?.value, !found.isShared, turn.now.instant < read.deadline
      else { return .fail(Refusals.busy(in: replica.group)) }
      let keys = Footprint(again.command, found.result)
      return .blocked(Blocked(read: again, obstacle: .lock(keys)))
    }
    if let locks = found.sagaLocks, let again = read.repeatable?.value {
      let entries = AtomicReads.releases(of: locks, for: again, in: &turn)
      if !entries.isEmpty { return .blocked(Blocked(read: again, obstacle: .sagaLocks(entries))) }
    }
    switch OverdueReads.decide(&found, of: read.repeatable, elapsed: elapsed, in: &turn) {
    case .reply: return .reply
    case .refuse: return .fail(Refusals.notExpired(in: replica.group))
    case .expire(let keys, let again):
      let isFirst = read.repeatable?.value.overdueAt == nil
      let overdue = Overdue(keys: keys, isFirstAttempt: isFirst, isShared: found.isShared)
      return .blocked(Blocked(read: again, obstacle: .overdue(overdue)))
    }
  }

  /// Returns the reason why no attempt of the read can use this replica's state now.
  @inline(__always) private static func refusal(
    of found: borrowing AppliedRead, for read: borrowing OpenReads.Read,
    on replica: borrowing RaftReplica
  ) -> Failure? {
    // The read may have started before the replica was quarantined.
    if replica.raft.isQuarantined { return Refusals.incomplete(replica.raft) }
    if replica.applying.isLoading(read.keyspace, at: found.index) {
      return Refusals.restoreInProgress
    }
    if found.awaitsPart { return Refusals.busy(in: replica.group) }
    guard found.meetsLargeWrite else { return found.lacksHead ? Refusals.historyNotOpen : nil }
    return replica.raft.hasUsableState
      ? Refusals.applyingLargeWrite(in: replica.group) : Refusals.incomplete(replica.raft)
  }
}
