internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVState
internal import KVWire

/// Manages the writes of one group, from the request until the reply.
///
/// A command goes to the `ProposalQueue` once the `WriteOrder` permits it. A command that is
/// refused for overload gets a second attempt if the `LeaseReserve` admits it. A call goes to the
/// `LeaderJobs`, and only the entry of its job is proposed, by a `PartProposer` if it is large.
struct GroupWrites: Sendable {
  private var proposals = ProposalQueue()
  private var order = WriteOrder()
  private var jobs = LeaderJobs()
  /// Has at most one element. An array keeps the group small.
  private var staging: [PartProposer] = []
  var scanning = ScanningWrites()
  private var uncommitted = UncommittedBytes.Share()
  /// The last version threshold that this replica has proposed, and the term in which it did.
  private var raised = (threshold: UInt64(0), term: Term.zero)
  /// The history keyspaces for which this replica has proposed `openHistory` in that term.
  private var opened = (keyspaces: KeyspaceIDSet(), term: Term.zero)

  var isEmpty: Bool { proposals.isEmpty && order.isEmpty && jobs.isEmpty && !scanning.hasWrites }
  var isPaused: Bool { order.isPaused }
  /// Whether a write may be waiting for a hold or a job.
  var hasWaiting: Bool { !order.isEmpty }
  var pausingAttempt: UInt64? { order.pausingAttempt }
  /// Whether the group has had a call in this term.
  var usesLeaderJobs: Bool { order.hasClaims }

  func hasOpenedHistory(of keyspace: KeyspaceID, in term: Term) -> Bool {
    opened.term == term && opened.keyspaces.contains(keyspace)
  }

  var pauseDeadline: Instant { order.pauseDeadline }
  var nextDeadline: Instant {
    // A refused part is proposed again on the next tick. No deadline makes that tick come earlier.
    guard staging.isEmpty else { return .zero }
    return scanning.isEmpty ? pauseDeadline : min(pauseDeadline, scanning.nextDeadline)
  }
  var proposalCount: Int { proposals.count }

  /// Proposes a client's command, keeps it until its turn, or replies with a failure.
  mutating func submit(
    _ command: Bytes, from caller: Caller, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    if let step = Command.backupStep(inEncoded: command) {
      let isProposed = propose(command, from: caller, to: &replica, in: &turn, &outputs)
      if step.isHold {
        if isProposed { order.beginPause(step.attempt, now: turn.now.instant) }
      } else if order.pausingAttempt == step.attempt {
        endPause(on: &replica, in: &turn, &outputs)
      }
    } else if order.isUnrestricted {
      propose(command, from: caller, to: &replica, in: &turn, &outputs)
    } else {
      submitInOrder(command, from: caller, to: &replica, in: &turn, &outputs)
    }
  }

  @inline(never) private mutating func submitInOrder(
    _ command: Bytes, from caller: Caller, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    if order.mustWait(command, for: jobs.activity) {
      if let failure = order.keep(command, of: caller, in: &turn) {
        return outputs.fail(caller, failure)
      }
      countUncommitted(replica.raft.unappliedBytes, in: &turn)
    } else if propose(command, from: caller, to: &replica, in: &turn, &outputs) {
      order.proposed(command, at: replica.raft.lastIndex)
    }
  }

  mutating func proposeScanningWrites(
    to replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let now = turn.now.instant
    // A history keyspace has no jobs, so only a hold can make these writes wait.
    while !order.isPaused, let write = scanning.next(in: &turn, &outputs) {
      if propose(write.command, from: write.caller, to: &replica, in: &turn, &outputs) {
        scanning.proposed(by: write.caller.user, at: replica.raft.lastIndex, now: now)
      }
    }
  }

  /// Ends the hold, and proposes the commands that waited for it.
  mutating func endPause(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let waiting = order.endPause()
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    for case .command(let command, let caller) in waiting {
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

  /// Makes a leader propose the node's version threshold, which must precede every command of its
  /// term that can assign a version. Returns false if that is not possible now.
  mutating func raiseVersions(on replica: inout RaftReplica, in turn: inout CPTurn) -> Bool {
    let threshold = turn.status.versionThreshold
    guard threshold > 0, replica.isLeader, raised != (threshold, replica.raft.term) else {
      return true
    }
    var bodies = [CommandBody.raiseVersions(above: threshold)]
    if CPEngineFault.restoreKeepsVersions.isPlanted { bodies = [] }
    if turn.status.copiedAt > 0 { bodies.append(.raiseRevisions(copiedAt: turn.status.copiedAt)) }
    for body in bodies {
      guard proposals.proposeInternal(body, usesReserve: true, to: &replica, now: turn.now) != nil
      else { return false }
    }
    raised = (threshold, replica.raft.term)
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

  /// Whether `proposeInternal` would defer the command until a job has ended.
  func mustWait(_ body: CommandBody) -> Bool { order.mustWait(body, for: jobs.activity) }

  /// Proposes an internal command. Returns its index, or `nil` if it cannot be proposed now. For a
  /// command that has to wait for a job, the index is a lower bound.
  mutating func proposeInternal(
    _ body: CommandBody, usesReserve: Bool = false, mayDefer: Bool = true,
    to replica: inout RaftReplica, now: Now
  ) -> LogIndex? {
    guard !order.isPaused else { return nil }
    if mayDefer, mustWait(body) { return order.keep(body) ? replica.raft.lastIndex.next : nil }
    let index = proposals.proposeInternal(body, usesReserve: usesReserve, to: &replica, now: now)
    if let index { order.proposed(body, at: index) }
    return index
  }

  /// Like `proposeInternal`, for an expiry entry that does not have to wait for a job.
  mutating func proposeExpiry(
    _ body: CommandBody, to replica: inout RaftReplica, in turn: inout CPTurn
  ) -> LogIndex? {
    guard !order.isPaused else { return nil }
    let space = turn.status.spaceForCopies
    let index = proposals.proposeInternal(
      body, usesReserve: true, spaceForCopies: space, to: &replica, now: turn.now)
    if let index { order.proposed(body, at: index) }
    return index
  }

  /// Like `proposeInternal`, for a command that can assign a version.
  mutating func propose(
    _ body: CommandBody, usesReserve: Bool = false, to replica: inout RaftReplica,
    in turn: inout CPTurn
  ) -> LogIndex? {
    guard !usesReserve || !turn.shared.uncommitted.isReserveFull,
      raiseVersions(on: &replica, in: &turn)
    else { return nil }
    let index = proposeInternal(body, usesReserve: usesReserve, to: &replica, now: turn.now)
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    return index
  }

  mutating func takeCaller(at index: LogIndex) -> Caller? { proposals.takeCaller(at: index) }

  // MARK: Jobs

  mutating func submit(
    _ call: LeaderJob.Call, from caller: Caller, to replica: borrowing RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    if !replica.isLeader {
      outputs.fail(caller, Refusals.notLeader(replica.raft, now: turn.now.instant, turn.status))
    } else if let failure = jobs.add(call, of: caller, in: &turn) {
      outputs.fail(caller, failure)
    } else {
      order.claim(call.keyspace, lastIndex: replica.raft.lastIndex)
      countUncommitted(replica.raft.unappliedBytes, in: &turn)
    }
  }

  mutating func takeLockedCalls() -> [WaitingCalls.OpenCall] {
    exchange(&jobs.lockedCalls, with: [])
  }

  mutating func abandonCalls(where hasLeft: (Caller) -> Bool) { jobs.abandon(where: hasLeft) }

  mutating func startJob(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    if !staging.isEmpty, !order.isPaused { stage(on: &replica, in: &turn, &outputs) }
    if order.mayStartJob(applied: replica.appliedIndex) {
      jobs.startJob(on: replica, in: &turn, &outputs)
    }
    if jobs.activity == .idle { proposeDeferred(on: &replica, in: &turn, &outputs) }
  }

  /// Proposes the entry of a job, and then the commands that have waited for it.
  mutating func executed(
    _ job: UInt64, _ outcome: LeaderJob.Outcome, on replica: inout RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard jobs.isRunning(job) else { return }
    if let entry = outcome.entry {
      if order.isPaused {
        jobs.discardJob(nil, &outputs)
      } else if !raiseVersions(on: &replica, in: &turn) {
        jobs.discardJob(Refusals.overloaded(replica.group, turn.status), &outputs)
      } else if !outcome.parts.isEmpty {
        let bytes = outcome.parts.reduce(0) { $0 + $1.count }
        if turn.shared.staging.reserve(bytes, for: job, of: jobs.runningUser) {
          return staging.append(PartProposer(job, outcome, commit: entry.command))
        }
        jobs.discardJob(turn.status.overloaded("large writes"), &outputs)
      } else if let failure = proposals.propose(entry.command, from: nil, to: &replica, in: &turn) {
        jobs.discardJob(failure, &outputs)
      } else if entry.isBarrier {
        order.setBarrier(at: replica.raft.lastIndex)
      }
    }
    jobs.finishJob(outcome, on: &replica, in: &turn, &outputs)
    proposeDeferred(on: &replica, in: &turn, &outputs)
  }

  /// Continues the running job's large write, and ends the job with it.
  @inline(never) private mutating func stage(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard raiseVersions(on: &replica, in: &turn) else { return }
    switch staging[0].advance(through: &proposals, to: &replica, in: &turn) {
    case .waiting: return
    case .failed(let failure): jobs.discardJob(failure, &outputs)
    case .proposed(let outcome):
      if !LargeWriteFault.stagedWriteOvertaken.isPlanted {
        order.setBarrier(at: replica.raft.lastIndex)
      }
      jobs.finishJob(outcome, on: &replica, in: &turn, &outputs)
      // The locks may have ended since the job ran.
      for open in takeLockedCalls() { outputs.fail(open.caller, Refusals.busy(in: replica.group)) }
    }
    turn.shared.staging.release(staging.removeLast().number)
    proposeDeferred(on: &replica, in: &turn, &outputs)
  }

  /// The senders of internal commands repeat those that are dropped.
  private mutating func proposeDeferred(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let due = order.takeDeferred(beside: jobs.activity)
    if !due.isEmpty { countUncommitted(replica.raft.unappliedBytes, in: &turn) }
    for next in due {
      switch next {
      case .command(let command, let caller):
        guard propose(command, from: caller, to: &replica, in: &turn, &outputs) else { continue }
        order.proposed(command, at: replica.raft.lastIndex)
        jobs.otherWriteProposed(at: turn.now.instant)
      case .internal(let body):
        switch body {
        case .saga, .twoPhase: jobs.otherWriteProposed(at: turn.now.instant)
        default: break
        }
        let usesReserve = if case .twoPhase = body { body.localTransaction == nil } else { false }
        if usesReserve, turn.shared.uncommitted.isReserveFull { continue }
        _ = proposeInternal(
          body, usesReserve: usesReserve, mayDefer: false, to: &replica, now: turn.now)
        countUncommitted(replica.raft.unappliedBytes, in: &turn)
      }
    }
  }

  mutating func advance(
    _ round: RaftOutputs.Read, on replica: borrowing RaftReplica, _ outputs: inout NodeOutputs
  ) {
    if usesLeaderJobs { jobs.advance(round, on: replica, &outputs) }
  }

  // MARK: Completion

  /// Sets this group's share of the node's uncommitted bytes.
  mutating func countUncommitted(_ bytes: Int, in turn: inout CPTurn) {
    uncommitted.update(bytes + order.bytes, calls: jobs.bytes, in: &turn.shared.uncommitted)
  }

  mutating func applied(
    _ result: ApplyResult, from firstIndex: LogIndex, on replica: borrowing RaftReplica,
    _ outputs: inout NodeOutputs
  ) {
    let receipt = replica.receipt(forCommitOf: result.index)
    proposals.replyToApplied(result, from: firstIndex, receipt: receipt, into: &outputs)
    if usesLeaderJobs { jobs.reply(on: replica, &outputs) }
  }

  /// Fails all writes. The proposed ones may still take effect, but this node no longer controls
  /// that.
  mutating func failAll(with failure: Failure, in turn: inout CPTurn, _ outputs: inout NodeOutputs)
  {
    proposals.failAll(with: failure, into: &outputs)
    let message = "the leader changed while the write waited; retry"
    let notStarted = Failure(
      .unavailable, .notLeader, notStarted: true, message, leader: failure.leader)
    jobs.failAll(unknown: failure, notStarted: notStarted, &outputs)
    if let job = staging.popLast() { turn.shared.staging.release(job.number) }
    scanning.endTerm(with: notStarted, in: &turn, &outputs)
    for case .command(_, let caller) in order.endTerm() { outputs.fail(caller, notStarted) }
  }
}
