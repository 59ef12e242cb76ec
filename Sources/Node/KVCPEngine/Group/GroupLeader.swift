internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVSaga
internal import KVState
internal import KVWire

/// One leadership of a group. `RaftGroup` creates it on election and consumes it with `end`, so no
/// write, lock, transaction, atomic read or timer in it can outlive its term.
///
/// The Raft core steps down before `RaftGroup` executes that output. In between, this value still
/// exists, but `RaftReplica.isLeader` is false and every proposal is refused.
///
/// The queries on the path of a request are `mutating` only for speed. A read-only call would copy
/// the whole value out of its optional.
struct GroupLeader: Sendable {
  /// The only state that a replica's next leadership inherits.
  struct Carryover: Sendable {
    /// The scripts of a job without an entry have left no time in the log.
    var clock = ScriptClock()
    /// The entries of the earlier term may still be applied, and use their space.
    var allowances = SpaceAllowances()
    var lastReadAttempt: UInt32 = 0
  }

  private let term: Term
  private var writes: GroupWrites
  private var transactions = GroupTransactions()
  private var atomicReads: AtomicReads
  private var sagas: SagaDriver
  private var expiry = ExpiryDriver()
  private var drops: DropProposals
  /// The version of the last version entry that this leader has proposed.
  private var proposedVersion = ClusterVersion.first

  init(of replica: borrowing RaftReplica, after earlier: Carryover) {
    term = replica.raft.term
    writes = GroupWrites(clock: earlier.clock, allowances: earlier.allowances)
    atomicReads = AtomicReads(lastAttempt: earlier.lastReadAttempt)
    sagas = SagaDriver(of: replica.group)
    drops = DropProposals(dropped: replica.applying.dropped)
  }

  /// Fails all requests, and returns this leader's share of the worker's budgets. The proposed
  /// entries may still take effect, but this node no longer controls that.
  consuming func end(
    on replica: borrowing RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Carryover {
    let failure = Refusals.leadershipLost(replica.raft, turn.status)
    writes.failAll(with: failure, in: &turn, &outputs)
    transactions.failRuns(with: failure, &outputs)
    atomicReads.failAll(on: replica, in: &turn, &outputs)
    return Carryover(
      clock: writes.clock, allowances: writes.allowances, lastReadAttempt: atomicReads.lastAttempt)
  }

  // MARK: Status

  var hasWrites: Bool { mutating get { !writes.isEmpty } }
  var isPaused: Bool { mutating get { writes.isPaused } }
  var hasScanningWrites: Bool {
    mutating get { writes.scanning.hasProposals || writes.waiting.has(.window) }
  }
  /// Whether a read that starts now may meet a lock, and must therefore be kept for a repetition.
  var mayMeetLocks: Bool { mutating get { transactions.mayHaveLocks } }
  var hasOpenProposals: Bool { !writes.isEmpty || transactions.hasCallers }
  var waitingReads: [PendingRead] { writes.waiting.reads }
  var sagaCounts: (unfinished: Int, stuck: Int) { sagas.counts }
  var oldestRun: LiveRun? { transactions.driver.runs.first }
  var takenLocks: [LockTable.Lock] { writes.locks.all.filter(\.isTaken) }

  func drives(_ saga: Bytes) -> Bool { sagas.isRunning(saga) }

  mutating func elapsed(at now: Instant) -> UInt64? { expiry.elapsed(at: now) }

  /// Whether a read that starts now can meet an overdue record or lease. The deadline of a prepared
  /// write can pass before its finish adds it to the index.
  mutating func mayHaveOverdue(at now: Now) -> Bool {
    writes.locks.hasTakenLocks || expiry.mayHaveOverdue(at: now)
  }

  mutating func nextDeadline() -> Instant {
    var next = min(sagas.nextDeadline, expiry.nextDeadline, writes.nextDeadline)
    if !atomicReads.isEmpty { next = min(next, atomicReads.nextDeadline) }
    guard transactions.isActive else { return next }
    return min(next, transactions.driver.nextDeadline, writes.locks.nextDeadline)
  }

  mutating func checkInvariants(on replica: borrowing RaftReplica) {
    let group = replica.group
    let current = replica.raft.term
    precondition(term == current, "\(group): the leadership of term \(term) lasts into \(current)")
    // Otherwise no timer would ask a coordinator about a lock.
    precondition(
      transactions.isActive || !writes.locks.hasTakenLocks,
      "\(group): the transactions are inactive despite \(writes.locks.all.count) locks")
    writes.locks.checkInvariants()
    writes.waiting.checkInvariants()
  }

  // MARK: Requests

  /// Must precede every request, including a read.
  mutating func noteRequest(by user: UserID) {
    if !writes.scanning.isEmpty { writes.scanning.requested(by: user) }
  }

  mutating func submit(
    _ write: PendingWrite, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    if write.kind == .backupStep {
      transactions.submit(backupStep: write, through: &writes, to: &replica, in: &turn, &outputs)
    } else {
      writes.submit(write, to: &replica, in: &turn, &outputs)
    }
  }

  mutating func submit(
    _ call: LeaderJob.Call, from caller: Caller, to replica: borrowing RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    writes.submit(call, from: caller, to: replica, in: &turn, &outputs)
  }

  mutating func begin(
    _ read: AtomicRead, from caller: Caller, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    atomicReads.begin(read, from: caller, term: term, in: &turn, &outputs)
  }

  /// Ends the waiting requests and the backup that are abandoned. Returns false if nothing waited.
  mutating func cancel(
    _ abandoned: AbandonedRequests, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Bool {
    let endsBackup: Bool = transactions.cancelBackup(abandoned, in: &writes)
    return writes.cancel(abandoned, in: &turn, &outputs) || endsBackup
  }

  /// Returns the index of the entry, or `nil` if the command is not in the log.
  mutating func propose(
    _ body: CommandBody, to replica: inout RaftReplica, in turn: inout CPTurn
  ) -> LogIndex? {
    let index = writes.propose(PendingWrite(body, now: turn.now), to: &replica, in: &turn).index
    if index != nil { replica.proposed(body) }
    return index
  }

  mutating func hasOpenedHistory(of keyspace: KeyspaceID) -> Bool {
    writes.hasOpenedHistory(of: keyspace)
  }

  mutating func openHistory(
    of keyspace: KeyspaceID, _ settings: HistorySettings, on replica: inout RaftReplica, now: Now
  ) -> Bool {
    writes.openHistory(of: keyspace, settings, on: &replica, now: now)
  }

  /// Proposes to delete the records of dropped keyspaces. Returns true if it proposed anything.
  mutating func dropRecords(of dropped: KeyspaceIDSet, on replica: inout RaftReplica, now: Now)
    -> Bool
  {
    guard replica.raft.hasCommittedInOwnTerm else { return false }
    var hasProposed = false
    // A deferred proposal could be dropped, and would still count as in flight.
    for keyspace in drops.due(dropped) where !writes.mustWait(.drop, in: keyspace) {
      let write = PendingWrite(.dropKeyspaceRecords(keyspace), now: now)
      guard let index = writes.proposeUpkeep(write, to: &replica, now: now).index else { break }
      drops.noteProposed(keyspace, at: index)
      hasProposed = true
    }
    return hasProposed
  }

  mutating func receive(
    _ message: LeaderMessage, on replica: inout RaftReplica, _ reads: inout GroupReads,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    // The sender repeats its message.
    guard !replica.awaitsRaise else { return }
    switch message {
    case .transaction(let own):
      transactions.receive(own, through: &writes, to: &replica, in: &turn, &outputs)
    case .atomicRead(let own):
      guard atomicReads.receive(own, &writes, on: replica, in: &turn, &outputs) else { return }
      startPart(own, on: &replica, &reads, in: &turn, &outputs)
    }
  }

  // MARK: Reads

  private mutating func startPart(
    _ message: AtomicReadMessage, on replica: inout RaftReplica, _ reads: inout GroupReads,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard let part = atomicReads.start(message, on: replica, in: &turn) else { return }
    noteRequest(by: .anonymous)
    var read = PendingRead(
      part.command, from: .part(part.number), part.constraints,
      mayMeetOverdue: mayHaveOverdue(at: turn.now))
    guard reads.admit(&read, part.constraints, on: &replica, in: &turn, &outputs) else { return }
    reads.serve(read, mayMeetLocks: mayMeetLocks, on: replica, in: &turn, &outputs)
  }

  /// Answers the message of an atomic read for which `read` has run.
  mutating func respond(
    to read: OpenReads.Read, _ found: AppliedRead, applied: LogIndex, in turn: inout CPTurn
  ) {
    atomicReads.tracker.respond(to: read, found, applied: applied, in: &turn)
  }

  /// Repeats a read after the entry that removes its obstacle, lets it wait, or fails it.
  @inline(never) mutating func unblock(
    _ blocked: ReadVerdict.Blocked, on replica: inout RaftReplica, _ reads: inout GroupReads,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let read: PendingRead = blocked.read
    let proposal: Proposal =
      switch blocked.obstacle {
      case .lock(let keys): writes.wait(.read(read), for: .lock, keys: keys, on: replica, in: &turn)
      case .sagaLocks(let entries): release(entries, for: read, to: &replica, in: &turn)
      case .overdue(let overdue): expire(overdue, for: read, to: &replica, in: &turn)
      }
    switch proposal {
    case .proposed(let index):
      reads.serve(
        read.requiring(index), mayMeetLocks: mayMeetLocks, on: replica, in: &turn, &outputs)
    case .waiting: break
    case .refused(let failure):
      read.fail(failure ?? Refusals.busy(in: replica.group), &turn.shared, &outputs)
    }
  }

  /// Proposes entries that release the locks of sagas. The result has the last index.
  private mutating func release(
    _ entries: [SagaEntry], for read: PendingRead, to replica: inout RaftReplica,
    in turn: inout CPTurn
  ) -> Proposal {
    var last: Proposal = .refused(nil)
    guard turn.now.instant < read.deadline else { return last }
    for entry in entries {
      let write = PendingWrite(.saga(entry.encoded), now: turn.now)
      last = writes.propose(write, to: &replica, in: &turn)
      guard last.index != nil else { return .refused(nil) }
    }
    return last
  }

  /// Proposes to expire the records that a read has met. If a job delays that, the read waits.
  private mutating func expire(
    _ overdue: ReadVerdict.Overdue, for read: PendingRead, to replica: inout RaftReplica,
    in turn: inout CPTurn
  ) -> Proposal {
    let keyspace: KeyspaceID = read.command.keyspace
    let hasLocks: Bool = writes.locks.hasTakenLocks
    // A lock may have kept the first attempt from expiring the records.
    guard overdue.isFirstAttempt || !hasLocks else { return .refused(nil) }
    if turn.status.historyKeyspaces.contains(keyspace),
      let failure = LeaderSpace.refusalOfExpiry(by: replica.raft, in: &turn)
    {
      return .refused(failure)
    }
    // A sweep does not cover all kinds of records, so only the first attempt uses one.
    let canSweep: Bool = !hasLocks && overdue.isFirstAttempt
    let entry = OverdueReads.entry(expiring: overdue.keys, in: keyspace, canSweep: canSweep)
    let proposal: Proposal =
      overdue.keys.isEmpty
      ? expiry.proposeBatch(through: &writes, to: &replica, in: &turn)
      : writes.proposeUpkeep(PendingWrite(entry, now: turn.now), to: &replica, now: turn.now)
    guard !proposal.isRefused, !overdue.isShared else {
      return .refused(Refusals.notExpired(in: replica.group))
    }
    guard proposal.index == nil else { return proposal }
    return writes.wait(.read(read), for: .expiry, on: replica, in: &turn)
  }

  // MARK: Completions

  mutating func executed(
    _ job: UInt64, _ outcome: LeaderJob.Outcome, on replica: inout RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    writes.executed(job, outcome, on: &replica, in: &turn, &outputs)
  }

  mutating func advance(
    _ round: RaftOutputs.Read, on replica: borrowing RaftReplica, _ outputs: inout NodeOutputs
  ) {
    writes.advance(round, on: replica, &outputs)
  }

  mutating func elapsedTimePaused() { expiry.elapsedTimePaused() }

  /// Called when a configuration changes whether this leader is a voter.
  mutating func restartExpiry() { expiry = ExpiryDriver() }

  /// Reports applied entries to the parts that follow the state. `replyToApplied` must follow.
  mutating func applied(
    _ result: ApplyResult, on replica: borrowing RaftReplica, in turn: inout CPTurn,
    _ outbox: inout [SagaOutboxEntry], _ outputs: inout NodeOutputs
  ) {
    if transactions.isActive || !result.transactions.isEmpty {
      transactions.applied(result, through: &writes, on: replica, in: &turn, &outputs)
    }
    if !atomicReads.isEmpty { atomicReads.tracker.applied(result) }
    drops.applied(through: result.index, dropped: result.droppedKeyspaces)
    if let updates = result.sagas {
      let delay: TimeAmount = turn.status.peers.network.delay
      sagas.applied(updates, through: result.index, delay: delay, now: turn.now.instant, &outbox)
    }
    guard result.term == term else { return }
    expiry.applied(result, by: replica.raft, hasLocks: writes.locks.hasTakenLocks, in: &turn)
  }

  /// Replies to the writes among the applied entries, of which `first` is the first.
  mutating func replyToApplied(
    _ result: ApplyResult, from first: LogIndex, on replica: inout RaftReplica, now: Instant,
    _ outputs: inout NodeOutputs
  ) {
    if result.index >= first, !writes.scanning.isEmpty {
      let began = exchange(&replica.applying.stepBegan, with: now)
      writes.scanning.applied(through: result.index, began: began, now: now)
    }
    writes.applied(result, from: first, on: replica, &outputs)
  }

  // MARK: Ticks and event loop iterations

  mutating func tick(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outbox: inout [SagaOutboxEntry],
    _ outputs: inout NodeOutputs
  ) {
    writes.tick(on: &replica, in: &turn, &outputs)
    guard turn.now.instant >= sagas.nextDeadline else { return }
    let delay: TimeAmount = turn.status.peers.network.delay
    sagas.send(applied: replica.appliedIndex, delay: delay, now: turn.now.instant, &outbox)
  }

  /// Proposes the entries that are due, and continues the requests whose wait is over.
  mutating func finishTurn(
    on replica: inout RaftReplica, _ reads: inout GroupReads, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    proposeUpkeep(to: &replica, in: &turn)
    if !writes.waiting.isEmpty || !writes.scanning.isEmpty {
      resumeWaiting(on: &replica, &reads, in: &turn, &outputs)
    }
    if transactions.isActive || writes.usesLocks {
      resumeUnlocked(on: &replica, &reads, in: &turn, &outputs)
    }
    if !atomicReads.isEmpty { atomicReads.advance(on: replica, in: &turn, &outputs) }
    if writes.usesLeaderJobs { writes.startJob(on: &replica, in: &turn, &outputs) }
  }

  /// Updates the group's share of the worker's `UncommittedBytes`.
  mutating func countUncommitted(_ bytes: Int, in turn: inout CPTurn) {
    writes.countUncommitted(bytes, in: &turn)
  }

  private mutating func proposeUpkeep(to replica: inout RaftReplica, in turn: inout CPTurn) {
    let now: Now = turn.now
    let version: ClusterVersion = turn.status.clusterVersion
    if replica.applying.version < version, proposedVersion < version {
      let write = PendingWrite(.version(version), now: now)
      if !writes.proposeUpkeep(write, to: &replica, now: now).isRefused {
        proposedVersion = version
      }
    }
    if turn.status.versionThreshold > 0, !writes.isPaused {
      _ = writes.raiseVersions(on: &replica, in: &turn)
    }
    if now.instant >= expiry.nextDeadline {
      expiry.proposeBatch(through: &writes, to: &replica, in: &turn)
    }
  }

  private mutating func resumeWaiting(
    on replica: inout RaftReplica, _ reads: inout GroupReads, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    writes.resume(on: &replica, in: &turn, &outputs)
    guard writes.waiting.has(.expiry), !writes.isPaused, !writes.activity.isRunning else { return }
    // If the expiry entry was refused, the repeated read proposes another one.
    for case .read(let read) in writes.takeAll(.expiry, on: replica, in: &turn, &outputs) {
      let again: PendingRead = read.requiring(replica.raft.lastIndex)
      reads.serve(again, mayMeetLocks: mayMeetLocks, on: replica, in: &turn, &outputs)
    }
  }

  private mutating func resumeUnlocked(
    on replica: inout RaftReplica, _ reads: inout GroupReads, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    for request in transactions.advance(through: &writes, to: &replica, in: &turn, &outputs) {
      if let read: PendingRead = request.read?.requiring(.zero) {
        reads.serve(read, mayMeetLocks: mayMeetLocks, on: replica, in: &turn, &outputs)
      } else if case .part(let message, _) = request {
        startPart(message, on: &replica, &reads, in: &turn, &outputs)
      }
    }
  }
}
