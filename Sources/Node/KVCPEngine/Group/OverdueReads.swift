internal import KVBase
internal import KVCommand
internal import KVNodeContract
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
    /// Expire the records with these keys, or the leases if there are none, and then read again.
    indirect case expire(keys: [Bytes], thenRepeat: PendingRead)
    /// The node is overloaded or no longer leads, or the read's deadline has passed.
    case refuse
  }

  /// `elapsed` is the leader's estimate of the elapsed time; see `ExpiryDriver.elapsed`.
  static func decide(
    _ found: inout AppliedRead, of repeatable: Boxed<PendingRead>?, elapsed: UInt64?,
    in turn: inout CPTurn
  ) -> Decision {
    // A history cannot omit a record without a new revision, which only the leader can assign.
    if case .transaction(.history) = found.result, repeatable?.value.checksExpiry != true {
      let time = GroupTime(elapsed: 0, wall: turn.now.wallMilliseconds)
      guard found.overdueKeys(at: time).isEmpty else { return .refuse }
    }
    // A former leader can neither tell whether a record is overdue, nor expire it.
    guard let elapsed else {
      let end = GroupTime(elapsed: .max, wall: .max)
      return repeatable?.value.checksExpiry == true && !found.overdueKeys(at: end).isEmpty
        ? .refuse : .reply
    }
    if let known = found.cut?.value.elapsedMilliseconds, var status = found.cut?.value {
      status.elapsedMilliseconds = max(known, elapsed)
      found.cut = .stored(status)
    }
    var results: [OperationResult] = []
    if case .transaction(.transaction(var result)) = found.result {
      result.elapsedMilliseconds = max(result.elapsedMilliseconds, elapsed)
      found.result = .transaction(.transaction(result))
      results = result.results ?? []
    }
    guard var read: PendingRead = repeatable?.value, read.checksExpiry, !turn.status.isRestoring
    else { return .reply }
    let wall: UInt64 = turn.now.wallMilliseconds
    var limit: GroupTime = read.overdueAt ?? GroupTime(elapsed: elapsed, wall: wall)
    // The wall clock can step back, and no entry would then expire the records.
    limit.wall = min(limit.wall, wall)
    read.overdueAt = limit
    let keys = found.overdueKeys(at: limit)
    let hasOverdueLease = results.contains {
      if case .lease(let state?) = $0 { state.deadline.isDue(at: limit) } else { false }
    }
    guard !keys.isEmpty || hasOverdueLease else { return .reply }
    if CPEngineFault.overdueHiddenLocally.isPlanted {
      hide(overdueAt: limit, in: &found.result)
      return .reply
    }
    guard turn.now.instant < read.deadline, !turn.shared.uncommitted.isFull,
      !turn.status.isUnderPressure
    else { return .refuse }
    return .expire(keys: keys, thenRepeat: read)
  }

  /// Returns the entry that a read waits for. A sweep expires many records without deleting them.
  static func entry(expiring keys: [Bytes], in keyspace: KeyspaceID, canSweep: Bool) -> CommandBody
  {
    let size: UInt16 = SweepPace.unpacedRecords
    return canSweep && keys.count > size ? .sweep(records: size) : .expire(keyspace, keys: keys)
  }

  /// Planted fault: removes the overdue records from a result.
  private static func hide(overdueAt limit: GroupTime, in result: inout ReadResult) {
    func visible(_ record: Record?) -> Record? {
      record.flatMap { $0.deadline == 0 || !$0.deadline.isDue(at: limit) ? $0 : nil }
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
