internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVState
internal import KVWire

/// Manages the writes of one group, from the request until the reply.
///
/// A client's command normally goes straight to the `ProposalQueue`. During a `BackupHold` it waits
/// for the hold to end, and internal commands are refused. A command that is refused for overload
/// gets a second attempt if the `LeaseReserve` admits it. A command that conflicts with the
/// `RedisExecutor` is deferred until the end of its next job.
struct GroupWrites: Sendable {
  private var proposals = ProposalQueue()
  private var hold = BackupHold()
  private(set) var redis = RedisExecutor()
  private var deferred = DeferredWrites()
  private var uncommitted = UncommittedBytes.Share()
  /// The last version floor that this replica has proposed, and the term in which it did.
  private var raised = (floor: UInt64(0), term: Term.zero)
  /// The history keyspaces for which this replica has proposed `openHistory` in that term.
  private var opened = (keyspaces: KeyspaceIDSet(), term: Term.zero)

  var isEmpty: Bool { proposals.isEmpty && !hold.isActive && redis.isEmpty && deferred.isEmpty }
  var isHeld: Bool { hold.isActive }

  func hasOpenedHistory(of keyspace: KeyspaceID, in term: Term) -> Bool {
    opened.term == term && opened.keyspaces.contains(keyspace)
  }

  var nextDeadline: Instant { hold.deadline }
  var proposalCount: Int { proposals.count }

  /// Proposes a client's command, keeps it until a hold ends, or replies with a failure.
  mutating func submit(
    _ command: Bytes, from caller: Caller, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    if let step = Command.backupStep(inEncoded: command) {
      let isProposed = propose(command, from: caller, to: &replica, in: &turn, &outputs)
      if step.isHold {
        if isProposed { hold.begin(step.attempt, now: turn.now.instant) }
      } else if hold.attempt == step.attempt {
        endHold(on: &replica, in: &turn, &outputs)
      }
    } else if !hold.isActive, redis.isUnused {
      propose(command, from: caller, to: &replica, in: &turn, &outputs)
    } else if !hold.isActive {
      submitBesideRedis(command, from: caller, to: &replica, in: &turn, &outputs)
    } else if !turn.shared.uncommitted.isFull, hold.enqueue(command, of: caller) {
      countUncommitted(replica.raft.unappliedBytes, in: &turn)
    } else {
      outputs.fail(caller, turn.status.overloaded("writes that wait for a backup"))
    }
  }

  @inline(never) private mutating func submitBesideRedis(
    _ command: Bytes, from caller: Caller, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    guard redis.isBusy || !deferred.isEmpty, conflictsWithRedis(command),
      !CPEngineFault.writeOvertakesRedisJob.isPlanted
    else { return proposeBesideRedis(command, from: caller, to: &replica, in: &turn, &outputs) }
    guard deferred.add(command, of: caller, within: turn.shared.uncommitted) else {
      return outputs.fail(caller, turn.status.overloaded("writes that wait for Redis commands"))
    }
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
  }

  private mutating func proposeBesideRedis(
    _ command: Bytes, from caller: Caller, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    let isProposed = propose(command, from: caller, to: &replica, in: &turn, &outputs)
    if isProposed, conflictsWithRedis(command) { redis.waitUntilApplied(replica.raft.lastIndex) }
  }

  private func conflictsWithRedis(_ command: Bytes) -> Bool {
    (try? Command(decoding: command)).map { redis.conflict(with: $0.body) } == .write
  }

  /// Ends the hold, and proposes the commands that waited for it.
  mutating func endHold(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let waiting = hold.end()
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    for (command, caller) in waiting {
      submit(command, from: caller, to: &replica, in: &turn, &outputs)
    }
  }

  /// Returns false if the command was refused, in which case the caller has its reply.
  @discardableResult
  private mutating func propose(
    _ command: Bytes, from caller: Caller, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    guard raiseVersions(on: &replica, in: &turn) else {
      outputs.fail(caller, Refusals.overloaded(replica.group, turn.status))
      return false
    }
    var failure = proposals.propose(command, from: caller, to: &replica, in: &turn)
    // The command is decoded only after a refusal, which keeps that work off the usual path.
    if failure?.reason == .overloaded, LeaseReserve.admits(command) {
      failure = proposals.propose(command, from: caller, usesReserve: true, to: &replica, in: &turn)
    }
    if let failure {
      outputs.fail(caller, failure)
      return false
    }
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    if CPEngineFault.acknowledgeBeforeCommit.isPlanted {
      proposals.acknowledgeEarly(command, on: replica, into: &outputs)
    }
    return true
  }

  /// Makes a leader propose the node's version floor, which must precede every command of its term
  /// that can assign a version. Returns false if that is not possible now.
  mutating func raiseVersions(on replica: inout RaftReplica, in turn: inout CPTurn) -> Bool {
    let floor = turn.status.versionFloor
    guard floor > 0, replica.isLeader, raised != (floor, replica.raft.term) else { return true }
    var bodies = [CommandBody.raiseVersions(floor: floor)]
    if CPEngineFault.restoreKeepsVersions.isPlanted { bodies = [] }
    if turn.status.copiedAt > 0 { bodies.append(.raiseRevisions(copiedAt: turn.status.copiedAt)) }
    for body in bodies {
      guard proposals.proposeInternal(body, usesReserve: true, to: &replica, now: turn.now) != nil
      else { return false }
    }
    raised = (floor, replica.raft.term)
    return true
  }

  /// A leader must propose `openHistory` once per term. Apply rules cannot read the cluster map, so
  /// this entry must precede the keyspace's writes. Returns false if that is not possible now.
  mutating func openHistory(
    of keyspace: KeyspaceID, _ settings: HistorySettings, on replica: inout RaftReplica, now: Now
  ) -> Bool {
    if opened.term != replica.raft.term { opened = (KeyspaceIDSet(), replica.raft.term) }
    let body = CommandBody.openHistory(keyspace, settings)
    guard replica.applying.version >= .third,
      proposeInternal(body, usesReserve: true, to: &replica, now: now) != nil
    else { return false }
    opened.keyspaces.insert(keyspace)
    return true
  }

  /// Proposes an internal command. Returns its index, or `nil` if it cannot be proposed now. For a
  /// command that has to wait for a Redis job, the index is a lower bound.
  mutating func proposeInternal(
    _ body: CommandBody, usesReserve: Bool = false, mayDefer: Bool = true,
    to replica: inout RaftReplica, now: Now
  ) -> LogIndex? {
    guard !hold.isActive else { return nil }
    let conflict = redis.isUnused ? .none : redis.conflict(with: body)
    let mustWait = conflict == .write ? redis.isBusy : conflict == .expiry && redis.isRunning
    guard !mustWait || !mayDefer else {
      return deferred.add(body) ? replica.raft.lastIndex.next : nil
    }
    let index = proposals.proposeInternal(body, usesReserve: usesReserve, to: &replica, now: now)
    if let index, conflict == .write || conflict == .drop { redis.waitUntilApplied(index) }
    return index
  }

  // MARK: Redis calls

  mutating func submit(
    _ call: OpenCall, to replica: borrowing RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    guard replica.isLeader else {
      let failure = Refusals.notLeader(replica.raft, now: turn.now.instant, turn.status)
      return outputs.fail(call.caller, failure)
    }
    let lastIndex = replica.raft.lastIndex
    if turn.shared.uncommitted.isFull || !redis.add(call, lastIndex: lastIndex) {
      outputs.fail(call.caller, turn.status.overloaded("Redis calls"))
    }
  }

  /// Proposes the entry of a job, and then the commands that have waited for it.
  mutating func executed(
    _ job: UInt64, _ outcome: RedisJob.Outcome, on replica: inout RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard redis.isRunning(job) else { return }
    if let command = outcome.entry?.command {
      if hold.isActive || !raiseVersions(on: &replica, in: &turn) {
        redis.discardJob(
          hold.isActive ? nil : Refusals.overloaded(replica.group, turn.status), &outputs)
      } else if let failure = proposals.propose(command, from: nil, to: &replica, in: &turn) {
        redis.discardJob(failure, &outputs)
      }
    }
    redis.finishJob(outcome, on: &replica, in: &turn, &outputs)
    proposeDeferred(on: &replica, in: &turn, &outputs)
  }

  mutating func startRedisJob(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard !hold.isActive else { return }
    redis.startJob(on: replica, in: &turn, &outputs)
    if !redis.isBusy { proposeDeferred(on: &replica, in: &turn, &outputs) }
  }

  /// The senders of internal commands repeat those that are dropped.
  private mutating func proposeDeferred(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard !deferred.isEmpty, !hold.isActive, !redis.isRunning else { return }
    let due = deferred.removeAll()
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    for next in due {
      switch next {
      case .command(let command, let caller):
        proposeBesideRedis(command, from: caller, to: &replica, in: &turn, &outputs)
      case .internal(let body):
        _ = proposeInternal(body, mayDefer: false, to: &replica, now: turn.now)
      }
    }
  }

  mutating func advance(
    _ round: RaftOutputs.Read, on replica: borrowing RaftReplica, _ outputs: inout NodeOutputs
  ) {
    if !redis.isUnused { redis.advance(round, on: replica, &outputs) }
  }

  // MARK: Completion

  /// Sets this group's share of the node's uncommitted bytes.
  mutating func countUncommitted(_ bytes: Int, in turn: inout CPTurn) {
    uncommitted.update(
      bytes + hold.bytes + deferred.bytes, calls: redis.bytes, in: &turn.shared.uncommitted)
  }

  mutating func applied(
    _ result: ApplyResult, from firstIndex: LogIndex, on replica: borrowing RaftReplica,
    _ outputs: inout NodeOutputs
  ) {
    let receipt = replica.receipt(forCommitOf: result.index)
    proposals.replyToApplied(result, from: firstIndex, receipt: receipt, into: &outputs)
    if !redis.isUnused { redis.applied(on: replica, &outputs) }
  }

  /// Fails all writes. The proposed ones may still take effect, but this node no longer controls
  /// that.
  mutating func failAll(with failure: Failure, into outputs: inout NodeOutputs) {
    proposals.failAll(with: failure, into: &outputs)
    let message = "the leader changed while the write waited; retry"
    let notStarted = Failure(
      .unavailable, .notLeader, notStarted: true, message, leader: failure.leader)
    redis.failAll(unknown: failure, notStarted: notStarted, &outputs)
    for (_, caller) in hold.end() { outputs.fail(caller, notStarted) }
    for case .command(_, let caller) in deferred.removeAll() { outputs.fail(caller, notStarted) }
  }
}
