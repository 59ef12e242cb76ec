internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVState
internal import KVWire

/// One replica of an ap partition. All replicas are peers; there is no leader.
///
/// A replica routes its inputs to its parts. `APWrites` and `APReads` coordinate client requests,
/// `LocalReplica` stores updates and hands off hints, and `AntiEntropyMember` repairs the peers. A
/// replica also sends messages to itself, which `APEngine` delivers in the same event loop
/// iteration.
struct APReplica: Sendable {
  var local: LocalReplica
  var writes: APWrites
  private(set) var reads: APReads
  private(set) var antiEntropy: AntiEntropyMember
  private var lag: StableLag

  /// `since` is the node's current clock. Versions assigned before that time are not tracked.
  init(_ status: APStatus, _ set: QuorumSet, since: HybridTime, _ random: inout SeededRandom) {
    lag = StableLag(status)
    writes = APWrites(status.partition, since: since, &random)
    reads = APReads(&random)
    local = LocalReplica(status, set, &random)
    antiEntropy = AntiEntropyMember(status.partition)
    reads.quorumEpoch = set.quorumEpoch
  }

  var partition: PartitionID { local.partition }
  var status: APStatus { local.status }
  var set: QuorumSet { local.set }
  var hasLeft: Bool { local.membership.hasLeft }

  mutating func update(_ set: QuorumSet, _ random: inout SeededRandom) {
    // An anti-entropy round is valid only for the replica set that it started with.
    if local.update(set, &random) { antiEntropy.abandonRound() }
    reads.quorumEpoch = set.quorumEpoch
  }

  mutating func leave() {
    local.leave()
    antiEntropy.abandonRound()
  }

  /// Deletes the data after the partition has moved away and all operations have ended. Also stores
  /// `epoch`, so that after a crash an older cluster map cannot put this replica back in service.
  mutating func clear(asOf epoch: Epoch) {
    guard !isCleared, isDrained else { return }
    local.append(.clear)
    local.append(.join(epoch))
  }

  /// Whether this node has no data or unapplied log entries for the partition. Only then does
  /// `status` have the last sequence number, from which a later replica must continue.
  var isCleared: Bool { status.isBlank && local.log.isApplied }

  /// Whether no write, read, log append or scrub is in progress.
  var isDrained: Bool {
    writes.isEmpty && reads.isEmpty && local.log.isApplied && !antiEntropy.isScrubbing
  }

  var stable: HybridTime { local.log.stable }
  /// Whether a count of pending siblings has leaked. See `APSharedState.leakedResources`.
  var hasLeakedSiblings: Bool { writes.hasLeakedSiblings }

  /// Subtracts this replica's usage from the node's shared resource counters.
  func releaseResources(_ node: inout APSharedState) {
    node.backlogBytes -= local.log.backlogBytes
    node.waitingBytes -= writes.waitingSizes.reduce(0, +)
    node.reads.unrequestedKeys -= reads.usage.unrequestedKeys
    node.reads.heldBytes -= reads.usage.heldBytes
  }

  /// Approximate age in milliseconds of the oldest write that anti-entropy has not confirmed.
  func lag(now: HybridTime) -> UInt64 { lag.milliseconds(now: now) }

  // MARK: Requests

  /// Starts a client request. Returns false if the client must use another replica.
  mutating func request(
    _ request: APRequest, caller: Requester, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard local.membership.serves(local.status) else { return false }
    begin(request, caller: caller, now: now, &node, host, &outputs)
    return true
  }

  private mutating func begin(
    _ request: APRequest, caller: Requester, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    writes.renew(request.versioning, fence: local.log.fence, now: now.instant)
    guard node.clock.followsPhysical else {
      return node.fail(caller, APRefusals.clockNotValidated(host.node), &outputs)
    }
    let needed = set.needed(request.level)
    let isRead = if case .write = request.body { false } else { true }
    guard isRead && needed == 1 || set.isReachable(request.level, host.peers) else {
      let state = host.peers.describe(set.replicas, own: host.node, now: now.instant)
      return node.fail(caller, APRefusals.tooFewReplicas(partition, state, request.level), &outputs)
    }
    if let failure = WriteReadiness.observeClientClock(of: request, now: now, set, &node, host) {
      return node.fail(caller, failure, &outputs)
    }
    switch request.body {
    case .write(let name, let value):
      let failure = write(
        name, value, request, caller, needed: needed, now: now, &node, host, &outputs)
      if let failure { node.fail(caller, failure, &outputs) }
    case .repair(let command):
      antiEntropy.repair(command, caller: caller, now: now, &local, &node, host, &outputs)
    case .read, .multiGet, .scan:
      guard !reads.isFull, node.hasRoomForReads else {
        return node.fail(caller, host.overloaded("reads"), &outputs)
      }
      let client = caller.readingClient(isHeld: needed > 1)
      var room = node.reads
      reads.begin(request, set.own, caller: caller, needed: needed, now: now.instant, &room) {
        local.submit($0, for: $1, of: client, &node, &outputs)
      }
      node.reads = room
    }
  }

  // MARK: Writes

  private mutating func write(
    _ name: KeyName, _ value: Bytes?, _ request: APRequest, _ caller: Requester, needed: Int,
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) -> Failure? {
    let failure = WriteReadiness.refusal(value, by: caller, partition, set, needed, node, host)
    if let failure { return failure }
    guard !writes.isFull, node.waitingBytes < host.memory.waitingWriteBytes, !host.isUnderPressure,
      !host.isLogFull, !local.isBacklogFull(node, host)
    else {
      return host.overloaded("the log or the state store")
    }
    if let failure = WriteReadiness.refusal(ofSibling: value, request, set, node, host) {
      return failure
    }
    let seen: VersionContext?
    do throws(Failure) {
      seen = try WriteReadiness.context(of: request, name, now: now, &node, host)
    } catch {
      return error
    }
    writes.begin(
      name, value, request, seen: seen, needed: needed, caller: caller,
      now: now.instant, set, &node, &outputs)
    return nil
  }

  // MARK: Reads

  private mutating func readResponded(
    _ number: UInt64, _ record: APRecord?, by replica: ReplicaID, stable: HybridTime,
    clock: HybridTime, now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    var next = reads.responded(
      number, record, by: replica, stable: stable, clock: clock, purge: local.log.purge, set,
      host.peers, &node.reads)
    local.report(&reads.losses, now: now.instant, &outputs)
    if APEngineFault.readWithoutWriteBack.isPlanted { reads.skipRepair(of: number, set, &next) }
    if let next {
      for replica in next.replicas {
        local.send(next.body, to: replica, stable: next.stable, now: now, &node, host, &outputs)
      }
    }
    finishRead(number, now: now, &node, host, &outputs)
  }

  private mutating func finishRead(
    _ number: UInt64, now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    let clock = node.clock.read(physical: now.wallMilliseconds)
    let end = reads.finish(
      number, partition, set, clock: clock, expiryTime: node.expiryTime(now), now: now.instant,
      &node.reads)
    switch end {
    case .reply(let caller, let reply): node.reply(caller, reply, &outputs)
    case .query(let query, let purpose, let caller):
      // The next key of a multi-get reuses the capacity that the previous key released.
      local.submit(query, for: purpose, of: caller.readingClient(isHeld: false), &node, &outputs)
    case .repair(let actions): local.execute(actions, now: now, &node, host, &outputs)
    case nil: break
    }
  }

  /// Drops the callers' reads on this replica, and returns the callers that had one.
  mutating func cancelReads(of callers: Set<Caller>, _ node: inout APSharedState) -> [Caller] {
    reads.isEmpty ? [] : reads.cancel(callers, &node.reads)
  }

  private mutating func tickReads(
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let (actions, failures) = reads.tick(partition, set, host.peers, now: now.instant, &node.reads)
    local.execute(actions, now: now, &node, host, &outputs)
    for (caller, failure) in failures { node.fail(caller, failure, &outputs) }
  }

  // MARK: Messages

  mutating func receivePage(
    _ message: APMessage, now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ incoming: inout ReceiveBudget, _ outputs: inout NodeOutputs
  ) -> Bool {
    local.receivePage(message, now: now, &node, host, &incoming, &outputs)
  }

  mutating func message(
    _ message: APMessage, now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    guard local.accept(message, now: now, &node, &outputs) else { return }
    let from = message.from
    switch message.body {
    case .update(let operation, let record, let floor, let isPeriodic):
      let answer = local.store(
        record, floor, operation, from, isPeriodic: isPeriodic, now: now, &node, host)
      if let answer {
        local.send(
          .updateAnswer(operation: operation, answer), to: from, now: now, &node, host, &outputs)
      }
    case .updateAnswer(let operation, let answer):
      writes.responded(operation, answer, by: from, now: now, &local, &node, &outputs)
    case .read(let operation, let name, let policy, let known):
      let purpose = QueryPurpose.read(operation: operation, to: from, known: known)
      local.submit(.record(name, policy), for: purpose, &node, &outputs)
    case .readAnswer(let operation, let record):
      readResponded(
        operation, record, by: from, stable: message.stable, clock: message.expiryTime, now: now,
        &node, host, &outputs)
    case .page(let operation, let range):
      local.submit(.page(range), for: .page(operation: operation, to: from), &node, &outputs)
    case .pageAnswer(let operation, let records, let more):
      let page = ScanOperation.Page(
        replica: from, records: records, more: more, stable: message.stable,
        clock: message.expiryTime, purge: local.log.purge)
      for (body, replica) in reads.responded(operation, page, set, host.peers, &node.reads) {
        local.send(body, to: replica, now: now, &node, host, &outputs)
      }
      finishRead(operation, now: now, &node, host, &outputs)
    case .merge(let transfer, let records):
      local.merge(records, floor: message.stable, transfer, from, now: now, &node, host)
    case .mergeAnswer(let number):
      switch Transfer(number) {
      case .read(let operation):
        reads.repairAcknowledged(operation, from, clock: message.expiryTime)
        finishRead(operation, now: now, &node, host, &outputs)
      case .hint(let id): local.hintsDelivered(id, to: from, now: now, &node, host, &outputs)
      case let transfer?:
        antiEntropy.acknowledged(transfer, by: from, now: now, &local, &node, host, &outputs)
      case nil: break
      }
    case .fragment: break  // `APEngine` delivers only reassembled messages.
    case .sum(let scrub, let range):
      node.submit(.digests(range), partition, for: .digests(scrub: scrub, to: from), &outputs)
    case .summed(let scrub, let sums):
      antiEntropy.summed(scrub, sums, by: from, now: now, &local, &node, host, &outputs)
    case .round(let round):
      antiEntropy.receive(round, in: message, now: now, &local, &node, host, &outputs)
    }
  }

  // MARK: Log and state machine results

  mutating func persisted(
    _ sequence: UInt64, end: LogPosition, _ node: inout APSharedState, _ outputs: inout NodeOutputs
  ) {
    local.persisted(sequence, end: end, &node, &outputs)
  }

  mutating func applied(
    _ status: APStatus, now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    lag.update(status)
    local.applied(status, &node)
    while let deferredAction = local.nextDueAction() {
      if case .stored(let operation) = deferredAction {
        writes.storedLocally(operation, now: now, &local, &node, &outputs)
      } else {
        local.run(deferredAction, now: now, &node, host, &outputs)
      }
    }
  }

  /// Handles the result of a state query that this replica issued.
  mutating func queryCompleted(
    _ purpose: QueryPurpose, _ answer: APQueryResponse, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let stable = answer.stable
    switch (purpose, answer.result) {
    case (.siblings(let operation), .record(let record)):
      writes.siblingsCounted(operation, record, stable: stable, now: now, set, &node, &outputs)
    case (.read(let operation, let replica, _), .record(let record)) where replica == set.own:
      readResponded(
        operation, record, by: replica, stable: stable, clock: node.expiryTime(now), now: now,
        &node, host, &outputs)
    case (.hints(let replica), .hints(let names, let more)):
      local.hintsFound(names, more: more, for: replica, now: now, &node, host, &outputs)
    case (.hintRecords(let replica, let names), .records(let records, let count)):
      // Send even an empty batch, because the response shows that the target is still reachable.
      let body = local.handoff(Array(names.prefix(count)), records, to: replica, now: now.instant)
      local.send(body, to: replica, stable: stable, now: now, &node, host, &outputs)
    default:
      guard let (body, replica) = APMessage.Body.response(purpose, answer.result) else { return }
      local.send(body, to: replica, stable: stable, now: now, &node, host, &outputs)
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
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    local.requestFlush()
    if !writes.isEmpty { writes.tick(now: now, &local, &node, host, &outputs) }
    if !reads.isEmpty { tickReads(now: now, &node, host, &outputs) }
    antiEntropy.tickScrubs(now: now, &local, &node, host, &outputs)
  }

  /// Drives replica moves, hinted handoff and anti-entropy.
  mutating func tick(
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    guard !hasLeft else { return }
    local.tickMove(now: now, &node, host, &outputs)
    guard local.membership.serves(local.status) else { return }
    local.tickHints(now: now, &node, host, &outputs)
    antiEntropy.tickRounds(now: now, &local, &node, host, &outputs)
  }

  // These queries are `mutating` because the compiler would otherwise copy the replica for them.

  /// Whether any write is still waiting to be assigned a timestamp.
  mutating func awaitsClocks() -> Bool { writes.isAnyWaiting }

  /// Whether `tickPending` has work.
  mutating func hasPendingWork() -> Bool {
    !writes.isEmpty || !reads.isEmpty || local.log.hasBufferedEntries || antiEntropy.hasScrubWork
  }

  /// Whether `tick` has work.
  mutating func hasWork(_ peers: borrowing PeerTable, now: Now) -> Bool {
    !local.status.hints.isEmpty || antiEntropy.hasWork(local, peers, now: now)
      || local.membership.hasWork(local.status)
  }

  /// Whether ticks may skip a replica for which `hasWork` is false. See `ActivePartitions`.
  mutating func maySleep() -> Bool { !hasPendingWork() && !antiEntropy.awaitsConfirmation }

  mutating func moveProgress(now: Now, _ node: inout APSharedState) -> (ReplicaID, APMoveProgress)?
  {
    local.moveProgress(now: now, &node)
  }

  /// Ends an event loop iteration: sends the writes and the low-water mark that are ready.
  mutating func finishTurn(
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    if writes.isAnyWaiting { writes.sendReadyWrites(now: now, &local, &node, host, &outputs) }
    antiEntropy.sendMark(below: &writes, now: now, &local, &node, host, &outputs)
  }

  mutating func flush(into batch: inout LogBatch, fragmentBytes: Int) {
    local.flush(into: &batch, fragmentBytes: fragmentBytes)
  }
}
