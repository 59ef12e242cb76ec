internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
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
/// - A stale read is served immediately, or rejected if the state may be too old.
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

  mutating func request(
    _ command: ReadCommand, _ constraints: ReadConstraints, caller: Caller, _ own: LocalReplica,
    _ raft: inout RaftCore, applied: LogIndex, mayMeetOverdue: Bool = false, now: Instant,
    _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    let bytes = ReadBudget.cost(of: command)
    guard shared.readBudget.reserve(bytes, for: caller.connection) else {
      return outputs.fail(caller, host.overloaded("read queue"))
    }
    var read = PendingRead(
      caller: caller, command: command, served: .readIndex, deadline: constraints.deadline,
      bytes: bytes)
    switch constraints.level {
    case .linearizable, .quorum:
      read.checksExpiry = mayMeetOverdue
      if constraints.level == .linearizable, shared.linearizableReads == .lease,
        let index = raft.leaseRead(now: now)
      {
        read.served = .lease
        return serve(read, own, raft, at: index, applied: applied, host, &shared, &outputs)
      }
      if CPEngineFault.readFromFollower.isPlanted, raft.role != .leader {
        return serve(read, own, raft, at: .zero, applied: applied, host, &shared, &outputs)
      }
      waitForRound(read, own, &raft, now: now, host, &shared, &outputs)
    case .stale where isIncomplete(raft, applied: applied),
      .session where constraints.after ?? .zero == .zero && isIncomplete(raft, applied: applied):
      fail(read, Refusals.incomplete(own.group, host.node), &shared, &outputs)
    case .session:
      read.served = .session
      if CPEngineFault.sessionReadTooEarly.isPlanted {
        return serve(read, own, raft, at: .zero, applied: applied, host, &shared, &outputs)
      }
      read.required = constraints.after ?? .zero
      if raft.role == .leader, read.required > raft.lastIndex {
        waitForRound(read, own, &raft, now: now, host, &shared, &outputs)
      } else {
        serve(read, own, raft, at: read.required, applied: applied, host, &shared, &outputs)
      }
    case .stale:
      let age = raft.age(now: now)
      if let limit = constraints.maximumAge, age.map({ $0 > limit }) ?? true {
        let failure = Refusals.tooOld(age: age, limit: limit, node: host.node)
        return fail(read, failure, &shared, &outputs)
      }
      read.served = .stale
      serve(read, own, raft, at: .zero, applied: applied, host, &shared, &outputs)
    case .one, .all: fail(read, Refusals.readLevel(constraints.level), &shared, &outputs)
    }
  }

  /// Whether the replica has yet to replay its log after a restart, or is new to its group and
  /// still empty.
  private func isIncomplete(_ raft: borrowing RaftCore, applied: LogIndex) -> Bool {
    if applied == .zero, raft.role == .learner { return true }
    guard let unconfirmedTail else { return false }
    return !unconfirmedTail.isReplayed(byIndex: applied, term: raft.term(at: applied) ?? .zero)
  }

  /// Called for each poll, and on each tick while the group has polls.
  mutating func watched(now: Instant) { watchedUntil = now + NodeConfiguration.tickInterval * 4 }

  /// A follower that needs a snapshot or installs one is unavailable because of its state's age.
  func watchStatus(_ raft: borrowing RaftCore, now: Instant) -> WatchedReplica {
    let limit = raft.settings.electionTimeout * 2
    let age = raft.age(now: now)
    let isCurrent = raft.role == .leader || age.map { $0 <= limit } == true
    let hasQuorum = raft.timeWithoutQuorum(now: now) <= limit
    let (applied, isRemoved) = (raft.appliedIndex, raft.isRemoved)
    let isComplete = !isIncomplete(raft, applied: applied)
    return WatchedReplica(
      applied: applied, leader: raft.leader?.node,
      isAvailable: isCurrent && hasQuorum && isComplete && !isRemoved)
  }

  private mutating func waitForRound(
    _ read: PendingRead, _ own: LocalReplica, _ raft: inout RaftCore, now: Instant,
    _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    guard raft.role == .leader, !host.isShuttingDown || !raft.isTransferring,
      let ticket = raft.requestRead()
    else {
      let failure = Refusals.notLeader(of: own.group, raft, now: now, host)
      return fail(read, failure, &shared, &outputs)
    }
    if !waiting.wait(for: ticket, read, now: now) {
      fail(read, overloaded(own, host), &shared, &outputs)
    }
  }

  /// Handles the result of a heartbeat round. Confirmed reads now wait for their index to be
  /// applied, or fail if that index is beyond the log. If leadership was lost, the reads fail.
  mutating func advance(
    _ round: RaftOutputs.Read, _ own: LocalReplica, _ raft: borrowing RaftCore, applied: LogIndex,
    now: Instant, _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    switch round {
    case .ready(let through, let index):
      while let read = waiting.popConfirmed(through: through) {
        guard read.required <= raft.lastIndex else {
          let failure = Refusals.beyondLog(
            own.group, last: raft.lastIndex, required: read.required, host.node)
          fail(read, failure, &shared, &outputs)
          continue
        }
        let required = max(index, read.required)
        serve(read, own, raft, at: required, applied: applied, host, &shared, &outputs)
      }
    case .aborted:
      while let read = waiting.popTicketed() {
        let failure = Refusals.notLeader(of: own.group, raft, now: now, host)
        fail(read, failure, &shared, &outputs)
      }
    }
  }

  /// Serves the waiting reads whose required index has now been applied.
  mutating func applied(
    _ own: LocalReplica, _ raft: borrowing RaftCore, through index: LogIndex, _ host: NodeStatus,
    _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    guard waiting.waitsForIndex else { return }
    for read in waiting.removeServable(applied: index) {
      serve(read, own, raft, at: index, applied: index, host, &shared, &outputs)
    }
  }

  /// Executes the read as soon as the state machine has applied `index`, which may be immediately.
  /// Fails it if a queue is full, or if it would have to wait on a removed replica.
  mutating func serve(
    _ read: PendingRead, _ own: LocalReplica, _ raft: borrowing RaftCore, at index: LogIndex,
    applied: LogIndex, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outputs: inout NodeOutputs
  ) {
    guard applied >= index else {
      if raft.isRemoved {
        return fail(read, removedFailure(own, raft, host), &shared, &outputs)
      }
      if !waiting.wait(for: index, read) {
        fail(read, overloaded(own, host), &shared, &outputs)
      }
      return
    }
    guard !shared.reads.isFull else {
      return fail(read, host.overloaded("read thread pool"), &shared, &outputs)
    }
    let receipt = Receipt(
      served: read.served, node: host.node, group: own.group, term: raft.term,
      index: applied, replicas: read.served == .readIndex ? raft.majority : 1)
    var repeatable: PendingRead?
    if read.checksExpiry {
      repeatable = read
      repeatable?.command = read.command.detached()
    }
    let number = shared.reads.begin(
      .init(
        replica: own.handle, caller: read.caller, receipt: receipt, bytes: read.bytes,
        keyspace: read.command.keyspace, repeatable: repeatable))
    outputs.reads.append(
      NodeOutputs.Read(number: number, group: own.group, command: read.command, caller: read.caller)
    )
  }

  private func fail(
    _ read: PendingRead, _ failure: Failure, _ shared: inout CPSharedState,
    _ outputs: inout NodeOutputs
  ) {
    shared.readBudget.release(read.bytes, of: read.caller.connection)
    outputs.fail(read.caller, failure)
  }

  /// Fails the reads that wait for an index, after the group has removed this replica. The replica
  /// receives no more entries, so those indexes will never be applied.
  mutating func leftGroup(
    _ own: LocalReplica, _ raft: borrowing RaftCore, _ host: NodeStatus,
    _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    while let read = waiting.popIndexed() {
      fail(read, removedFailure(own, raft, host), &shared, &outputs)
    }
  }

  private func removedFailure(_ own: LocalReplica, _ raft: borrowing RaftCore, _ host: NodeStatus)
    -> Failure
  {
    let leader = raft.leader?.node
    return Refusals.removed(
      own.group, host.node, leader: leader == host.node ? nil : leader)
  }

  private func overloaded(_ own: LocalReplica, _ host: NodeStatus) -> Failure {
    host.overloaded("group \(own.group.rawValue)")
  }

  /// Fails the reads whose deadline has passed. None of them was executed.
  mutating func tick(
    _ own: LocalReplica, applied: LogIndex, now: Instant, _ host: NodeStatus,
    _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    guard now >= waiting.nextDeadline else { return }
    waiting.detach(now: now)
    let expired = waiting.removeExpired(now: now)
    for read in expired.unconfirmed {
      fail(read, Refusals.unconfirmed(own.group, host.node), &shared, &outputs)
    }
    for (index, read) in expired.behind {
      let failure = Refusals.notApplied(
        own.group, applied: applied, required: index, host.node)
      fail(read, failure, &shared, &outputs)
    }
  }

  /// Discards the waiting reads of a closed connection.
  mutating func remove(of connection: ConnectionID, _ shared: inout CPSharedState) {
    for read in waiting.removeAll(where: { $0.connection == connection }) {
      shared.readBudget.release(read.bytes, of: connection)
    }
  }

  /// Fails the callers' reads that are still waiting.
  mutating func cancel(
    _ callers: Set<Caller>, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    for read in waiting.removeAll(where: callers.contains) {
      fail(read, Refusals.cancelled, &shared, &outputs)
    }
  }

  /// Fails all waiting reads, because the replica is being removed from this node.
  mutating func close(
    _ failure: Failure, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    for read in waiting.removeAll() { fail(read, failure, &shared, &outputs) }
  }
}
