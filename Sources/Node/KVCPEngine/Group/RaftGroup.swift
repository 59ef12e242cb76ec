internal import KVBase
internal import KVCommand
internal import KVLog
internal import KVNodeContract
internal import KVRaft
internal import KVState
internal import KVWire

/// One replica of a group: a `RaftCore` and the requests that wait for it.
///
/// A mutation waits in `proposals` until its entry is applied locally, or until leadership is lost
/// and its outcome is unknown. A linearizable read waits in `reads` for a heartbeat round (or uses
/// a lease) and then for its index to be applied. `transfers` sends and receives snapshots. While
/// the log record that installs a snapshot is being written, no messages reach the core.
///
/// `execute` runs the core's outputs. Messages are sent immediately, or `held` until the write that
/// they depend on is durable. `finishTurn` adds the core's writes to the log batch, and passes
/// committed, durable entries to the driver one batch at a time (`applying`).
struct RaftGroup: Sendable {
  let identity: ReplicaIdentity
  let handle: ReplicaHandle
  private(set) var raft: RaftCore
  /// The outputs of `raft` that `execute` has not run yet. The buffer is reused.
  private var raftOutputs = RaftOutputs()
  private var held: HeldMessages
  private var applying: ApplyProgress
  private var proposals = ProposalQueue()
  var reads: GroupReads
  private var transfers: SnapshotTransfers
  var duties: LeaderDuties
  private var backlog = FollowerBacklog()

  /// Pass `isDurable: false` for a new replica whose creation is not yet durable in the log. The
  /// replica then holds its Raft messages until it is.
  init(_ recovered: NodeRecovery.Group, raft: RaftCore, handle: ReplicaHandle, isDurable: Bool) {
    held = HeldMessages(holdsAll: !isDurable)
    identity = ReplicaIdentity(group: recovered.group, id: raft.id)
    (self.handle, self.raft) = (handle, raft)
    reads = GroupReads(unconfirmedTail: recovered.unconfirmedTail)
    applying = ApplyProgress(recovered.status, generation: recovered.log.generation)
    transfers = SnapshotTransfers(generation: recovered.log.generation)
    duties = LeaderDuties(dropped: recovered.status.droppedKeyspaces)
  }

  // MARK: Status

  var group: GroupID { identity.group }
  private var own: LocalReplica { LocalReplica(identity: identity, handle: handle) }
  var isLeader: Bool { raft.role == .leader }
  var leader: NodeID? { raft.leader?.node }
  var version: ClusterVersion { applying.version }
  /// How far this replica has bootstrapped, which the HELLO handshake reports for the meta group.
  /// Terms change in memory first, so the reported state is never behind the state on disk.
  var bootstrapState: Hello.BootstrapState {
    held.holdsAll ? .empty : raft.term > .zero || raft.lastIndex > .zero ? .active : .initialized
  }
  /// The highest number given to a copy of this replica's state, even to a half-installed snapshot.
  var highestGeneration: Generation { transfers.highestGeneration }
  var hasOpenProposals: Bool { !proposals.isEmpty }

  /// Returns the status of the meta group's replica. This runs on each tick and is `mutating` only
  /// for speed: a non-mutating call would copy the replica out of its table.
  mutating func status(now: Instant) -> MetaStatus {
    let asOf = applying.currentAsOf(raft, now: now)
    return MetaStatus(
      leads: raft.hasCommittedInOwnTerm, isIdle: proposals.isEmpty, currentAsOf: asOf)
  }

  /// A follower applies committed entries on the next tick. This is `mutating` only for speed.
  private mutating func nextDeadline() -> Instant {
    guard raft.commitIndex <= applying.index else { return .zero }
    let others = min(reads.nextDeadline, transfers.nextDeadline, duties.nextDeadline)
    return min(raft.nextDeadline, proposals.nextDeadline, others)
  }

  var summary: ReplicaSummary { ReplicaSummary(raft, applying) }

  func notLeader(now: Instant, _ host: NodeStatus) -> Failure? {
    isLeader ? nil : Refusals.notLeader(of: group, raft, now: now, host)
  }

  func measure(into held: inout HeldItems) {
    held.groups.append((group, raft.heldEntries))
    held.reads += reads.all.map { ($0.caller.connection, ReadBudget.cost(of: $0.command)) }
  }

  mutating func checkInvariants() {
    raft.checkInvariants()
    if !transfers.isResetting { applying.checkInvariants(of: group, raft) }
    precondition(
      isLeader || proposals.isEmpty && reads.waitingForRound == 0,
      "\(group): \(raft.role) with \(proposals.count) proposals, \(reads.waitingForRound) reads")
  }

  // MARK: Requests and messages

  mutating func request(
    _ request: CPRequest, caller: Caller, now: Now, _ host: NodeStatus,
    _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    switch request {
    case .mutate(let command):
      proposals.submit(
        command, caller: caller, own, &raft, now: now, &raftOutputs, host, &shared, &outputs)
    case .read(let command, let limits):
      reads.request(
        command, limits, caller: caller, own, &raft, applied: applying.index,
        mayMeetOverdue: duties.expiry.mayHaveOverdue(at: now.instant), now: now.instant, host,
        &shared, &outputs)
    }
  }

  mutating func readDone(
    _ read: OpenReads.Read, _ found: AppliedRead, now: Now, _ host: NodeStatus,
    _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    var found = found
    switch OverdueReads.decide(
      &found, of: read.repeatable, &duties.expiry, &proposals, &raft, now: now, &raftOutputs, host,
      isLogFull: shared.uncommitted.isFull)
    {
    case .reply: read.reply(found, &shared.readBudget, &outputs)
    case .refuse: read.fail(Refusals.notExpired(in: group), &shared.readBudget, &outputs)
    case .readAgain(let read, let index):
      reads.serve(read, own, raft, at: index, applied: applying.index, host, &shared, &outputs)
    }
  }

  mutating func propose(_ body: CommandBody, now: Now, _ shared: inout CPSharedState) -> LogIndex? {
    defer { proposals.countUncommitted(raft.unappliedBytes, &shared) }
    return proposals.proposeInternal(body, &raft, now: now, &raftOutputs)
  }

  mutating func message(
    _ message: PeerMessage, now: Now, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ incoming: inout ReceiveBudget, _ outputs: inout NodeOutputs
  ) throws(WireError) {
    guard raft.admits(message.term) else {
      throw .invalid("peer message: its Raft term is too far above the group's current term")
    }
    guard message.to == identity.id, !transfers.isResetting else { return }
    guard backlog.space.admits(message, raft, duties, now.instant, host, &outputs) else { return }
    switch message.body {
    // A node with a stalled disk cannot lead, so it ignores requests to campaign.
    case .raft(.timeoutNow) where host.isDiskStalled: return
    case .raft(let body):
      raft.report(as: backlog.condition(raft, host, &shared))
      raft.receive(
        RaftMessage(term: message.term, body: host.isLogFull ? body.withoutEntries : body),
        from: message.from, now: now.instant, into: &raftOutputs)
    // Replies to snapshot messages bypass `held`. The sender repeats an offer that is ignored.
    case .snapshot where held.holdsAll: return
    case .snapshot(let body):
      transfers.message(
        body, from: message.from, term: message.term, own, &raft, now: now.instant, &raftOutputs,
        host, &shared.snapshots, &incoming, &outputs)
    }
    execute(now: now, host, &shared, &outputs)
  }

  mutating func heartbeat(
    _ message: HeartbeatMessage, now: Now, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outputs: inout NodeOutputs
  ) -> HeartbeatShortcut.Outcome {
    guard !transfers.isResetting, !held.holdsAll else { return .notHandled }
    let outcome = HeartbeatShortcut.handle(
      message, identity, &raft, &backlog, now: now.instant, &raftOutputs, host, &shared, &outputs)
    if case .needsTurn = outcome { execute(now: now, host, &shared, &outputs) }
    return outcome
  }

  /// Handles the completion of a step of one of this replica's snapshot transfers.
  mutating func snapshotStep(
    _ id: TransferID, _ step: SnapshotStep, now: Now, _ host: NodeStatus,
    _ shared: inout CPSharedState, _ log: inout LogBatch, _ outputs: inout NodeOutputs
  ) {
    let status = transfers.step(
      id, step, own, &raft, now: now.instant, host, &shared.snapshots, &outputs)
    execute(now: now, host, &shared, &outputs)
    guard let status else { return }
    // Flush first, so that pending Raft writes reach the log before the switch to the snapshot.
    flush(now: now, &log)
    execute(now: now, host, &shared, &outputs)
    transfers.reset(to: status, own, &raft, now: now.instant, &raftOutputs, host, &log, &outputs)
    execute(now: now, host, &shared, &outputs)
  }

  // MARK: Log completions

  /// Returns the cluster map if the write has installed a snapshot of the meta group.
  mutating func persisted(
    _ completion: LogBatch.Completion.Kind, now: Now, _ host: NodeStatus,
    _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) -> ClusterMap? {
    defer { execute(now: now, host, &shared, &outputs) }
    switch completion {
    case .removed, .partition: break
    case .created:
      held.replicaIsDurable()
      held.release(from: identity, host, &outputs)
    case .reset:
      let new = transfers.finishReset(own, &raft, now: now.instant, &raftOutputs, host, &outputs)
      guard let status = new else { return nil }
      applying.replace(by: status)
      duties.applied(through: status.appliedIndex, dropped: status.droppedKeyspaces)
      outputs.events.append(
        .snapshotInstalled(group: group, index: status.appliedIndex, term: status.appliedTerm))
      reads.applied(own, raft, through: applying.index, host, &shared, &outputs)
      return status.meta
    case .raft(let token):
      held.persisted(token)
      raft.persisted(token, now: now.instant, into: &raftOutputs)
      held.release(from: identity, host, &outputs)
    }
    return nil
  }

  mutating func logRead(
    _ number: UInt64, _ read: OpenLogReads.Read, _ entries: [LogEntry]?, now: Now,
    _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    switch read.purpose {
    case .replicate:
      raft.logRead(from: read.from, entries: entries, now: now.instant, into: &raftOutputs)
      execute(now: now, host, &shared, &outputs)
    case .apply(let through):
      guard applying.finishLogRead(number, through: through), !transfers.isResetting else { return }
      applying.applyFromLog(entries, from: read.from, of: group, &shared, &outputs)
    }
  }

  // MARK: Executing the core's outputs

  /// Adds the core's writes to the log batch. The core requests writes only when it is flushed.
  private mutating func flush(now: Now, _ log: inout LogBatch) {
    raft.flush(now: now.instant, into: &raftOutputs)
    own.appendWrites(of: raftOutputs, to: &log)
  }

  private mutating func execute(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    // Executing outputs can produce more, for example if a snapshot transfer cannot be started.
    while !raftOutputs.isEmpty {
      for at in raftOutputs.sends.indices {
        held.send(raftOutputs.sends[at], from: identity, host, &outputs)
      }
      for read in raftOutputs.reads {
        reads.advance(
          read, own, raft, applied: applying.index, now: now.instant, host, &shared, &outputs)
      }
      for read in raftOutputs.readLogs {
        _ = shared.logReads.begin(
          .replicate, own, from: read.from, through: read.through, maxBytes: read.maxBytes, &outputs
        )
      }
      if raftOutputs.leadershipLost {
        proposals.failAll(Refusals.leadershipLost(of: group, raft, host), into: &outputs)
      }
      if raftOutputs.roleChanged {
        duties.roleChanged(isLeader: isLeader, leader: leader, now: now.instant)
      }
      own.reportEvents(of: raftOutputs, raft, &outputs)
      let mayHaveLeft = raftOutputs.commitAdvanced || raftOutputs.configurationChanged
      if mayHaveLeft, reads.waitsForIndex, raft.isRemoved {
        reads.leftGroup(own, raft, host, &shared, &outputs)
      }
      let followers = raftOutputs.snapshotsNeeded
      raftOutputs.removeAll()
      for follower in followers {
        transfers.begin(
          to: follower, own, &raft, now: now.instant, &raftOutputs, host, &shared.snapshots,
          &outputs)
      }
    }
  }

  // MARK: Applying, ticks and flushing

  /// Returns the cluster map if the entries have changed it.
  mutating func applied(
    _ result: ApplyResult, now: Now, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outbox: inout [SagaOutboxEntry], _ outputs: inout NodeOutputs
  ) -> ClusterMap? {
    guard let first = applying.applied(result) else { return nil }
    raft.applied(through: result.index)
    raft.noteLogTime(result.logTimeMilliseconds, version: result.version)
    _ = backlog.condition(raft, host, &shared)
    duties.applied(result, raft, now: now.instant, host, &outbox)
    let receipt = own.receipt(forCommitOf: result.index, raft)
    proposals.replyToApplied(result, from: first, receipt: receipt, into: &outputs)
    reads.applied(own, raft, through: applying.index, host, &shared, &outputs)
    return result.meta
  }

  mutating func tick(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ outbox: inout [SagaOutboxEntry],
    _ outputs: inout NodeOutputs
  ) {
    applying.ticked()
    if !transfers.isResetting, now.instant >= raft.nextDeadline,
      Candidacy.mayTick(raft, host, now: now.instant)
    {
      raft.tick(now: now.instant, into: &raftOutputs)
    }
    if now.instant >= proposals.nextDeadline {
      proposals.endHold(own, &raft, now: now, &raftOutputs, host, &shared, &outputs)
    }
    transfers.tick(own, &raft, now: now.instant, &raftOutputs, host, &shared.snapshots, &outputs)
    reads.tick(own, applied: applying.index, now: now.instant, host, &shared, &outputs)
    if now.instant >= duties.sagas.nextDeadline {
      duties.sagas.send(of: group, applied: applying.index, now: now.instant, &outbox)
    }
    execute(now: now, host, &shared, &outputs)
  }

  mutating func finishTurn(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ log: inout LogBatch,
    _ outputs: inout NodeOutputs
  ) -> Instant {
    if version < host.clusterVersion {
      duties.raiseVersion(to: host.clusterVersion, &proposals, &raft, now: now, &raftOutputs)
    }
    if now.instant >= duties.expiry.nextDeadline {
      duties.expiry.proposeBatch(&proposals, &raft, now: now, &raftOutputs, host)
    }
    if raft.needsFlush, !transfers.isResetting { flush(now: now, &log) }
    execute(now: now, host, &shared, &outputs)
    // A write to a state store that is under pressure would block the whole node.
    if raft.commitIndex > applying.index, !host.isUnderPressure, !transfers.isResetting {
      applying.applyNext(own, &raft, isUrgent: reads.isUrgent(now.instant), &shared, &outputs)
    }
    proposals.countUncommitted(raft.unappliedBytes, &shared)
    return nextDeadline()
  }

  // MARK: Commands from the host

  /// Campaigns at once if the group never had a leader. Called on a new group's preferred leader.
  mutating func campaignIfNew(now: Instant) {
    if raft.term == .zero { raft.campaignSoon(now: now) }
  }

  /// Returns false if the duty changed nothing in the Raft core.
  mutating func perform(
    _ duty: ReplicaDuty, now: Now, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    defer { execute(now: now, host, &shared, &outputs) }
    return duties.perform(
      duty, &raft, applied: applying.index, now: now.instant, &raftOutputs, host)
  }

  /// Transfers leadership to the preferred node, if due. Returns true if a transfer started.
  mutating func balance(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard let to = duties.preferredSuccessor(in: raft, host, now: now.instant) else { return false }
    defer { execute(now: now, host, &shared, &outputs) }
    return raft.transferLeadership(to: to, now: now.instant, into: &raftOutputs)
  }

  /// Advances a replica move; leader only. Only learners in `verified` may become voters.
  mutating func advanceMove(
    _ move: ReplicaMove, verified: [ReplicaID], now: Now, _ host: NodeStatus,
    _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) -> MoveStep {
    guard raft.hasCommittedInOwnTerm, !raft.isTransferring, !proposals.isHeld else { return .wait }
    let step = duties.moves.advance(move, verified: verified, &raft, now: now, &raftOutputs, host)
    if step == .proposed { execute(now: now, host, &shared, &outputs) }
    return step
  }

  /// Returns true if the deletion of a dropped keyspace's records was proposed.
  mutating func dropRecords(_ dropped: KeyspaceIDSet, now: Now) -> Bool {
    raft.hasCommittedInOwnTerm
      && duties.dropRecords(dropped, &proposals, &raft, now: now, &raftOutputs)
  }

  mutating func compact(
    _ flushed: FlushedGroup, _ host: NodeStatus, now: Instant, _ outputs: inout NodeOutputs
  ) {
    guard !transfers.isResetting else { return }
    // Keep the entries after a snapshot until the follower that receives it has caught up.
    let needed = transfers.lowestIndexNeeded(raft, share: flushed.firstForFollowers, now: now)
    LogRetention.compact(
      flushed, applied: applying.index, forTransfers: needed, &raft, host, now: now, &outputs)
  }

  /// Fails all waiting requests when the replica is removed. Its proposals may still take effect.
  mutating func close(
    _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    backlog.close(&shared)
    proposals.failAll(Refusals.leadershipLost(of: group, raft, host), into: &outputs)
    reads.close(Refusals.removed(group, host.node), &shared, &outputs)
    proposals.countUncommitted(0, &shared)
    for id in transfers.openSnapshots { outputs.snapshots.append(.close(id)) }
  }
}
