internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVState
internal import KVWire

/// Manages the reads of one group, from the request until the driver reads the state store.
///
/// - A linearizable read gets a ticket from the Raft core, and a read index once the ticket's
///   heartbeat round is confirmed. Under a lease it gets the index immediately. It is served when
///   the state has applied that index.
/// - A session read supplies its own index. If that index is beyond the leader's log, the read
///   first waits for a heartbeat round, which confirms that no other leader was elected before the
///   read arrived. If the index is still beyond the log, no client can have been given that index,
///   so the read is rejected.
/// - A stale read is served immediately. If the state may be too old, the read becomes
///   linearizable, or is rejected if the group has no quorum.
/// - Stale reads and session reads without an index are rejected while the state is known to be
///   incomplete. Otherwise existing records would be reported as missing.
///
/// Every read counts against the node's read budget until it completes. This type releases the
/// budget if the read fails; `OpenReads` releases it after the driver has read the state.
struct GroupReads: Sendable {
  private var waiting = WaitingReads()
  private let unconfirmedTail: UnconfirmedTail?
  /// Until this time, a watch may be waiting for the group's changes.
  private var watchedUntil = Instant.zero

  init(unconfirmedTail: UnconfirmedTail?) { self.unconfirmedTail = unconfirmedTail }

  var waitsForIndex: Bool { waiting.waitsForIndex }
  /// Whether a read or a watch waits for entries to be applied.
  func isUrgent(_ now: Instant) -> Bool { waitsForIndex || now < watchedUntil }
  var all: [PendingRead] { waiting.all }
  var waitingForRound: Int { waiting.ticketCount }
  var nextDeadline: Instant { waiting.nextDeadline }

  /// Accepts a new read. Returns true if the read needs no heartbeat round, and the caller must
  /// pass it to `serve`. Otherwise the read has failed, or waits for its round.
  mutating func admit(
    _ read: inout PendingRead, _ constraints: ReadConstraints, on replica: inout RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard turn.shared.readBudget.reserve(read.bytes, for: read.origin) else {
      let failure: Failure = turn.status.overloaded("read queue")
      turn.shared.failRead(of: read.origin, charged: nil, with: failure, &outputs)
      return false
    }
    let applied = replica.appliedIndex
    switch constraints.level {
    case .linearizable, .quorum:
      if constraints.level == .linearizable, turn.shared.linearizableReads == .lease,
        let index = replica.raft.leaseRead(now: turn.now.instant)
      {
        read.served = .lease
        read.required = index
        return true
      }
      if CPEngineFault.readFromFollower.isPlanted, !replica.isLeader { return true }
      waitForRound(read, on: &replica, in: &turn, &outputs)
    case .stale where isIncomplete(replica.raft, applied: applied),
      .session where !replica.raft.hasUsableState,
      .session
    where (constraints.after == nil || constraints.after == .zero)
      && isIncomplete(replica.raft, applied: applied):
      fail(read, with: Refusals.incomplete(replica.raft), in: &turn, &outputs)
    case .session:
      read.served = .session
      if CPEngineFault.sessionReadTooEarly.isPlanted { return true }
      read.required = constraints.after ?? .zero
      guard replica.isLeader, read.required > replica.raft.lastIndex else { return true }
      waitForRound(read, on: &replica, in: &turn, &outputs)
    case .stale:
      let age = replica.raft.age(now: turn.now.instant)
      guard let limit = constraints.maximumAge, age.map({ $0 > limit }) ?? true else {
        read.served = .stale
        return true
      }
      let failure = Refusals.tooOld(age: age, limit: limit, node: turn.status.node)
      fail(read, with: failure, in: &turn, &outputs)
    case .one, .all: fail(read, with: Refusals.readLevel(constraints.level), in: &turn, &outputs)
    }
    return false
  }

  /// Returns the level at which to admit a stale read with a maximum age. The age of a healthy
  /// replica can reach the heartbeat interval, but a linearizable read meets every limit. Without a
  /// quorum, the read stays stale, because its error then names a remedy that works.
  @inline(never) func level(
    forMaximumAge limit: TimeAmount, on replica: borrowing RaftReplica, in turn: inout CPTurn
  ) -> Consistency {
    let now: Instant = turn.now.instant
    if let age: TimeAmount = replica.raft.age(now: now), age <= limit,
      !isIncomplete(replica.raft, applied: replica.appliedIndex)
    {
      return .stale
    }
    if replica.isLeader { return .linearizable }
    let redirect: Failure = Refusals.notLeader(replica.raft, now: now, turn.status)
    return redirect.reason == .noQuorum ? .stale : .linearizable
  }

  /// Whether the replica has yet to replay its log after a restart, or is new to its group and
  /// still empty, or has no usable state.
  private func isIncomplete(_ raft: borrowing RaftCore, applied: LogIndex) -> Bool {
    if !raft.hasUsableState { return true }
    if applied == .zero, raft.role == .learner { return true }
    guard let unconfirmedTail else { return false }
    return !unconfirmedTail.isReplayed(byIndex: applied, term: raft.term(at: applied) ?? .zero)
  }

  /// Called for each poll, and on each tick while the group has polls.
  mutating func watched(now: Instant) { watchedUntil = now + NodeConfiguration.tickInterval * 4 }

  /// A follower that needs a snapshot or installs one is unavailable because of its state's age.
  func watchStatus(of replica: borrowing RaftReplica, now: Instant) -> WatchedReplica {
    let limit = replica.raft.settings.electionTimeout * 2
    let age = replica.raft.age(now: now)
    let isCurrent = replica.isLeader || age.map { $0 <= limit } == true
    let hasQuorum = replica.raft.timeWithoutQuorum(now: now) <= limit
    let applied = replica.appliedIndex
    let isRemoved = replica.raft.isRemoved
    // While a snapshot is being installed, only the Raft core has reached its index.
    let isInstalling = applied != replica.raft.appliedIndex
    let isComplete = !isIncomplete(replica.raft, applied: applied) && !isInstalling
    var status = WatchedReplica(
      applied: applied, leader: replica.raft.leader?.node,
      isAvailable: isCurrent && hasQuorum && isComplete && !isRemoved)
    status.lineage = replica.applying.lineage
    return status
  }

  private mutating func waitForRound(
    _ read: PendingRead, on replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    guard replica.isLeader, !turn.status.isShuttingDown || !replica.raft.isTransferring,
      let ticket = replica.raft.requestRead()
    else {
      let failure = Refusals.notLeader(replica.raft, now: turn.now.instant, turn.status)
      return fail(read, with: failure, in: &turn, &outputs)
    }
    if !waiting.wait(for: ticket, read, now: turn.now.instant) {
      fail(read, with: Refusals.overloaded(replica.group, turn.status), in: &turn, &outputs)
    }
  }

  /// Handles the result of a heartbeat round. Confirmed reads now wait for their index to be
  /// applied, or fail if that index is beyond the log. If leadership was lost, the reads fail.
  mutating func advance(
    _ round: RaftOutputs.Read, mayMeetLocks: Bool, on replica: borrowing RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    switch round {
    case .ready(let through, let index):
      while var read = waiting.popConfirmed(through: through) {
        guard read.required <= replica.raft.lastIndex else {
          let failure = Refusals.beyondLog(
            replica.group, last: replica.raft.lastIndex, required: read.required, turn.status.node)
          fail(read, with: failure, in: &turn, &outputs)
          continue
        }
        read.required = max(index, read.required)
        serve(read, mayMeetLocks: mayMeetLocks, on: replica, in: &turn, &outputs)
      }
    case .aborted:
      while let read = waiting.popTicketed() {
        let failure = Refusals.notLeader(replica.raft, now: turn.now.instant, turn.status)
        fail(read, with: failure, in: &turn, &outputs)
      }
    }
  }

  /// Serves the waiting reads whose required index has now been applied.
  mutating func applied(
    mayMeetLocks: Bool, on replica: borrowing RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    guard waiting.waitsForIndex else { return }
    for read in waiting.removeServable(applied: replica.appliedIndex) {
      serve(read, mayMeetLocks: mayMeetLocks, on: replica, in: &turn, &outputs)
    }
  }

  /// Executes the read as soon as its required index is applied, which may be immediately. Fails it
  /// if a queue is full, or if it would have to wait on a removed replica. See
  /// `GroupLeader.mayMeetLocks`.
  mutating func serve(
    _ read: PendingRead, mayMeetLocks: Bool, on replica: borrowing RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard replica.appliedIndex >= read.required else {
      if replica.raft.isRemoved {
        return fail(read, with: removedFailure(of: replica), in: &turn, &outputs)
      }
      if !waiting.wait(for: read.required, read) {
        fail(read, with: Refusals.overloaded(replica.group, turn.status), in: &turn, &outputs)
      }
      return
    }
    guard !turn.shared.reads.isFull else {
      return fail(read, with: turn.status.overloaded("read thread pool"), in: &turn, &outputs)
    }
    guard !replica.applying.isLoading(read.command.keyspace, at: replica.appliedIndex) else {
      return fail(read, with: Refusals.restoreInProgress, in: &turn, &outputs)
    }
    if let fence = replica.applying.fence, fence.refusesReads,
      fence.keyspace == read.command.keyspace, !SwapFault.replacedKeyspaceRead.isPlanted
    {
      return fail(read, with: Refusals.keyspaceFenced, in: &turn, &outputs)
    }
    var receipt = Receipt(
      served: read.served, node: turn.status.node, group: replica.group, term: replica.raft.term,
      index: replica.appliedIndex, replicas: read.served == .readIndex ? replica.raft.majority : 1)
    receipt.lineage = replica.applying.lineage
    var repeatable: Boxed<PendingRead>?
    // A transaction can also meet the lock of a saga.
    let mayWait: Bool = if case .transaction = read.command { true } else { mayMeetLocks }
    if read.checksExpiry || mayWait && read.served.isLinearizable {
      var kept: PendingRead = read
      // The keys of an atomic read are already detached from the receive buffer.
      if case .client = read.origin { kept.command = read.command.detached() }
      repeatable = .stored(kept)
    }
    let deadline = read.hasClientDeadline ? read.deadline : .distantFuture
    let number = turn.shared.reads.begin(
      .init(
        replica: replica.handle, origin: read.origin, receipt: receipt, bytes: read.bytes,
        keyspace: read.command.keyspace, deadline: deadline, repeatable: repeatable))
    let clock = ReadClock(
      wallMilliseconds: turn.now.wallMilliseconds, isLinearizable: read.served.isLinearizable)
    outputs.reads.append(
      NodeOutputs.Read(
        number: number, group: replica.group, command: read.command, caller: read.origin.caller,
        deadline: deadline, clock: clock, cut: read.cut))
  }

  private func fail(
    _ read: PendingRead, with failure: Failure, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    read.fail(failure, &turn.shared, &outputs)
  }

  /// Fails the reads that wait for an index, after the group has removed this replica. The replica
  /// receives no more entries, so those indexes will never be applied.
  mutating func leftGroup(
    on replica: borrowing RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    while let read = waiting.popIndexed() {
      fail(read, with: removedFailure(of: replica), in: &turn, &outputs)
    }
  }

  private func removedFailure(of replica: borrowing RaftReplica) -> Failure {
    let node = replica.raft.id.node
    let leader = replica.raft.leader?.node
    return Refusals.removed(replica.group, node, leader: leader == node ? nil : leader)
  }

  /// Fails the reads whose deadline has passed. None of them was executed.
  mutating func tick(
    on replica: borrowing RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let now = turn.now.instant
    guard now >= waiting.nextDeadline else { return }
    waiting.detach(now: now)
    let expired = waiting.removeExpired(now: now)
    for read in expired.unconfirmed {
      fail(read, with: Refusals.unconfirmed(replica.group, turn.status.node), in: &turn, &outputs)
    }
    for (index, read) in expired.behind {
      let failure = Refusals.notApplied(
        replica.group, applied: replica.appliedIndex, required: index, turn.status.node)
      fail(read, with: failure, in: &turn, &outputs)
    }
  }

  /// Discards the waiting reads of a closed connection.
  mutating func remove(of connection: ConnectionID, in turn: inout CPTurn) {
    for read in waiting.removeAll(where: { $0.connection == connection }) {
      turn.shared.readBudget.release(read.bytes, of: read.origin)
    }
  }

  /// Fails the callers' reads that are still waiting.
  mutating func cancel(
    _ callers: Set<Caller>, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    for read in waiting.removeAll(where: callers.contains) {
      fail(read, with: Refusals.cancelled, in: &turn, &outputs)
    }
  }

  /// Fails all waiting reads, because the replica is being removed from this node.
  mutating func close(with failure: Failure, in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    for read in waiting.removeAll() { fail(read, with: failure, in: &turn, &outputs) }
  }
}

extension Receipt.Served {
  var isLinearizable: Bool { self == .readIndex || self == .lease }
}
