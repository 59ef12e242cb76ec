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
  @discardableResult mutating func submit(
    _ write: PendingWrite, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> Proposal {
    if let step = Command.backupStep(inEncoded: write.command) {
      let proposal: Proposal = append(write, to: &replica, in: &turn, &outputs)
      if step.isHold {
        if !proposal.isRefused { order.beginPause(step.attempt, now: turn.now.instant) }
      } else if order.pausingAttempt == step.attempt {
        endPause(on: &replica, in: &turn, &outputs)
      }
      return proposal
    }
    guard !order.isUnrestricted, order.mustWait(write, for: jobs.activity) else {
      return append(write, to: &replica, in: &turn, &outputs)
    }
    if let failure = order.keep(write, in: &turn) { return Self.refuse(write, failure, &outputs) }
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    return .waiting
  }

  private static func refuse(
    _ write: PendingWrite, _ failure: Failure, _ outputs: inout NodeOutputs
  ) -> Proposal {
    if let caller = write.caller { outputs.fail(caller, failure) }
    return .refused(failure)
  }

  mutating func proposeScanningWrites(
    to replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let now = turn.now.instant
    // A history keyspace has no jobs, so only a pause can make these writes wait.
    while !order.isPaused, let next = scanning.next(in: &turn, &outputs) {
      var write = PendingWrite(next.command, in: nil, arrival: now, timeout: nil)
      write.caller = next.caller
      if let index = append(write, to: &replica, in: &turn, &outputs).index {
        scanning.proposed(by: next.caller.user, at: index, now: now)
      }
    }
  }

  /// Ends a backup's pause, and proposes the commands that waited for it.
  mutating func endPause(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let waiting = order.endPause()
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    for write in waiting { submit(write, to: &replica, in: &turn, &outputs) }
  }

  private mutating func append(
    _ write: PendingWrite, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> Proposal {
    guard raiseVersions(on: &replica, in: &turn) else {
      return Self.refuse(write, Refusals.overloaded(replica.group, turn.status), &outputs)
    }
    var failure = proposals.propose(write.command, from: write.caller, to: &replica, in: &turn)
    if failure?.reason == .overloaded, write.usesReserve {
      failure = proposals.propose(
        write.command, from: write.caller, usesReserve: true, to: &replica, in: &turn)
    }
    if let failure { return Self.refuse(write, failure, &outputs) }
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    if CPEngineFault.acknowledgeBeforeCommit.isPlanted {
      proposals.acknowledgeEarly(write.command, on: replica, into: &outputs)
    }
    order.proposed(write, at: replica.raft.lastIndex)
    return .proposed(at: replica.raft.lastIndex)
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
      let write: PendingWrite = PendingWrite(body, usesReserve: true, now: turn.now)
      if proposals.proposeInternal(write, to: &replica, now: turn.now).isRefused { return false }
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
    let write: PendingWrite = PendingWrite(
      .openHistory(keyspace, settings), usesReserve: true, now: now)
    guard replica.applying.version >= .third,
      !proposeUpkeep(write, to: &replica, now: now).isRefused
    else { return false }
    opened.keyspaces.insert(keyspace)
    return true
  }

  /// Whether such a write would have to wait until a job has ended.
  func mustWait(_ kind: PendingWrite.Kind, in keyspace: KeyspaceID? = nil) -> Bool {
    order.mustWait(kind, in: keyspace, for: jobs.activity)
  }

  /// Proposes an internal command that assigns no version and ignores locks.
  mutating func proposeUpkeep(
    _ write: PendingWrite, spaceForCopies: UInt64? = nil, to replica: inout RaftReplica, now: Now
  ) -> Proposal {
    guard !order.isPaused else { return .refused(nil) }
    if mustWait(write.kind, in: write.keyspace) {
      return order.keep(write) ? .waiting : .refused(nil)
    }
    let proposal: Proposal = proposals.proposeInternal(
      write, spaceForCopies: spaceForCopies, to: &replica, now: now)
    if let index = proposal.index { order.proposed(write, at: index) }
    return proposal
  }

  /// Proposes an internal command that can assign a version.
  mutating func propose(_ write: PendingWrite, to replica: inout RaftReplica, in turn: inout CPTurn)
    -> Proposal
  {
    guard !write.usesReserve || !turn.shared.uncommitted.isReserveFull,
      raiseVersions(on: &replica, in: &turn)
    else { return .refused(nil) }
    defer { countUncommitted(replica.raft.unappliedBytes, in: &turn) }
    return proposeUpkeep(write, to: &replica, now: turn.now)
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
    for write in due {
      guard write.caller == nil else {
        if append(write, to: &replica, in: &turn, &outputs).isRefused { continue }
        jobs.otherWriteProposed(at: turn.now.instant)
        continue
      }
      if [.saga, .prepare, .transactionEnd].contains(write.kind) {
        jobs.otherWriteProposed(at: turn.now.instant)
      }
      if write.usesReserve, turn.shared.uncommitted.isReserveFull { continue }
      if let index = proposals.proposeInternal(write, to: &replica, now: turn.now).index {
        order.proposed(write, at: index)
      }
      countUncommitted(replica.raft.unappliedBytes, in: &turn)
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
    for case let caller? in order.endTerm().map(\.caller) { outputs.fail(caller, notStarted) }
  }
}
