internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVState
internal import KVWire

/// One replica of an ap partition. All replicas are peers; there is no leader.
///
/// A replica coordinates client requests (`APWrites`, `APReads`), stores updates (`APLog`), and
/// repairs its peers by hinted handoff (`HintDelivery`) and anti-entropy (`AntiEntropyDriver`). It
/// also sends messages to itself, which `APEngine` delivers in the same event loop iteration.
struct APReplica: Sendable {
  let partition: PartitionID
  private var membership: ReplicaMembership
  private(set) var status: APStatus
  /// Number of problems found that need an operator's attention.
  private(set) var alarms: UInt64 = 0
  private var log: APLog
  private var writes: APWrites
  private var reads: APReads
  private var hints: HintDelivery
  private var rounds = AntiEntropyMember()
  private var scrubs: ScrubMember
  private var lag: StableLag
  private var longRecords = OversizedRecords()

  /// `since` is the node's current clock. Versions assigned before that time are not tracked.
  init(_ status: APStatus, _ set: QuorumSet, since: HybridTime, _ random: inout SeededRandom) {
    lag = StableLag(status)
    writes = APWrites(status.partition, since: since, &random)
    reads = APReads(&random)
    hints = HintDelivery(&random)
    scrubs = ScrubMember(status.partition)
    membership = ReplicaMembership(set, &random)
    partition = status.partition
    self.status = status
    reads.quorumEpoch = set.quorumEpoch
    log = APLog(status)
  }

  var set: QuorumSet { membership.set }
  var hasLeft: Bool { membership.hasLeft }

  mutating func update(_ set: QuorumSet, _ random: inout SeededRandom) {
    // An anti-entropy round is valid only for the replica set that it started with.
    if membership.update(set, &random) { rounds.driver.abandon() }
    reads.quorumEpoch = set.quorumEpoch
  }

  mutating func leave() {
    membership.leave()
    rounds.driver.abandon()
  }

  /// Deletes the data after the partition has moved away and all operations have ended. Also stores
  /// `epoch`, so that after a crash an older cluster map cannot put this replica back in service.
  mutating func clear(asOf epoch: Epoch) {
    guard !isCleared, isDrained else { return }
    log.append(.clear)
    log.append(.join(epoch))
  }
  /// Whether this node has no data or pending log entries for the partition.
  var isCleared: Bool { status.isBlank && log.isEmpty }

  /// Whether no write, read, log append or scrub is in progress.
  var isDrained: Bool { writes.isEmpty && reads.isEmpty && log.isEmpty && scrubs.isIdle }

  var stable: HybridTime { log.stable }
  /// Whether a count of pending siblings has leaked. See `APSharedState.leakedResources`.
  var hasLeakedSiblings: Bool { writes.hasLeakedSiblings }

  /// Bytes of durable entries that are not yet applied.
  var backlogBytes: Int { log.backlogBytes }

  /// Subtracts this replica's usage from the node's shared resource counters.
  func releaseResources(_ node: inout APSharedState) {
    node.backlogBytes -= backlogBytes
    node.waitingBytes -= writes.waitingBytes
    node.reads.unrequestedKeys -= reads.usage.unrequestedKeys
    node.reads.heldBytes -= reads.usage.heldBytes
  }

  /// Approximate age in milliseconds of the oldest write that anti-entropy has not confirmed.
  func lag(now: HybridTime) -> UInt64 { lag.milliseconds(now: now) }

  // MARK: Sending

  /// Sends a message. If `body` holds data read earlier, pass the stable time of that read.
  private mutating func send(
    _ body: APMessage.Body, to replica: ReplicaID, stable: HybridTime? = nil, now: Now,
    _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    guard body.recordBytes <= Limits.recordBytes else {
      alarms += longRecords.report(body, partition, now: now.instant, &outputs.events)
      return
    }
    let message = APMessage(
      partition: partition, from: set.own, to: replica, epoch: set.epoch,
      stable: stable ?? status.stable, clock: node.clock.read(physical: now.wallMilliseconds),
      body: body)
    if replica == set.own {
      node.localMessages.append(message)
    } else if let connection = host.peers.connection(to: replica.node) {
      outputs.peerFrames.append(message, on: connection)
    }
  }

  // MARK: Requests

  /// Starts a client request. Returns false if the client must use another replica.
  mutating func request(
    _ request: APRequest, caller: Requester, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard membership.serves(status) else { return false }
    begin(request, caller: caller, now: now, &node, host, &outputs)
    return true
  }

  private mutating func begin(
    _ request: APRequest, caller: Requester, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    writes.renew(request.versioning, fence: log.fence, now: now.instant)
    guard node.clock.followsPhysical else {
      return node.fail(caller, APRefusals.clockNotValidated(host.node), &outputs)
    }
    let needed = set.needed(request.level)
    let isRead = if case .write = request.body { false } else { true }
    guard isRead && needed == 1 || set.isMet(request.level, by: set.reachable(host.peers)) else {
      let state = host.peers.describe(set.replicas, own: host.node, now: now.instant)
      return node.fail(caller, APRefusals.tooFewReplicas(partition, state, request.level), &outputs)
    }
    if let clock = request.terms.clock, !node.clock.observe(clock, physical: now.wallMilliseconds) {
      return node.fail(caller, APRefusals.clockAhead(host.node), &outputs)
    }
    switch request.body {
    case .write(let name, let value):
      let failure = write(
        name, value, request, caller, needed: needed, now: now, &node, host, &outputs)
      if let failure { node.fail(caller, failure, &outputs) }
    case .repair(let command):
      var actions: [ReplicaAction] = []
      scrubs.begin(command, caller: caller, set, now: now, &node, host, &actions)
      execute(actions, now: now, &node, host, &outputs)
    case .read, .multiGet, .scan:
      guard !reads.isFull, node.hasRoomForReads else {
        return node.fail(caller, host.overloaded("reads"), &outputs)
      }
      let requested = reads.begin(
        request, set.own, caller: caller, needed: needed, now: now.instant, &node.reads)
      let client = caller.readingClient(isHeld: needed > 1)
      for (query, purpose) in requested { submit(query, for: purpose, of: client, &node, &outputs) }
    }
  }

  // MARK: Writes

  private mutating func write(
    _ name: KeyName, _ value: Bytes?, _ request: APRequest, _ caller: Requester, needed: Int,
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) -> Failure? {
    if let reason = node.offsets.quarantineReason(now: node.rawNow) {
      return APRefusals.quarantined(host.node, reason)
    }
    guard !writes.isFull, node.waitingBytes < Limits.waitingWriteBytes, !host.isUnderPressure,
      !host.isLogFull, !ReplicaIntake.isBacklogFull(log, node, host)
    else {
      return host.overloaded("the log or the state store")
    }
    if let failure = WriteReadiness.refusal(ofSibling: value, request, set, node, host) {
      return failure
    }
    let seen: VersionContext?
    do throws(Failure) {
      seen = try WriteReadiness.context(of: request, name, now: now, &node)
    } catch {
      return error
    }
    var actions: [ReplicaAction] = []
    writes.begin(
      name, value, request, seen: seen, needed: needed, caller: caller,
      now: now.instant, set, &node, &actions)
    execute(actions, now: now, &node, host, &outputs)
    return nil
  }

  private mutating func execute(
    _ actions: [ReplicaAction], now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    for action in actions {
      switch action {
      case .send(let body, let replica, let stable):
        send(body, to: replica, stable: stable, now: now, &node, host, &outputs)
      case .append(let entry, let deferredAction, let isEarly):
        if case .update(let record, _, _) = entry { hints.changed(record) }
        log.append(entry, then: deferredAction, isEarly: isEarly)
      case .query(let query, let purpose): node.submit(query, partition, for: purpose, &outputs)
      case .reply(let caller, let reply): node.reply(caller, reply, &outputs)
      case .alarm(let message):
        alarms += 1
        outputs.events.append(.note(.error, message))
      case .scrubEnded(let round, let isEqual):
        let actions = rounds.driver.scrubEnded(round, isEqual: isEqual, now: now.instant)
        execute(actions, now: now, &node, host, &outputs)
      }
    }
  }

  // MARK: Reads

  private mutating func readResponded(
    _ number: UInt64, _ record: APRecord?, by replica: ReplicaID, stable: HybridTime,
    clock: HybridTime, now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    var actions = reads.responded(
      number, record, by: replica, stable: stable, clock: clock, set, host.peers, &node.reads)
    alarms += reads.losses.report(partition, now: now.instant, &outputs.events)
    if PlantedFault.readWithoutWriteBack.isPlanted { reads.skipRepair(of: number, set, &actions) }
    execute(actions, now: now, &node, host, &outputs)
    finishRead(number, now: now, &node, &outputs)
  }

  private mutating func finishRead(
    _ number: UInt64, now: Now, _ node: inout APSharedState, _ outputs: inout NodeOutputs
  ) {
    let clock = node.clock.read(physical: now.wallMilliseconds)
    let end = reads.finish(number, partition, set, clock: clock, now: now.instant, &node.reads)
    switch end {
    case .reply(let caller, let reply): node.reply(caller, reply, &outputs)
    case .query(let query, let purpose, let caller):
      // The next key of a multi-get reuses the capacity that the previous key released.
      submit(query, for: purpose, of: caller.readingClient(isHeld: false), &node, &outputs)
    case nil: break
    }
  }

  /// Drops the caller's read. Returns false if the caller has none on this replica.
  mutating func cancelRead(of caller: Caller, _ node: inout APSharedState) -> Bool {
    !reads.isEmpty && reads.cancel(.client(caller), &node.reads)
  }

  private mutating func tickReads(
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let state = host.peers.describe(set.replicas, own: host.node, now: now.instant)
    let (actions, failures) = reads.tick(
      partition, set, host.peers, state, now: now.instant, &node.reads)
    execute(actions, now: now, &node, host, &outputs)
    for (caller, failure) in failures { node.fail(caller, failure, &outputs) }
  }

  // MARK: Messages

  /// Handles an awaited page of this replica's initial copy. Returns false for any other message.
  mutating func receivePage(
    _ message: APMessage, now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ incoming: inout ReceiveBudget, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard message.to == set.own,
      let actions = membership.receivePage(message, now: now, &node, &incoming)
    else { return false }
    execute(actions, now: now, &node, host, &outputs)
    return true
  }

  mutating func message(
    _ message: APMessage, now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    guard message.to == set.own, membership.accepts(message, status),
      ReplicaIntake.adoptStableTime(message, membership, now: now, &alarms, &log, &node, &outputs)
    else { return }
    let from = message.from
    switch message.body {
    case .update(let operation, let record, let floor, let isPeriodic):
      let answer = ReplicaIntake.store(
        record, floor, operation, from, isPeriodic: isPeriodic, now: now, &log, &hints, &node, host)
      if let answer {
        send(.updateAnswer(operation: operation, answer), to: from, now: now, &node, host, &outputs)
      }
    case .updateAnswer(let operation, let answer):
      var actions: [ReplicaAction] = []
      writes.responded(operation, answer, by: from, now: now, set, &node, &actions)
      execute(actions, now: now, &node, host, &outputs)
    case .read(let operation, let name, let policy, let known):
      let purpose = QueryPurpose.read(operation: operation, to: from, known: known)
      submit(.record(name, policy), for: purpose, &node, &outputs)
    case .readAnswer(let operation, let record):
      readResponded(
        operation, record, by: from, stable: message.stable, clock: message.clock, now: now, &node,
        host, &outputs)
    case .page(let operation, let range):
      submit(.page(range), for: .page(operation: operation, to: from), &node, &outputs)
    case .pageAnswer(let operation, let records, let more):
      let page = ScanOperation.Page(
        replica: from, records: records, more: more, stable: message.stable)
      for (body, replica) in reads.responded(operation, page, set, host.peers, &node.reads) {
        send(body, to: replica, now: now, &node, host, &outputs)
      }
      finishRead(operation, now: now, &node, &outputs)
    case .merge(let transfer, let records):
      // A dropped merge is retried. Read repair is exempt from storage pressure: a client waits.
      guard !host.isLogFull, !host.isUnderPressure || Transfer.isAwaited(transfer) else { return }
      ReplicaIntake.merge(
        records, floor: message.stable, transfer, from, now: now, &log, &hints, &node, host)
    case .mergeAnswer(let transfer):
      mergeAcked(transfer, by: from, now: now, &node, host, &outputs)
    case .sum(let scrub, let range):
      node.submit(.digests(range), partition, for: .digests(scrub: scrub, to: from), &outputs)
    case .summed(let scrub, let sums):
      var actions: [ReplicaAction] = []
      scrubs.summed(scrub, sums, by: from, now: now, &node, &actions)
      execute(actions, now: now, &node, host, &outputs)
    case .round(let round): self.round(round, in: message, now: now, &node, host, &outputs)
    }
  }

  private mutating func submit(
    _ query: APQuery, for purpose: QueryPurpose, of client: NodeOutputs.ReadingClient? = nil,
    _ node: inout APSharedState, _ outputs: inout NodeOutputs
  ) {
    // A read waits until all previously acknowledged writes are applied.
    let action = APLog.DeferredAction.query(query, purpose, of: client)
    if PlantedFault.readBeforeApplied.isPlanted || log.whenReadable(action) != nil {
      node.submit(query, partition, for: purpose, of: client, &outputs)
    }
  }

  private mutating func mergeAcked(
    _ transfer: UInt64, by replica: ReplicaID, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    switch Transfer(transfer) {
    case .read(let operation):
      reads.repairAcknowledged(operation, replica)
      finishRead(operation, now: now, &node, &outputs)
    case .hint(let number):
      let names = hints.delivered(number, to: replica)
      if !names.isEmpty { log.append(.hintsDone(replica, names)) }
    case .round(let number):
      let actions = rounds.driver.acknowledged(number, to: replica, now: now.instant)
      execute(actions, now: now, &node, host, &outputs)
    case .scrub(let number):
      var actions: [ReplicaAction] = []
      scrubs.acknowledged(number, to: replica, now: now, &node, &actions)
      execute(actions, now: now, &node, host, &outputs)
    case nil: return
    }
  }

  // MARK: Anti-entropy rounds

  private mutating func round(
    _ message: AntiEntropyMessage, in envelope: APMessage, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let (from, stable) = (envelope.from, envelope.stable)
    if case .fetched(let number, let records, let count) = message,
      case .scrub(let number)? = Transfer(number)
    {
      let held = FetchedRecords(records: records, count: count, stable: stable)
      var actions: [ReplicaAction] = []
      scrubs.fetched(number, held, by: from, now: now, &node, &actions)
      return execute(actions, now: now, &node, host, &outputs)
    }
    switch message {
    case .prepare, .fence, .list, .fetch, .commit:
      let clock = node.clock.read(physical: now.wallMilliseconds)
      let deferredAction = rounds.handleRequest(
        message, by: from, of: envelope.epoch, clock: clock, &log)
      if let deferredAction { run(deferredAction, now: now, &node, host, &outputs) }
    case .mark, .fenced, .listed, .fetched:
      let actions = rounds.driver.receive(
        message, from: from, stable: stable, floor: log.stable, now: now.instant)
      execute(actions, now: now, &node, host, &outputs)
    }
  }

  private mutating func execute(
    _ actions: [AntiEntropyDriver.Action], now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let commitsEarly = PlantedFault.committedBeforeExchange.isPlanted
    for action in commitsEarly ? actions.committingFirst(log.fence, set) : actions {
      if case .committed(let cost) = action { outputs.events.append(cost.event(partition)) }
      for (body, replica) in action.messages {
        // The receiver deletes its versions up to this time if the sender's record lacks them.
        var stable = log.stable
        if PlantedFault.exchangeDeletes.isPlanted, case .merge = body { stable = log.fence }
        send(body, to: replica, stable: stable, now: now, &node, host, &outputs)
      }
    }
  }

  private mutating func sendMark(
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    guard rounds.pendingMark != nil else { return }
    let earliest = writes.earliestInFlight(now: now.instant)
    let bound = PlantedFault.markAboveOpenWrite.isPlanted ? nil : earliest
    let response = rounds.takeMark(node.clock.mark, below: bound, joined: status.joined)
    guard let (mark, driver) = response else { return }
    send(.round(mark), to: driver, now: now, &node, host, &outputs)
  }

  // MARK: Log and state machine results

  mutating func persisted(
    _ sequence: UInt64, end: LogPosition, _ node: inout APSharedState, _ outputs: inout NodeOutputs
  ) {
    if let ceiling = log.takeCeiling(through: sequence) { node.clock.ceilingDurable(ceiling) }
    let before = backlogBytes
    let batches = log.persisted(sequence)
    node.backlogBytes += backlogBytes - before
    guard !batches.isEmpty else { return }
    outputs.apply(batches, of: partition, end: end)
  }

  mutating func applied(
    _ status: APStatus, now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    self.status = status
    lag.update(status)
    let before = backlogBytes
    let deferredActions = log.applied(status.sequence)
    node.backlogBytes += backlogBytes - before
    for deferredAction in deferredActions {
      run(deferredAction, now: now, &node, host, &outputs)
    }
  }

  private mutating func run(
    _ deferredAction: APLog.DeferredAction, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    switch deferredAction {
    case .send(let body, let replica):
      send(body, to: replica, now: now, &node, host, &outputs)
    case .stored(let operation):
      var actions: [ReplicaAction] = []
      writes.storedLocally(operation, now: now, set, &node, &actions)
      execute(actions, now: now, &node, host, &outputs)
    case .query(let query, let purpose, let client):
      let isSubmitted = node.submit(query, partition, for: purpose, of: client, &outputs)
      if !isSubmitted, case .hintRecords(let replica, _) = purpose { hints.endLookup(replica) }
    case .copied:
      let actions = membership.pageStored(node.keyspaces, host, now: now.instant)
      execute(actions, now: now, &node, host, &outputs)
    case .fenced(let round, let through, let driver):
      node.submit(
        .sums(through: through), partition, for: .sums(round: round, to: driver), &outputs)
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
      var actions: [ReplicaAction] = []
      writes.siblingsCounted(
        operation, record, stable: stable, now: now.instant, set, &node, &actions)
      execute(actions, now: now, &node, host, &outputs)
    case (.hints(let replica), .hints(let names, _)):
      guard !names.isEmpty else { return hints.endLookup(replica) }
      // Read the records once all earlier writes are applied. `HintDelivery` tracks later writes.
      let read = log.whenApplied(.query(.records(names), .hintRecords(replica, names)))
      if let read { run(read, now: now, &node, host, &outputs) }
    case (.hintRecords(let replica, let names), .records(let records, let count)):
      // Send even an empty batch, because the response shows that the target is still reachable.
      let number = hints.send(Array(names.prefix(count)), records, to: replica, now: now.instant)
      send(
        .merge(transfer: Transfer.hint(number).number, records), to: replica, stable: stable,
        now: now, &node, host, &outputs)
    default:
      guard let (body, replica) = APMessage.Body.response(purpose, answer.result) else { return }
      if replica == set.own, case .readAnswer(let operation, let record) = body {
        let clock = node.clock.read(physical: now.wallMilliseconds)
        return readResponded(
          operation, record, by: replica, stable: stable, clock: clock, now: now, &node, host,
          &outputs)
      }
      send(body, to: replica, stable: stable, now: now, &node, host, &outputs)
    }
  }

  // MARK: Timers and maintenance

  mutating func raise(ceiling: HybridTime) { log.append(.ceiling(ceiling)) }

  mutating func drop(_ keyspace: KeyspaceID) { log.append(.dropKeyspace(keyspace)) }

  /// Discards all hints for `replica`, leaving its repair to anti-entropy.
  mutating func dropHints(for replica: ReplicaID) {
    log.append(.dropHints(replica))
    hints.cancel(replica)
    // Update the status now, so that the hints are not dropped again before the entry is applied.
    status.hints.removeAll { $0.replica == replica }
  }

  /// Advances pending requests and flushes writes that were acknowledged before their sync. Runs
  /// even if the node knows of no ap keyspace yet, or the last one was dropped.
  mutating func tickPending(
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    log.requestFlush()
    if !writes.isEmpty {
      var actions: [ReplicaAction] = []
      writes.tick(now: now, set, host.peers, &node, &actions)
      execute(actions, now: now, &node, host, &outputs)
    }
    if !reads.isEmpty { tickReads(now: now, &node, host, &outputs) }
    var actions: [ReplicaAction] = []
    scrubs.tick(round: rounds.driver.roundAwaitingScrub, set, now: now, &node, &actions)
    execute(actions, now: now, &node, host, &outputs)
  }

  /// Drives replica moves, hinted handoff and anti-entropy.
  mutating func tick(
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    guard !hasLeft else { return }
    let actions = membership.tick(status, node.keyspaces, host, now: now.instant)
    execute(actions, now: now, &node, host, &outputs)
    guard membership.serves(status) else { return }
    for hinted in status.hints where !set.replicas.contains(hinted.replica) {
      dropHints(for: hinted.replica)
    }
    if !status.hints.isEmpty {
      let peers = host.peers
      let due = hints.begin(
        status.hints, { peers.connection(to: $0.node) != nil }, now: now.instant)
      for (replica, after) in due {
        let query = APQuery.hints(replica, after: after, limit: HintDelivery.keysAtOnce)
        let isSubmitted = node.submit(query, partition, for: .hints(replica), &outputs)
        if !isSubmitted { hints.endLookup(replica) }
      }
    }
    let areAllReachable = set.reachable(host.peers).count == set.count
    let isDue = isRoundDue(host.peers, now: now.instant)
    let isUrgent = set.stage == .joint
    if rounds.shouldStartRound(
      isDue: isDue, areAllReachable: areAllReachable, isUrgent: isUrgent, now: now.instant)
    {
      let number = node.clock.read(physical: now.wallMilliseconds).rawValue
      let actions = rounds.driver.begin(number, set.replicas, now: now.instant)
      execute(actions, now: now, &node, host, &outputs)
    }
  }

  /// Whether any write is still waiting to be assigned a timestamp.
  var awaitsClocks: Bool { writes.isAnyWaiting }

  private func isRoundDue(_ peers: borrowing PeerTable, now: Instant) -> Bool {
    guard set.drivesAntiEntropy, set.canAdvanceStable else { return false }
    // A move waits until the stable time passes the time when each replica joined its epoch.
    return set.stage == .joint
      || rounds.isDue(status.latest, stable: log.stable, peers, now: now)
  }

  var hasPendingWork: Bool {
    !writes.isEmpty || !reads.isEmpty || log.hasBufferedEntries || !scrubs.isIdle
      || rounds.driver.roundAwaitingScrub != nil
  }

  func hasWork(_ peers: borrowing PeerTable, now: Instant) -> Bool {
    !status.hints.isEmpty || !rounds.driver.isIdle || rounds.pendingMark != nil
      || isRoundDue(peers, now: now) || membership.hasWork(status)
  }

  mutating func moveProgress(now: Now, _ node: inout APSharedState) -> (ReplicaID, APMoveProgress)?
  {
    membership.moveProgress(status, clock: node.clock.read(physical: now.wallMilliseconds))
  }

  /// Ends an event loop iteration: sends the writes and the low-water mark that are ready.
  mutating func finishTurn(
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    if writes.isAnyWaiting {
      var actions: [ReplicaAction] = []
      writes.sendReadyWrites(
        stable: log.stable, fence: log.fence, now: now, set, host.peers, &node, &actions)
      execute(actions, now: now, &node, host, &outputs)
    }
    sendMark(now: now, &node, host, &outputs)
  }

  mutating func flush(into batch: inout LogBatch) { log.flush(into: &batch) }
}
