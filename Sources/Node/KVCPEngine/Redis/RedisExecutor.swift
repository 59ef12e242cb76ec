internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVSaga
internal import KVWire

/// Schedules the jobs that execute a group's Redis calls, for one term of its leader. See
/// docs/internals/redis.md.
///
/// A job sees the applied state and the unapplied entries of earlier jobs. Its entry is therefore
/// valid only if no other entry that changes the database lies between that state and itself. Only
/// the leader appends in its term, so `GroupWrites` can ensure this:
///
/// - While calls are waiting or running, other writers of their databases wait for the end of the
///   next job (`isBusy`).
/// - Jobs wait until the entries of those writers and of earlier terms are applied (`barrier`).
/// - An expiry waits only for a running job. A later job has a later time, so it treats everything
///   that the expiry deletes as absent.
struct RedisExecutor: Sendable {
  enum Conflict { case none, expiry, write, drop }

  private struct Running: Sendable {
    let number: UInt64
    let calls: [OpenCall]
    /// The error for the calls that need disk space.
    let lackOfSpace: Failure?
  }

  private var calls = RedisCalls()
  private var running: Running?
  /// The databases that have had a call in this term.
  private var keyspaces: [KeyspaceID] = []
  private var barrier = LogIndex.zero

  var isUnused: Bool { keyspaces.isEmpty }
  var isRunning: Bool { running != nil }
  var isBusy: Bool { running != nil || calls.hasWaiting }
  var isEmpty: Bool { running == nil && calls.isEmpty }
  var bytes: Int { calls.bytes }

  // MARK: Other writers

  func conflict(with body: CommandBody) -> Conflict {
    var keyspace: KeyspaceID?
    switch body {
    case .expireDue, .expireDueWithHistory, .expire:
      return CPEngineFault.expiryOvertakesRedisJob.isPlanted ? .none : .expiry
    case .restore: return .write
    case .mutate(let id, _, _): keyspace = id
    case .dropKeyspaceRecords(let id):
      // `LeaderDuties` waits for a job in that keyspace, and no other job depends on it.
      return keyspaces.contains(id) ? .drop : .none
    case .transaction(let transaction): keyspace = transaction.keyspace
    case .saga(let entry):
      if case .message(let message, _)? = try? SagaEntry(decoding: entry) {
        keyspace = message.operation.keyspace
      }
    case .expireSessions, .endSession, .version, .digestState, .backupHold, .backupRelease,
      .raiseVersions, .history, .openHistory, .raiseRevisions, .meta, .redis:
      break
    }
    return keyspace.map(keyspaces.contains) == true ? .write : .none
  }

  /// Reports that the entry at `index` can change a database.
  mutating func waitUntilApplied(_ index: LogIndex) {
    if !CPEngineFault.redisJobSkipsBarrier.isPlanted { barrier = index }
  }

  // MARK: Calls

  /// Returns false if the call cannot be queued.
  mutating func add(_ open: OpenCall, lastIndex: LogIndex) -> Bool {
    if !keyspaces.contains(open.request.call.keyspace) {
      keyspaces.append(open.request.call.keyspace)
      waitUntilApplied(lastIndex)
    }
    return calls.add(open)
  }

  mutating func startJob(
    on replica: borrowing RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard running == nil, calls.hasWaiting, replica.appliedIndex >= barrier, calls.hasRoomForBatch
    else { return }
    let next = calls.takeNext(now: turn.now.instant, &outputs)
    guard let first = next.first?.request else { return }
    turn.shared.redisJobs += 1
    var job = RedisJob(
      number: turn.shared.redisJobs, group: replica.group, calls: next.map(\.request.call),
      millisecondsInTerm: replica.raft.millisecondsInTerm(at: turn.now.instant))
    let lackOfSpace = LeaderSpace.refusalOfAnyData(by: replica.raft, in: &turn)
    (job.context.keyspace, job.context.shard) = (first.call.keyspace, first.shard)
    job.context.wallMilliseconds = turn.now.wallMilliseconds
    job.context.unapplied = calls.unapplied(of: first.call.keyspace)
    job.context.isDiskFull = lackOfSpace != nil
    job.context.seed = turn.now.instant.nanoseconds &+ job.number << 40
    running = Running(number: job.number, calls: next, lackOfSpace: lackOfSpace)
    outputs.redisJobs.append(job)
  }

  func isRunning(in keyspace: KeyspaceID) -> Bool {
    running?.calls.first?.request.call.keyspace == keyspace
  }

  func isRunning(_ number: UInt64) -> Bool { running?.number == number }

  /// Ends the running job without an effect. Its calls fail, or run again if there is no failure.
  mutating func discardJob(_ failure: Failure?, _ outputs: inout NodeOutputs) {
    guard let job = running.take() else { return }
    guard let failure else { return calls.putBack(job.calls[...]) }
    for open in job.calls { calls.fail(open, failure, &outputs) }
  }

  /// Ends the running job. If it has an entry, that must be the last one in the log.
  mutating func finishJob(
    _ outcome: RedisJob.Outcome, on replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    guard let job = running.take() else { return }
    var batch = RedisCalls.Batch(index: calls.lastIndex, entry: outcome.entry?.effects)
    if let entry = batch.entry {
      batch.index = replica.raft.lastIndex
      if entry.flushes { waitUntilApplied(batch.index) }
    } else if turn.shared.linearizableReads != .lease
      || replica.raft.leaseRead(now: turn.now.instant) == nil
    {
      if !CPEngineFault.redisReadUnconfirmed.isPlanted { batch.ticket = replica.raft.requestRead() }
    }
    if batch.entry == nil, CPEngineFault.redisReadsUncommitted.isPlanted {
      (batch.index, batch.ticket) = (.zero, batch.index == .zero ? batch.ticket : nil)
    }
    for (open, result) in zip(job.calls, outcome.results) {
      if let result {
        calls.add(result, of: open, to: &batch)
      } else {
        calls.fail(open, job.lackOfSpace ?? Refusals.redisCallExpired, &outputs)
      }
    }
    calls.putBack(job.calls.dropFirst(outcome.results.count))
    calls.append(batch)
    if batch.entry == nil { calls.reply(on: replica, &outputs) }
  }

  mutating func advance(
    _ round: RaftOutputs.Read, on replica: borrowing RaftReplica, _ outputs: inout NodeOutputs
  ) {
    guard case .ready(let through, _) = round else { return }
    calls.confirmed(through: through)
    calls.reply(on: replica, &outputs)
  }

  mutating func applied(on replica: borrowing RaftReplica, _ outputs: inout NodeOutputs) {
    calls.reply(on: replica, &outputs)
  }

  /// Ends the term. The outcome of a running job will be ignored.
  mutating func failAll(unknown: Failure, notStarted: Failure, _ outputs: inout NodeOutputs) {
    discardJob(notStarted, &outputs)
    calls.failAll(unknown: unknown, notStarted: notStarted, &outputs)
    self = RedisExecutor()
  }
}
