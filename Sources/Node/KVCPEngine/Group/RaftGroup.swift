internal import KVBase
internal import KVCommand
internal import KVLog
internal import KVNodeContract
internal import KVRaft
internal import KVState
internal import KVWire

/// One replica of a group and the requests that wait for it.
///
/// While the replica leads, its `leadership` holds the writes until their entries are applied. A
/// linearizable read waits in `reads` for a heartbeat round (or uses a lease) and then for its
/// index to be applied. `transfers` sends and receives snapshots. While the log record that
/// installs a snapshot is being written, no messages reach the Raft core.
///
/// `execute` runs the core's outputs. Messages are sent immediately, or kept until the write that
/// they depend on is durable. `finishTurn` adds the core's writes to the log batch, and passes
/// committed, durable entries to the driver one batch at a time (`ApplyProgress`).
struct RaftGroup: Sendable {
  var replica: RaftReplica
  private var unsynced: UnsyncedMessages
  var reads: GroupReads
  private(set) var leadership: GroupLeader?
  private var carryover = GroupLeader.Carryover()
  private var transfers: SnapshotTransfers
  private var retention: LogRetention
  var duties = LeaderDuties()
  private var backlog = FollowerBacklog()
  /// `execute` copies these from the Raft core. A read-only call to the core would copy the whole
  /// group out of its table.
  private(set) var isLeader = false
  private(set) var leader: NodeID?

  /// Pass `isDurable: false` for a new replica whose creation is not yet durable in the log. The
  /// replica then holds its Raft messages until it is.
  init(
    _ recovered: NodeRecovery.Group, raft: RaftCore, handle: ReplicaHandle, isDurable: Bool,
    now: Instant
  ) {
    replica = RaftReplica(recovered, raft: raft, handle: handle)
    retention = LogRetention(now: now)
    unsynced = UnsyncedMessages(delaysAll: !isDurable)
    reads = GroupReads(unconfirmedTail: recovered.unconfirmedTail)
    transfers = SnapshotTransfers(of: replica.identity, generation: recovered.log.generation)
  }

  // MARK: Status

  var group: GroupID { replica.group }
  var handle: ReplicaHandle { replica.handle }
  var version: ClusterVersion { replica.applying.version }
  var summary: ReplicaSummary { ReplicaSummary(replica.raft, replica.applying, transfers.saver) }

  /// The highest number given to a copy of this replica's state, even to a half-installed snapshot.
  var highestGeneration: Generation { transfers.highestGeneration }

  /// How far this replica has bootstrapped, which the HELLO handshake reports for the meta group.
  /// Terms change in memory first, so the reported state is never behind the state on disk.
  var bootstrapState: Hello.BootstrapState {
    guard !unsynced.delaysAll else { return .empty }
    return replica.raft.term > .zero || replica.raft.lastIndex > .zero ? .active : .initialized
  }

  /// Returns the status of the meta group's replica. This runs on each tick and is `mutating` only
  /// for speed: a non-mutating call would copy the replica out of its table.
  mutating func metaStatus(now: Instant) -> MetaStatus {
    MetaStatus(
      leads: replica.raft.hasCommittedInOwnTerm, isIdle: leadership?.hasWrites != true,
      currentAsOf: replica.applying.currentAsOf(replica.raft, now: now))
  }

  /// A follower applies committed entries on the next tick. This is `mutating` only for speed.
  private mutating func nextDeadline() -> Instant {
    guard replica.raft.commitIndex <= replica.appliedIndex else { return .zero }
    return min(replica.raft.nextDeadline, otherDeadline())
  }

  private mutating func otherDeadline() -> Instant {
    min(reads.nextDeadline, transfers.nextDeadline, leadership?.nextDeadline() ?? .distantFuture)
  }

  /// Whether the replica needs no timer but that of its heartbeats or its election.
  mutating func isSettled() -> Bool {
    replica.raft.isSettled && leadership?.hasWrites != true && !unsynced.delaysAll
      && !transfers.isResetting && !backlog.space.needsReset && otherDeadline() == .distantFuture
      && !(isLeader && duties.prefers(leaderOtherThan: replica.raft.id.node))
  }

  mutating func catchUp(with quiescence: borrowing Quiescence) { quiescence.catchUp(&replica.raft) }

  func notLeader(now: Instant, _ status: NodeStatus) -> Failure? {
    isLeader ? nil : Refusals.notLeader(replica.raft, now: now, status)
  }

  mutating func measure(into held: inout HeldItems) {
    held.groups.append((group, replica.raft.heldEntries))
    held.reads += reads.all.map { ($0.origin.caller?.connection, ReadBudget.cost(of: $0.command)) }
    held.reads += leadership?.waitingReads.map { ($0.origin.caller?.connection, $0.bytes) } ?? []
  }

  mutating func checkInvariants() {
    replica.raft.checkInvariants()
    precondition(
      isLeader == replica.isLeader && leader == replica.raft.leader?.node,
      "\(group): the cached leader \(leader ?? NodeID(0)) is outdated on a \(replica.raft.role)")
    if !transfers.isResetting { replica.applying.checkInvariants(of: group, replica.raft) }
    leadership?.checkInvariants(on: replica)
    let hasLeadership: Bool = if case .some = leadership { true } else { false }
    precondition(
      hasLeadership == isLeader && (isLeader || reads.waitingForRound == 0),
      "\(group): \(replica.raft.role) with leadership \(hasLeadership), "
        + "\(reads.waitingForRound) reads")
  }

  // MARK: Requests

  private var mayMeetLocks: Bool { mutating get { leadership?.mayMeetLocks == true } }

  mutating func request(
    _ request: CPRequest, from caller: Caller, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    leadership?.noteRequest(by: caller.user)
    switch request {
    case .read(let command, var constraints):
      if constraints.level == .stale, let limit: TimeAmount = constraints.maximumAge {
        constraints.level = reads.level(forMaximumAge: limit, on: replica, in: &turn)
      }
      let mayMeet: Bool = leadership?.mayHaveOverdue(at: turn.now) ?? true
      var read = PendingRead(command, from: .client(caller), constraints, mayMeetOverdue: mayMeet)
      guard reads.admit(&read, constraints, on: &replica, in: &turn, &outputs) else { return }
      reads.serve(read, mayMeetLocks: mayMeetLocks, on: replica, in: &turn, &outputs)
    case .write(var write) where isLeader:
      write.caller = caller
      leadership?.submit(write, to: &replica, in: &turn, &outputs)
    case .call(let call) where isLeader:
      leadership?.submit(call, from: caller, to: replica, in: &turn, &outputs)
    case .atomicRead(let read) where isLeader:
      leadership?.begin(read, from: caller, in: &turn, &outputs)
    case .write, .call, .atomicRead:
      outputs.fail(caller, Refusals.notLeader(replica.raft, now: turn.now.instant, turn.status))
    }
  }

  mutating func readDone(
    _ read: OpenReads.Read, _ found: AppliedRead, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    var found = found
    let elapsed: UInt64? = leadership?.elapsed(at: turn.now.instant)
    switch ReadVerdict.decide(&found, of: read, on: replica, elapsed: elapsed, in: &turn) {
    case .reply:
      if case .client(let caller) = read.origin {
        read.reply(to: caller, found, on: replica, &turn.shared.readBudget, &outputs)
      } else if isLeader {
        leadership?.respond(to: read, found, applied: replica.appliedIndex, in: &turn)
      } else {
        var empty = ReadTracker()
        empty.respond(to: read, found, applied: replica.appliedIndex, in: &turn)
      }
    case .blocked(let blocked) where isLeader:
      leadership?.unblock(blocked, on: &replica, &reads, in: &turn, &outputs)
    case .blocked:
      let failure = Refusals.notLeader(replica.raft, now: turn.now.instant, turn.status)
      read.fail(failure, &turn.shared, &outputs)
    case .fail(let failure): read.fail(failure, &turn.shared, &outputs)
    }
  }

  // MARK: Inputs for a leader

  mutating func cancelWrites(
    _ abandoned: AbandonedRequests, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Bool {
    leadership?.cancel(abandoned, in: &turn, &outputs) == true
  }

  mutating func executed(
    _ job: UInt64, _ outcome: LeaderJob.Outcome, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    leadership?.executed(job, outcome, on: &replica, in: &turn, &outputs)
  }

  mutating func propose(_ body: CommandBody, in turn: inout CPTurn) -> LogIndex? {
    leadership?.propose(body, to: &replica, in: &turn)
  }

  mutating func mustOpenHistory(of keyspace: KeyspaceID) -> Bool {
    leadership?.hasOpenedHistory(of: keyspace) == false
  }

  mutating func openHistory(of keyspace: KeyspaceID, _ settings: HistorySettings, now: Now) -> Bool
  {
    leadership?.openHistory(of: keyspace, settings, on: &replica, now: now) == true
  }

  mutating func dropRecords(of dropped: KeyspaceIDSet, now: Now) -> Bool {
    leadership?.dropRecords(of: dropped, on: &replica, now: now) == true
  }

  mutating func message(
    _ message: LeaderMessage, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    leadership?.receive(message, on: &replica, &reads, in: &turn, &outputs)
  }

  // MARK: Messages

  mutating func message(
    _ message: PeerMessage, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) throws(WireError) {
    guard replica.raft.admits(message.term) else {
      throw .invalid("peer message: its Raft term is too far above the group's current term")
    }
    guard message.to == replica.raft.id, !transfers.isResetting else { return }
    if case .snapshot(.offer) = message.body { transfers.prepare(&replica, in: &turn, &outputs) }
    guard backlog.space.admits(message, on: replica, in: &turn, &outputs) else { return }
    switch message.body {
    // A node that cannot lead ignores requests to campaign.
    case .raft(.timeoutNow) where turn.status.isDiskStalled || turn.status.mustNotLead(group):
      return
    case .raft(let body):
      replica.raft.report(as: backlog.condition(of: replica.raft, in: &turn))
      replica.raft.receive(
        RaftMessage(term: message.term, body: turn.status.isLogFull ? body.withoutEntries : body),
        from: message.from, now: turn.now.instant, into: &replica.raftOutputs)
    case .retain(let index, let followsSnapshot, let stateBytes):
      retention.peerStateBytes = Int(clamping: stateBytes)
      retention.retain(
        after: index, followsSnapshot: followsSnapshot, for: message.from, now: turn.now.instant)
    // Replies to snapshot messages bypass `unsynced`. The sender repeats an offer that is ignored.
    case .snapshot where unsynced.delaysAll: return
    case .snapshot(let body):
      let sender = SnapshotTransfers.Sender(id: message.from, term: message.term)
      transfers.receive(body, from: sender, on: &replica, in: &turn, &outputs)
    }
    execute(in: &turn, &outputs)
  }

  mutating func heartbeat(
    _ message: HeartbeatMessage, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> HeartbeatShortcut.Outcome {
    guard !transfers.isResetting, !unsynced.delaysAll else { return .notHandled }
    let outcome = HeartbeatShortcut.handle(message, on: &replica, &backlog, in: &turn, &outputs)
    if case .needsTurn = outcome { execute(in: &turn, &outputs) }
    return outcome
  }

  // MARK: Completions

  /// Handles the completion of a step of one of this replica's snapshot transfers.
  mutating func snapshotStep(
    _ id: TransferID, _ step: SnapshotStep, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let installed = transfers.completed(step, of: id, on: &replica, in: &turn, &outputs)
    execute(in: &turn, &outputs)
    guard let installed else { return }
    // Flush first, so that pending Raft writes reach the log before the switch to the snapshot.
    replica.flush(in: &turn)
    execute(in: &turn, &outputs)
    transfers.reset(&replica, to: installed, in: &turn, &outputs)
    execute(in: &turn, &outputs)
  }

  /// Returns the cluster map if the write has installed a snapshot of the meta group.
  mutating func persisted(
    _ completion: LogBatch.Completion.Kind, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Boxed<ClusterMap>? {
    defer { execute(in: &turn, &outputs) }
    switch completion {
    case .removed, .partition, .batch: break
    case .created:
      unsynced.replicaIsDurable()
      unsynced.release(from: replica.identity, in: &turn, &outputs)
    case .reset:
      guard let state = transfers.finishReset(of: &replica, in: &turn, &outputs) else { return nil }
      replica.applying.replace(by: state)
      outputs.events.append(
        .snapshotInstalled(group: group, index: state.appliedIndex, term: state.appliedTerm))
      reads.applied(mayMeetLocks: false, on: replica, in: &turn, &outputs)
      return state.meta.map(Boxed.stored)
    case .raft(let token):
      unsynced.persisted(token)
      replica.raft.persisted(token, now: turn.now.instant, into: &replica.raftOutputs)
      unsynced.release(from: replica.identity, in: &turn, &outputs)
    }
    return nil
  }

  mutating func logRead(
    _ number: UInt64, _ read: OpenLogReads.Read, _ entries: [LogEntry]?, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    switch read.purpose {
    case .replicate:
      replica.raft.logRead(
        from: read.from, entries: entries, now: turn.now.instant, into: &replica.raftOutputs)
      execute(in: &turn, &outputs)
    case .apply(let through):
      let isWanted = replica.applying.finishLogRead(number, through: through)
      guard isWanted, !transfers.isResetting else { return }
      replica.applying.applyFromLog(
        entries, from: read.from, of: replica.identity, in: &turn, &outputs)
    }
  }

  mutating func stepApplied(_ step: ApplyStep, now: Instant) {
    replica.applying.stepApplied(step)
    duties.stepApplied(now: now)
    if replica.pauseElapsedTime(during: step.entries[0], now: now) {
      leadership?.elapsedTimePaused()
    }
  }

  /// Returns the cluster map if the entries have changed it.
  mutating func applied(
    _ result: ApplyResult, in turn: inout CPTurn, _ outbox: inout [SagaOutboxEntry],
    _ outputs: inout NodeOutputs
  ) -> Boxed<ClusterMap>? {
    guard let first = replica.applying.applied(result) else { return nil }
    replica.raft.setElapsedTimePaused(false, now: turn.now.instant)
    replica.raft.applied(through: result.index)
    if result.isQuarantined, !replica.raft.isQuarantined { quarantine(in: &turn, &outputs) }
    replica.raft.noteLogTime(result.logTimeMilliseconds, version: result.version)
    _ = backlog.condition(of: replica.raft, in: &turn)
    leadership?.applied(result, on: replica, in: &turn, &outbox, &outputs)
    leadership?.replyToApplied(result, from: first, on: &replica, now: turn.now.instant, &outputs)
    reads.applied(mayMeetLocks: mayMeetLocks, on: replica, in: &turn, &outputs)
    return result.isQuarantined ? nil : result.meta
  }

  /// Stepping down fails the waiting writes, whose results would come from the wrong state.
  private mutating func quarantine(in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    replica.raft.quarantine()
    duties.stepDowns.stepDown(.quarantined, &replica, now: turn.now.instant)
    transfers.quarantined(replica, in: &turn, &outputs)
    execute(in: &turn, &outputs)
  }

  // MARK: Executing the core's outputs

  private mutating func execute(in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    // Executing outputs can produce more, for example if a snapshot transfer cannot be started.
    while !replica.raftOutputs.isEmpty {
      for at in replica.raftOutputs.sends.indices {
        unsynced.send(replica.raftOutputs.sends[at], from: replica.identity, in: &turn, &outputs)
      }
      for round in replica.raftOutputs.reads {
        reads.advance(round, mayMeetLocks: mayMeetLocks, on: replica, in: &turn, &outputs)
        leadership?.advance(round, on: replica, &outputs)
      }
      if !replica.raftOutputs.readLogs.isEmpty { replica.readLog(in: &turn, &outputs) }
      if replica.raftOutputs.leadershipLost {
        endLeadership(in: &turn, &outputs)
        outputs.events.append(duties.stepDowns.event(for: replica.raft, now: turn.now.instant))
      }
      if replica.raftOutputs.roleChanged { roleChanged(now: turn.now.instant) }
      replica.reportEvents(into: &outputs)
      let mayHaveLeft =
        replica.raftOutputs.commitAdvanced || replica.raftOutputs.configurationChanged
      if mayHaveLeft, reads.waitsForIndex, replica.raft.isRemoved {
        reads.leftGroup(on: replica, in: &turn, &outputs)
      }
      let followers = replica.raftOutputs.snapshotsNeeded
      replica.raftOutputs.removeAll()
      for follower in followers {
        transfers.begin(to: follower, from: &replica, in: &turn, &outputs)
      }
    }
  }

  @inline(never) private mutating func roleChanged(now: Instant) {
    isLeader = replica.isLeader
    leader = replica.raft.leader?.node
    duties.roleChanged(of: replica.raft, now: now)
    leadership?.restartExpiry()
    if isLeader, case .none = leadership { leadership = GroupLeader(of: replica, after: carryover) }
  }

  @inline(never) private mutating func endLeadership(
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    if let ended = leadership.take() { carryover = ended.end(on: replica, in: &turn, &outputs) }
  }

  // MARK: Ticks and event loop iterations

  mutating func tick(
    in turn: inout CPTurn, _ outbox: inout [SagaOutboxEntry], _ outputs: inout NodeOutputs
  ) {
    let now = turn.now.instant
    replica.applying.ticked()
    if !transfers.isResetting, now >= replica.raft.nextDeadline,
      Candidacy.mayTick(replica.raft, in: &turn)
    {
      replica.raft.tick(now: now, into: &replica.raftOutputs)
    }
    leadership?.tick(on: &replica, in: &turn, &outbox, &outputs)
    transfers.tick(on: &replica, in: &turn, &outputs)
    reads.tick(on: replica, in: &turn, &outputs)
    execute(in: &turn, &outputs)
  }

  /// Returns the time at which the replica needs its next tick.
  mutating func finishTurn(in turn: inout CPTurn, _ outputs: inout NodeOutputs) -> Instant {
    leadership?.finishTurn(on: &replica, &reads, in: &turn, &outputs)
    if replica.raft.needsFlush, !transfers.isResetting { replica.flush(in: &turn) }
    execute(in: &turn, &outputs)
    // A write to a state store that is under pressure would block the whole node.
    if replica.raft.commitIndex > replica.appliedIndex, !turn.status.isUnderPressure,
      !transfers.isResetting
    {
      let isUrgent = reads.isUrgent(turn.now.instant)
      replica.applying.applyNext(
        from: &replica.raft, of: replica.handle, isUrgent: isUrgent, in: &turn, &outputs)
    }
    leadership?.countUncommitted(replica.raft.unappliedBytes, in: &turn)
    return nextDeadline()
  }

  // MARK: Commands from the host

  /// Returns false if the duty changed nothing in the Raft core.
  mutating func perform(
    _ duty: ReplicaDuty, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Bool {
    defer { execute(in: &turn, &outputs) }
    if case .checkProgress = duty { retention.checkCatchUps(&transfers, &replica, &turn, &outputs) }
    let hasScanningWrites = leadership?.hasScanningWrites == true
    return duties.perform(duty, on: &replica, hasScanningWrites: hasScanningWrites, in: &turn)
  }

  /// Transfers leadership to the preferred node, if due. Returns true if a transfer started.
  mutating func balance(in turn: inout CPTurn, _ outputs: inout NodeOutputs) -> Bool {
    // A new leader would invalidate a backup's cut.
    if leadership?.isPaused == true { return false }
    guard duties.transferToPreferred(from: &replica, in: &turn) else { return false }
    execute(in: &turn, &outputs)
    return true
  }

  /// Advances a replica move; leader only. Only learners in `verified` may become voters.
  mutating func advanceMove(
    _ move: ReplicaMove, verified: [ReplicaID], in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> MoveStep {
    guard replica.raft.hasCommittedInOwnTerm, !replica.raft.isTransferring,
      leadership?.isPaused == false
    else { return .wait }
    let step = duties.moves.advance(move, verified: verified, on: &replica, in: &turn)
    if step == .proposed { execute(in: &turn, &outputs) }
    return step
  }

  mutating func compact(
    _ flushed: FlushedGroup, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard !transfers.isResetting else { return }
    // Keep the entries after a snapshot until the follower that receives it has caught up.
    let needed = transfers.lowestIndexNeeded(
      replica.raft, share: flushed.firstForFollowers, now: turn.now.instant)
    retention.compact(flushed, keepingAfter: needed, on: &replica, in: &turn, &outputs)
  }

  /// Fails all waiting requests when the replica is removed. Its proposals may still take effect.
  mutating func close(in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    if isLeader { outputs.events.append(duties.stepDowns.event(.removed, in: group)) }
    backlog.close(in: &turn)
    endLeadership(in: &turn, &outputs)
    reads.close(with: Refusals.removed(group, turn.status.node), in: &turn, &outputs)
    for id in transfers.openSnapshots { outputs.snapshots.append(.close(id)) }
  }
}
