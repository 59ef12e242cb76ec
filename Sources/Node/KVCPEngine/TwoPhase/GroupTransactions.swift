internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVState
internal import KVWire

/// A leader's share in transactions across partitions. As a participant, it updates the `LockTable`
/// and starts the requests whose keys are free. As a coordinator, it feeds the `RunDriver`. See
/// Sources/Node/KVCPEngine/TwoPhase/README.md.
struct GroupTransactions: Sendable {
  private(set) var driver = RunDriver()
  /// The runs with an entry in flight. Their repeated messages must not fill the reserve.
  private var unapplied: [(run: RunID, index: LogIndex)] = []
  /// Whether `advance` may have work even without `GroupWrites.usesLocks`.
  private(set) var isActive = false
  /// Whether locks were in use after the last applied entries or event loop iteration.
  private(set) var mayHaveLocks: Bool = false
  /// The client of the last backup that has requested a pause, and the attempt of the last hold.
  /// A release clears both.
  private var backupClient: ConnectionID?
  private var heldAttempt: UInt64?

  var hasCallers: Bool { driver.runs.contains { $0.hasCaller } }

  // MARK: Requests

  /// Proposes a backup's step on a leader, or keeps it until no run is committing.
  mutating func submit(
    backupStep write: PendingWrite, through writes: inout GroupWrites,
    to replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let step = Command.backupStep(inEncoded: write.command)
    // A release without a hold announces the cut.
    if step?.isHold == true || ![writes.pausingAttempt, heldAttempt].contains(step?.attempt) {
      if step?.isHold == true { heldAttempt = step?.attempt }
      backupClient = write.caller?.connection
      driver.pauseCommits(requested: write.requestedPause, now: turn.now.instant)
      guard mayCut(replica) else {
        isActive = true
        let result: Proposal = writes.wait(.write(write), for: .commit, on: replica, in: &turn)
        return writes.reply(to: write, after: result, on: replica, &outputs)
      }
    } else {
      endBackup()
    }
    writes.submit(write, to: &replica, in: &turn, &outputs)
  }

  /// Ends the pauses of a backup whose client has disconnected. Returns false if there is none.
  mutating func cancelBackup(_ abandoned: AbandonedRequests, in writes: inout GroupWrites) -> Bool {
    guard let backupClient, abandoned.disconnected.contains(backupClient) else { return false }
    endBackup()
    writes.expirePause()
    return true
  }

  private mutating func endBackup() {
    backupClient = nil
    heldAttempt = nil
    driver.resumeCommits()
  }

  /// A leader knows all runs once it has applied an entry of its term.
  private func mayCut(_ replica: borrowing RaftReplica) -> Bool {
    replica.raft.term(at: replica.appliedIndex) == replica.raft.term && !driver.isCommitting
      || TwoPhaseFault.cutSplitsTransaction.isPlanted
  }

  private func start(
    _ next: LockTable.Claim, through writes: inout GroupWrites,
    to replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    switch next.request {
    case .write(let write):
      let proposal: Proposal = writes.start(write, next, to: &replica, in: &turn)
      writes.reply(to: write, after: proposal, on: replica, &outputs)
    case .prepare(let message):
      var failure = LeaderSpace.refusal(of: message, by: replica.raft, in: &turn)
      let write = PendingWrite(.twoPhase(message), now: turn.now)
      if failure == nil,
        !turn.hasLogSpace || writes.start(write, next, to: &replica, in: &turn).isRefused
      {
        failure = Refusals.overloaded(replica.group, turn.status)
      }
      guard var failure, let own = replica.group.partition else { break }
      failure.leader = nil
      return Self.respond(.declined(own, reply: failure.reply), to: message, in: &turn)
    case .call(var call, let caller):
      // It counts as a new attempt, because later writes may have overtaken it.
      call.arrival = turn.now.instant
      writes.enqueue(call, from: caller, to: replica, in: &turn, &outputs)
    case .read, .part: return
    }
  }

  private static func respond(
    _ step: TwoPhaseMessage.Step, to message: TwoPhaseMessage, in turn: inout CPTurn
  ) {
    turn.shared.send(message.with(step), to: message.run.coordinator)
  }

  // MARK: Messages and applied entries

  /// Handles a message on the leader. Its sender repeats it if it is dropped here.
  mutating func receive(
    _ message: TwoPhaseMessage, through writes: inout GroupWrites, to replica: inout RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard let own = replica.group.partition else { return }
    var entry = message
    switch message.step {
    case .prepare(let part, _):
      if let lock = writes.locks.lock(of: message.run) {
        // The vote was lost, and no row keeps it. The client's retry starts another run.
        if lock.isTaken { Self.respond(.refused(own, .busy), to: message, in: &turn) }
      } else if !writes.waiting.isWaiting(message.run) {
        _ = writes.wait(
          .prepare(message), for: .lock, keys: Footprint(part), on: replica, in: &turn)
      }
      return
    case .finish(nil):
      writes.waiting.removePrepares { $0.run == message.run }
      guard writes.locks.lock(of: message.run) != nil else { return }
    case .finish, .decide, .end: break
    case .vote, .inquiry, .refused, .declined, .finished:
      guard !driver.receive(message, on: replica, in: &turn, &outputs),
        !TwoPhaseFault.latePartKept.isPlanted
      else { return }
      if case .vote(let mark, _) = message.step { entry = message.with(.inquiry(mark.partition)) }
      // This replica may be a deposed leader, so only an entry can show that the run has ended.
      guard case .inquiry = entry.step else { return }
    }
    let applied = replica.appliedIndex
    unapplied.removeAll { $0.index <= applied }
    guard !unapplied.contains(where: { $0.run == entry.run }) else { return }
    let write = PendingWrite(.twoPhase(entry), usesReserve: true, now: turn.now)
    guard let index = writes.propose(write, to: &replica, in: &turn).index else { return }
    unapplied.append((entry.run, index))
    switch entry.step {
    case .decide, .finish: writes.locks.releaseProposed(for: entry.run)
    default: break
    }
  }

  /// Call this on the leader, before `writes` replies to the same entries.
  mutating func applied(
    _ result: ApplyResult, through writes: inout GroupWrites, on replica: borrowing RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let now = turn.now.instant
    isActive = true
    writes.locks.removeEndedHolds(now: now, changes: result.changes)
    for event in result.transactions {
      switch event {
      case .begun(let run, let plan, let index):
        let caller = writes.takeCaller(at: index)
        let claim: LockTable.Claim? = writes.locks.claim(at: index)
        var own = caller.map { LiveRun(run, plan, from: $0, claim: claim, in: &turn) }
        // Keys for which the transaction has already waited will probably conflict again.
        if plan.participants.count > 2, claim?.hasWaited == false {
          own?.parallelWrite = claim?.request.write
        }
        driver.add(own ?? LiveRun(run, since: now))
      case .unfinished(let run): driver.update(run, in: &turn)
      case .ended(let id):
        guard let write = driver.end(id, on: replica, in: &turn, &outputs) else { continue }
        // The write keeps its arrival. Since it has now waited, its next run is ordered.
        let proposal: Proposal = writes.wait(
          .write(write), for: .lock, keys: write.footprint, on: replica, in: &turn)
        writes.reply(to: write, after: proposal, on: replica, &outputs)
      case .contested(let keys): writes.locks.contest(keys, now: now, turn.status.peers.network)
      case .lifetimeSet: break
      case .locked(let id, let keys): writes.locks.lock(keys, for: id, now: now)
      case .unlocked(let id): writes.locks.unlock(id)
      case .send(let message, let partition):
        turn.shared.send(message, to: partition)
        if case .finish = message.step, message.run.number.rawValue < turn.status.copiedAt {
          outputs.events.append(Self.releaseWarning(message.run, in: partition))
        }
      }
    }
    mayHaveLocks = writes.usesLocks
  }

  private static func releaseWarning(_ run: RunID, in partition: PartitionID) -> NodeEvent {
    .note(
      .warning,
      "releasing the locks of transaction \(run) in partition \(partition.rawValue): the restored "
        + "copy of its coordinator has no record of it; if the copies were taken at different "
        + "times, its other parts may have taken effect")
  }

  // MARK: Event loop iterations

  /// Starts the requests whose wait is over, and sends the messages that are due. Returns the reads
  /// and the parts of atomic reads that must run now.
  mutating func advance(
    through writes: inout GroupWrites, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> [Waiter.Request] {
    let now = turn.now.instant
    var reads: [Waiter.Request] = []
    writes.locks.removeEndedHolds(now: now, changes: [])
    writes.locks.removeProposed(applied: replica.appliedIndex)
    if writes.waiting.has(.lock) {
      writes.waiting.expire(of: replica.group, &writes.locks, in: &turn, &outputs)
    }
    for takingLocks in [false, true] where !writes.isPaused {
      var cursor = 0
      while let next = writes.waiting.takeUnlocked(
        from: &cursor, takingLocks: takingLocks, given: writes.locks)
      {
        if next.request.read != nil || next.request.isPartOfRead { reads.append(next.request) }
        start(next, through: &writes, to: &replica, in: &turn, &outputs)
      }
    }
    if writes.waiting.has(.lock), !writes.isPaused, let own = replica.group.partition {
      for message in writes.waiting.removePrepares(where: \.isParallel) {
        Self.respond(.refused(own, .busy), to: message, in: &turn)
      }
    }
    if writes.waiting.has(.commit), mayCut(replica) {
      for case .write(let step) in writes.takeAll(.commit, on: replica, in: &turn, &outputs) {
        writes.submit(step, to: &replica, in: &turn, &outputs)
      }
    }
    driver.sendDue(hasWaiters: writes.waiting.has(.lock), in: &turn)
    for lock in writes.locks.takeInquiries(now: now) {
      guard let run = lock.run, let own = replica.group.partition, run.coordinator != own else {
        continue
      }
      let isAlone = TwoPhaseFault.participantTimesOut.isPlanted
      let message = TwoPhaseMessage(
        run, in: lock.keys.keyspace, isAlone ? .finish(nil) : .inquiry(own))
      turn.shared.send(message, to: isAlone ? own : run.coordinator)
    }
    mayHaveLocks = writes.usesLocks
    isActive = writes.usesLocks || !driver.runs.isEmpty || writes.waiting.has(.commit)
    return reads
  }

  /// `failure` is for the callers of runs, which may still commit.
  mutating func failRuns(with failure: Failure, _ outputs: inout NodeOutputs) {
    driver.failAll(with: failure, &outputs)
  }
}
