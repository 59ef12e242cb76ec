internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVState
internal import KVWire

/// One replica of an ap partition. All replicas are peers; there is no leader.
///
/// A replica routes its inputs to its parts. `APWrites` and `APReads` coordinate client requests,
/// `LocalReplica` stores updates, `HintedHandoff` delivers hints, and `AntiEntropyMember` repairs
/// the peers. A replica also sends messages to itself, which `APEngine` delivers in the same event
/// loop iteration.
struct APReplica: Sendable {
  private(set) var local: LocalReplica
  private(set) var writes: APWrites
  private(set) var reads: APReads
  private(set) var antiEntropy: AntiEntropyMember
  private var lag: StableLag

  /// `since` is the node's current clock. Versions assigned before that time are not tracked.
  init(_ recovered: APStatus, in set: QuorumSet, since: HybridTime, random: inout SeededRandom) {
    lag = StableLag(recovered)
    writes = APWrites(recovered.partition, since: since, &random)
    reads = APReads(&random)
    local = LocalReplica(recovered, set, &random)
    antiEntropy = AntiEntropyMember(recovered)
    reads.quorumEpoch = set.quorumEpoch
  }

  var partition: PartitionID { local.partition }
  var appliedStatus: APStatus { local.appliedStatus }
  var set: QuorumSet { local.set }
  var stable: HybridTime { local.log.stable }
  var hasLeft: Bool { local.membership.hasLeft }

  /// Whether this node has no data or unapplied log entries for the partition. Only then does
  /// `appliedStatus` have the last sequence number, from which a later replica must continue.
  var isCleared: Bool { appliedStatus.isBlank && local.log.isApplied }

  /// Whether no write, read, log append or scrub is in progress.
  var isDrained: Bool {
    writes.isEmpty && reads.isEmpty && local.log.isApplied && !antiEntropy.isScrubbing
  }

  /// This replica's share of `APSharedState.usage`. It visits every open operation.
  var usage: ResourceUsage {
    var usage = reads.usage
    usage.waitingWriteBytes.add(writes.waitingSizes.reduce(0, +))
    usage.unappliedBytes.add(local.log.backlogBytes)
    return usage
  }

  /// Approximate age in milliseconds of the oldest write that anti-entropy has not confirmed.
  func lag(now: HybridTime) -> UInt64 { lag.milliseconds(now: now) }

  // MARK: Replica set

  mutating func update(_ set: QuorumSet, clock: HybridTime, random: inout SeededRandom) {
    // The replica may return under the same ID, with a copy that lacks some of its own writes.
    if hasLeft || set.isCopying { writes.forgetWrites(through: clock) }
    if local.update(set, &random) {
      // An anti-entropy round is valid only for the replica set that it started with.
      antiEntropy.abandonRound()
      writes.epochChanged()
    }
    reads.quorumEpoch = set.quorumEpoch
  }

  mutating func leave(to successors: QuorumSet? = nil) {
    if local.leave(to: successors) { writes.epochChanged() }
    antiEntropy.abandonRound()
  }

  /// Deletes the data after the partition has moved away and all operations have ended. Also stores
  /// `epoch`, so that after a crash an older cluster map cannot put this replica back in service.
  mutating func clear(asOf epoch: Epoch) {
    requireInvariant(
      hasLeft, "\(partition): clearing a replica of epoch \(set.epoch) as of \(epoch)")
    guard !isCleared, isDrained else { return }
    local.append(.clear)
    local.append(.join(epoch))
  }

  // MARK: Requests

  /// Starts a client request. Returns false if the client must use another replica.
  mutating func request(
    _ request: APRequest, from caller: Requester, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) -> Bool {
    guard local.serves else { return false }
    if case .held(let write, _) = request.versioning, write.version.time <= local.log.fence {
      shared.send(.delivered(write.version, .late), to: write.version.replica.node)
      return true
    }
    if request.level == .quorum, let seen: Version = request.terms.seen,
      seen.time > local.appliedStatus.stable
    {
      // The session has dropped a version that may be on one replica, or still on its holder.
      if let delivered: HybridTime = shared.holders.bound, delivered < seen.time,
        !HolderFault.sessionIgnoresHolders.isPlanted
      {
        // An idle partition has no round that would ask.
        shared.queryHolders()
        shared.fail(caller, with: APRefusals.mayBeHeld(partition), into: &outputs)
        return true
      }
      var raised: APRequest = request
      raised.level = .all
      return self.request(raised, from: caller, using: &shared, given: status, into: &outputs)
    }
    writes.renew(request.versioning, fence: local.log.fence, now: shared.now.instant)
    if let failure = refusal(of: request, using: &shared, given: status) {
      shared.fail(caller, with: failure, into: &outputs)
      return true
    }
    switch request.body {
    case .write:
      let read: APRequest? = request.precedingRead
      if read != nil, reads.isFull || !shared.hasRoomForReads {
        shared.fail(caller, with: status.overloaded("reads"), into: &outputs)
        break
      }
      switch writes.begin(request, for: caller, on: &local, using: &shared, given: status) {
      case .execute(let next): local.execute(next, using: &shared, given: status, into: &outputs)
      case .wait(let number?):
        guard let read else { break }
        reads.begin(read, forWrite: number, on: &local, using: &shared, into: &outputs)
      case .wait(nil): break
      }
    case .repair(let command):
      let actions = antiEntropy.repair(command, for: caller, in: set, using: &shared, given: status)
      local.execute(actions, using: &shared, given: status, into: &outputs)
    case .read, .multiGet, .scan:
      if reads.isFull || !shared.hasRoomForReads(of: caller.user) {
        shared.fail(caller, with: status.overloaded("reads"), into: &outputs)
      } else {
        reads.begin(request, for: caller, on: &local, using: &shared, into: &outputs)
      }
    }
    return true
  }

  /// Checks the clocks and the reachable replicas, which every kind of request depends on.
  @inline(__always)
  private mutating func refusal(
    of request: APRequest, using shared: inout APSharedState, given status: NodeStatus
  ) -> Failure? {
    guard shared.clocks.hybrid.followsPhysical else {
      return APRefusals.clockNotValidated(status.node)
    }
    let isRead = if case .write = request.body { false } else { true }
    guard isRead && set.needed(request.level) == 1 || set.isReachable(request.level, status.peers)
    else {
      let state = status.peers.describe(set.replicas, own: status.node, now: shared.now.instant)
      return APRefusals.tooFewReplicas(
        partition, state, request.level, hasQuorum: set.isReachable(.quorum, status.peers))
    }
    return WriteReadiness.observeClientClock(of: request, in: set, using: &shared, given: status)
  }

  /// Drops the callers' reads on this replica, and returns the callers that had one.
  mutating func cancelReads(
    of callers: AbandonedRequests, using shared: inout APSharedState
  ) -> [Caller] {
    reads.isEmpty ? [] : reads.cancel(callers, counting: &shared.usage)
  }

  /// Appends the entries of a restore step. Call `acknowledgeRestore` next, unless this throws.
  mutating func restore(
    _ step: APRestoreStep, using shared: inout APSharedState, given status: NodeStatus,
    random: inout SeededRandom
  ) throws(Failure) {
    if case .barrier = step, !writes.isEmpty { throw Refusals.restoreInProgress }
    for entry in try step.admit(to: local, using: &shared, given: status) { local.append(entry) }
    // A replica of the source cluster may have had this replica's ID. Its versions are unknown to
    // `writes`, which must therefore track only later ones, as it does after a restart.
    if case .end = step, writes.isEmpty {
      writes = APWrites(partition, since: shared.clocks.hybrid.time, &random)
    }
  }

  /// Replies to `caller` once all appended entries are applied.
  mutating func acknowledgeRestore(
    to caller: Caller, using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    guard let action = local.whenApplied(.restored(caller)) else { return }
    local.run(action, using: &shared, given: status, into: &outputs)
  }

  // MARK: Messages

  /// See `LocalReplica.receivePage`.
  mutating func receivePage(
    _ message: APMessage, charging budget: inout ReceiveBudget, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) -> Bool {
    local.receivePage(message, charging: &budget, using: &shared, given: status, into: &outputs)
  }

  mutating func receive(
    _ message: APMessage, using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    guard local.accept(message, using: &shared, into: &outputs) else { return }
    let from = message.from
    switch message.body {
    case .update(let operation, let record, let stableTime, let isPeriodic):
      let update = ReplicaUpdate(
        operation: operation, record: record, stableTime: stableTime, isPeriodic: isPeriodic)
      guard let result = local.store(update, from: from, using: &shared, given: status) else {
        return
      }
      let answer = APMessage.Body.updateAnswer(operation: operation, result)
      local.send(answer, to: from, using: &shared, given: status, into: &outputs)
    case .updateAnswer(let operation, let result):
      let response = UpdateResponse(operation: operation, replica: from, result: result)
      writes.responded(response, on: &local, using: &shared, into: &outputs)
    case .read(let operation, let name, let policy, let known):
      let purpose = QueryPurpose.read(operation: operation, to: from, known: known)
      local.submit(.record(name, policy), for: purpose, using: &shared, into: &outputs)
    case .readAnswer(let operation, let record):
      let answer = ReadOperation.Answer(
        operation: operation, replica: from, record: record, stable: message.stable,
        clock: message.expiryTime, purge: local.log.purge)
      reads.responded(answer, on: &local, using: &shared, given: status, into: &outputs)
    case .page(let operation, let range):
      let purpose = QueryPurpose.page(operation: operation, to: from)
      local.submit(.page(range), for: purpose, using: &shared, into: &outputs)
    case .pageAnswer(let operation, let records, let more):
      let page = ScanOperation.Page(
        replica: from, records: records, more: more, stable: message.stable,
        clock: message.expiryTime, purge: local.log.purge)
      let requests = reads.add(
        page, to: operation, in: set, peers: status.peers, counting: &shared.usage)
      for (body, replica) in requests {
        local.send(body, to: replica, using: &shared, given: status, into: &outputs)
      }
      reads.finish(operation, on: &local, using: &shared, given: status, into: &outputs)
    case .merge(let transfer, let records):
      local.merge(records, as: transfer, in: message, using: &shared, given: status)
    case .mergeAnswer(let number):
      guard let transfer = Transfer(number) else { return }
      acknowledged(transfer, in: message, using: &shared, given: status, into: &outputs)
    case .sum(let scrub, let range):
      let purpose = QueryPurpose.digests(scrub: scrub, to: from)
      shared.queries.submit(.digests(range), to: partition, for: purpose, into: &outputs)
    case .summed, .round:
      antiEntropy.receive(message, on: &local, using: &shared, given: status, into: &outputs)
    case .fragment: break  // `APEngine` delivers only reassembled messages.
    }
  }

  /// Passes the acknowledgement of transferred records to the part that sent them.
  private mutating func acknowledged(
    _ transfer: Transfer, in message: APMessage, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    switch transfer {
    case .read(let operation):
      reads.repairAcknowledged(for: operation, by: message.from, clock: message.expiryTime)
      reads.finish(operation, on: &local, using: &shared, given: status, into: &outputs)
    case .hint(let number):
      guard HintedHandoff.delivered(number, to: message.from, on: &local) else { return }
      HintedHandoff.startBatches(on: &local, using: &shared, given: status, into: &outputs)
    case .round, .scrub:
      antiEntropy.receive(message, on: &local, using: &shared, given: status, into: &outputs)
    }
  }

  // MARK: Log and state machine results

  mutating func persisted(
    through sequence: UInt64, end: LogPosition, using shared: inout APSharedState,
    into outputs: inout NodeOutputs
  ) {
    local.persisted(through: sequence, end: end, using: &shared, into: &outputs)
  }

  mutating func applied(
    _ result: APStatus, using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    lag.update(result)
    local.applied(result, using: &shared)
    while let deferredAction = local.nextDueAction() {
      if case .stored(let operation) = deferredAction {
        writes.storedLocally(operation, on: &local, using: &shared, into: &outputs)
      } else {
        local.run(deferredAction, using: &shared, given: status, into: &outputs)
      }
    }
  }

  /// Handles the result of a state query that this replica issued.
  mutating func queryCompleted(
    for purpose: QueryPurpose, with response: APQueryResponse, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    let stable = response.stable
    if let boundary: Bytes = response.boundary, case .page(let scan, set.own) = purpose {
      reads.end(scan: scan, at: boundary)
    }
    switch (purpose, response.result) {
    case (.write(let operation), .record(let record)):
      let stored = ReadResponse(replica: set.own, record: record, stable: stable)
      writes.localRecordRead(for: operation, from: stored, in: set, using: &shared, into: &outputs)
    case (.read(let operation, let replica, _), .record(let record)) where replica == set.own:
      let answer = ReadOperation.Answer(
        operation: operation, replica: replica, record: record, stable: stable,
        clock: shared.clocks.expiryTime(), purge: local.log.purge)
      reads.responded(answer, on: &local, using: &shared, given: status, into: &outputs)
    case (.hints(let replica), .hints(let names, let more)):
      guard let read = HintedHandoff.found(names, more: more, for: replica, on: &local) else {
        return
      }
      local.run(read, using: &shared, given: status, into: &outputs)
    case (.hintRecords(let replica, let names), .records(let records, let count)):
      // Send even an empty batch, because the response shows that the target is still reachable.
      let body = HintedHandoff.batch(
        of: records, named: Array(names.prefix(count)), to: replica, on: &local,
        now: shared.now.instant)
      let recipient = Recipient(replica, dataAsOf: stable)
      local.send(body, to: recipient, using: &shared, given: status, into: &outputs)
    default:
      guard let (body, replica) = APMessage.Body.response(purpose, response.result) else { return }
      let recipient = Recipient(replica, dataAsOf: stable)
      local.send(body, to: recipient, using: &shared, given: status, into: &outputs)
    }
  }

  // MARK: Timers and maintenance

  mutating func append(_ entry: APEntry) { local.append(entry) }

  /// Appends a version entry if one is due, and returns whether it did.
  mutating func raise(to version: ClusterVersion) -> Bool {
    guard version > local.log.version, !hasLeft else { return false }
    local.append(.version(version))
    return true
  }

  mutating func dropHints(for replica: ReplicaID) { local.dropHints(for: replica) }

  /// Advances pending requests and flushes writes that were acknowledged before their sync. Runs
  /// even if the node knows of no ap keyspace yet, or the last one was dropped.
  mutating func tickPending(
    using shared: inout APSharedState, given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    local.requestFlush()
    if !writes.isEmpty { writes.tick(on: &local, using: &shared, given: status, into: &outputs) }
    if !reads.isEmpty { reads.tick(on: &local, using: &shared, given: status, into: &outputs) }
    antiEntropy.tickScrubs(on: &local, using: &shared, given: status, into: &outputs)
  }

  /// Drives replica moves, hinted handoff and anti-entropy.
  mutating func tick(
    using shared: inout APSharedState, given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    guard !hasLeft else { return }
    local.tickMove(using: &shared, given: status, into: &outputs)
    guard local.serves else { return }
    HintedHandoff.startBatches(on: &local, using: &shared, given: status, into: &outputs)
    antiEntropy.tickRounds(on: &local, using: &shared, given: status, into: &outputs)
  }

  // These queries are `mutating` because the compiler would otherwise copy the replica for them.

  /// Whether any write is still waiting to be assigned a timestamp.
  mutating func awaitsClocks() -> Bool { writes.isAnyWaiting }

  /// See `HintTurns`.
  mutating func needsHintTurn(_ peers: borrowing PeerTable) -> Bool {
    for backlog in local.appliedStatus.hints where HintTurns.needsTurn(backlog) {
      if peers.connection(to: backlog.replica.node) != nil { return true }
    }
    return false
  }

  /// Whether `tickPending` has work.
  mutating func hasPendingWork() -> Bool {
    !writes.isEmpty || !reads.isEmpty || local.log.hasBufferedEntries || antiEntropy.hasScrubWork
  }

  /// Whether `tick` has work.
  mutating func hasWork(_ peers: borrowing PeerTable, now: Now) -> Bool {
    !local.appliedStatus.hints.isEmpty || antiEntropy.hasWork(local, peers, now: now)
      || local.membership.hasWork(local.appliedStatus)
  }

  /// Whether ticks may skip a replica for which `hasWork` is false. See `ActivePartitions`.
  mutating func maySleep() -> Bool { !hasPendingWork() && !antiEntropy.awaitsConfirmation }

  mutating func moveProgress(using shared: inout APSharedState) -> (ReplicaID, APMoveProgress)? {
    guard case (let own, var progress)? = local.moveProgress(using: &shared) else { return nil }
    // A move needs only the exchange of a round, so it does not wait for a holder.
    progress.stable = max(progress.stable, antiEntropy.repaired)
    return (own, progress)
  }

  /// Ends an event loop iteration: sends the writes and the low-water mark that are ready.
  mutating func finishTurn(
    using shared: inout APSharedState, given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    for (number, result) in reads.forWrites {
      writes.readFinished(for: number, with: result, in: set, using: &shared, into: &outputs)
    }
    reads.forWrites.removeAll(keepingCapacity: true)
    if writes.isAnyWaiting {
      writes.sendReadyWrites(on: &local, using: &shared, given: status, into: &outputs)
    }
    antiEntropy.sendMark(below: &writes, on: &local, using: &shared, given: status, into: &outputs)
  }

  mutating func flush(into batch: inout LogBatch, fragmentBytes: Int) {
    local.flush(into: &batch, fragmentBytes: fragmentBytes)
  }
}
