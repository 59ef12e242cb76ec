internal import KVBase
internal import KVCommand
internal import KVQuorum
internal import KVState
internal import KVWire

/// One replica of an ap partition. All replicas are peers; there is no leader.
///
/// A replica coordinates client requests (`APWrites`, `APReads`), stores updates (`APLog`), and
/// repairs its peers by hinted handoff (`HintDelivery`) and anti-entropy (`AntiEntropyDriver`). It
/// also sends messages to itself, which `APPlane` delivers in the same event loop iteration.
struct QuorumReplica: Sendable {
  let partition: PartitionID
  private var place: ReplicaPlace
  private(set) var status: QuorumStatus
  /// Number of problems found that need an operator's attention.
  private(set) var alarms: UInt64 = 0
  private var log: QuorumLog
  private var writes: QuorumWrites
  private var reads: QuorumReads
  private var hints: HintDelivery
  private var rounds = RoundMember()
  private var scrubs: ScrubMember
  private var lag: StableLag
  private var longRecords = LongRecords()

  /// `since` is the node's current clock. The replica remembers no versions assigned before it.
  init(
    _ status: QuorumStatus, _ set: QuorumSet, since: HybridTime, _ random: inout SeededRandom
  ) {
    lag = StableLag(status)
    writes = QuorumWrites(status.partition, since: since, &random)
    reads = QuorumReads(&random)
    hints = HintDelivery(&random)
    scrubs = ScrubMember(status.partition)
    place = ReplicaPlace(set, &random)
    partition = status.partition
    self.status = status
    reads.era = set.era
    log = QuorumLog(status)
  }

  var set: QuorumSet { place.set }
  var hasLeft: Bool { place.hasLeft }

  mutating func update(_ set: QuorumSet, _ random: inout SeededRandom) {
    // An anti-entropy round is valid only for the replica set that it started with.
    if place.update(set, &random) { rounds.driver.abandon() }
    reads.era = set.era
  }

  mutating func leave() {
    place.leave()
    rounds.driver.abandon()
  }

  /// Deletes the data of a replica that has left, once it is drained. Joining `epoch` keeps the
  /// replica from serving under an older cluster map, which the node may load after a crash.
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
  /// See `APSharedState.leakedResources`.
  var countsEndedSiblings: Bool { writes.countsEndedSiblings }

  /// Bytes of durable entries that are not yet applied.
  var backlogBytes: Int { log.backlogBytes }

  /// Subtracts this replica's usage from the node's shared resource counters.
  func leave(_ node: inout QuorumNode) {
    node.backlogBytes -= backlogBytes
    node.waitingBytes -= writes.waitingBytes
    node.reads.unaskedKeys -= reads.room.unaskedKeys
    node.reads.heldBytes -= reads.room.heldBytes
  }

  /// Returns how far the stable time lags behind `now`, in milliseconds.
  func lag(now: HybridTime) -> UInt64 { lag.milliseconds(now: now) }

  // MARK: Sending

  /// Pass `stable` if `body` was read from a state with a stable time other than the current one.
  private mutating func send(
    _ body: QuorumMessage.Body, to replica: ReplicaID, stable: HybridTime? = nil, now: Now,
    _ node: inout QuorumNode, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    guard body.recordBytes <= Limits.recordBytes else {
      alarms += longRecords.report(body, partition, now: now.instant, &outputs.events)
      return
    }
    let message = QuorumMessage(
      partition: partition, from: set.own, to: replica, epoch: set.epoch,
      stable: stable ?? status.stable, clock: node.clock.read(physical: now.wallMilliseconds),
      body: body)
    if replica == set.own {
      node.local.append(message)
    } else if let connection = context.peers.connection(to: replica.node) {
      outputs.peerFrames.append(.partition(message), on: connection)
    }
  }

  // MARK: Requests

  /// Starts a client request. Returns false if the client must use another replica.
  mutating func request(
    _ request: QuorumRequest, caller: Caller, now: Now, _ node: inout QuorumNode,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard place.serves(status) else { return false }
    begin(request, caller: caller, now: now, &node, &context, &outputs)
    return true
  }

  private mutating func begin(
    _ request: QuorumRequest, caller: Caller, now: Now, _ node: inout QuorumNode,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    writes.renew(request.versioning, fence: log.fence, now: now.instant)
    guard node.clock.followsPhysical else {
      return outputs.fail(caller, QuorumRefusals.clockNotCompared(context.node))
    }
    let needed = set.needed(request.level)
    let isRead = if case .write = request.body { false } else { true }
    guard isRead && needed == 1 || set.isMet(request.level, by: set.reachable(context.peers))
    else {
      let state = context.peers.describe(set.replicas, own: context.node, now: now.instant)
      return outputs.fail(caller, QuorumRefusals.tooFew(partition, state, request.level))
    }
    if let clock = request.terms.clock,
      !node.clock.observe(clock, physical: now.wallMilliseconds)
    {
      return outputs.fail(caller, QuorumRefusals.clockAhead(context.node))
    }
    switch request.body {
    case .write(let name, let value):
      let failure = write(
        name, value, request, caller, needed: needed, now: now, &node, &context, &outputs)
      if let failure { outputs.fail(caller, failure) }
    case .repair(let command):
      var orders: [ReplicaOrder] = []
      scrubs.begin(command, caller: caller, set, now: now, &node, context, &orders)
      carryOut(orders, now: now, &node, &context, &outputs)
    case .read, .readSeveral, .scan:
      guard !reads.isFull, node.hasRoomForReads else {
        return outputs.fail(caller, context.overloaded("reads"))
      }
      let asked = reads.begin(
        request, set.own, caller: caller, needed: needed, now: now.instant, &node.reads)
      let client = NodeOutputs.ReadingClient(connection: caller.connection, isHeld: needed > 1)
      for (query, purpose) in asked { ask(query, for: purpose, of: client, &node, &outputs) }
    }
  }

  // MARK: Writes

  private mutating func write(
    _ name: KeyName, _ value: Bytes?, _ request: QuorumRequest, _ caller: Caller, needed: Int,
    now: Now, _ node: inout QuorumNode, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) -> Failure? {
    if let sentence = node.offsets.quarantine(now: node.shown) {
      return QuorumRefusals.quarantined(context.node, sentence)
    }
    guard !writes.isFull, node.waitingBytes < Limits.waitingWriteBytes, !context.isUnderPressure,
      !context.isLogFull, !ReplicaIntake.isBehind(log, node, context)
    else {
      return context.overloaded("the log or the state store")
    }
    if let failure = WriteReadiness.refusal(ofSibling: value, request, set, node, context) {
      return failure
    }
    let seen: VersionContext?
    do throws(Failure) {
      seen = try WriteReadiness.context(of: request, name, now: now, &node)
    } catch {
      return error
    }
    var orders: [ReplicaOrder] = []
    writes.begin(
      name, value, request, seen: seen, needed: needed, caller: caller,
      now: now.instant, set, &node, &orders)
    carryOut(orders, now: now, &node, &context, &outputs)
    return nil
  }

  private mutating func carryOut(
    _ orders: [ReplicaOrder], now: Now, _ node: inout QuorumNode, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    for order in orders {
      switch order {
      case .send(let body, let replica, let stable):
        send(body, to: replica, stable: stable, now: now, &node, &context, &outputs)
      case .append(let entry, let promise, let isEarly):
        if case .update(let record, _, _) = entry { hints.changed(record) }
        log.append(entry, then: promise, isEarly: isEarly)
      case .ask(let query, let purpose): node.ask(query, partition, for: purpose, &outputs)
      case .reply(let caller, let reply): outputs.reply(caller, reply)
      case .alarm(let sentence):
        alarms += 1
        outputs.events.append(.note(.error, sentence))
      case .scrubEnded(let round, let isEqual):
        let orders = rounds.driver.scrubEnded(round, isEqual: isEqual, now: now.instant)
        carryOut(orders, now: now, &node, &context, &outputs)
      }
    }
  }

  // MARK: Reads

  private mutating func readAnswered(
    _ number: UInt64, _ record: QuorumRecord?, by replica: ReplicaID, stable: HybridTime,
    clock: HybridTime, now: Now, _ node: inout QuorumNode, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    let orders = reads.answered(
      number, record, by: replica, stable: stable, clock: clock, set, context.peers, &node.reads)
    alarms += reads.losses.report(partition, now: now.instant, &outputs.events)
    carryOut(
      node.writtenBack(orders, of: number, &reads, set), now: now, &node, &context, &outputs)
    finishRead(number, now: now, &node, &outputs)
  }

  private mutating func finishRead(
    _ number: UInt64, now: Now, _ node: inout QuorumNode, _ outputs: inout NodeOutputs
  ) {
    let clock = node.clock.read(physical: now.wallMilliseconds)
    let end = reads.finish(
      number, partition, set, clock: clock, now: now.instant, &node.reads)
    switch end {
    case .reply(let caller, let reply): outputs.reply(caller, reply)
    case .ask(let query, let purpose, let connection):
      // The next key of a multi-get reuses the capacity that the previous key released.
      let client = NodeOutputs.ReadingClient(connection: connection, isHeld: false)
      ask(query, for: purpose, of: client, &node, &outputs)
    case nil: break
    }
  }

  private mutating func watchReads(
    now: Now, _ node: inout QuorumNode, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    let state = context.peers.describe(set.replicas, own: context.node, now: now.instant)
    let (orders, failures) = reads.tick(
      partition, set, context.peers, state, now: now.instant, &node.reads)
    carryOut(orders, now: now, &node, &context, &outputs)
    for (caller, failure) in failures { outputs.fail(caller, failure) }
  }

  // MARK: Messages

  mutating func message(
    _ message: QuorumMessage, now: Now, _ node: inout QuorumNode, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    guard message.to == set.own else { return }
    if let orders = place.copied(message, now: now, &node, &context.receiveBudget) {
      return carryOut(orders, now: now, &node, &context, &outputs)
    }
    guard place.hears(message, status, node),
      ReplicaIntake.follow(message, place, now: now, &alarms, &log, &node, &outputs)
    else { return }
    let from = message.from
    switch message.body {
    case .update(let operation, let record, let floor, let isPeriodic):
      let answer = ReplicaIntake.store(
        record, floor, operation, from, isPeriodic: isPeriodic, now: now, &log, &hints, &node,
        context)
      if let answer {
        send(
          .updateAnswer(operation: operation, answer), to: from, now: now, &node, &context, &outputs
        )
      }
    case .updateAnswer(let operation, let answer):
      var orders: [ReplicaOrder] = []
      writes.answered(operation, answer, by: from, now: now, set, &node, &orders)
      carryOut(orders, now: now, &node, &context, &outputs)
    case .read(let operation, let name, let policy, let known):
      let purpose = QueryPurpose.read(operation: operation, to: from, known: known)
      ask(.record(name, policy), for: purpose, &node, &outputs)
    case .readAnswer(let operation, let record):
      readAnswered(
        operation, record, by: from, stable: message.stable, clock: message.clock, now: now, &node,
        &context, &outputs)
    case .page(let operation, let range):
      ask(.page(range), for: .page(operation: operation, to: from), &node, &outputs)
    case .pageAnswer(let operation, let records, let more):
      let page = ScanOperation.Page(
        replica: from, records: records, more: more, stable: message.stable)
      for (body, replica) in reads.answered(operation, page, set, context.peers, &node.reads) {
        send(body, to: replica, now: now, &node, &context, &outputs)
      }
      finishRead(operation, now: now, &node, &outputs)
    case .merge(let transfer, let records):
      // The sender retries a dropped merge. Read repair is accepted under pressure: a client waits.
      guard !context.isLogFull, !context.isUnderPressure || Transfer.isAwaited(transfer) else {
        return
      }
      ReplicaIntake.merge(
        records, floor: message.stable, transfer, from, now: now, &log, &hints, &node, context)
    case .mergeAnswer(let transfer):
      merged(transfer, by: from, now: now, &node, &context, &outputs)
    case .sum(let scrub, let range):
      node.ask(.digests(range), partition, for: .digests(scrub: scrub, to: from), &outputs)
    case .summed(let scrub, let sums):
      var orders: [ReplicaOrder] = []
      scrubs.summed(scrub, sums, by: from, now: now, &node, &orders)
      carryOut(orders, now: now, &node, &context, &outputs)
    case .round(let round): self.round(round, in: message, now: now, &node, &context, &outputs)
    }
  }

  private mutating func ask(
    _ query: QuorumQuery, for purpose: QueryPurpose, of client: NodeOutputs.ReadingClient? = nil,
    _ node: inout QuorumNode, _ outputs: inout NodeOutputs
  ) {
    let promise = node.readable(.ask(query, purpose, of: client), &log)
    if case .ask(let query, let purpose, let client)? = promise {
      node.ask(query, partition, for: purpose, of: client, &outputs)
    }
  }

  private mutating func merged(
    _ transfer: UInt64, by replica: ReplicaID, now: Now, _ node: inout QuorumNode,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    switch Transfer(transfer) {
    case .read(let operation):
      reads.holds(operation, replica)
      finishRead(operation, now: now, &node, &outputs)
    case .hint(let number):
      let names = hints.delivered(number, to: replica)
      if !names.isEmpty { log.append(.hintsDone(replica, names)) }
    case .round(let number):
      let orders = rounds.driver.given(number, to: replica, now: now.instant)
      carryOut(orders, now: now, &node, &context, &outputs)
    case .scrub(let number):
      var orders: [ReplicaOrder] = []
      scrubs.given(number, to: replica, now: now, &node, &orders)
      carryOut(orders, now: now, &node, &context, &outputs)
    case nil: return
    }
  }

  // MARK: Anti-entropy rounds

  private mutating func round(
    _ message: RoundMessage, in envelope: QuorumMessage, now: Now,
    _ node: inout QuorumNode, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    let (from, stable) = (envelope.from, envelope.stable)
    if case .fetched(let number, let records, let count) = message,
      case .scrub(let number)? = Transfer(number)
    {
      let held = HeldRecords(records: records, count: count, stable: stable)
      var orders: [ReplicaOrder] = []
      scrubs.fetched(number, held, by: from, now: now, &node, &orders)
      return carryOut(orders, now: now, &node, &context, &outputs)
    }
    switch message {
    case .prepare, .fence, .list, .fetch, .commit:
      let clock = node.clock.read(physical: now.wallMilliseconds)
      let promise = rounds.asked(message, by: from, of: envelope.epoch, clock: clock, &log, node)
      if let promise { keep(promise, now: now, &node, &context, &outputs) }
    case .mark, .fenced, .listed, .fetched:
      let orders = rounds.driver.receive(
        message, from: from, stable: stable, floor: log.stable, now: now.instant)
      carryOut(orders, now: now, &node, &context, &outputs)
    }
  }

  private mutating func carryOut(
    _ orders: [RoundDriver.Order], now: Now, _ node: inout QuorumNode,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    for order in node.exchanged(orders, through: log.fence, set) {
      if case .committed(let cost) = order { outputs.events.append(cost.event(partition)) }
      for (body, replica) in order.messages {
        send(body, to: replica, stable: node.floor(body, log), now: now, &node, &context, &outputs)
      }
    }
  }

  private mutating func payMark(
    now: Now, _ node: inout QuorumNode, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    guard rounds.owesMark != nil else { return }
    let earliest = node.held(writes.earliestUnsettled(now: now.instant))
    let owed = rounds.takeMark(node.clock.mark, below: earliest, joined: status.joined)
    guard let (mark, driver) = owed else { return }
    send(.round(mark), to: driver, now: now, &node, &context, &outputs)
  }

  // MARK: Log and state machine results

  mutating func persisted(
    _ sequence: UInt64, end: LogPosition, _ node: inout QuorumNode, _ outputs: inout NodeOutputs
  ) {
    if let ceiling = log.takeCeiling(through: sequence) { node.clock.ceilingDurable(ceiling) }
    let before = backlogBytes
    let batches = log.persisted(sequence)
    node.backlogBytes += backlogBytes - before
    guard !batches.isEmpty else { return }
    outputs.apply(batches, of: partition, end: end)
  }

  mutating func applied(
    _ status: QuorumStatus, now: Now, _ node: inout QuorumNode, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    self.status = status
    lag.update(status)
    let before = backlogBytes
    let promises = log.applied(status.sequence)
    node.backlogBytes += backlogBytes - before
    for promise in promises {
      keep(promise, now: now, &node, &context, &outputs)
    }
  }

  private mutating func keep(
    _ promise: QuorumLog.Promise, now: Now, _ node: inout QuorumNode,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    switch promise {
    case .send(let body, let replica):
      send(body, to: replica, now: now, &node, &context, &outputs)
    case .stored(let operation):
      var orders: [ReplicaOrder] = []
      writes.storedHere(operation, now: now, set, &node, &orders)
      carryOut(orders, now: now, &node, &context, &outputs)
    case .ask(let query, let purpose, let client):
      let isAsked = node.ask(query, partition, for: purpose, of: client, &outputs)
      if !isAsked, case .hintRecords(let replica, _) = purpose { hints.gaveUp(replica) }
    case .copied:
      let orders = place.took(node.keyspaces, context, now: now.instant)
      carryOut(orders, now: now, &node, &context, &outputs)
    case .fenced(let round, let through, let driver):
      node.ask(
        .sums(through: through), partition, for: .sums(round: round, to: driver), &outputs)
    }
  }

  /// Handles the result of a state query that this replica issued.
  mutating func answered(
    _ purpose: QueryPurpose, _ answer: StateAnswer, now: Now, _ node: inout QuorumNode,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    let stable = answer.stable
    switch (purpose, answer.answer) {
    case (.siblings(let operation), .record(let record)):
      var orders: [ReplicaOrder] = []
      writes.counted(
        operation, record, stable: stable, now: now.instant, set, &node, &orders)
      carryOut(orders, now: now, &node, &context, &outputs)
    case (.hints(let replica), .hints(let names, _)):
      guard !names.isEmpty else { return hints.gaveUp(replica) }
      // Read after all earlier writes are applied. `HintDelivery` tracks keys written later.
      let read = log.whenApplied(.ask(.records(names), .hintRecords(replica, names)))
      if let read { keep(read, now: now, &node, &context, &outputs) }
    case (.hintRecords(let replica, let names), .records(let records, let count)):
      // Send even an empty batch, because the response shows that the target is still reachable.
      let number = hints.send(Array(names.prefix(count)), records, to: replica, now: now.instant)
      send(
        .merge(transfer: Transfer.hint(number).number, records), to: replica, stable: stable,
        now: now, &node, &context, &outputs)
    default:
      guard let (body, replica) = QuorumMessage.Body.answering(purpose, answer.answer) else {
        return
      }
      if replica == set.own, case .readAnswer(let operation, let record) = body {
        let clock = node.clock.read(physical: now.wallMilliseconds)
        return readAnswered(
          operation, record, by: replica, stable: stable, clock: clock, now: now, &node, &context,
          &outputs)
      }
      send(body, to: replica, stable: stable, now: now, &node, &context, &outputs)
    }
  }

  // MARK: Timers and maintenance

  mutating func raise(ceiling: HybridTime) { log.append(.ceiling(ceiling)) }

  mutating func drop(_ keyspace: KeyspaceID) { log.append(.dropKeyspace(keyspace)) }

  /// Discards all hints for `replica`, leaving its repair to anti-entropy.
  mutating func dropHints(for replica: ReplicaID) {
    log.append(.dropHints(replica))
    hints.forget(replica)
    // Update the status now, so that the hints are not dropped again before the entry is applied.
    status.hints.removeAll { $0.replica == replica }
  }

  /// Advances pending requests and flushes writes that were acknowledged early. Runs even if the
  /// node knows of no ap keyspace yet, or the last one was dropped.
  mutating func tickOpen(
    now: Now, _ node: inout QuorumNode, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    log.endHold()
    if !writes.isEmpty {
      var orders: [ReplicaOrder] = []
      writes.tick(now: now, set, context.peers, &node, &orders)
      carryOut(orders, now: now, &node, &context, &outputs)
    }
    if !reads.isEmpty { watchReads(now: now, &node, &context, &outputs) }
    var orders: [ReplicaOrder] = []
    scrubs.tick(round: rounds.driver.scrubbed, set, now: now, &node, &orders)
    carryOut(orders, now: now, &node, &context, &outputs)
  }

  /// Drives replica moves, hinted handoff and anti-entropy.
  mutating func tick(
    now: Now, _ node: inout QuorumNode, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    guard !hasLeft else { return }
    let orders = place.tick(status, node.keyspaces, context, now: now.instant)
    carryOut(orders, now: now, &node, &context, &outputs)
    guard place.serves(status) else { return }
    for owed in status.hints where !set.replicas.contains(owed.replica) {
      dropHints(for: owed.replica)
    }
    if !status.hints.isEmpty {
      let peers = context.peers
      let due = hints.begin(
        status.hints, { peers.connection(to: $0.node) != nil }, now: now.instant)
      for (replica, after) in due {
        let query = QuorumQuery.hints(replica, after: after, limit: HintDelivery.keysAtOnce)
        let isAsked = node.ask(query, partition, for: .hints(replica), &outputs)
        if !isAsked { hints.gaveUp(replica) }
      }
    }
    let isWhole = set.reachable(context.peers).count == set.count
    let isDue = isRoundDue(context.peers, now: now.instant)
    let isUrgent = set.stage == .joint
    if rounds.begins(isDue: isDue, isWhole: isWhole, isUrgent: isUrgent, now: now.instant) {
      let number = node.clock.read(physical: now.wallMilliseconds).rawValue
      carryOut(
        rounds.driver.begin(number, set.replicas, now: now.instant), now: now, &node, &context,
        &outputs)
    }
  }

  /// Whether any write is still waiting to be assigned a timestamp.
  var awaitsClocks: Bool { writes.isAnyWaiting }

  private func isRoundDue(_ peers: borrowing PeerTable, now: Instant) -> Bool {
    guard set.drives, set.raisesStable else { return false }
    // A move needs a stable time later than the moment at which each replica joined its epoch.
    return set.stage == .joint
      || rounds.isDue(status.latest, stable: log.stable, peers, now: now)
  }

  var hasOpenWork: Bool {
    !writes.isEmpty || !reads.isEmpty || log.holdsEntries || !scrubs.isIdle
      || rounds.driver.scrubbed != nil
  }

  func hasWork(_ peers: borrowing PeerTable, now: Instant) -> Bool {
    !status.hints.isEmpty || !rounds.driver.isIdle || rounds.owesMark != nil
      || isRoundDue(peers, now: now) || place.hasWork(status)
  }

  mutating func standing(now: Now, _ node: inout QuorumNode) -> (ReplicaID, QuorumStanding)? {
    place.standing(status, clock: node.clock.read(physical: now.wallMilliseconds))
  }

  /// Ends an event loop iteration: sends ready writes and any pending low-water mark.
  mutating func finishTurn(
    now: Now, _ node: inout QuorumNode, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    if writes.isAnyWaiting {
      var orders: [ReplicaOrder] = []
      writes.giveVersions(
        stable: log.stable, fence: log.fence, now: now, set, context.peers, &node, &orders)
      carryOut(orders, now: now, &node, &context, &outputs)
    }
    payMark(now: now, &node, &context, &outputs)
  }

  mutating func flush(into batch: inout LogBatch) { log.flush(into: &batch) }
}
