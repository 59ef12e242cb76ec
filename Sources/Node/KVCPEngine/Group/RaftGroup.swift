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
  /// Identifies the copy of the group's state in use. Installing a snapshot creates a new copy.
  private(set) var generation: Generation
  private var raft: RaftCore
  /// The outputs of `raft` that `execute` has not run yet. The buffer is reused.
  private var raftOutputs = RaftOutputs()
  private var held: HeldMessages
  private var applying: ApplyProgress
  private var proposals = ProposalQueue()
  private var reads = GroupReads()
  private var transfers: SnapshotTransfers
  private var duties: LeaderDuties
  private var uncommitted = UncommittedBytes.Share()
  private var backlog = FollowerBacklog()

  /// Pass `isDurable: false` for a new replica whose creation is not yet durable in the log. The
  /// replica then holds its Raft messages until it is.
  init(_ recovered: NodeRecovery.Group, raft: RaftCore, handle: ReplicaHandle, isDurable: Bool) {
    held = HeldMessages(holdsAll: !isDurable)
    identity = ReplicaIdentity(group: recovered.group, id: raft.id)
    self.handle = handle
    self.raft = raft
    generation = recovered.log.generation
    applying = ApplyProgress(recovered.status)
    transfers = SnapshotTransfers(generation: recovered.log.generation)
    duties = LeaderDuties(dropped: recovered.status.droppedKeyspaces)
  }

  // MARK: Status

  var group: GroupID { identity.group }
  private var own: LocalReplica { LocalReplica(identity: identity, handle: handle) }
  var isLeader: Bool { raft.role == .leader }
  var leader: NodeID? { raft.leader?.node }
  var term: Term { raft.term }
  /// How far this replica has bootstrapped, which the HELLO handshake reports for the meta group.
  /// Terms change in memory first, so the reported state is never behind the state on disk.
  var bootstrapState: Hello.BootstrapState {
    held.holdsAll ? .empty : raft.term > .zero || raft.lastIndex > .zero ? .active : .initialized
  }
  var appliedIndex: LogIndex { applying.index }
  var digest: UInt64 { applying.digest }
  /// The highest number given to a copy of this replica's state, even to a half-installed snapshot.
  var highestGeneration: Generation { transfers.highestGeneration }
  var hasOpenProposals: Bool { !proposals.isEmpty }

  /// Returns the status of the meta group's replica. This runs on each tick and is `mutating` only
  /// for speed: a non-mutating call would copy the replica out of its table.
  mutating func status(now: Instant) -> MetaStatus {
    let isApplied = applying.index > .zero && applying.index >= raft.commitIndex
    return MetaStatus(
      leads: isEstablishedLeader, isIdle: !hasOpenProposals,
      currentAsOf: isApplied ? raft.age(now: now).map { now.earlier(by: $0) } : nil)
  }

  /// Whether this replica is the leader and has committed everything that earlier leaders did.
  private var isEstablishedLeader: Bool { isLeader && raft.hasCommittedInOwnTerm }

  var nextDeadline: Instant {
    min(raft.nextDeadline, reads.nextDeadline, transfers.nextDeadline, duties.sagas.nextDeadline)
  }

  var report: NodeReport.Group {
    NodeReport.Group(
      group: group, role: raft.role, term: raft.term, leader: leader ?? NodeID(0),
      commit: raft.commitIndex, applied: applying.index, last: raft.lastIndex,
      base: raft.baseIndex, digest: applying.digest)
  }

  mutating func checkInvariants() {
    raft.checkInvariants()
    precondition(
      applying.index <= raft.commitIndex || transfers.isResetting,
      "\(group): applied index \(applying.index) exceeds commit index \(raft.commitIndex)")
    precondition(
      isLeader || proposals.isEmpty,
      "\(group): a non-leader (role \(raft.role)) has \(proposals.count) pending proposals")
    precondition(
      isLeader || reads.waitingForRound == 0,
      "\(group): a non-leader (role \(raft.role)) has \(reads.waitingForRound) reads that wait "
        + "for a ReadIndex round")
  }

  // MARK: Requests

  mutating func request(
    _ request: CPRequest, caller: Caller, now: Now, _ host: NodeStatus,
    _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    switch request {
    case .mutate(let command):
      if let failure = propose(command, caller: caller, now: now, host, &shared, &outputs) {
        outputs.fail(caller, failure)
      }
    case .read(let command, let limits):
      reads.request(
        command, limits, caller: caller, own, &raft, applied: applying.index, now: now.instant,
        host, &shared, &outputs)
    }
  }

  private mutating func propose(
    _ command: Bytes, caller: Caller, now: Now, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outputs: inout NodeOutputs
  ) -> Failure? {
    guard isLeader else { return Refusals.notLeader(of: group, raft, now: now.instant, host) }
    if let failure = Refusals.createdAhead(command, in: raft, now: now, host) { return failure }
    guard !host.isUnderPressure, !proposals.isFull else { return host.overloaded("state store") }
    guard !shared.uncommitted.isFull else { return host.overloaded("Raft log") }
    do {
      let index = try raft.propose(
        .command, payload: command, wallMilliseconds: now.wallMilliseconds, now: now.instant,
        into: &raftOutputs)
      uncommitted.update(raft.unappliedBytes, in: &shared.uncommitted)
      if PlantedFault.acknowledgeBeforeCommit.isPlanted,
        acknowledgesEarly(command, caller, index: index, &outputs)
      {
        return nil
      }
      proposals.append(index, caller: caller)
      return nil
    } catch {
      switch error {
      case .notLeader, .transferring:
        return Refusals.notLeader(of: group, raft, now: now.instant, host)
      case .tooMuchUncommitted: return host.overloaded("group \(group.rawValue)")
      case .followersAreFull: return Refusals.followersAreFull(of: group)
      }
    }
  }

  /// Proposes an internal command. Returns its index, or `nil` if it cannot be proposed now.
  mutating func proposeInternal(_ body: CommandBody, now: Now) -> LogIndex? {
    guard isLeader, !proposals.isFull else { return nil }
    var writer = ByteWriter()
    Command(session: .none, body: body).encode(into: &writer)
    let payload = writer.take()
    // If an undecodable entry were committed, it would stop every node that applies it, and would
    // do so again after each restart.
    precondition((try? Command(decoding: payload)) != nil, "proposal cannot be decoded: \(body)")
    guard
      let index = try? raft.propose(
        .command, payload: payload, wallMilliseconds: now.wallMilliseconds,
        now: now.instant, into: &raftOutputs)
    else { return nil }
    proposals.append(index, caller: nil)
    return index
  }

  /// Discards the waiting reads of a closed connection.
  mutating func clientDisconnected(_ connection: ConnectionID, _ shared: inout CPSharedState) {
    reads.remove(of: connection, &shared)
  }

  mutating func cancel(
    _ caller: Caller, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    reads.cancel(caller, &shared, &outputs)
  }

  // MARK: Messages

  mutating func message(
    _ message: PeerMessage, now: Now, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ incoming: inout ReceiveBudget, _ outputs: inout NodeOutputs
  ) throws(WireError) {
    guard raft.admits(message.term) else {
      throw .invalid("peer message: its Raft term is too far above the group's current term")
    }
    guard message.to == identity.id, !transfers.isResetting else { return }
    switch message.body {
    // A node with a stalled disk cannot lead, so it ignores requests to campaign.
    case .raft(.timeoutNow) where host.isDiskStalled: return
    case .raft(let body):
      raft.report(as: backlog.condition(raft, host, &shared))
      raft.receive(
        RaftMessage(term: message.term, body: host.isLogFull ? body.withoutEntries : body),
        from: message.from, now: now.instant, into: &raftOutputs)
    case .snapshot(let body):
      transfers.message(
        body, from: message.from, term: message.term, own, &raft, now: now.instant, &raftOutputs,
        host, &shared.snapshots, &incoming, &outputs)
    }
    execute(now: now, host, &shared, &outputs)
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

  private mutating func finishReset(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) -> ClusterMap? {
    guard
      let status = transfers.finishReset(own, &raft, now: now.instant, &raftOutputs, host, &outputs)
    else { return nil }
    generation = status.generation
    applying.replace(by: status)
    duties.applied(through: status.appliedIndex, dropped: status.droppedKeyspaces)
    outputs.events.append(
      .snapshotInstalled(group: group, index: status.appliedIndex, term: status.appliedTerm))
    reads.applied(own, raft, through: applying.index, host, &shared, &outputs)
    return status.meta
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
      while let send = held.popReleased() { self.send(send, host, &outputs) }
    case .reset: return finishReset(now: now, host, &shared, &outputs)
    case .raft(let token):
      held.persisted(token)
      raft.persisted(token, now: now.instant, into: &raftOutputs)
      while let send = held.popReleased() { self.send(send, host, &outputs) }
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
      guard let entries, !entries.isEmpty else {
        outputs.fatal =
          "group \(group) cannot apply entry \(read.from): the entry is no longer in the log"
        return
      }
      apply(entries, &shared, &outputs)
    }
  }

  // MARK: Executing the core's outputs

  private func send(_ send: RaftOutputs.Send, _ host: NodeStatus, _ outputs: inout NodeOutputs) {
    host.send(
      .raft(send.message.body), term: send.message.term, from: identity, to: send.to, &outputs)
  }

  /// Adds the core's writes to the log batch. The core requests writes only when it is flushed.
  private mutating func flush(now: Now, _ log: inout LogBatch) {
    raft.flush(now: now.instant, into: &raftOutputs)
    for persist in raftOutputs.persists {
      if let hardState = persist.hardState { log.append(.hardState(group, hardState)) }
      if !persist.entries.isEmpty { log.append(.entries(group, persist.entries)) }
      log.append(LogBatch.Completion(replica: handle, kind: .raft(persist.token)))
    }
  }

  private mutating func execute(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    // Executing outputs can produce more, for example if a snapshot transfer cannot be started.
    while !raftOutputs.isEmpty {
      var requested = RaftOutputs()
      swap(&requested, &raftOutputs)
      execute(requested, now: now, host, &shared, &outputs)
      // Reuse the buffers to avoid allocations.
      requested.removeAll()
      if raftOutputs.isEmpty { swap(&requested, &raftOutputs) }
    }
  }

  private mutating func execute(
    _ requested: borrowing RaftOutputs, now: Now, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outputs: inout NodeOutputs
  ) {
    for send in requested.sends where held.admits(send) { self.send(send, host, &outputs) }
    for read in requested.reads {
      reads.advance(
        read, own, raft, applied: applying.index, now: now.instant, host, &shared, &outputs)
    }
    for read in requested.readLogs {
      _ = readLog(
        from: read.from, through: read.through, maxBytes: read.maxBytes, for: .replicate, &shared,
        &outputs)
    }
    for follower in requested.snapshotsNeeded {
      transfers.begin(
        to: follower, own, &raft, now: now.instant, &raftOutputs, host, &shared.snapshots, &outputs)
    }
    if requested.leadershipLost {
      proposals.failAll(Refusals.leadershipLost(of: group, raft, host), into: &outputs)
    }
    if requested.roleChanged { noteRole(now: now.instant, &outputs) }
    if requested.commitAdvanced {
      outputs.events.append(.committed(group: group, index: raft.commitIndex))
    }
    if requested.commitAdvanced || requested.configurationChanged, reads.waitsForIndex,
      raft.isRemoved
    {
      reads.leftGroup(own, raft, host, &shared, &outputs)
    }
    if requested.configurationChanged {
      outputs.events.append(.configuration(group: group, index: raft.lastIndex, raft.configuration))
    }
  }

  private func readLog(
    from: LogIndex, through: LogIndex, maxBytes: Int, for purpose: OpenLogReads.Purpose,
    _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) -> UInt64 {
    let number = shared.logReads.begin(.init(replica: handle, from: from, purpose: purpose))
    outputs.logReads.append(
      NodeOutputs.LogRead(
        number: number, group: group, from: from, through: through, maxBytes: maxBytes))
    return number
  }

  private mutating func noteRole(now: Instant, _ outputs: inout NodeOutputs) {
    duties.roleChanged(isLeader: isLeader, leader: leader, now: now)
    outputs.events.append(
      .role(group: group, role: raft.role, term: raft.term, leader: raft.leader))
  }

  // MARK: Applying

  private mutating func applyNext(
    _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    // A write to a state store that is under pressure would block the whole node.
    guard !host.isUnderPressure, !transfers.isResetting else { return }
    guard let maxBytes = shared.applyBudget.room(for: handle) else { return }
    switch applying.next(from: &raft, isUrgent: reads.waitsForIndex, maxBytes: maxBytes) {
    case .nothing: return
    case .entries(let entries): apply(entries, &shared, &outputs)
    case .readLog(let from, let through):
      let number = readLog(
        from: from, through: through, maxBytes: Limits.applyBytes, for: .apply(through: through),
        &shared, &outputs)
      applying.logReadStarted(number)
    }
  }

  private mutating func apply(
    _ entries: [LogEntry], _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    applying.batchStarted()
    shared.applyBudget.spend(entries)
    outputs.applies.append(ApplyRequest(group: group, generation: generation, entries: entries))
  }

  /// Returns the cluster map if the entries have changed it.
  mutating func applied(
    _ result: ApplyResult, now: Now, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outbox: inout [SagaOutboxEntry], _ outputs: inout NodeOutputs
  ) -> ClusterMap? {
    // Ignore results that were applied to a copy of the state that has since been replaced.
    guard result.generation == generation, let first = applying.applied(result) else { return nil }
    raft.applied(through: result.index)
    raft.noteLogTime(result.logTimeMilliseconds)
    _ = backlog.condition(raft, host, &shared)
    duties.applied(through: result.index, dropped: result.droppedKeyspaces)
    if isLeader, let sagas = result.sagas {
      duties.sagas.applied(sagas, of: group, through: result.index, now: now.instant, &outbox)
    }
    let receipt = Receipt(
      served: .commit, node: host.node, group: group, term: raft.term, index: result.index,
      replicas: raft.majority)
    proposals.replyToApplied(result, from: first, receipt: receipt, into: &outputs)
    reads.applied(own, raft, through: applying.index, host, &shared, &outputs)
    return result.meta
  }

  // MARK: Ticks and flushing

  mutating func tick(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ outbox: inout [SagaOutboxEntry],
    _ outputs: inout NodeOutputs
  ) {
    // A node with a stalled disk does not tick the core, because a tick could cause a log write.
    if !transfers.isResetting, now.instant >= raft.nextDeadline,
      Candidacy.mayTick(raft, host, now: now.instant)
    {
      raft.tick(now: now.instant, into: &raftOutputs)
    }
    transfers.tick(own, &raft, now: now.instant, &raftOutputs, host, &shared.snapshots, &outputs)
    reads.tick(own, applied: applying.index, now: now.instant, host, &shared, &outputs)
    if now.instant >= duties.sagas.nextDeadline {
      duties.sagas.send(of: group, applied: applying.index, now: now.instant, &outbox)
    }
    execute(now: now, host, &shared, &outputs)
  }

  /// Lets a follower apply again after a node tick. Returns true if there are entries to apply.
  mutating func mayApply() -> Bool {
    applying.ticked()
    return raft.commitIndex > applying.index
  }

  mutating func finishTurn(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ log: inout LogBatch,
    _ outputs: inout NodeOutputs
  ) -> Instant {
    if !transfers.isResetting { flush(now: now, &log) }
    execute(now: now, host, &shared, &outputs)
    applyNext(host, &shared, &outputs)
    uncommitted.update(raft.unappliedBytes, in: &shared.uncommitted)
    return nextDeadline
  }

  // MARK: Commands from the host

  /// Campaigns at once if the group never had a leader. Called on a new group's preferred leader.
  mutating func campaignIfNew(now: Instant) {
    if raft.term == .zero { raft.campaignSoon(now: now) }
  }

  mutating func setPreferredLeader(_ node: NodeID?) { duties.setPreferredLeader(node) }

  /// Reports that `node` refuses connections.
  mutating func nodeUnreachable(
    _ node: NodeID, now: Now, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outputs: inout NodeOutputs
  ) {
    guard !isLeader else { return }
    raft.nodeUnreachable(node, now: now.instant, into: &raftOutputs)
    execute(now: now, host, &shared, &outputs)
  }

  /// Steps down as leader, or withdraws as candidate.
  mutating func stepDown(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    raft.stepDown(now: now.instant, into: &raftOutputs)
    execute(now: now, host, &shared, &outputs)
  }

  /// Steps down if this leader has stalled (see `ProgressMonitor`).
  mutating func checkProgress(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    if duties.isStalled(raft, applied: applying.index, now: now.instant) {
      stepDown(now: now, host, &shared, &outputs)
    }
  }

  /// Transfers leadership to a healthy follower, because the local state store cannot keep up.
  mutating func shedLeadership(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    guard isLeader, !raft.isTransferring,
      let target = duties.healthySuccessor(in: raft, host, now: now.instant)
    else { return }
    _ = transferLeadership(to: target, now: now, host, &shared, &outputs)
  }

  /// Transfers leadership to the preferred node, if due. Returns true if a transfer started.
  mutating func balance(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard isLeader, !raft.isTransferring,
      let target = duties.preferredSuccessor(in: raft, host, now: now.instant)
    else { return false }
    return transferLeadership(to: target, now: now, host, &shared, &outputs)
  }

  /// Transfers leadership to the best successor. Called if the node is shutting down or fenced.
  mutating func transferToSuccessor(
    now: Now, _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    guard isLeader, !raft.isTransferring,
      let best = LeaderDuties.successor(in: raft, host, now: now.instant)
    else { return }
    _ = transferLeadership(to: best.replica, now: now, host, &shared, &outputs)
  }

  private mutating func transferLeadership(
    to target: ReplicaID, now: Now, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    let isBegun = raft.transferLeadership(to: target, now: now.instant, into: &raftOutputs)
    execute(now: now, host, &shared, &outputs)
    return isBegun
  }

  /// Advances a replica move; leader only. Returns true if the group has completed the move.
  mutating func advanceMove(
    _ move: ReplicaMove, now: Now, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    guard isEstablishedLeader, !raft.isTransferring else { return false }
    switch duties.moves.next(raft, move, electionTimeout: host.electionTimeout, now: now.instant)
    {
    case .wait: return false
    case .done: return true
    case .configure(let voters, let learners):
      _ = try? raft.proposeConfiguration(
        voters: voters, learners: learners, move: move.number,
        wallMilliseconds: now.wallMilliseconds, now: now.instant, into: &raftOutputs)
      execute(now: now, host, &shared, &outputs)
      return false
    }
  }

  /// Proposes to delete the records of dropped keyspaces. Returns true if it proposed anything.
  mutating func dropRecords(_ dropped: KeyspaceIDSet, now: Now) -> Bool {
    guard isEstablishedLeader else { return false }
    var hasProposed = false
    for keyspace in duties.dropsDue(dropped) {
      guard let index = proposeInternal(.dropKeyspaceRecords(keyspace), now: now) else {
        break
      }
      duties.noteDropProposed(keyspace, at: index)
      hasProposed = true
    }
    return hasProposed
  }

  /// Compacts the entries that are no longer needed now that the state has been flushed.
  mutating func compact(
    _ flushed: FlushedGroup, _ host: NodeStatus, now: Instant, _ outputs: inout NodeOutputs
  ) {
    guard !transfers.isResetting else { return }
    // Keep the entries after a snapshot until the follower that receives it has caught up.
    let needed = transfers.lowestIndexNeeded(raft, share: flushed.firstForFollowers, now: now)
    let through = LogRetention.lastUnneeded(
      flushed, applied: applying.index, forTransfers: needed, raft, host, now: now)
    if through > raft.baseIndex {
      raft.compacted(through: through)
      outputs.compactions.append((group, through))
    }
    if LogRetention.isStranded(flushed, raft, host, now: now) { outputs.rewrites.append(group) }
  }

  /// Fails all waiting requests when the replica is removed. Its proposals may still take effect.
  mutating func close(
    _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    backlog.close(&shared)
    proposals.failAll(Refusals.leadershipLost(of: group, raft, host), into: &outputs)
    reads.close(Refusals.removed(group, host.node), &shared, &outputs)
    uncommitted.update(0, in: &shared.uncommitted)
    for id in transfers.openSnapshots { outputs.snapshots.append(.close(id)) }
  }

  /// Planted fault: acknowledges an unconditional put at once. Returns true if it did.
  private func acknowledgesEarly(
    _ encoded: Bytes, _ caller: Caller, index: LogIndex, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard case .mutate(_, _, .put(let put))? = (try? Command(decoding: encoded))?.body,
      put.condition == .always
    else { return false }
    let receipt = Receipt(
      served: .commit, node: identity.id.node, group: group, term: raft.term, index: index,
      replicas: 1)
    outputs.reply(caller, .applied(.written(version: index), receipt))
    return true
  }
}
