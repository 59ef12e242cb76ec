internal import KVBase
internal import KVCommand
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
///
/// Every read counts against the node's read budget until it completes. This type releases the
/// budget if the read fails; the shard releases it after the driver has read the state.
struct GroupReads: Sendable {
  private var waiting = WaitingReads()

  var waitsForIndex: Bool { waiting.waitsForIndex }
  var waitingForRound: Int { waiting.ticketCount }
  var nextDeadline: Instant { waiting.nextDeadline }

  mutating func request(
    _ command: ReadCommand, _ constraints: ReadConstraints, caller: Caller, _ own: LocalReplica,
    _ raft: inout RaftCore, applied: LogIndex, now: Instant, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    let bytes = ReadBudget.cost(of: command)
    guard context.readBudget.reserve(bytes, for: caller.connection) else {
      return outputs.fail(caller, context.overloaded("read queue"))
    }
    var read = PendingRead(
      caller: caller, command: command, served: .readIndex, deadline: constraints.deadline,
      bytes: bytes)
    switch constraints.level {
    case .linearizable, .quorum:
      if constraints.level == .linearizable, context.linearizableReads == .lease,
        let index = raft.leaseRead(now: now)
      {
        read.served = .lease
        return serve(read, own, raft, at: index, applied: applied, &context, &outputs)
      }
      #if PlantedFaults
        if raft.plantedFault == .readFromFollower, raft.role != .leader {
          return serve(read, own, raft, at: .zero, applied: applied, &context, &outputs)
        }
      #endif
      waitForRound(read, own, &raft, now: now, &context, &outputs)
    case .session:
      read.served = .session
      #if PlantedFaults
        if raft.plantedFault == .sessionReadTooEarly {
          return serve(read, own, raft, at: .zero, applied: applied, &context, &outputs)
        }
      #endif
      read.required = constraints.after ?? .zero
      if raft.role == .leader, read.required > raft.lastIndex {
        waitForRound(read, own, &raft, now: now, &context, &outputs)
      } else {
        serve(read, own, raft, at: read.required, applied: applied, &context, &outputs)
      }
    case .stale:
      let age = raft.age(now: now)
      if let limit = constraints.maximumAge, age.map({ $0 > limit }) ?? true {
        let failure = Refusals.tooOld(age: age, limit: limit, node: context.node)
        return fail(read, failure, &context, &outputs)
      }
      read.served = .stale
      serve(read, own, raft, at: .zero, applied: applied, &context, &outputs)
    case .one, .all: fail(read, Refusals.readLevel(constraints.level), &context, &outputs)
    }
  }

  private mutating func waitForRound(
    _ read: PendingRead, _ own: LocalReplica, _ raft: inout RaftCore, now: Instant,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    guard raft.role == .leader, !context.isShuttingDown || !raft.isTransferring,
      let ticket = raft.requestRead()
    else {
      let failure = Refusals.notLeader(of: own.group, raft, now: now, context)
      return fail(read, failure, &context, &outputs)
    }
    if !waiting.wait(for: ticket, read, now: now) {
      fail(read, overloaded(own, context), &context, &outputs)
    }
  }

  /// Handles the result of a heartbeat round. Confirmed reads now wait for their index to be
  /// applied, or fail if that index is beyond the log. If leadership was lost, the reads fail.
  mutating func advance(
    _ round: RaftOutputs.Read, _ own: LocalReplica, _ raft: borrowing RaftCore,
    applied: LogIndex, now: Instant, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    switch round {
    case .ready(let through, let index):
      while let read = waiting.popConfirmed(through: through) {
        guard read.required <= raft.lastIndex else {
          let failure = Refusals.beyondLog(
            own.group, last: raft.lastIndex, required: read.required, context.node)
          fail(read, failure, &context, &outputs)
          continue
        }
        let required = max(index, read.required)
        serve(read, own, raft, at: required, applied: applied, &context, &outputs)
      }
    case .aborted:
      while let read = waiting.popTicketed() {
        let failure = Refusals.notLeader(of: own.group, raft, now: now, context)
        fail(read, failure, &context, &outputs)
      }
    }
  }

  /// Serves the waiting reads whose required index has now been applied.
  mutating func applied(
    _ own: LocalReplica, _ raft: borrowing RaftCore, through index: LogIndex,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    guard waiting.waitsForIndex else { return }
    for read in waiting.removeServable(applied: index) {
      serve(read, own, raft, at: index, applied: index, &context, &outputs)
    }
  }

  /// Executes the read as soon as the state machine has applied `index`, which may be immediately.
  /// Fails it if a queue is full, or if it would have to wait on a removed replica.
  private mutating func serve(
    _ read: PendingRead, _ own: LocalReplica, _ raft: borrowing RaftCore, at index: LogIndex,
    applied: LogIndex, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    guard applied >= index else {
      if raft.isRemoved {
        return fail(read, removedFailure(own, raft, context), &context, &outputs)
      }
      if !waiting.wait(for: index, read) {
        fail(read, overloaded(own, context), &context, &outputs)
      }
      return
    }
    guard !context.reads.isFull else {
      return fail(read, context.overloaded("read thread pool"), &context, &outputs)
    }
    let receipt = Receipt(
      served: read.served, node: context.node, group: own.group, term: raft.term,
      index: applied, replicas: read.served == .readIndex ? raft.majority : 1)
    let number = context.reads.begin(
      .init(replica: own.handle, caller: read.caller, receipt: receipt, bytes: read.bytes))
    outputs.reads.append(
      NodeOutputs.Read(
        number: number, group: own.group, command: read.command,
        connection: read.caller.connection))
  }

  private func fail(
    _ read: PendingRead, _ failure: Failure, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    context.readBudget.release(read.bytes, of: read.caller.connection)
    outputs.fail(read.caller, failure)
  }

  /// Fails the reads that wait for an index, after the group has removed this replica. The replica
  /// receives no more entries, so those indexes will never be applied.
  mutating func leftGroup(
    _ own: LocalReplica, _ raft: borrowing RaftCore, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    while let read = waiting.popIndexed() {
      fail(read, removedFailure(own, raft, context), &context, &outputs)
    }
  }

  private func removedFailure(
    _ own: LocalReplica, _ raft: borrowing RaftCore, _ context: ShardContext
  ) -> Failure {
    let leader = raft.leader?.node
    return Refusals.removed(
      own.group, context.node, leader: leader == context.node ? nil : leader)
  }

  private func overloaded(_ own: LocalReplica, _ context: ShardContext) -> Failure {
    context.overloaded("group \(own.group.rawValue)")
  }

  /// Fails the reads whose deadline has passed. None of them was executed.
  mutating func tick(
    _ own: LocalReplica, applied: LogIndex, now: Instant, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    guard now >= waiting.nextDeadline else { return }
    waiting.detach(now: now)
    let expired = waiting.removeExpired(now: now)
    for read in expired.unconfirmed {
      fail(read, Refusals.unconfirmed(own.group, context.node), &context, &outputs)
    }
    for (index, read) in expired.behind {
      let failure = Refusals.notApplied(
        own.group, applied: applied, required: index, context.node)
      fail(read, failure, &context, &outputs)
    }
  }

  /// Discards the waiting reads of a closed connection.
  mutating func remove(of connection: ConnectionID, _ context: inout ShardContext) {
    for read in waiting.removeAll(of: connection) {
      context.readBudget.release(read.bytes, of: connection)
    }
  }

  /// Fails all waiting reads, because the replica is being removed from this node.
  mutating func close(
    _ failure: Failure, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    for read in waiting.removeAll() { fail(read, failure, &context, &outputs) }
  }
}

extension RaftCore {
  /// The size of a majority of the voters, as reported in receipts.
  var majority: UInt8 { UInt8(clamping: configuration.voters.count / 2 + 1) }
}
