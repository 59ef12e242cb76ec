internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVState
internal import KVWire

/// The storing side of an `APReplica`: its log, its hints and its place in the replica set.
///
/// Each write that it receives is appended to the log, rejected, or dropped for the sender to
/// retry. It also executes the actions of the replica's other parts, and never calls those parts.
struct LocalReplica: Sendable {
  let partition: PartitionID
  private(set) var membership: ReplicaMembership
  private(set) var status: APStatus
  /// Number of problems found that need an operator's attention.
  private(set) var alarms: UInt64 = 0
  private(set) var log: APLog
  /// The latest version that was declined because of overload. Its hint may be dropped.
  private(set) var declined = HybridTime.zero
  private var hints: HintDelivery
  private var longRecords = OversizedRecords()

  init(_ status: APStatus, _ set: QuorumSet, _ random: inout SeededRandom) {
    hints = HintDelivery(&random)
    membership = ReplicaMembership(set, &random)
    partition = status.partition
    self.status = status
    log = APLog(status)
  }

  var set: QuorumSet { membership.set }

  // MARK: Actions

  /// Sends a message. If `body` holds data read earlier, pass the stable time of that read.
  mutating func send(
    _ body: APMessage.Body, to replica: ReplicaID, stable: HybridTime? = nil, now: Now,
    _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let largest = body.largestRecordBytes
    let isFragmented = largest > node.fragments.size && log.version >= .second
    guard largest <= LeaderlessLimits.sentRecordBytes(at: log.version),
      !(isFragmented && APEngineFault.oversizedRecordNotSent.isPlanted)
    else {
      alarms += longRecords.report(body, partition, now: now.instant, &outputs.events)
      return
    }
    var message = APMessage(
      partition: partition, from: set.own, to: replica, epoch: set.epoch,
      stable: stable ?? status.stable, clock: node.clock.read(physical: now.wallMilliseconds),
      body: body)
    if log.version > .first {
      message.expiry = ExpiryHeader(
        time: node.expiryTime(now), isTrusted: node.trustsExpiryTime, purge: log.purge)
    }
    if replica == set.own {
      node.localMessages.append(message)
    } else if let connection = host.peers.connection(to: replica.node) {
      guard isFragmented else { return outputs.peerFrames.append(message, on: connection) }
      let parts = node.fragments.split(message, now: now.instant)
      for part in parts { outputs.peerFrames.append(part, on: connection) }
    }
  }

  mutating func execute(
    _ actions: [ReplicaAction], now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    for action in actions { execute(action, now: now, &node, host, &outputs) }
  }

  mutating func execute(
    _ action: ReplicaAction, now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    switch action {
    case .send(let body, let replica, let stable):
      send(body, to: replica, stable: stable, now: now, &node, host, &outputs)
    case .append(let entry, let deferredAction): log.append(entry, then: deferredAction)
    case .query(let query, let purpose): node.submit(query, partition, for: purpose, &outputs)
    case .reply(let caller, let reply): node.reply(caller, reply, &outputs)
    case .alarm(let message):
      alarms += 1
      outputs.events.append(.note(.error, message))
    case .scrubEnded: break  // Handled by `AntiEntropyMember`.
    }
  }

  mutating func run(
    _ deferredAction: APLog.DeferredAction, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    switch deferredAction {
    case .send(let body, let replica):
      send(body, to: replica, now: now, &node, host, &outputs)
    case .stored: break  // Handled by `APWrites`.
    case .query(let query, let purpose, let client):
      let isSubmitted = node.submit(query, partition, for: purpose, of: client, &outputs)
      if !isSubmitted, case .hintRecords(let replica, _) = purpose { hints.endLookup(replica) }
    case .restored(let caller):
      let receipt = Receipt(
        served: .commit, node: host.node, group: GroupID(partition: partition), term: .zero,
        index: .zero, replicas: 1)
      outputs.reply(caller, .applied(.done, receipt))
    case .copied:
      let actions = membership.pageStored(node.keyspaces, host, now: now.instant)
      execute(actions, now: now, &node, host, &outputs)
    case .fenced(let round, let through, let driver):
      node.submit(
        .sums(through: through), partition, for: .sums(round: round, to: driver), &outputs)
    }
  }

  mutating func submit(
    _ query: APQuery, for purpose: QueryPurpose, of client: NodeOutputs.ReadingClient? = nil,
    _ node: inout APSharedState, _ outputs: inout NodeOutputs
  ) {
    // A read waits until all previously acknowledged writes are applied.
    guard log.isReadable || APEngineFault.readBeforeApplied.isPlanted else {
      return log.deferUntilReadable(.query(query, purpose, of: client))
    }
    node.submit(query, partition, for: purpose, of: client, &outputs)
  }

  mutating func report(_ losses: inout LostRecords, now: Instant, _ outputs: inout NodeOutputs) {
    alarms += losses.report(partition, now: now, &outputs.events)
  }

  // MARK: Incoming writes

  /// Returns whether the replica should process `message`, after adopting its stable time.
  mutating func accept(
    _ message: APMessage, now: Now, _ node: inout APSharedState, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard message.to == set.own, membership.accepts(message, status) else { return false }
    adoptExpiry(message, now: now, &node)
    return adoptStableTime(message, now: now, &node, &outputs)
  }

  /// Adopts the sender's purge points, so that a value that it purged is not mistaken for lost.
  private mutating func adoptExpiry(_ message: APMessage, now: Now, _ node: inout APSharedState) {
    node.expiryClock.observe(message.expiryTime, now: now)
    let hasHeader = message.expiry?.time != nil
    // The header proves that the cluster version was raised. Do not wait for the cluster map,
    // because the old rule would purge values by the sender's stable time.
    if hasHeader { node.clock.mayRunAhead = true }
    // The expiry clock then applies to the node's other partitions too, so they must follow.
    if node.usesExpiryClock, log.version == .first { log.append(.version(.second)) }
    if hasHeader || message.stable <= log.fence || set.isCopying { add(message.purge) }
  }

  mutating func add(_ points: PurgePoints) {
    guard log.version > .first, points != log.purge else { return }
    if log.purge.union(points) != log.purge { log.append(.purge(points)) }
  }

  /// Adopts the sender's stable time (up to which all replicas agree) if it is higher than the
  /// local one. This must happen before the message's contents are validated or merged. Returns
  /// false if the time cannot be adopted and the message must be ignored.
  private mutating func adoptStableTime(
    _ message: APMessage, now: Now, _ node: inout APSharedState, _ outputs: inout NodeOutputs
  ) -> Bool {
    // Ignore a sender's clock that is too far ahead. The message's records are checked separately.
    _ = node.clock.observe(message.clock, physical: now.wallMilliseconds)
    guard message.stable > log.stable, !APEngineFault.commitNotTakenFirst.isPlanted else {
      return true
    }
    // The sender knows a newer replica set. The move may have ended, and the sender's stable time
    // may come from an anti-entropy round without this replica. The local write fence does not
    // prove that this replica took part, because it may belong to a round that never completed.
    // Accept only update acknowledgements, which do not depend on a stable time.
    if set.isJoint, message.epoch > set.epoch {
      return if case .updateAnswer = message.body { true } else { false }
    }
    if log.fence >= message.stable {
      log.append(.commit(message.stable))
      return true
    }
    guard !membership.isExplainedByMove(message) else { return false }
    alarms += 1
    outputs.events.append(
      .note(
        .error,
        "\(message.partition): ignoring a message from replica \(message.from): it claims that all "
          + "replicas have converged up to time \(message.stable), but this replica did not take "
          + "part in that anti-entropy round"))
    return false
  }

  /// Whether the apply backlog exceeds its memory limit. If so, the replica accepts no more writes.
  @inline(__always)
  func isBacklogFull(_ node: borrowing APSharedState, _ host: NodeStatus) -> Bool {
    log.backlogBytes > node.backlogLimit(perReplica: host.backlogLimit)
  }

  /// Validates an update from a coordinator and appends it to the log. Returns the response if it
  /// can be sent immediately, or `nil` if it will be sent once the update is durable and applied.
  mutating func store(
    _ record: KeyedRecord, _ floor: HybridTime, _ operation: UInt64, _ from: ReplicaID,
    isPeriodic: Bool, now: Now, _ node: inout APSharedState, _ host: NodeStatus
  ) -> APMessage.UpdateResult? {
    let latest = record.record.latest
    guard latest > (APEngineFault.fenceIgnored.isPlanted ? .zero : log.fence),
      node.clock.observe(latest, physical: now.wallMilliseconds)
    else { return .refused }
    if record.holdsValue, host.declinesValues(sharedWith: set.replicas) { return .refused }
    guard !host.isLogFull, !host.isUnderPressure, !isBacklogFull(node, host) else {
      declined = max(declined, latest)
      return .overloaded
    }
    hints.changed(record)
    let answer = APMessage.Body.updateAnswer(operation: operation, .stored)
    log.append(
      .update(record, floor: floor, hints: []), then: isPeriodic ? nil : .send(answer, to: from),
      isEarly: isPeriodic)
    return isPeriodic ? .stored : nil
  }

  /// Appends the coordinator's own copy of a write, with hints for the replicas that it skipped.
  mutating func store(
    own record: KeyedRecord, floor: HybridTime, hints skipped: [ReplicaID], _ operation: UInt64,
    isPeriodic: Bool
  ) {
    hints.changed(record)
    log.append(
      .update(record, floor: floor, hints: skipped), then: .stored(operation: operation),
      isEarly: isPeriodic)
  }

  mutating func merge(
    _ records: [KeyedRecord], floor: HybridTime, _ transfer: UInt64, _ from: ReplicaID, now: Now,
    _ node: inout APSharedState, _ host: NodeStatus
  ) {
    // A dropped merge is retried. Read repair is exempt from storage pressure: a client waits.
    guard !host.isLogFull, !host.isUnderPressure || Transfer.isAwaited(transfer) else { return }
    // A full disk stops hints and anti-entropy, but stops read repair only once it is critical.
    if Transfer.isAwaited(transfer) ? host.disk.level == .critical : host.disk.isFull,
      records.contains(where: \.holdsValue)
    {
      return
    }
    // Drop the merge without a response. The sender retries until the apply backlog has shrunk and
    // the clocks agree.
    guard !isBacklogFull(node, host) else { return }
    for record in records {
      guard node.clock.observe(record.record.latest, physical: now.wallMilliseconds) else { return }
    }
    for record in records { hints.changed(record) }
    if case .hint? = Transfer(transfer) { hints.lastBatchAt = now.instant }
    let records =
      APEngineFault.pieceMergedAsWhole.isPlanted ? records.map(Self.lastSibling) : records
    // `floor` is the sender's stable time. The sender counts every version up to it as seen.
    let floor = APEngineFault.floorNotSeen.isPlanted ? .zero : floor
    log.append(
      .merge(records, floor: floor), then: .send(.mergeAnswer(transfer: transfer), to: from))
  }

  /// Planted fault: drops all siblings of a record except the last.
  private static func lastSibling(of keyed: KeyedRecord) -> KeyedRecord {
    var piece = keyed
    piece.record.live = Array(piece.record.live.suffix(1))
    return piece
  }

  // MARK: Log

  mutating func append(_ entry: APEntry) { log.append(entry) }
  mutating func requestFlush() { log.requestFlush() }

  mutating func flush(into batch: inout LogBatch, fragmentBytes: Int) {
    log.flush(into: &batch, fragmentBytes: fragmentBytes)
  }

  /// See `APLog.whenApplied`.
  mutating func whenApplied(_ action: APLog.DeferredAction) -> APLog.DeferredAction? {
    log.whenApplied(action)
  }

  mutating func persisted(
    _ sequence: UInt64, end: LogPosition, _ node: inout APSharedState, _ outputs: inout NodeOutputs
  ) {
    if let ceiling = log.takeCeiling(through: sequence) { node.clock.ceilingDurable(ceiling) }
    let before = log.backlogBytes
    let batches = log.persisted(sequence)
    node.backlogBytes += log.backlogBytes - before
    guard !batches.isEmpty else { return }
    outputs.apply(batches, of: partition, end: log.releasableEnd(durableTo: end))
  }

  mutating func applied(_ status: APStatus, _ node: inout APSharedState) {
    self.status = status
    node.backlogBytes -= log.applied(status.sequence)
  }

  mutating func nextDueAction() -> APLog.DeferredAction? { log.nextDueAction() }

  // MARK: Hinted handoff

  var lastHintBatchAt: Instant? { hints.lastBatchAt }

  /// Drops the hints for former replicas, and looks up the next batch for each reachable target.
  mutating func tickHints(
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    for hinted in status.hints where !set.replicas.contains(hinted.replica) {
      dropHints(for: hinted.replica)
    }
    guard !status.hints.isEmpty else { return }
    let peers = host.peers
    let due = hints.begin(
      status.hints, { peers.connection(to: $0.node) != nil }, now: now.instant)
    for (replica, after) in due {
      let query = APQuery.hints(replica, after: after, limit: node.limits.hintBatchKeys)
      let isSubmitted = node.submit(query, partition, for: .hints(replica), &outputs)
      if !isSubmitted { hints.endLookup(replica) }
    }
  }

  mutating func hintsFound(
    _ names: [KeyName], more: Bool, for replica: ReplicaID, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    hints.found(names, more: more, for: replica)
    guard !names.isEmpty else { return }
    // Read the records once all earlier writes are applied. `HintDelivery` tracks later writes.
    let read = log.whenApplied(.query(.records(names), .hintRecords(replica, names)))
    if let read { run(read, now: now, &node, host, &outputs) }
  }

  /// Returns the message that delivers the records of the hinted keys `names`.
  mutating func handoff(
    _ names: [KeyName], _ records: [KeyedRecord], to replica: ReplicaID, now: Instant
  ) -> APMessage.Body {
    let number = hints.send(names, records, to: replica, version: log.version, now: now)
    return .merge(transfer: Transfer.hint(number).number, records)
  }

  /// Removes the delivered hints, and continues the pass without waiting for the next tick.
  mutating func hintsDelivered(
    _ number: UInt64, to replica: ReplicaID, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let names = hints.delivered(number, to: replica)
    if !names.isEmpty { log.append(.hintsDone(replica, names)) }
    guard hints.isInPass(replica), !membership.hasLeft, membership.serves(status) else { return }
    tickHints(now: now, &node, host, &outputs)
  }

  /// Discards all hints for `replica`, leaving its repair to anti-entropy.
  mutating func dropHints(for replica: ReplicaID) {
    log.append(.dropHints(replica))
    hints.cancel(replica)
    // Update the status now, so that the hints are not dropped again before the entry is applied.
    status.hints.removeAll { $0.replica == replica }
  }

  // MARK: Moves

  /// See `ReplicaMembership.update`.
  mutating func update(_ set: QuorumSet, _ random: inout SeededRandom) -> Bool {
    membership.update(set, &random)
  }

  mutating func leave() { membership.leave() }

  mutating func tickMove(
    now: Now, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let actions = membership.tick(status, node.keyspaces, host, now: now.instant)
    execute(actions, now: now, &node, host, &outputs)
  }

  /// Handles an awaited page of this replica's initial copy. Returns false for any other message.
  mutating func receivePage(
    _ message: APMessage, now: Now, _ node: inout APSharedState, _ host: NodeStatus,
    _ incoming: inout ReceiveBudget, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard message.to == set.own,
      let actions = membership.receivePage(message, now: now, &node, &incoming)
    else { return false }
    node.expiryClock.hasOlderData = true
    adoptExpiry(message, now: now, &node)
    execute(actions, now: now, &node, host, &outputs)
    return true
  }

  mutating func moveProgress(now: Now, _ node: inout APSharedState) -> (ReplicaID, APMoveProgress)?
  {
    membership.moveProgress(status, clock: node.clock.read(physical: now.wallMilliseconds))
  }
}

extension KeyedRecord {
  /// Whether storing the record can add data. A tombstone only replaces data.
  fileprivate var holdsValue: Bool { record.live.contains { $0.value != nil } }
}
