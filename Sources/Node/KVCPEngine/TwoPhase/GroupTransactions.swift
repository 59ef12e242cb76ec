internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVState
internal import KVWire

/// A leader's share in transactions across partitions. As a participant, it passes requests through
/// the `LockQueue` to `GroupWrites`. As a coordinator, it feeds the `RunDriver`. None of this state
/// outlives the term. See docs/internals/two-phase-commit.md.
struct GroupTransactions: Sendable {
  private(set) var queue = LockQueue()
  private(set) var driver = RunDriver()
  /// The steps of backups that wait until no run is committing.
  private var backupSteps: [(write: PendingWrite, caller: Caller, deadline: Instant)] = []
  /// The runs with an entry in flight. Their repeated messages must not fill the reserve.
  private var unapplied: [(run: RunID, index: LogIndex)] = []
  /// False only if there is nothing to wait for or to drive. It spares other requests the checks.
  private(set) var isActive = false

  var nextDeadline: Instant {
    min(queue.nextDeadline, driver.nextDeadline, backupSteps.first?.deadline ?? .distantFuture)
  }

  var hasCallers: Bool {
    isActive
      && (!backupSteps.isEmpty || driver.runs.contains { $0.hasCaller }
        || queue.requests.contains { $0.caller != nil })
  }

  // MARK: Requests

  /// Proposes a client's command on a leader, or keeps it until its keys are unlocked.
  mutating func submit(
    _ write: PendingWrite, through writes: inout GroupWrites,
    to replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let now = turn.now.instant
    var write = write
    write.command = write.command.detached()
    if let step = Command.backupStep(inEncoded: write.command), let caller = write.caller {
      // A release without a hold announces the cut.
      if step.isHold || writes.pausingAttempt != step.attempt {
        driver.pauseCommits(now: now)
        guard mayCut(replica) else {
          guard backupSteps.count < CPLimits.waitingBackupSteps else {
            return outputs.fail(caller, Refusals.busy(in: replica.group))
          }
          isActive = true
          return backupSteps.append((write, caller, now + TwoPhaseLimits.wait))
        }
      } else {
        driver.resumeCommits()
      }
    } else if write.kind == .begin || !queue.locks.isEmpty, let keys = write.footprint {
      let request: LockQueue.Request = write.kind == .begin ? .begin(write) : .command(write)
      guard queue.blocks(request, keys) else {
        let claim = Self.claim(keys, for: request, in: &turn)
        return start(claim, through: &writes, to: &replica, in: &turn, &outputs)
      }
      return wait(request, for: keys, of: replica.group, in: &turn, &outputs)
    }
    writes.submit(write, to: &replica, in: &turn, &outputs)
  }

  /// A leader knows all runs once it has applied an entry of its term.
  private func mayCut(_ replica: borrowing RaftReplica) -> Bool {
    replica.raft.term(at: replica.appliedIndex) == replica.raft.term && !driver.isCommitting
      || TwoPhaseFault.cutSplitsTransaction.isPlanted
  }

  mutating func wait(
    _ request: LockQueue.Request, for keys: Footprint, of group: GroupID, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    guard !enqueue(request, for: keys, in: &turn) else { return }
    Self.fail(request, with: Refusals.busy(in: group), in: &turn, &outputs)
  }

  /// Returns false if the queue is full.
  private mutating func enqueue(
    _ request: LockQueue.Request, for keys: Footprint, in turn: inout CPTurn
  ) -> Bool {
    isActive = true
    let claim = Self.claim(keys, for: request, in: &turn)
    return queue.add(claim, until: claim.times.endOfWait(from: turn.now.instant))
  }

  private static func claim(
    _ keys: Footprint, for request: LockQueue.Request, in turn: inout CPTurn
  )
    -> LockQueue.Claim
  {
    var arrival = turn.now.instant
    var deadline: Instant?
    switch request {
    case .command(let write), .begin(let write): deadline = write.timeout.map { arrival + $0 }
    case .read(let read): deadline = read.hasClientDeadline ? read.deadline : nil
    case .call(let call, _): deadline = call.deadline
    case .prepare(let message):
      arrival = arrival.earlier(by: .milliseconds(UInt64(message.ageMilliseconds)))
    case .saga: break
    }
    let times = RequestTimes(arrival: arrival, deadline: deadline)
    return LockQueue.Claim(request: request, keys: keys, times: times)
  }

  /// Returns true if the command is a saga's entry that must wait. Its coordinator repeats it if
  /// the queue is full.
  mutating func delays(_ body: CommandBody, in turn: inout CPTurn) -> Bool {
    guard case .saga(let entry) = body, let keys = body.footprint, queue.blocks(.saga(entry), keys)
    else { return false }
    _ = enqueue(.saga(entry), for: keys, in: &turn)
    return true
  }

  private mutating func start(
    _ next: LockQueue.Claim, through writes: inout GroupWrites,
    to replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let before = replica.raft.lastIndex
    switch next.request {
    case .command(let write), .begin(let write):
      writes.submit(write, to: &replica, in: &turn, &outputs)
    case .saga where turn.shared.isUncommittedFull: return
    case .saga(let entry):
      _ = writes.propose(PendingWrite(.saga(entry), now: turn.now), to: &replica, in: &turn)
    case .prepare(let message):
      var failure = LeaderSpace.refusal(of: message, by: replica.raft, in: &turn)
      if failure == nil,
        turn.status.isUnderPressure || turn.shared.isUncommittedFull
          || writes.propose(
            PendingWrite(.twoPhase(message), now: turn.now), to: &replica, in: &turn
          ).isRefused
      {
        failure = Refusals.overloaded(replica.group, turn.status)
      }
      guard var failure, let own = replica.group.partition else { break }
      var reply = ByteWriter()
      failure.leader = nil
      failure.encodesCause = turn.status.clusterVersion >= .fifth
      Reply.failed(failure).encode(into: &reply)
      return Self.respond(.declined(own, reply: reply.take()), to: message, in: &turn)
    case .call(var call, let caller):
      // It counts as a new attempt, because later writes may have overtaken it.
      call.arrival = turn.now.instant
      turn.shared.readBudget.release(call.bytes, of: caller)
      writes.submit(call, from: caller, to: replica, in: &turn, &outputs)
    case .read: return
    }
    let isProposed = replica.raft.lastIndex > before
    guard next.request.takesLocks, isProposed || writes.hasWaiting else { return }
    let index = isProposed ? replica.raft.lastIndex : LockQueue.deferred
    isActive = true
    queue.lock(next, proposedAt: index)
  }

  private static func respond(
    _ step: TwoPhaseMessage.Step, to message: TwoPhaseMessage, in turn: inout CPTurn
  ) {
    turn.shared.twoPhaseOutbox.append((message.with(step), message.run.coordinator))
  }

  private static func fail(
    _ request: LockQueue.Request, with failure: Failure, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    guard let caller = request.caller else { return }
    if request.isCancellable { turn.shared.readBudget.release(request.bytes, of: caller) }
    outputs.fail(caller, failure)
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
      if let lock = queue.locks.first(where: { $0.run == message.run }) {
        // The vote was lost, and no row keeps it. The client's retry starts another run.
        if lock.proposedAt == nil { Self.respond(.refused(own, .busy), to: message, in: &turn) }
      } else if !queue.isWaiting(message.run) {
        wait(.prepare(message), for: Footprint(part), of: replica.group, in: &turn, &outputs)
      }
      return
    case .finish(nil):
      _ = queue.removeAll { $0.run == message.run }
      guard queue.locks.contains(where: { $0.run == message.run }) else { return }
    case .finish where TwoPhaseFault.finishNeedsSpace.isPlanted && turn.status.disk.isAnyFull:
      return
    case .finish, .decide, .end: break
    case .vote, .inquiry, .refused, .declined, .finished:
      guard !driver.receive(message, on: replica, in: &turn, &outputs),
        !TwoPhaseFault.latePartKept.isPlanted
      else { return }
      if case .vote(let mark, _) = message.step { entry = message.with(.inquiry(mark.partition)) }
      // This replica may be a deposed leader, so only an entry can show that the run has ended.
      guard case .inquiry(let partition) = entry.step else { return }
      if TwoPhaseFault.inquiryAnsweredLocally.isPlanted {
        return turn.shared.twoPhaseOutbox.append((message.with(.finish(nil)), partition))
      }
    }
    let applied = replica.appliedIndex
    unapplied.removeAll { $0.index <= applied }
    guard !unapplied.contains(where: { $0.run == entry.run }) else { return }
    let write: PendingWrite = PendingWrite(.twoPhase(entry), usesReserve: true, now: turn.now)
    if let index = writes.propose(write, to: &replica, in: &turn).index {
      unapplied.append((entry.run, index))
    }
  }

  /// Call this on the leader, before `writes` replies to the same entries.
  mutating func applied(
    _ result: ApplyResult, through writes: inout GroupWrites, on replica: borrowing RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let now = turn.now.instant
    isActive = true
    for event in result.transactions {
      switch event {
      case .begun(let run, let plan, let index):
        let caller = writes.takeCaller(at: index)
        let own = caller.map { LiveRun(run, plan, from: $0, claim: queue.claim(of: $0), now: now) }
        driver.add(own ?? LiveRun(run, since: now))
      case .unfinished(let run): driver.update(run, in: &turn)
      case .ended(let id): driver.end(id, on: replica, in: &turn, &outputs)
      case .locked(let id, let keys): queue.hold(keys, for: id, now: now)
      case .unlocked(let id): queue.unlock { $0.run == id }
      case .send(let message, let partition):
        turn.shared.twoPhaseOutbox.append((message, partition))
        if case .finish = message.step, message.run.number.rawValue < turn.status.copiedAt {
          outputs.events.append(Self.releaseWarning(message.run, in: partition))
        }
      }
    }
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
  /// that must run again.
  mutating func advance(
    through writes: inout GroupWrites, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> [PendingRead] {
    let now = turn.now.instant
    var reads: [PendingRead] = []
    let last = writes.hasWaiting ? nil : replica.raft.lastIndex
    queue.removeProposed(applied: replica.appliedIndex, last: last)
    for request in queue.removeExpired(now: now) {
      Self.fail(request, with: Refusals.busy(in: replica.group), in: &turn, &outputs)
    }
    for takingLocks in [false, true] where !writes.isPaused {
      var cursor = 0
      while let next = queue.next(from: &cursor, takingLocks: takingLocks) {
        if case .read(let read) = next.request { reads.append(read) }
        start(next, through: &writes, to: &replica, in: &turn, &outputs)
      }
    }
    while let step = backupSteps.first, mayCut(replica) || step.deadline <= now {
      backupSteps.removeFirst()
      if mayCut(replica) {
        writes.submit(step.write, to: &replica, in: &turn, &outputs)
      } else {
        outputs.fail(step.caller, Refusals.busy(in: replica.group))
      }
    }
    driver.sendDue(in: &turn)
    for lock in queue.takeInquiries(now: now) {
      guard let run = lock.run, let own = replica.group.partition, run.coordinator != own else {
        continue
      }
      let isAlone = TwoPhaseFault.participantTimesOut.isPlanted
      let message = TwoPhaseMessage(
        run, in: lock.keys.keyspace, isAlone ? .finish(nil) : .inquiry(own))
      turn.shared.twoPhaseOutbox.append((message, isAlone ? own : run.coordinator))
    }
    isActive = !queue.isEmpty || !driver.runs.isEmpty || !backupSteps.isEmpty
    return reads
  }

  /// Fails the waiting reads and calls that are abandoned.
  mutating func cancel(
    _ abandoned: AbandonedRequests, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let reads = queue.removeAll {
      $0.isCancellable && $0.caller.map(abandoned.contains) == true
    }
    for read in reads { Self.fail(read, with: Refusals.cancelled, in: &turn, &outputs) }
  }

  /// `failure` is for the callers of runs, which may still commit.
  mutating func endTerm(with failure: Failure, in turn: inout CPTurn, _ outputs: inout NodeOutputs)
  {
    let notStarted = Failure(
      .unavailable, .notLeader, notStarted: true,
      "the leader changed while the request waited for a transaction; retry", leader: failure.leader
    )
    for request in queue.requests { Self.fail(request, with: notStarted, in: &turn, &outputs) }
    for step in backupSteps { outputs.fail(step.caller, notStarted) }
    driver.endTerm(with: failure, &outputs)
    self = GroupTransactions()
  }
}
