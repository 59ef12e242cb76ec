internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVSaga
internal import KVState
internal import KVWire

/// A leader's share in atomic reads. It coordinates the reads whose lowest partition is its own,
/// and serves its parts of all. See Sources/Node/KVCPEngine/AtomicReads/README.md.
struct AtomicReads: Sendable {
  private var reads: [LiveRead] = []
  private(set) var lastAttempt: UInt32
  var tracker = ReadTracker()

  init(lastAttempt: UInt32) { self.lastAttempt = lastAttempt }

  var isEmpty: Bool { reads.isEmpty && tracker.isEmpty }
  var nextDeadline: Instant {
    reads.indices.reduce(tracker.nextDeadline) { min($0, reads[$1].sendAt) }
  }

  // MARK: Coordinator

  mutating func begin(
    _ read: AtomicRead, from caller: Caller, term: Term, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    let own: Int = caller.user == .anonymous ? 0 : reads.count { $0.caller.user == caller.user }
    guard reads.count < CPLimits.atomicReads, own < CPLimits.atomicReadsPerUser, !isFull else {
      return outputs.fail(caller, turn.status.overloaded("atomic reads"))
    }
    let attempt: RunID = nextAttempt(of: read.plan.participants[0], in: term)
    reads.append(LiveRead(read, from: caller, attempt: attempt, now: turn.now))
  }

  private var isFull: Bool { reads.indices.reduce(0) { $0 + reads[$1].bytes } > CPLimits.runBytes }

  private mutating func nextAttempt(of partition: PartitionID, in term: Term) -> RunID {
    lastAttempt &+= 1
    return RunID(
      coordinator: partition, number: LogIndex(term.rawValue << 32 | UInt64(lastAttempt)))
  }

  private mutating func handle(
    _ outcome: LiveRead.Outcome, at position: Int, on replica: borrowing RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let caller: Caller = reads[position].caller
    switch outcome {
    case .pending: return
    case .conflict:
      let next: RunID = nextAttempt(of: reads[position].attempt.coordinator, in: replica.raft.term)
      if reads[position].retry(as: next, in: &turn) { return }
      outputs.fail(caller, Refusals.keysKeepChanging)
    case .done(let result):
      outputs.reply(caller, .applied(result, replica.receipt(forCommitOf: replica.appliedIndex)))
    case .failed(let failure): outputs.fail(caller, failure)
    }
    reads.remove(at: position).end(in: &turn)
  }

  /// Sends the messages that are due.
  mutating func advance(
    on replica: borrowing RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    tracker.removeEnded(now: turn.now.instant)
    for at in reads.indices.reversed() where reads[at].sendAt <= turn.now.instant {
      handle(reads[at].sendDue(in: &turn), at: at, on: replica, in: &turn, &outputs)
    }
  }

  func failAll(
    on replica: borrowing RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    for read in reads {
      read.end(in: &turn)
      outputs.fail(
        read.caller, Refusals.notLeader(replica.raft, now: turn.now.instant, turn.status))
    }
  }

  // MARK: Messages

  /// Handles a message on the leader. Returns true if `start` must run it now.
  mutating func receive(
    _ message: AtomicReadMessage, _ writes: inout GroupWrites, on replica: borrowing RaftReplica,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Bool {
    switch message.step {
    case .read(let part, _) where message.ageMilliseconds > 0 && writes.usesLocks:
      let request: Waiter.Request = .part(message, bytes: ReadBudget.cost(of: .transaction(part)))
      return writes.wait(request, for: .lock, keys: Footprint(part), on: replica, in: &turn)
        .isRefused
    case .read, .check: return true
    case .forget: tracker.forget(message.attempt)
    case .hold: writes.locks.hold(for: message, now: turn.now.instant, turn.status.peers.network)
    case .result, .checked, .declined:
      guard let at = reads.indices.first(where: { reads[$0].attempt == message.attempt }) else {
        break
      }
      var outcome: LiveRead.Outcome = reads[at].receive(message, in: &turn)
      if case .result = message.step, case .pending = outcome, at > 0, isFull {
        outcome = .failed(turn.status.overloaded("atomic reads"))
      }
      handle(outcome, at: at, on: replica, in: &turn, &outputs)
    }
    return false
  }

  // MARK: Participant

  /// Returns the read that serves a message of either round, unless it needs none.
  mutating func start(
    _ message: AtomicReadMessage, on replica: borrowing RaftReplica, in turn: inout CPTurn
  ) -> (number: PartReads.Number, command: ReadCommand, constraints: ReadConstraints)? {
    guard let own: PartitionID = replica.group.partition,
      let transaction: Transaction = ReadTracker.transaction(for: message),
      let number = turn.shared.partReads.begin(message, in: own)
    else { return nil }
    let wait: TimeAmount = TwoPhaseLimits.wait + turn.status.peers.network.delay * 3
    let level: Consistency = message.isQuorum ? .quorum : .linearizable
    if case .read = message.step {
      let end: Instant = turn.now.instant + wait * 2
      let keys = Footprint(transaction)
      guard tracker.track(keys, for: message.attempt, after: replica.appliedIndex, end: end) else {
        turn.shared.declinePart(number, with: turn.status.overloaded("atomic reads"))
        return nil
      }
    }
    let constraints = ReadConstraints(
      level: level, deadline: turn.now.instant + wait, after: nil, maximumAge: nil)
    return (number, .transaction(transaction), constraints)
  }

  /// Returns the entries that release the keys of a read which a saga still locks, although it has
  /// already released another.
  @inline(never) static func releases(
    of locks: SagaLocks, for read: PendingRead, in turn: inout CPTurn
  ) -> [SagaEntry] {
    guard case .transaction(let transaction) = read.command,
      !AtomicReadFault.sagaHalfRead.isPlanted
    else { return [] }
    var runs: [SagaRun] = locks.releasing
    if case .part(let number) = read.origin,
      case .read(_, let others)? = turn.shared.partReads[number]?.message.step
    {
      runs += others
    }
    return locks.locks(on: Footprint(transaction)).filter { runs.contains($0.intent.run) }
      .map { .release($0.key, in: $0.keyspace, from: $0.intent) }
  }
}
