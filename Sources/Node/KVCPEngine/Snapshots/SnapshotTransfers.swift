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
///
/// A quarantined follower is rebuilt in the same way, while it keeps receiving entries. It declines
/// offers until it has saved its rows. See Sources/Node/KVNodeCore/Verification/README.md.
struct SnapshotTransfers: Sendable {
  /// The replica that sent a message, and its term.
  struct Sender {
    var id: ReplicaID
    var term: Term
  }

  private static let retryDelay: TimeAmount = .milliseconds(250)

  private(set) var senders: SnapshotSenders
  private var receiver: SnapshotReceiver
  var catchUps = CatchUps()
  private(set) var saver = RowSaver()
  /// Until this time, a snapshot that restores redundancy counts as waiting for its turn.
  private var waitsUntil: Instant = .zero
  /// The follower that has last declined a snapshot, and the time of its next offer.
  private var declined: (follower: ReplicaID, until: Instant)?
  /// The receive budget's ticket for the last incoming chunk. The request for the next chunk is
  /// delayed (`isRequestDelayed`) until the node's rate limit makes this ticket due.
  private var ticket = ReceiveBudget.Ticket()
  private var isRequestDelayed = false

  init(of own: ReplicaIdentity, generation: Generation) {
    senders = SnapshotSenders(from: own)
    receiver = SnapshotReceiver(group: own.group, generation: generation)
  }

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
  /// Whether a transfer is waiting or advancing without which the group lacks a voter.
  func restoresRedundancy(_ raft: borrowing RaftCore, in turn: inout CPTurn) -> Bool {
    if turn.now.instant < waitsUntil { return true }
    guard !senders.isEmpty else { return false }
    // The sender reports an incoming transfer to this node.
    let receivers = senders.advancing.map(\.to)
    let configuration = raft.configuration
    return receivers.contains { !Self.onlyBalances($0, in: configuration, turn.status) }
  }

  private static func onlyBalances(
    _ receiver: ReplicaID, in configuration: GroupConfiguration, _ status: NodeStatus
  ) -> Bool {
    !configuration.isVoter(receiver)
      && !status.hasLostAny(of: configuration.voters)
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
  /// failure to the core instead if the transfer has to wait.
  mutating func begin(
    to follower: ReplicaID, from replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    // Leadership may have been lost since the Raft core requested the snapshot, earlier in this
    // event loop iteration. An offer in the new term would falsely present this node as that term's
    // leader.
    guard replica.isLeader else { return }
    let term = replica.raft.term
    senders.updateLeaderTerm(to: term, in: &turn, &outputs)
    guard !senders.isSending(to: follower) else { return }
    let load = (node: follower.node, bytes: turn.status.disk.replicas[replica.group])
    let onlyBalances = Self.onlyBalances(follower, in: replica.raft.configuration, turn.status)
    let isDeferred = onlyBalances && turn.status.defersBalancing && replica.group != .meta
    let isDeclined =
      declined.map { $0.follower == follower && turn.now.instant < $0.until } ?? false
    guard !isDeferred, !isDeclined, turn.shared.snapshots.maySend(load) else {
      if !onlyBalances, !isDeclined { waitsUntil = turn.now.instant + Self.retryDelay }
      return report(.init(to: follower, index: nil), to: &replica, now: turn.now.instant)
    }
    let isResumed = senders.resume(
      to: follower, term: term, base: replica.raft.baseIndex, in: &turn, &outputs)
    guard !isResumed else { return }
    let id = turn.shared.snapshots.open(replica.handle, sending: load)
    senders.begin(id, to: follower, term: term, now: turn.now.instant)
    outputs.snapshots.append(.open(id, replica.group))
  }

  /// Starts the transfers to the leader's quarantined followers, or saves this replica's own rows.
  mutating func advanceRebuilds(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    saver.start(on: replica, in: &turn, &outputs)
    for peer in replica.raft.progress
    where peer.isQuarantined && turn.status.peers.connection(to: peer.replica.node) != nil {
      begin(to: peer.replica, from: &replica, in: &turn, &outputs)
    }
  }

  /// Ends all transfers of a replica that has just been quarantined. Its snapshots are wrong.
  mutating func quarantined(
    _ replica: borrowing RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    senders.endAll(in: &turn, &outputs)
    if !isResetting { abandon(on: replica, in: &turn, &outputs) }
    saver.start(on: replica, in: &turn, &outputs)
  }

  mutating func tick(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    receiver.networkDelay = turn.status.peers.network.transferDelay
    receiver.tick(now: turn.now.instant, &outputs)
    if isRequestDelayed { requestChunk(for: &replica, in: &turn, &outputs) }
    guard !senders.isEmpty else { return }
    senders.updateLeaderTerm(to: replica.isLeader ? replica.raft.term : nil, in: &turn, &outputs)
    let useless = senders.endUseless(replica.raft, in: &turn, &outputs)
    for follower in useless + senders.tick(in: &turn, &outputs) {
      report(.init(to: follower, index: nil), to: &replica, now: turn.now.instant)
    }
  }

  private mutating func report(
    _ ended: SnapshotSenders.Ended, to replica: inout RaftReplica, now: Instant
  ) {
    if let index = ended.index { catchUps.installed(ended.to, through: index, now: now) }
    replica.raft.snapshotFinished(
      to: ended.to, index: ended.index, now: now, into: &replica.raftOutputs)
  }

  // MARK: Messages

  /// Must precede the decision whether the disk has room for an offered snapshot.
  func prepare(_ replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    if saver.isDone { SnapshotRoom.makeForRebuild(of: &replica, in: &turn, &outputs) }
  }

  mutating func receive(
    _ message: SnapshotMessage, from sender: Sender, on replica: inout RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    switch message {
    case .offer(let transfer, let index, let snapshotTerm):
      let offer = SnapshotReceiver.Offer(
        remote: transfer, from: sender.id, term: sender.term, index: index,
        snapshotTerm: snapshotTerm)
      offered(offer, to: &replica, in: &turn, &outputs)
    case .chunk(let transfer, let sequence, let isLast, let bytes):
      let chunk = SnapshotReceiver.Chunk(
        remote: transfer, sequence: sequence, isLast: isLast, bytes: bytes)
      if receiver.keepIfEarly(chunk, from: sender.id, isRequested: !isRequestDelayed) { return }
      received(chunk, from: sender.id, on: &replica, in: &turn, &outputs)
    case .request(let transfer, let position):
      senders.requested(transfer, position, by: sender.id, in: &turn, &outputs)
    case .done(let transfer, let succeeded):
      let ended = senders.finished(
        transfer, succeeded: succeeded, by: sender.id, in: &turn, &outputs)
      if ended != nil, !succeeded { declined = (sender.id, turn.now.instant + Self.retryDelay) }
      if let ended { report(ended, to: &replica, now: turn.now.instant) }
    }
  }

  private mutating func offered(
    _ offer: SnapshotReceiver.Offer, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    let now = turn.now.instant
    // Even for the same snapshot, another sender would first have to read the received part.
    let sender = receiver.activeOffer(now: now)?.from
    let isBusy = sender.map { $0 != offer.from && turn.status.peers.connection(to: $0.node) != nil }
    if isBusy == true || replica.raft.isQuarantined && !saver.isDone {
      let done = SnapshotMessage.done(transfer: offer.remote, succeeded: false)
      return replica.send(done, to: offer.from, in: &turn, &outputs)
    }
    switch receiver.offered(offer, now: now) {
    case .none: return
    case .requestNext: return requestChunk(for: &replica, in: &turn, &outputs)
    case .forwardToCore: break
    }
    guard Self.isWanted(offer, by: &replica, now: now) else {
      // If the snapshot's entries are committed locally but not yet durable, do not acknowledge
      // them yet. The sender repeats the offer.
      let isCommitted = replica.raft.commitIndex >= offer.index
      guard !isCommitted || replica.raft.stableIndex >= offer.index else { return }
      let done = SnapshotMessage.done(transfer: offer.remote, succeeded: isCommitted)
      return replica.send(done, to: offer.from, in: &turn, &outputs)
    }
    guard !receiver.resume(offer, now: now) else {
      return requestChunk(for: &replica, in: &turn, &outputs)
    }
    let id = turn.shared.snapshots.open(replica.handle, sending: nil)
    receiver.begin(offer, id, now: now, &outputs)
  }

  private static func isWanted(
    _ offer: SnapshotReceiver.Offer, by replica: inout RaftReplica, now: Instant
  ) -> Bool {
    replica.raft.offeredSnapshot(
      from: offer.from, term: offer.term, index: offer.index, snapshotTerm: offer.snapshotTerm,
      now: now, into: &replica.raftOutputs)
  }

  private mutating func received(
    _ chunk: SnapshotReceiver.Chunk, from sender: ReplicaID, on replica: inout RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let now = turn.now.instant
    let mustWait = turn.status.isUnderPressure || SnapshotRoom.isAwaited(by: replica, in: &turn)
    switch receiver.receivedChunk(
      chunk.remote, from: sender, isUnderPressure: mustWait, now: now)
    {
    case .unknownTransfer:
      // The transfer was completed, abandoned, or lost in a restart, and the sender does not know.
      // Report a failure, so that the sender ends the transfer.
      replica.send(.done(transfer: chunk.remote, succeeded: false), to: sender, in: &turn, &outputs)
    case .none: return
    case .confirm(let offer):
      // A former leader's snapshot is still committed state, but is no sign of a live leader.
      let isWanted =
        offer.term < replica.raft.term
        ? replica.raft.isNeeded(snapshot: offer.index, term: offer.snapshotTerm)
        : Self.isWanted(offer, by: &replica, now: now)
      guard isWanted else { return abandon(on: replica, in: &turn, &outputs) }
      SnapshotRoom.make(for: chunk, on: &replica, in: &turn, &outputs)
      ticket = turn.receiveBudget.received(chunk.bytes.count)
      let isNext = receiver.install(chunk, now: now, &outputs)
      if !isNext { requestChunk(for: &replica, in: &turn, &outputs) }
    }
  }

  private mutating func requestChunk(
    for replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    isRequestDelayed = !turn.status.receiveBudget.isDue(ticket)
    guard !isRequestDelayed, let (to, message) = receiver.nextRequest else { return }
    replica.send(message, to: to, in: &turn, &outputs)
    guard let chunk = receiver.takeEarlyChunk() else { return }
    received(chunk, from: to, on: &replica, in: &turn, &outputs)
  }

  private mutating func abandon(
    on replica: borrowing RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard let (to, message) = receiver.abandon(&outputs) else { return }
    replica.send(message, to: to, in: &turn, &outputs)
  }

  // MARK: Driver completions

  /// Handles the completion of a snapshot operation (open, read or write). If a received snapshot
  /// is now fully installed, returns its status; the caller must then reset the log to it.
  mutating func completed(
    _ step: SnapshotStep, of id: TransferID, on replica: inout RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> GroupStatus? {
    guard !saver.owns(id) else {
      saver.completed(step, of: id, replica.group, in: &turn, &outputs)
      return nil
    }
    switch step {
    case .rowsSaved: break
    case .opened(let snapshot):
      let isWanted = senders.opened(id, snapshot, in: &turn, &outputs)
      if !isWanted { outputs.snapshots.append(.close(id)) }
    case .chunk(let bytes, let next): senders.read(id, bytes, next: next, in: &turn, &outputs)
    case .stepDone(let problem):
      guard receiver.isReceiving(id) else { return nil }
      if let problem {
        outputs.events.append(
          .note(.warning, "rejected a snapshot for group \(replica.group): \(problem)"))
        abandon(on: replica, in: &turn, &outputs)
      } else if receiver.stepDone(&outputs) {
        requestChunk(for: &replica, in: &turn, &outputs)
      }
    case .installed(let snapshot):
      guard receiver.isReceiving(id) else { return nil }
      if let snapshot, receiver.matches(snapshot) { return snapshot }
      abandon(on: replica, in: &turn, &outputs)
    }
    return nil
  }

  /// Writes the record that switches to the snapshot, and normally resets the log to start after
  /// it. Abandons the install instead if the snapshot is no longer needed, because the reset could
  /// then discard entries that this replica has acknowledged since the offer.
  mutating func reset(
    _ replica: inout RaftReplica, to snapshot: GroupStatus, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    let index = snapshot.appliedIndex
    let term = snapshot.appliedTerm
    let isNeeded = replica.raft.beginInstall(
      index: index, term: term, now: turn.now.instant, into: &replica.raftOutputs)
    guard isNeeded, let generation = receiver.reset(to: snapshot) else {
      return abandon(on: replica, in: &turn, &outputs)
    }
    // The snapshot may have been taken before this replica joined the group, so add the replica as
    // a learner. After a restart, the replica finds its ID by looking for its node in this
    // configuration. Without the learner entry, it could adopt the ID of an earlier replica on this
    // node.
    var configuration = snapshot.configuration.adding(learner: replica.raft.id)
    if CPEngineFault.replicaTakenForAnother.isPlanted { configuration = snapshot.configuration }
    turn.log.append(
      replica.raft.keepsLog(atSnapshot: index, term: term)
        ? .generation(replica.group, generation)
        : .reset(
          replica.group, generation: generation, index: index, term: term,
          configuration: configuration))
    turn.log.append(LogBatch.Completion(replica: replica.handle, kind: .reset))
  }

  /// Completes the install, once the log record that switches the replica to the snapshot is
  /// durable.
  mutating func finishReset(
    of replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> GroupStatus? {
    guard let (snapshot, sender, done) = receiver.finishReset() else { return nil }
    outputs.snapshots.append(.activate(replica.group, snapshot.generation))
    if replica.raft.isQuarantined {
      let name = Refusals.name(of: replica.group)
      outputs.events.append(.note(.info, "rebuilt the replica of \(name) from \(sender.node)"))
    }
    saver = RowSaver()
    replica.raft.installed(
      index: snapshot.appliedIndex, term: snapshot.appliedTerm,
      configuration: snapshot.configuration, now: turn.now.instant,
      into: &replica.raftOutputs)
    replica.raft.noteLogTime(snapshot.logTimeMilliseconds, version: snapshot.version)
    replica.send(done, to: sender, in: &turn, &outputs)
    return snapshot
  }
}
