internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVState
internal import KVWire

/// Proposes commands on the leader and holds them, in index order, until they are applied. The
/// queue is emptied when leadership is lost. The entry applied at a queued index is therefore the
/// queued command, and not another leader's entry.
///
/// During a backup's hold, client commands wait in `hold` and internal commands are refused.
struct ProposalQueue: Sendable {
  private struct Pending: Sendable {
    var index: LogIndex
    /// `nil` if the node itself proposed the command.
    var caller: Caller?
  }

  private var pending = RingQueue<Pending>(
    limit: CPLimits.pendingProposals + CPLimits.reservedProposals)
  private var uncommitted = UncommittedBytes.Share()
  private var hold = BackupHold()

  var isEmpty: Bool { pending.isEmpty && !hold.isActive }
  var isHeld: Bool { hold.isActive }
  var nextDeadline: Instant { hold.deadline }
  var count: Int { pending.count }
  /// Whether only the reserved part of the queue is left.
  private var isFull: Bool { pending.count >= CPLimits.pendingProposals }

  /// Proposes a client's command, keeps it until a hold ends, or replies with a failure.
  mutating func submit(
    _ command: Bytes, caller: Caller, _ own: LocalReplica, _ raft: inout RaftCore, now: Now,
    _ raftOutputs: inout RaftOutputs, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outputs: inout NodeOutputs
  ) {
    let step = Command.backupStep(inEncoded: command)
    if hold.isActive, step == nil {
      guard !shared.uncommitted.isFull, hold.enqueue(command, of: caller) else {
        return outputs.fail(caller, host.overloaded("writes that wait for a backup"))
      }
      return countUncommitted(raft.unappliedBytes, &shared)
    }
    var failure = propose(
      command, caller: caller, own, &raft, now: now, &raftOutputs, host, &shared, &outputs)
    // The command is decoded only after a refusal, which keeps that work off the usual path.
    if failure?.reason == .overloaded, Self.onlyMaintainsLeases(command) {
      failure = propose(
        command, usesReserve: true, caller: caller, own, &raft, now: now, &raftOutputs, host,
        &shared, &outputs)
    }
    if let failure { outputs.fail(caller, failure) }
    guard let step else { return }
    if step.isHold {
      if failure == nil { hold.begin(step.attempt, now: now.instant) }
    } else if hold.attempt == step.attempt {
      endHold(own, &raft, now: now, &raftOutputs, host, &shared, &outputs)
    }
  }

  private static func reserve(of raft: borrowing RaftCore) -> Int {
    CPLimits.reservedBytes(above: raft.settings.uncommittedBytes)
  }

  private static func onlyMaintainsLeases(_ encoded: Bytes) -> Bool {
    guard encoded.count <= CPLimits.reservedBytes / 16,
      case .transaction(let transaction)? = (try? Command(decoding: encoded))?.body,
      !transaction.isReadOnly
    else { return false }
    return [transaction.then, transaction.otherwise].joined().allSatisfy {
      switch $0 {
      case .renewLease, .revokeLease, .readLease: true
      case .get, .range, .mutate, .deleteRange, .setLifetime, .grantLease: false
      }
    }
  }

  /// Ends the hold, and proposes the commands that waited for it.
  mutating func endHold(
    _ own: LocalReplica, _ raft: inout RaftCore, now: Now, _ raftOutputs: inout RaftOutputs,
    _ host: NodeStatus, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs
  ) {
    let waiting = hold.end()
    countUncommitted(raft.unappliedBytes, &shared)
    for (command, caller) in waiting {
      submit(command, caller: caller, own, &raft, now: now, &raftOutputs, host, &shared, &outputs)
    }
  }

  /// Returns the failure if the command is rejected.
  private mutating func propose(
    _ command: Bytes, usesReserve: Bool = false, caller: Caller, _ own: LocalReplica,
    _ raft: inout RaftCore, now: Now,
    _ raftOutputs: inout RaftOutputs, _ host: NodeStatus, _ shared: inout CPSharedState,
    _ outputs: inout NodeOutputs
  ) -> Failure? {
    guard raft.role == .leader else {
      return Refusals.notLeader(of: own.group, raft, now: now.instant, host)
    }
    if let failure = Refusals.createdAhead(command, in: raft, now: now, host) { return failure }
    if host.disk.isAnyFull || raft.isMajorityStrained,
      let failure = LeaderSpace.refusal(of: command, in: own.group, raft, now: now.instant, host)
    {
      return failure
    }
    if usesReserve {
      guard !pending.isFull, !shared.uncommitted.isReserveFull else {
        return host.overloaded("lease renewals")
      }
    } else {
      guard !host.isUnderPressure, !isFull else { return host.overloaded("state store") }
      guard !shared.uncommitted.isFull else { return host.overloaded("Raft log") }
    }
    do {
      let index = try raft.propose(
        .command, payload: command, wallMilliseconds: now.wallMilliseconds, now: now.instant,
        reservedBytes: usesReserve ? Self.reserve(of: raft) : 0, into: &raftOutputs)
      countUncommitted(raft.unappliedBytes, &shared)
      if CPEngineFault.acknowledgeBeforeCommit.isPlanted,
        acknowledgesEarly(command, caller, own, term: raft.term, index: index, &outputs)
      {
        return nil
      }
      pending.append(Pending(index: index, caller: caller))
      return nil
    } catch {
      switch error {
      case .notLeader, .transferring:
        return Refusals.notLeader(of: own.group, raft, now: now.instant, host)
      case .tooMuchUncommitted: return host.overloaded("group \(own.group.rawValue)")
      case .followersAreFull: return Refusals.followersAreFull(of: own.group)
      }
    }
  }

  /// Proposes an internal command. Returns its index, or `nil` if it cannot be proposed now.
  mutating func proposeInternal(
    _ body: CommandBody, usesReserve: Bool = false, _ raft: inout RaftCore, now: Now,
    _ raftOutputs: inout RaftOutputs
  ) -> LogIndex? {
    guard raft.role == .leader, usesReserve ? !pending.isFull : !isFull, !hold.isActive else {
      return nil
    }
    var writer = ByteWriter()
    Command(session: .none, body: body).encode(into: &writer)
    let payload = writer.take()
    // If an undecodable entry were committed, it would stop every node that applies it, and would
    // do so again after each restart.
    precondition((try? Command(decoding: payload)) != nil, "proposal cannot be decoded: \(body)")
    let index = try? raft.propose(
      .command, payload: payload, wallMilliseconds: now.wallMilliseconds, now: now.instant,
      reservedBytes: usesReserve ? Self.reserve(of: raft) : 0, into: &raftOutputs)
    if let index { pending.append(Pending(index: index, caller: nil)) }
    return index
  }

  /// Sets this group's share of the node's uncommitted bytes.
  mutating func countUncommitted(_ bytes: Int, _ shared: inout CPSharedState) {
    uncommitted.update(bytes + hold.bytes, in: &shared.uncommitted)
  }

  /// Replies to the callers of the applied commands. All replies use `receipt`, each with its own
  /// index.
  mutating func replyToApplied(
    _ result: ApplyResult, from firstIndex: LogIndex, receipt: Receipt,
    into outputs: inout NodeOutputs
  ) {
    var receipt = receipt
    while let first = pending.first, first.index <= result.index {
      _ = pending.popFirst()
      guard let caller = first.caller else { continue }
      precondition(
        first.index >= firstIndex,
        "a pending proposal was skipped: its index \(first.index) is before the applied batch, "
          + "which starts at index \(firstIndex)")
      receipt.index = first.index
      outputs.reply(caller, .applied(result.results[first.index - firstIndex], receipt))
    }
  }

  /// Fails all pending proposals. They may still take effect, but this node no longer controls
  /// that.
  mutating func failAll(_ failure: Failure, into outputs: inout NodeOutputs) {
    while let first = pending.popFirst() {
      if let caller = first.caller { outputs.fail(caller, failure) }
    }
    for (_, caller) in hold.end() {
      let message = "the leader changed while the write waited for a backup; retry"
      outputs.fail(
        caller, Failure(.unavailable, .notLeader, notStarted: true, message, leader: failure.leader)
      )
    }
  }

  /// Planted fault: acknowledges an unconditional put at once. Returns true if it did.
  private func acknowledgesEarly(
    _ encoded: Bytes, _ caller: Caller, _ own: LocalReplica, term: Term, index: LogIndex,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    guard case .mutate(_, _, .put(let put))? = (try? Command(decoding: encoded))?.body,
      put.condition == .always
    else { return false }
    let receipt = Receipt(
      served: .commit, node: own.identity.id.node, group: own.group, term: term, index: index,
      replicas: 1)
    outputs.reply(caller, .applied(.written(version: index), receipt))
    return true
  }
}
