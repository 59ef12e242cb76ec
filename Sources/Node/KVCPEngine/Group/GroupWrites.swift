internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVState
internal import KVWire

/// Manages the writes of one group, from the request until the reply.
///
/// A client's command normally goes straight to the `ProposalQueue`. During a `BackupHold` it waits
/// for the hold to end, and internal commands are refused. A command that is refused for overload
/// gets a second attempt if the `LeaseReserve` admits it.
struct GroupWrites: Sendable {
  private var proposals = ProposalQueue()
  private var hold = BackupHold()
  private var uncommitted = UncommittedBytes.Share()
  /// The last version floor that this replica has proposed, and the term in which it did.
  private var raised = (floor: UInt64(0), term: Term.zero)
  /// The history keyspaces for which this replica has proposed `openHistory` in that term.
  private var opened = (keyspaces: KeyspaceIDSet(), term: Term.zero)

  var isEmpty: Bool { proposals.isEmpty && !hold.isActive }
  var isHeld: Bool { hold.isActive }
  var nextDeadline: Instant { hold.deadline }
  var proposalCount: Int { proposals.count }

  /// Proposes a client's command, keeps it until a hold ends, or replies with a failure.
  mutating func submit(
    _ command: Bytes, from caller: Caller, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    if let step = Command.backupStep(inEncoded: command) {
      let isProposed = propose(command, from: caller, to: &replica, in: &turn, &outputs)
      if step.isHold {
        if isProposed { hold.begin(step.attempt, now: turn.now.instant) }
      } else if hold.attempt == step.attempt {
        endHold(on: &replica, in: &turn, &outputs)
      }
    } else if !hold.isActive {
      propose(command, from: caller, to: &replica, in: &turn, &outputs)
    } else if !turn.shared.uncommitted.isFull, hold.enqueue(command, of: caller) {
      countUncommitted(replica.raft.unappliedBytes, in: &turn)
    } else {
      outputs.fail(caller, turn.status.overloaded("writes that wait for a backup"))
    }
  }

  /// Ends the hold, and proposes the commands that waited for it.
  mutating func endHold(
    on replica: inout RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let waiting = hold.end()
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    for (command, caller) in waiting {
      submit(command, from: caller, to: &replica, in: &turn, &outputs)
    }
  }

  /// Returns false if the command was refused, in which case the caller has its reply.
  @discardableResult
  private mutating func propose(
    _ command: Bytes, from caller: Caller, to replica: inout RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    guard raiseVersions(on: &replica, in: &turn) else {
      outputs.fail(caller, Refusals.overloaded(replica.group, turn.status))
      return false
    }
    var failure = proposals.propose(command, from: caller, to: &replica, in: &turn)
    // The command is decoded only after a refusal, which keeps that work off the usual path.
    if failure?.reason == .overloaded, LeaseReserve.admits(command) {
      failure = proposals.propose(command, from: caller, usesReserve: true, to: &replica, in: &turn)
    }
    if let failure {
      outputs.fail(caller, failure)
      return false
    }
    countUncommitted(replica.raft.unappliedBytes, in: &turn)
    if CPEngineFault.acknowledgeBeforeCommit.isPlanted {
      proposals.acknowledgeEarly(command, on: replica, into: &outputs)
    }
    return true
  }

  /// Makes a leader propose the node's version floor, which must precede every command of its term
  /// that can assign a version. Returns false if that is not possible now.
  mutating func raiseVersions(on replica: inout RaftReplica, in turn: inout CPTurn) -> Bool {
    let floor = turn.status.versionFloor
    guard floor > 0, replica.isLeader, raised != (floor, replica.raft.term) else { return true }
    var bodies = [CommandBody.raiseVersions(floor: floor)]
    if CPEngineFault.restoreKeepsVersions.isPlanted { bodies = [] }
    if turn.status.copiedAt > 0 { bodies.append(.raiseRevisions(copiedAt: turn.status.copiedAt)) }
    for body in bodies {
      guard proposals.proposeInternal(body, usesReserve: true, to: &replica, now: turn.now) != nil
      else { return false }
    }
    raised = (floor, replica.raft.term)
    return true
  }

  /// Makes a leader propose `openHistory` once per term. Apply rules cannot read the cluster map,
  /// so this entry must precede the keyspace's writes. Returns false if that is not possible now.
  mutating func openHistory(
    of keyspace: KeyspaceID, _ settings: HistorySettings, on replica: inout RaftReplica, now: Now
  ) -> Bool {
    guard replica.isLeader else { return true }
    if opened.term != replica.raft.term { opened = (KeyspaceIDSet(), replica.raft.term) }
    guard !opened.keyspaces.contains(keyspace) else { return true }
    let body = CommandBody.openHistory(keyspace, settings)
    guard replica.applying.version >= .third,
      proposeInternal(body, usesReserve: true, to: &replica, now: now) != nil
    else { return false }
    opened.keyspaces.insert(keyspace)
    return true
  }

  /// Proposes an internal command. Returns its index, or `nil` if it cannot be proposed now.
  mutating func proposeInternal(
    _ body: CommandBody, usesReserve: Bool = false, to replica: inout RaftReplica, now: Now
  ) -> LogIndex? {
    guard !hold.isActive else { return nil }
    return proposals.proposeInternal(body, usesReserve: usesReserve, to: &replica, now: now)
  }

  /// Sets this group's share of the node's uncommitted bytes.
  mutating func countUncommitted(_ bytes: Int, in turn: inout CPTurn) {
    uncommitted.update(bytes + hold.bytes, in: &turn.shared.uncommitted)
  }

  mutating func applied(
    _ result: ApplyResult, from firstIndex: LogIndex, on replica: borrowing RaftReplica,
    _ outputs: inout NodeOutputs
  ) {
    let receipt = replica.receipt(forCommitOf: result.index)
    proposals.replyToApplied(result, from: firstIndex, receipt: receipt, into: &outputs)
  }

  /// Fails all writes. The proposed ones may still take effect, but this node no longer controls
  /// that.
  mutating func failAll(with failure: Failure, into outputs: inout NodeOutputs) {
    proposals.failAll(with: failure, into: &outputs)
    for (_, caller) in hold.end() {
      let message = "the leader changed while the write waited for a backup; retry"
      outputs.fail(
        caller, Failure(.unavailable, .notLeader, notStarted: true, message, leader: failure.leader)
      )
    }
  }
}
