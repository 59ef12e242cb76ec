internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVState
internal import KVWire

/// Manages the writes of one leadership, from the request until the reply.
///
/// A command passes the locks, a backup's pause and the running jobs in that order, and then goes
/// to the `ProposalQueue`. At each step it may have to stay in `waiting`. A call waits there for
/// its job. Only the job's entry is proposed, by a `PartProposer` if it is large.
struct GroupWrites: Sendable {
  private var proposals: ProposalQueue
  var locks = LockTable()
  var waiting = WaitingWrites()
  private var order = WriteOrder()
  private var jobs: LeaderJobs
  /// Has at most one element. An array keeps the group small.
  private var staging: [PartProposer] = []
  var scanning = ScanningWrites()
  private var uncommitted = UncommittedBytes.Share()
  /// The last version threshold that this leader has proposed.
  private var raisedThreshold: UInt64 = 0
  /// The history keyspaces for which this leader has proposed `openHistory`.
  private var opened = KeyspaceIDSet()
  private let layout: PassedByAddress = nil

  init(clock: ScriptClock, allowances: SpaceAllowances) {
    proposals = ProposalQueue(allowances: allowances)
    jobs = LeaderJobs(clock: clock)
  }

  var clock: ScriptClock { jobs.clock }
  var allowances: SpaceAllowances { proposals.allowances }
  var isEmpty: Bool { proposals.isEmpty && waiting.isEmpty && jobs.isEmpty && !order.isPaused }
  var isPaused: Bool { order.isPaused }
  var activity: LeaderJobs.Activity { jobs.activity(hasWaitingCalls: waiting.has(.execution)) }
  var pausingAttempt: UInt64? { order.pausingAttempt }
  /// Whether the group has had a call in this term.
  var usesLeaderJobs: Bool { order.hasClaims }
  /// Whether there is a lock, a hold or a request that waits for either.
  var usesLocks: Bool { !locks.isEmpty || waiting.has(.lock) }

  func hasOpenedHistory(of keyspace: KeyspaceID) -> Bool { opened.contains(keyspace) }

  var nextDeadline: Instant {
    // A refused part is proposed again on the next tick. No deadline makes that tick come earlier.
    guard staging.isEmpty else { return .zero }
    let next: Instant = min(order.pauseDeadline, waiting.nextDeadline)
    return scanning.isEmpty ? next : min(next, scanning.nextDeadline)
  }

  // MARK: The way into the log

  /// Proposes a client's command, keeps it until its turn, or replies with a failure.
  mutating func submit(
    _ write: PendingWrite, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    let isDirect: Bool = write.kind == .plain && order.isUnrestricted && locks.isEmpty
    let proposal: Proposal =
      isDirect ? append(write, to: &replica, in: &turn) : propose(write, to: &replica, in: &turn)
    reply(to: write, after: proposal, on: replica, &outputs)
    guard write.kind == .backupStep, let step = Command.backupStep(inEncoded: write.command) else {
      return
    }
    if step.isHold {
      guard !proposal.isRefused else { return }
      let network: NetworkTimes = turn.status.peers.network
      order.beginPause(
        step.attempt, requested: write.requestedPause, network, now: turn.now.instant)
    } else if order.pausingAttempt == step.attempt {
      endPause(on: &replica, in: &turn, &outputs)
    }
  }

  /// Like `submit`, but sends no reply. Internal commands start here.
  @inline(never) mutating func propose(
    _ write: PendingWrite, to replica: inout RaftReplica, in turn: inout CPTurn
  ) -> Proposal {
    guard replica.isLeader, write.kind != .backupStep else {
      return append(write, to: &replica, in: &turn)
    }
    guard write.kind == .scanning else {
      return record(passLocks(write, to: &replica, in: &turn), of: write, on: replica, in: &turn)
    }
    guard scanning.admits(write) else {
      return .refused(WaitReason.window.refusal(in: replica.group, turn.status))
    }
    return wait(.write(write), for: .window, on: replica, in: &turn)
  }

  private mutating func passLocks(
    _ write: PendingWrite, to replica: inout RaftReplica, in turn: inout CPTurn
  ) -> Proposal {
    let takesLocks: Bool = write.kind == .begin
    guard takesLocks || !locks.isEmpty && write.kind != .transactionEnd,
      let keys = write.footprint
    else {
      return passOrder(write, to: &replica, in: &turn)
    }
    let request: Waiter.Request = .write(write)
    let claim = LockTable.Claim(
      request: request, keys: keys, times: request.times(now: turn.now.instant))
    guard !waiting.blocks(claim, given: locks) else {
      return wait(request, for: .lock, keys: keys, on: replica, in: &turn)
    }
    return takesLocks
      ? start(write, claim, to: &replica, in: &turn) : passOrder(write, to: &replica, in: &turn)
  }

  /// Continues a write whose keys are free, and reserves them if it takes locks.
  mutating func start(
    _ write: PendingWrite, _ claim: LockTable.Claim, to replica: inout RaftReplica,
    in turn: inout CPTurn
  ) -> Proposal {
    var write: PendingWrite = write
    if claim.request.takesLocks { write.lock = locks.reserve(claim) }
    return record(passOrder(write, to: &replica, in: &turn), of: write, on: replica, in: &turn)
  }

  private mutating func passOrder(
    _ write: PendingWrite, to replica: inout RaftReplica, in turn: inout CPTurn
  ) -> Proposal {
    if order.isPaused {
      guard write.caller != nil else { return .refused(nil) }
      return wait(.write(write), for: .backup, on: replica, in: &turn)
    }
    guard mustWait(write.kind, in: write.keyspace) else {
      return append(write, to: &replica, in: &turn)
    }
    return wait(.write(write), for: .job, on: replica, in: &turn)
  }

  /// Whether such a write would have to wait for a job, or behind the writes that have done so.
  func mustWait(_ kind: PendingWrite.Kind, in keyspace: KeyspaceID? = nil) -> Bool {
    let isBehind: Bool = waiting.has(.execution) || waiting.has(.job)
    return order.mustWait(kind, in: keyspace, for: jobs.activity(hasWaitingCalls: isBehind))
  }

  private mutating func append(
    _ write: PendingWrite, to replica: inout RaftReplica, in turn: inout CPTurn
  ) -> Proposal {
    guard raiseVersions(on: &replica, in: &turn) else {
      return .refused(Refusals.overloaded(replica.group, turn.status))
    }
    if write.caller == nil {
      let needsSpace: Bool = write.kind == .saga || write.kind == .prepare
      guard !needsSpace || turn.hasLogSpace,
        !write.usesReserve || !turn.shared.uncommitted.isReserveFull,
        !proposals.proposeInternal(write, to: &replica, now: turn.now).isRefused
      else { return .refused(nil) }
    } else if let failure = proposals.propose(
      write.command, from: write.caller, to: &replica, in: &turn)
    {
      guard failure.reason == .overloaded, write.usesReserve || write.kind == .backupStep else {
        return .refused(failure)
      }
      let second: Failure? = proposals.propose(
        write.command, from: write.caller, usesReserve: true, to: &replica, in: &turn)
      if let second { return .refused(second) }
    }
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    let index: LogIndex = replica.raft.lastIndex
    if order.hasClaims { order.proposed(write, at: index) }
    return .proposed(at: index)
  }

  /// Updates the write's lock after an attempt, and keeps a refused saga entry for another one.
  private mutating func record(
    _ proposal: Proposal, of write: PendingWrite, on replica: borrowing RaftReplica,
    in turn: inout CPTurn
  ) -> Proposal {
    if let ticket = write.lock { locks.update(ticket, after: proposal) }
    guard write.kind == .saga, proposal.isRefused else { return proposal }
    return wait(.write(write), for: .logSpace, on: replica, in: &turn)
  }

  /// Replies to the caller of a refused write.
  @inline(__always) mutating func reply(
    to write: PendingWrite, after proposal: Proposal, on replica: borrowing RaftReplica,
    _ outputs: inout NodeOutputs
  ) {
    if case .refused(let failure?) = proposal, let caller = write.caller {
      outputs.fail(caller, failure)
    }
    if CPEngineFault.acknowledgeBeforeCommit.isPlanted, proposal.index != nil {
      proposals.acknowledgeEarly(write.command, on: replica, into: &outputs)
    }
  }

  // MARK: Waiting

  mutating func wait(
    _ request: Waiter.Request, for reason: WaitReason, keys: Footprint? = nil,
    on replica: borrowing RaftReplica, in turn: inout CPTurn
  ) -> Proposal {
    let waiter = Waiter(request, for: reason, now: turn.now.instant)
    guard waiting.add(waiter, keys: keys, memory: turn.shared.uncommitted) else {
      return .refused(reason.refusal(in: replica.group, turn.status))
    }
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    return .waiting
  }

  /// Removes the requests whose wait is over, after the late ones have failed.
  mutating func takeAll(
    _ reason: WaitReason, on replica: borrowing RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> [Waiter.Request] {
    guard waiting.has(reason) else { return [] }
    waiting.expire(of: replica.group, &locks, in: &turn, &outputs)
    let requests: [Waiter.Request] = waiting.takeAll(reason)
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    return requests
  }

  mutating func tick(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    waiting.expire(of: replica.group, &locks, in: &turn, &outputs)
    if turn.now.instant >= order.pauseDeadline { endPause(on: &replica, in: &turn, &outputs) }
  }

  /// Returns false if no request was waiting.
  mutating func cancel(
    _ abandoned: AbandonedRequests, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Bool {
    if usesLeaderJobs { jobs.abandon(where: abandoned.contains) }
    guard !waiting.isEmpty else { return false }
    waiting.cancel(abandoned, &locks, in: &turn, &outputs)
    return true
  }

  /// Makes the next tick end a backup's pause.
  mutating func expirePause() { order.expirePause() }

  /// Ends a backup's pause. The commands that waited for it may still have to wait for a job.
  private mutating func endPause(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    order.endPause()
    for case .write(let write) in takeAll(.backup, on: replica, in: &turn, &outputs) {
      let proposal: Proposal = record(
        passOrder(write, to: &replica, in: &turn), of: write, on: replica, in: &turn)
      reply(to: write, after: proposal, on: replica, &outputs)
    }
  }

  /// Proposes the writes for which the log or their user's window has room by now.
  mutating func resume(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard !order.isPaused else { return }
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    while turn.hasLogSpace, let write = waiting.first(.logSpace),
      !passLocks(write, to: &replica, in: &turn).isRefused
    {
      waiting.removeFirst(.logSpace)
    }
    if waiting.has(.logSpace), !turn.shared.awaitingLogSpace.contains(replica.handle) {
      turn.shared.awaitingLogSpace.append(replica.handle)
    }
    // A history keyspace has neither locks nor jobs.
    while let write = scanning.next(from: &waiting, of: replica.group, in: &turn, &outputs) {
      countUncommitted(replica.raft.unappliedBytes, in: &turn)
      let proposal: Proposal = append(write, to: &replica, in: &turn)
      reply(to: write, after: proposal, on: replica, &outputs)
      if let index = proposal.index, let caller = write.caller {
        scanning.proposed(by: caller.user, at: index, now: turn.now.instant)
      }
    }
  }

  // MARK: Upkeep

  /// Makes a leader propose the node's version threshold, which must precede every command of its
  /// term that can assign a version. Returns false if that is not possible now.
  mutating func raiseVersions(on replica: inout RaftReplica, in turn: inout CPTurn) -> Bool {
    let threshold = turn.status.versionThreshold
    guard threshold > 0, replica.isLeader, raisedThreshold != threshold else { return true }
    var bodies = [CommandBody.raiseVersions(above: threshold)]
    if CPEngineFault.restoreKeepsVersions.isPlanted { bodies = [] }
    if turn.status.copiedAt > 0 { bodies.append(.raiseRevisions(copiedAt: turn.status.copiedAt)) }
    for body in bodies {
      let write = PendingWrite(body, usesReserve: true, now: turn.now)
      if proposals.proposeInternal(write, to: &replica, now: turn.now).isRefused { return false }
    }
    raisedThreshold = threshold
    return true
  }

  /// A leader must propose `openHistory` once per term. Apply rules cannot read the cluster map, so
  /// this entry must precede the keyspace's writes. Returns false if that is not possible now.
  mutating func openHistory(
    of keyspace: KeyspaceID, _ settings: HistorySettings, on replica: inout RaftReplica, now: Now
  ) -> Bool {
    let write = PendingWrite(.openHistory(keyspace, settings), usesReserve: true, now: now)
    guard !proposeUpkeep(write, to: &replica, now: now).isRefused else { return false }
    opened.insert(keyspace)
    return true
  }

  /// Proposes an internal command that assigns no version and ignores locks.
  mutating func proposeUpkeep(
    _ write: PendingWrite, spaceForCopies: UInt64? = nil, to replica: inout RaftReplica, now: Now
  ) -> Proposal {
    guard !order.isPaused else { return .refused(nil) }
    if mustWait(write.kind, in: write.keyspace) {
      let waiter = Waiter(.write(write), for: .job, now: now.instant)
      return waiting.add(waiter, memory: nil) ? .waiting : .refused(nil)
    }
    let proposal: Proposal = proposals.proposeInternal(
      write, spaceForCopies: spaceForCopies, to: &replica, now: now)
    if let index = proposal.index { order.proposed(write, at: index) }
    return proposal
  }

  mutating func takeCaller(at index: LogIndex) -> Caller? { proposals.takeCaller(at: index) }

  // MARK: Jobs

  mutating func submit(
    _ call: LeaderJob.Call, from caller: Caller, to replica: borrowing RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard locks.hasHolds else {
      return enqueue(call, from: caller, to: replica, in: &turn, &outputs)
    }
    // The `LockQueue` returns the call in this event loop iteration, unless a hold delays it.
    let result: Proposal = wait(
      .call(call, caller), for: .lock, keys: Footprint(call.keyspace), on: replica, in: &turn)
    if case .refused(let failure?) = result { outputs.fail(caller, failure) }
  }

  mutating func enqueue(
    _ call: LeaderJob.Call, from caller: Caller, to replica: borrowing RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    if !waiting.calls.add(call, of: caller, memory: turn.shared.uncommitted) {
      outputs.fail(caller, WaitReason.execution.refusal(in: replica.group, turn.status))
    } else {
      order.claim(call.keyspace, lastIndex: replica.raft.lastIndex)
      countUncommitted(replica.raft.unappliedBytes, in: &turn)
    }
  }

  mutating func startJob(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    if !staging.isEmpty, !order.isPaused { stage(on: &replica, in: &turn, &outputs) }
    if activity == .waiting, order.mayStartJob(applied: replica.appliedIndex),
      !order.hasLaterExpiry(on: replica, now: turn.now)
    {
      waiting.expire(of: replica.group, &locks, in: &turn, &outputs)
      jobs.startJob(on: replica, &waiting.calls, in: &turn, &outputs)
    }
    if activity == .idle { proposeDeferred(on: &replica, in: &turn, &outputs) }
  }

  /// Proposes the entry of a job, and then the commands that have waited for it.
  mutating func executed(
    _ job: UInt64, _ outcome: LeaderJob.Outcome, on replica: inout RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard jobs.isRunning(job) else { return }
    if let entry = outcome.entry {
      if order.isPaused {
        jobs.discardJob(nil, &waiting.calls, &outputs)
      } else if !raiseVersions(on: &replica, in: &turn) {
        jobs.discardJob(Refusals.overloaded(replica.group, turn.status), &waiting.calls, &outputs)
      } else if !outcome.parts.isEmpty {
        let bytes = outcome.parts.reduce(0) { $0 + $1.count }
        if turn.shared.staging.reserve(bytes, for: job, of: jobs.runningUser) {
          return staging.append(PartProposer(job, outcome, commit: entry.command))
        }
        jobs.discardJob(turn.status.overloaded("large writes"), &waiting.calls, &outputs)
      } else if let failure = proposals.propose(entry.command, from: nil, to: &replica, in: &turn) {
        jobs.discardJob(failure, &waiting.calls, &outputs)
      } else if entry.isBarrier {
        order.setBarrier(at: replica.raft.lastIndex)
      }
    }
    jobs.finishJob(outcome, on: &replica, &waiting.calls, in: &turn, &outputs)
    for ((call, caller), keys) in zip(exchange(&jobs.lockedCalls, with: []), outcome.lockedKeys) {
      let result: Proposal = wait(
        .call(call, caller), for: .lock, keys: keys, on: replica, in: &turn)
      if case .refused(let failure?) = result { outputs.fail(caller, failure) }
    }
    proposeDeferred(on: &replica, in: &turn, &outputs)
  }

  /// Continues the running job's large write, and ends the job with it.
  @inline(never) private mutating func stage(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard raiseVersions(on: &replica, in: &turn) else { return }
    switch staging[0].advance(through: &proposals, to: &replica, in: &turn) {
    case .waiting: return
    case .failed(let failure): jobs.discardJob(failure, &waiting.calls, &outputs)
    case .proposed(let outcome):
      if !LargeWriteFault.stagedWriteOvertaken.isPlanted {
        order.setBarrier(at: replica.raft.lastIndex)
      }
      jobs.finishJob(outcome, on: &replica, &waiting.calls, in: &turn, &outputs)
      // The locks may have ended since the job ran.
      for open in exchange(&jobs.lockedCalls, with: []) {
        outputs.fail(open.caller, Refusals.busy(in: replica.group))
      }
    }
    turn.shared.staging.release(staging.removeLast().number)
    proposeDeferred(on: &replica, in: &turn, &outputs)
  }

  /// Proposes the writes that have waited for a job. They do not wait for the next one.
  private mutating func proposeDeferred(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard !order.isPaused, !activity.isRunning else { return }
    for case .write(let write) in takeAll(.job, on: replica, in: &turn, &outputs) {
      let proposal: Proposal = record(
        append(write, to: &replica, in: &turn), of: write, on: replica, in: &turn)
      reply(to: write, after: proposal, on: replica, &outputs)
      if proposal.index != nil, write.kind != .expiry {
        jobs.otherWriteProposed(at: turn.now.instant)
      }
    }
  }

  mutating func advance(
    _ round: RaftOutputs.Read, on replica: borrowing RaftReplica, _ outputs: inout NodeOutputs
  ) {
    if usesLeaderJobs { jobs.advance(round, on: replica, &waiting.calls, &outputs) }
  }

  // MARK: Completion

  /// Sets this group's share of the node's uncommitted bytes.
  mutating func countUncommitted(_ bytes: Int, in turn: inout CPTurn) {
    uncommitted.update(
      bytes, waiting: waiting.bytes, sagas: waiting.sagaBytes, in: &turn.shared.uncommitted)
  }

  mutating func applied(
    _ result: ApplyResult, from firstIndex: LogIndex, on replica: borrowing RaftReplica,
    _ outputs: inout NodeOutputs
  ) {
    let receipt = replica.receipt(forCommitOf: result.index)
    proposals.replyToApplied(result, from: firstIndex, receipt: receipt, into: &outputs)
    if usesLeaderJobs { jobs.reply(on: replica, &waiting.calls, &outputs) }
  }

  /// Fails all writes, and releases their memory. `failure` is for those that are in the log.
  mutating func failAll(with failure: Failure, in turn: inout CPTurn, _ outputs: inout NodeOutputs)
  {
    proposals.failAll(with: failure, into: &outputs)
    let message = "the leader changed while the request waited; retry"
    let notStarted = Failure(
      .unavailable, .notLeader, notStarted: true, message, leader: failure.leader)
    jobs.failAll(unknown: failure, notStarted: notStarted, &waiting.calls, &outputs)
    if let job = staging.popLast() { turn.shared.staging.release(job.number) }
    waiting.failAll(with: notStarted, in: &turn, &outputs)
    countUncommitted(0, in: &turn)
  }
}
