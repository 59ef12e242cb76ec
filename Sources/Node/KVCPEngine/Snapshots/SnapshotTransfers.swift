internal import KVBase
internal import KVLog
internal import KVNodeContract
internal import KVRaft
internal import KVState

/// Coordinates one group's outgoing and incoming snapshots between the other replicas, the driver
/// and the Raft core.
///
/// On the leader, the core requests a snapshot for a follower. The driver opens it, the leader
/// offers it and sends each chunk on request, and the result is reported to the core.
///
/// On the follower, the core decides whether the offered snapshot is needed. The driver writes the
/// chunks into a new copy of the group's state and makes them durable. One log record then switches
/// to that copy, and the core continues from the snapshot.
struct SnapshotTransfers: Sendable {
  private var senders = SnapshotSenders()
  private var receiver: SnapshotReceiver
  private var catchUps = CatchUps()
  /// The receive budget's ticket for the last incoming chunk. The request for the next chunk is
  /// delayed (`isRequestDelayed`) until the node's rate limit makes this ticket due.
  private var ticket = ReceiveBudget.Ticket()
  private var isRequestDelayed = false

  init(generation: Generation) { receiver = SnapshotReceiver(generation: generation) }

  /// Whether a snapshot is replacing the log. Messages about the old log must not reach the Raft
  /// core.
  var isResetting: Bool { receiver.isResetting }
  /// Returns the index after which log entries are needed by followers that are receiving a
  /// snapshot or catching up after one; `nil` if there are no such followers. `share` is the oldest
  /// entry that is normally retained for lagging followers.
  mutating func lowestIndexNeeded(
    _ raft: borrowing RaftCore, share: LogIndex?, now: Instant
  ) -> LogIndex? {
    let inFlight = senders.lowestInFlightIndex
    let after = catchUps.lowestIndex(raft, share: share, now: now)
    guard let inFlight, let after else { return inFlight ?? after }
    return min(inFlight, after)
  }
  var highestGeneration: Generation { receiver.highestGeneration }
  /// The snapshots that the driver keeps open.
  var openSnapshots: [TransferID] { senders.ids }
  /// While any transfer exists the deadline is in the past, so that transfers are checked on every
  /// tick.
  var nextDeadline: Instant {
    senders.isEmpty && !receiver.isReceiving ? .distantFuture : .zero
  }

  // MARK: Sending

  /// Starts or resumes a snapshot transfer to a follower that needs compacted entries. Reports a
  /// failure to the core instead if the node already has too many outgoing transfers.
  mutating func begin(
    to follower: ReplicaID, _ own: LocalReplica, _ raft: inout RaftCore, now: Instant,
    _ raftOutputs: inout RaftOutputs, _ host: NodeStatus, _ budget: inout SnapshotBudget,
    _ outputs: inout NodeOutputs
  ) {
    // Leadership may have been lost since the Raft core requested the snapshot, earlier in this
    // event loop iteration. An offer in the new term would falsely present this node as that term's
    // leader.
    guard raft.role == .leader else { return }
    senders.updateLeaderTerm(in: raft.term, now: now, &budget, &outputs)
    guard !senders.isSending(to: follower) else { return }
    guard budget.maySend else {
      raft.snapshotFinished(to: follower, index: nil, now: now, into: &raftOutputs)
      return
    }
    let isResumed = senders.resume(
      to: follower, term: raft.term, base: raft.baseIndex, from: own.identity, now: now, host,
      &budget, &outputs)
    guard !isResumed else { return }
    let id = budget.open(own.handle, isOutgoing: true)
    senders.begin(id, to: follower, term: raft.term, now: now)
    outputs.snapshots.append(.open(id, own.group))
  }

  mutating func tick(
    _ own: LocalReplica, _ raft: inout RaftCore, now: Instant, _ raftOutputs: inout RaftOutputs,
    _ host: NodeStatus, _ budget: inout SnapshotBudget, _ outputs: inout NodeOutputs
  ) {
    receiver.tick(group: own.group, now: now, &outputs)
    if isRequestDelayed { requestChunk(own, raft, host, &outputs) }
    guard !senders.isEmpty else { return }
    senders.updateLeaderTerm(
      in: raft.role == .leader ? raft.term : nil, now: now, &budget, &outputs)
    for follower in senders.tick(from: own.identity, now: now, host, &budget, &outputs) {
      raft.snapshotFinished(to: follower, index: nil, now: now, into: &raftOutputs)
    }
  }

  private mutating func report(
    _ ended: SnapshotSenders.Ended, to raft: inout RaftCore, now: Instant,
    _ raftOutputs: inout RaftOutputs
  ) {
    if let index = ended.index { catchUps.installed(ended.to, through: index, now: now) }
    raft.snapshotFinished(to: ended.to, index: ended.index, now: now, into: &raftOutputs)
  }

  // MARK: Messages

  mutating func message(
    _ body: SnapshotMessage, from: ReplicaID, term: Term, _ own: LocalReplica,
    _ raft: inout RaftCore, now: Instant, _ raftOutputs: inout RaftOutputs, _ host: NodeStatus,
    _ budget: inout SnapshotBudget, _ incoming: inout ReceiveBudget, _ outputs: inout NodeOutputs
  ) {
    switch body {
    case .offer(let transfer, let index, let snapshotTerm):
      let offer = SnapshotReceiver.Offer(
        remote: transfer, from: from, term: term, index: index, snapshotTerm: snapshotTerm)
      offered(offer, own, &raft, now: now, &raftOutputs, host, &budget, &outputs)
    case .chunk(let transfer, let sequence, let isLast, let bytes):
      let chunk = Chunk(sequence: sequence, isLast: isLast, bytes: bytes)
      received(
        chunk, of: transfer, from: from, own, &raft, now: now, &raftOutputs, host, &incoming,
        &outputs)
    case .request(let transfer, let position):
      senders.requested(
        transfer, position, by: from, from: own.identity, now: now, host, &budget, &outputs)
    case .done(let transfer, let succeeded):
      let ended = senders.finished(transfer, succeeded: succeeded, by: from, &budget, &outputs)
      if let ended { report(ended, to: &raft, now: now, &raftOutputs) }
    }
  }

  private mutating func offered(
    _ offer: SnapshotReceiver.Offer, _ own: LocalReplica, _ raft: inout RaftCore, now: Instant,
    _ raftOutputs: inout RaftOutputs, _ host: NodeStatus, _ budget: inout SnapshotBudget,
    _ outputs: inout NodeOutputs
  ) {
    switch receiver.offered(offer, now: now) {
    case .none: return
    case .requestNext: return requestChunk(own, raft, host, &outputs)
    case .forwardToCore: break
    }
    guard Self.isWanted(offer, &raft, now: now, &raftOutputs) else {
      // If the snapshot's entries are committed locally but not yet durable, do not acknowledge
      // them yet. The sender repeats the offer.
      let isCommitted = raft.commitIndex >= offer.index
      guard !isCommitted || raft.stableIndex >= offer.index else { return }
      let done = SnapshotMessage.done(transfer: offer.remote, succeeded: isCommitted)
      return host.send(
        .snapshot(done), term: raft.term, from: own.identity, to: offer.from, &outputs)
    }
    guard !receiver.resume(offer, now: now) else {
      return requestChunk(own, raft, host, &outputs)
    }
    let id = budget.open(own.handle, isOutgoing: false)
    receiver.begin(offer, id, group: own.group, now: now, &outputs)
  }

  private static func isWanted(
    _ offer: SnapshotReceiver.Offer, _ raft: inout RaftCore, now: Instant,
    _ raftOutputs: inout RaftOutputs
  ) -> Bool {
    raft.offeredSnapshot(
      from: offer.from, term: offer.term, index: offer.index, snapshotTerm: offer.snapshotTerm,
      now: now, into: &raftOutputs)
  }

  private struct Chunk {
    var sequence: UInt64
    var isLast: Bool
    var bytes: Bytes
  }

  private mutating func received(
    _ chunk: Chunk, of remote: UInt64, from: ReplicaID, _ own: LocalReplica, _ raft: inout RaftCore,
    now: Instant, _ raftOutputs: inout RaftOutputs, _ host: NodeStatus,
    _ incoming: inout ReceiveBudget, _ outputs: inout NodeOutputs
  ) {
    switch receiver.receivedChunk(
      remote, from: from, isUnderPressure: host.isUnderPressure, now: now)
    {
    case .unknownTransfer:
      // The transfer was completed, abandoned, or lost in a restart, and the sender does not know.
      // Report a failure, so that the sender ends the transfer.
      host.send(
        .snapshot(.done(transfer: remote, succeeded: false)), term: raft.term,
        from: own.identity, to: from, &outputs)
    case .none: return
    case .confirm(let offer):
      guard Self.isWanted(offer, &raft, now: now, &raftOutputs) else {
        // If the offer is from an earlier term, keep the data so that the next leader can resume.
        guard offer.term >= raft.term else { return }
        return abandon(own, raft, host, &outputs)
      }
      ticket = incoming.received(chunk.bytes.count)
      let isNext = receiver.install(
        chunk.sequence, isLast: chunk.isLast, chunk.bytes, group: own.group, now: now, &outputs)
      if !isNext { requestChunk(own, raft, host, &outputs) }
    }
  }

  private mutating func requestChunk(
    _ own: LocalReplica, _ raft: borrowing RaftCore, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    isRequestDelayed = !host.receiveBudget.isDue(ticket)
    guard !isRequestDelayed, let (to, message) = receiver.nextRequest else { return }
    host.send(.snapshot(message), term: raft.term, from: own.identity, to: to, &outputs)
  }

  private mutating func abandon(
    _ own: LocalReplica, _ raft: borrowing RaftCore, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    guard let (to, message) = receiver.abandon(group: own.group, &outputs) else { return }
    host.send(.snapshot(message), term: raft.term, from: own.identity, to: to, &outputs)
  }

  // MARK: Driver completions

  /// Handles the completion of a snapshot operation (open, read or write). If a received snapshot
  /// is now fully installed, returns its status; the caller must then reset the log to it.
  mutating func step(
    _ id: TransferID, _ step: SnapshotStep, _ own: LocalReplica, _ raft: inout RaftCore,
    now: Instant, _ host: NodeStatus, _ budget: inout SnapshotBudget, _ outputs: inout NodeOutputs
  ) -> GroupStatus? {
    switch step {
    case .opened(let status):
      let isWanted = senders.opened(id, status, from: own.identity, now: now, host, &outputs)
      if !isWanted { outputs.snapshots.append(.close(id)) }
    case .chunk(let bytes, let next):
      senders.read(id, bytes, next: next, from: own.identity, now: now, host, &budget, &outputs)
    case .stepDone(let problem):
      guard receiver.isReceiving(id) else { return nil }
      if let problem {
        outputs.events.append(
          .note(.warning, "rejected a snapshot for group \(own.group): \(problem)"))
        abandon(own, raft, host, &outputs)
      } else if receiver.stepDone(group: own.group, &outputs) {
        requestChunk(own, raft, host, &outputs)
      }
    case .installed(let status):
      guard receiver.isReceiving(id) else { return nil }
      if let status, receiver.matches(status) { return status }
      abandon(own, raft, host, &outputs)
    }
    return nil
  }

  /// Writes the record that resets the log to start after the snapshot. Abandons the install
  /// instead if the snapshot is no longer needed, because the reset could then discard entries that
  /// this replica has acknowledged since the offer.
  mutating func reset(
    to status: GroupStatus, _ own: LocalReplica, _ raft: inout RaftCore, now: Instant,
    _ raftOutputs: inout RaftOutputs, _ host: NodeStatus, _ log: inout LogBatch,
    _ outputs: inout NodeOutputs
  ) {
    guard
      raft.beginInstall(
        index: status.appliedIndex, term: status.appliedTerm, now: now, into: &raftOutputs),
      let generation = receiver.reset(to: status)
    else { return abandon(own, raft, host, &outputs) }
    // The snapshot may have been taken before this replica joined the group, so add the replica as
    // a learner. After a restart, the replica finds its ID by looking for its node in this
    // configuration. Without the learner entry, it could adopt the ID of an earlier replica on this
    // node.
    var configuration = status.configuration.adding(learner: own.identity.id)
    if CPEngineFault.replicaTakenForAnother.isPlanted { configuration = status.configuration }
    log.append(
      .reset(
        own.group, generation: generation, index: status.appliedIndex, term: status.appliedTerm,
        configuration: configuration))
    log.append(LogBatch.Completion(replica: own.handle, kind: .reset))
  }

  /// Completes the install, once the log record that switches the replica to the snapshot is
  /// durable.
  mutating func finishReset(
    _ own: LocalReplica, _ raft: inout RaftCore, now: Instant, _ raftOutputs: inout RaftOutputs,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) -> GroupStatus? {
    guard let (status, from, done) = receiver.finishReset() else { return nil }
    outputs.snapshots.append(.activate(own.group, status.generation))
    raft.installed(
      index: status.appliedIndex, term: status.appliedTerm, configuration: status.configuration,
      from: from, now: now, into: &raftOutputs)
    raft.noteLogTime(status.logTimeMilliseconds, version: status.version)
    host.send(.snapshot(done), term: raft.term, from: own.identity, to: from, &outputs)
    return status
  }
}
