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
  /// The state machine's status after the last applied record.
  private(set) var appliedStatus: APStatus
  /// Number of problems found that need an operator's attention.
  private(set) var alarms: UInt64 = 0
  private(set) var log: APLog
  /// The latest version that was declined because of overload. Its hint may be dropped.
  private(set) var declined = HybridTime.zero
  /// `HintedHandoff` drives the delivery. This type reports the keys that change meanwhile.
  var hints: HintDelivery
  private var longRecords = OversizedRecords()

  init(_ appliedStatus: APStatus, _ set: QuorumSet, _ random: inout SeededRandom) {
    hints = HintDelivery(&random)
    membership = ReplicaMembership(set, &random)
    partition = appliedStatus.partition
    self.appliedStatus = appliedStatus
    log = APLog(appliedStatus)
  }

  var set: QuorumSet { membership.set }
  /// The replicas whose acknowledgements count for the writes that this replica has sent.
  var writeSet: QuorumSet { membership.successors ?? membership.set }
  /// Whether the replica accepts requests.
  @inline(__always) var serves: Bool { membership.serves(appliedStatus) }

  /// Returns an error if a request that has had no effect can no longer finish here. The replicas
  /// do not respond to a coordinator that has left, or to queries of a dropped keyspace.
  func obstacle(in keyspace: KeyspaceID, _ keyspaces: borrowing APKeyspaces) -> Failure? {
    guard serves else { return Refusals.removed(GroupID(partition: partition), set.own.node) }
    return keyspaces.isDropped(keyspace) ? Refusals.dropped(keyspace) : nil
  }

  // MARK: Actions

  @inline(__always)
  mutating func send(
    _ body: APMessage.Body, to replica: ReplicaID, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    send(body, to: Recipient(replica, dataAsOf: nil), using: &shared, given: status, into: &outputs)
  }

  mutating func send(
    _ body: APMessage.Body, to recipient: Recipient, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    let replica = recipient.replica
    let largest = body.largestRecordBytes
    let isFragmented = largest > shared.fragments.size
    guard largest <= LeaderlessLimits.fragmentedRecordBytes,
      !(isFragmented && APEngineFault.oversizedRecordNotSent.isPlanted)
    else {
      alarms += longRecords.report(body, partition, now: shared.now.instant, &outputs.events)
      return
    }
    var message = APMessage(
      partition: partition, from: set.own, to: replica, epoch: set.epoch,
      stable: recipient.stable ?? appliedStatus.stable, clock: shared.clocks.read(),
      body: body)
    // The successors ignore the epoch in which this replica has left.
    if membership.hasLeft, case .update = body { message.epoch = writeSet.epoch }
    // A new replica takes its write fence from this field, and must still accept the held writes.
    if case .pageAnswer = body, !set.replicas.contains(replica), shared.holders.bound != nil,
      !HolderFault.copyFencesHeldWrites.isPlanted
    {
      message.clock = log.fence
    }
    message.expiry = ExpiryHeader(
      time: shared.clocks.expiryTime(), isTrusted: shared.clocks.trustsExpiryTime, purge: log.purge)
    if replica == set.own {
      shared.mailbox.post(message)
    } else if let connection = status.peers.connection(to: replica.node) {
      guard isFragmented else { return outputs.peerFrames.append(message, on: connection) }
      let parts = shared.fragments.split(message, now: shared.now.instant)
      for part in parts { outputs.peerFrames.append(part, on: connection) }
    }
  }

  mutating func execute(
    _ actions: [ReplicaAction], using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    for action in actions { execute(action, using: &shared, given: status, into: &outputs) }
  }

  mutating func execute(
    _ action: ReplicaAction, using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    switch action {
    case .send(let body, let replica, let stable):
      let recipient = Recipient(replica, dataAsOf: stable)
      send(body, to: recipient, using: &shared, given: status, into: &outputs)
    case .append(let entry, let deferredAction): log.append(entry, then: deferredAction)
    case .query(let query, let purpose):
      shared.queries.submit(query, to: partition, for: purpose, into: &outputs)
    case .reply(let caller, let reply): shared.reply(to: caller, with: reply, into: &outputs)
    case .alarm(let message):
      alarms += 1
      outputs.events.append(.note(.error, message))
    case .scrubAdvanced(let cursor):
      // A blank replica is not cleared when it leaves, so it must store nothing.
      if !appliedStatus.isBlank { log.append(.scrubbed(cursor)) }
    case .scrubEnded: break  // Handled by `AntiEntropyMember`.
    }
  }

  mutating func run(
    _ deferredAction: APLog.DeferredAction, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    switch deferredAction {
    case .send(let body, let replica):
      send(body, to: replica, using: &shared, given: status, into: &outputs)
    case .stored, .held, .released: break  // Handled by `APWrites` and `Holder`.
    case .query(let query, let purpose, let client):
      let isSubmitted = shared.queries.submit(
        query, to: partition, for: purpose, of: client, into: &outputs)
      if !isSubmitted, case .hints(let replica) = purpose { hints.endLookup(replica) }
      if !isSubmitted, case .hintRecords(let replica, _) = purpose { hints.endLookup(replica) }
    case .restored(let caller):
      let receipt = Receipt(
        served: .commit, node: status.node, group: GroupID(partition: partition), term: .zero,
        index: LogIndex(shared.clocks.read().rawValue), replicas: 1)
      outputs.reply(caller, .applied(.done, receipt))
    case .copied:
      let actions = membership.pageStored(
        shared.keyspaces.ids, given: status, now: shared.now.instant)
      execute(actions, using: &shared, given: status, into: &outputs)
    case .fenced(let round, let through, let driver):
      shared.queries.submit(
        .sums(through: through), to: partition, for: .sums(round: round, to: driver), into: &outputs
      )
    }
  }

  mutating func submit(
    _ query: APQuery, for purpose: QueryPurpose, of client: NodeOutputs.ReadingClient? = nil,
    using shared: inout APSharedState, into outputs: inout NodeOutputs
  ) {
    // A read waits until all previously acknowledged writes are applied.
    guard log.isReadable || APEngineFault.readBeforeApplied.isPlanted else {
      return log.deferUntilReadable(.query(query, purpose, of: client))
    }
    shared.queries.submit(query, to: partition, for: purpose, of: client, into: &outputs)
  }

  mutating func report(_ losses: inout LostRecords, now: Instant, into outputs: inout NodeOutputs) {
    alarms += losses.report(partition, now: now, &outputs.events)
  }

  // MARK: Incoming writes

  /// Returns whether the replica should process `message`, after adopting its stable time.
  mutating func accept(
    _ message: APMessage, using shared: inout APSharedState, into outputs: inout NodeOutputs
  ) -> Bool {
    guard message.to == set.own, membership.accepts(message, appliedStatus) else { return false }
    adoptExpiry(message, using: &shared)
    return adoptStableTime(message, using: &shared, into: &outputs)
  }

  /// Adopts the sender's purge points, so that a value that it purged is not mistaken for lost.
  private mutating func adoptExpiry(_ message: APMessage, using shared: inout APSharedState) {
    shared.clocks.observe(expiryTime: message.expiryTime)
    let hasHeader = message.expiry?.time != nil
    // The message can overtake the map with the first ap keyspace, which causes the version entry.
    if !log.version.isServed { log.append(.version(.oldestServed)) }
    if hasHeader || message.stable <= log.fence || set.isCopying { add(message.purge) }
  }

  mutating func add(_ points: PurgePoints) {
    guard !log.purge.includes(points) else { return }
    if log.purge.union(points) != log.purge { log.append(.purge(points)) }
  }

  /// Adopts the sender's stable time (up to which all replicas agree) if it is higher than the
  /// local one. This must happen before the message's contents are validated or merged. Returns
  /// false if the time cannot be adopted and the message must be ignored.
  private mutating func adoptStableTime(
    _ message: APMessage, using shared: inout APSharedState, into outputs: inout NodeOutputs
  ) -> Bool {
    // Ignore a sender's clock that is too far ahead. The message's records are checked separately.
    _ = shared.clocks.observe(message.clock)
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
  func isBacklogFull(using shared: borrowing APSharedState, given status: NodeStatus) -> Bool {
    log.backlogBytes > shared.usage.backlogLimit(given: status)
  }

  /// Validates an update from a coordinator and appends it to the log. Returns the response if it
  /// can be sent immediately, or `nil` if it will be sent once the update is durable and applied.
  mutating func store(
    _ update: ReplicaUpdate, from coordinator: ReplicaID, using shared: inout APSharedState,
    given status: NodeStatus
  ) -> APMessage.UpdateResult? {
    let latest = update.record.record.latest
    guard latest > (APEngineFault.fenceIgnored.isPlanted ? .zero : log.fence),
      shared.clocks.observe(latest)
    else { return .refused }
    if status.declinesValues(sharedWith: set.replicas), update.record.record.hasValue {
      return .refused
    }
    guard !status.isLogFull, !status.isUnderPressure, !isBacklogFull(using: shared, given: status)
    else {
      declined = max(declined, latest)
      return .overloaded
    }
    hints.changed(update.record)
    let answer = APMessage.Body.updateAnswer(operation: update.operation, .stored)
    log.append(
      .update(update.record, stableTime: update.stableTime, hints: []),
      then: update.isPeriodic ? nil : .send(answer, to: coordinator), isEarly: update.isPeriodic)
    return update.isPeriodic ? .stored : nil
  }

  /// Appends the coordinator's own copy of a write, with hints for the replicas that it skipped.
  mutating func store(own update: ReplicaUpdate, hinting skipped: [ReplicaID]) {
    hints.changed(update.record)
    log.append(
      .update(update.record, stableTime: update.stableTime, hints: skipped),
      then: .stored(operation: update.operation), isEarly: update.isPeriodic)
  }

  /// Appends the records that another replica has transferred, and acknowledges them once they are
  /// applied.
  mutating func merge(
    _ records: [KeyedRecord], as transfer: UInt64, in message: APMessage,
    using shared: inout APSharedState, given status: NodeStatus
  ) {
    // A dropped merge is retried. Read repair is exempt from storage pressure: a client waits.
    guard !status.isLogFull, !status.isUnderPressure || Transfer.isAwaited(transfer) else { return }
    // A full disk stops hints and anti-entropy, but stops read repair only once it is critical.
    if Transfer.isAwaited(transfer) ? status.disk.level == .critical : status.disk.isFull,
      records.contains(where: \.record.hasValue)
    {
      return
    }
    // Drop the merge without a response. The sender retries until the apply backlog has shrunk and
    // the clocks agree.
    guard !isBacklogFull(using: shared, given: status) else { return }
    for record in records {
      guard shared.clocks.observe(record.record.latest) else { return }
    }
    for record in records { hints.changed(record) }
    if case .hint? = Transfer(transfer) { hints.lastBatchAt = shared.now.instant }
    let records =
      APEngineFault.pieceMergedAsWhole.isPlanted ? records.map(Self.lastSibling) : records
    // The sender counts every version up to its stable time as seen.
    let stableTime = APEngineFault.floorNotSeen.isPlanted ? .zero : message.stable
    let answer = APMessage.Body.mergeAnswer(transfer: transfer)
    log.append(.merge(records, stableTime: stableTime), then: .send(answer, to: message.from))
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
    through sequence: UInt64, end: LogPosition, using shared: inout APSharedState,
    into outputs: inout NodeOutputs
  ) {
    if let ceiling = log.takeCeiling(through: sequence) { shared.clocks.ceilingDurable(ceiling) }
    let before = log.backlogBytes
    let batches = log.persisted(sequence)
    shared.usage.unappliedBytes.add(log.backlogBytes - before)
    guard !batches.isEmpty else { return }
    outputs.apply(batches, of: partition, end: log.releasableEnd(durableTo: end))
  }

  mutating func applied(_ result: APStatus, using shared: inout APSharedState) {
    requireInvariant(
      result.partition == partition, "\(partition) got the apply result of \(result.partition)")
    appliedStatus = result
    shared.usage.unappliedBytes.release(log.applied(result.sequence))
  }

  mutating func nextDueAction() -> APLog.DeferredAction? { log.nextDueAction() }

  /// Discards all hints for `replica`, leaving its repair to anti-entropy.
  mutating func dropHints(for replica: ReplicaID) {
    log.append(.dropHints(replica))
    hints.cancel(replica)
    // Update the status now, so that the hints are not dropped again before the entry is applied.
    appliedStatus.hints.removeAll { $0.replica == replica }
  }

  // MARK: Moves

  /// See `ReplicaMembership.update`.
  mutating func update(_ set: QuorumSet, _ random: inout SeededRandom) -> Bool {
    membership.update(set, &random)
  }

  /// See `ReplicaMembership.leave`.
  mutating func leave(to successors: QuorumSet?) -> Bool { membership.leave(to: successors) }

  mutating func tickMove(
    using shared: inout APSharedState, given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    let actions = membership.tick(
      appliedStatus, copying: shared.keyspaces.ids, given: status, now: shared.now.instant)
    execute(actions, using: &shared, given: status, into: &outputs)
  }

  /// Handles an awaited page of this replica's initial copy. Returns false for any other message.
  mutating func receivePage(
    _ message: APMessage, charging budget: inout ReceiveBudget, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) -> Bool {
    guard message.to == set.own,
      let actions = membership.receivePage(message, charging: &budget, observedBy: &shared.clocks)
    else { return false }
    shared.clocks.noteOlderData()
    adoptExpiry(message, using: &shared)
    execute(actions, using: &shared, given: status, into: &outputs)
    return true
  }

  mutating func moveProgress(using shared: inout APSharedState) -> (ReplicaID, APMoveProgress)? {
    membership.moveProgress(appliedStatus, clock: shared.clocks.read())
  }
}
