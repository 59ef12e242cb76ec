internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVState

/// Keeps overdue records and leases out of the results of linearizable reads. The read waits for an
/// entry that expires them and then runs again. If the leader only hid them, they could reappear
/// under the next leader, whose elapsed time starts at the last entry.
///
/// The repetition ends, because all attempts of a read compare deadlines with the same time. Later
/// writes get later deadlines, and the state does not report records that a saga keeps alive.
enum OverdueReads {
  enum Decision: Sendable {
    case reply
    case readAgain(PendingRead, at: LogIndex)
    /// The entry cannot be proposed now, or the read's deadline has passed.
    case refuse
  }

  static func decide(
    _ found: inout AppliedRead, of read: PendingRead?, _ expiry: inout ExpiryDriver,
    _ proposals: inout ProposalQueue, _ raft: inout RaftCore, now: Now,
    _ raftOutputs: inout RaftOutputs, _ host: NodeStatus, isLogFull: Bool
  ) -> Decision {
    // A former leader replies with the state that it has read, in which nothing was hidden.
    guard let elapsed = expiry.elapsed(at: now.instant) else { return .reply }
    var results: [OperationResult] = []
    if case .transaction(.transaction(var result)) = found.result {
      result.elapsedMilliseconds = max(result.elapsedMilliseconds, elapsed)
      found.result = .transaction(.transaction(result))
      results = result.results ?? []
    }
    guard var read, !host.isRestoring else { return .reply }
    let limit = read.overdueAt ?? elapsed
    read.overdueAt = limit
    let keys = found.overdueKeys(at: limit)
    let hasOverdueLease = results.contains {
      if case .lease(let state?) = $0 { state.deadline <= limit } else { false }
    }
    guard !keys.isEmpty || hasOverdueLease else { return .reply }
    if CPEngineFault.overdueHiddenLocally.isPlanted {
      hide(overdueAt: limit, in: &found.result)
      return .reply
    }
    guard now.instant < read.deadline, !isLogFull, !host.isUnderPressure else { return .refuse }
    let index =
      keys.isEmpty
      ? expiry.proposeBatch(&proposals, &raft, now: now, &raftOutputs, host)
      : proposals.proposeInternal(
        .expire(read.command.keyspace, keys: keys), &raft, now: now, &raftOutputs)
    return index.map { .readAgain(read, at: $0) } ?? .refuse
  }

  /// Planted fault: removes the overdue records from a result.
  private static func hide(overdueAt limit: UInt64, in result: inout ReadResult) {
    func visible(_ record: Record?) -> Record? {
      record.flatMap { $0.deadline == 0 || $0.deadline > limit ? $0 : nil }
    }
    switch result {
    case .record(let record): result = .record(visible(record))
    case .records(let records): result = .records(records.map(visible))
    case .page(let records, more: false):
      result = .page(records.filter { visible($0.record) != nil }, more: false)
    case .transaction(.transaction(var transaction)):
      transaction.results = transaction.results?.map {
        if case .record(let record) = $0 { .record(visible(record)) } else { $0 }
      }
      result = .transaction(.transaction(transaction))
    default: break
    }
  }
}
