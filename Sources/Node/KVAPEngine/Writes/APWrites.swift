internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// Coordinates the ap writes of one partition.
///
/// After `begin`, a write waits for a read of its key and a quorum of clocks, if it needs them.
/// `sendReadyWrites` then assigns its version and sends it to the available replicas. The client
/// gets a reply when the consistency level is met. The write is tracked until every replica has
/// acknowledged it or has a hint for it.
struct APWrites: Sendable {
  enum Start {
    /// The reply if the write is refused, or the query for the local record that it needs.
    case execute(ReplicaAction)
    /// The write has this number, unless it is ignored. It needs its `precedingRead`, if any.
    case wait(UInt64?)
  }

  /// Maximum time that a write waits for other nodes' clocks. Without this limit, a write on an
  /// isolated node would wait for seconds, until the dead connections time out. Nothing has been
  /// written when the limit is reached, so the client can safely retry on another node.
  private static let clockQueryTimeout = TimeAmount.milliseconds(500)

  /// Minimum time between two retransmissions of an update.
  private static let retransmissionDelay = TimeAmount.milliseconds(100)

  private let partition: PartitionID
  private(set) var open: PendingTable<WriteOperation>
  /// The unsent writes in order of arrival. A removed write stays until `sendReadyWrites` runs.
  private(set) var awaitingTimestamp: [UInt64] = []
  private var builder: UpdateBuilder
  private var siblings = PendingSiblings()
  private var reserved = ReservedVersions()
  /// The last delivery of each holder that this replica could refuse. Used only for lookups.
  private var lastRefusable: [NodeID: Version] = [:]

  /// `since` is the node's clock when the replica was opened.
  init(_ partition: PartitionID, since: HybridTime, _ random: inout SeededRandom) {
    self.partition = partition
    open = PendingTable(&random)
    builder = UpdateBuilder(since: since)
  }

  var isEmpty: Bool { open.isEmpty }
  /// Whether siblings or counters are tracked although no write is in progress, which is a leak.
  var hasLeakedSiblings: Bool { open.isEmpty && !(siblings.isEmpty && builder.counters.isEmpty) }
  var isFull: Bool { open.count >= APLimits.operations }
  /// Whether `sendReadyWrites` has unsent writes to check.
  var isAnyWaiting: Bool { !awaitingTimestamp.isEmpty }
  /// Sizes of the writes that are waiting for a timestamp. See `ResourceUsage`.
  var waitingSizes: [Int] { awaitingTimestamp.compactMap { open[$0]?.requestBytes } }

  /// Returns the earliest timestamp among the writes in flight and the reserved versions, if any.
  /// Anti-entropy must keep its write fence below it, so that replicas still accept these writes.
  mutating func earliestInFlight(now: Instant) -> HybridTime? {
    let sent = open.numbers.compactMap { number in
      open[number].flatMap { $0.wasSent ? $0.version.time : nil }
    }.min()
    return [sent, reserved.earliest(now: now)].compactMap { $0 }.min()
  }

  /// Extends a version's reservation when its write arrives, because the write may not start at
  /// once. Does nothing if the version is at or below `fence`, because replicas then reject it.
  mutating func renew(_ versioning: APRequest.Versioning, fence: HybridTime, now: Instant) {
    guard case .preassigned(let version) = versioning, version.time > fence else { return }
    reserved.renew(version, now: now)
  }

  // MARK: Admission

  /// Starts a put, an increment or a delete.
  mutating func begin(
    _ request: APRequest, for caller: Requester, on local: inout LocalReplica,
    using shared: inout APSharedState, given status: NodeStatus
  ) -> Start {
    guard case .write(let name, let value) = request.body else { return .wait(nil) }
    if case .held(let write, mayRefuse: true) = request.versioning,
      request.settings.conflict == .siblings
    {
      // A refusal is definite, so a duplicate of the message must not get another verdict.
      let holder = write.version.replica
      if let last = lastRefusable[holder.node], last.replica == holder, last >= write.version {
        return .wait(nil)
      }
      lastRefusable[holder.node] = write.version
    }
    let set = local.set
    let context: VersionContext?
    do throws(Failure) {
      if let reason = shared.clocks.problem { throw APRefusals.quarantined(status.node, reason) }
      if status.isDiskStalled { throw Refusals.slowDisk(on: status.node, syncTime: nil) }
      if status.disk.isAnyFull, value != nil, !caller.isSagaStep {
        let failure = WriteReadiness.lackOfSpace(
          at: request.level, of: partition, in: set, given: status)
        if let failure { throw failure }
      }
      guard !isFull, shared.usage.waitingWriteBytes.value < status.memory.waitingWriteBytes,
        !status.isUnderPressure, !status.isLogFull,
        !local.isBacklogFull(using: shared, given: status)
      else { throw status.overloaded("the log or the state store") }
      let failure = WriteReadiness.refusal(
        ofSibling: value, by: request, in: set, using: shared, given: status)
      if let failure { throw failure }
      context = try WriteReadiness.context(of: request, for: name, using: &shared, given: status)
    } catch {
      return .execute(.reply(caller, .failed(error)))
    }

    let countsFirst = WriteOperation.addsSibling(request, value)
    let isIncrement: Bool = request.isIncrement
    let phase =
      countsFirst || request.settings.conflict.isMergeable
      ? .counting : WriteReadiness.firstPhase(of: request, in: set, using: &shared)
    let number = open.insert(
      WriteOperation(
        request: request, name: name, value: value, context: context,
        needed: set.needed(request.level), quorumEpoch: set.quorumEpoch,
        startedAt: shared.now.instant, caller: caller, phase: phase))
    awaitingTimestamp.append(number)
    shared.usage.waitingWriteBytes.add(WriteOperation.requestBytes(name, value))
    guard countsFirst || isIncrement else { return .wait(number) }
    if isIncrement { builder.counters.open(name) } else { siblings.queryStarted(number, name) }
    return .execute(.query(.record(name, request.settings.conflict), .write(operation: number)))
  }

  /// Handles the result of a write's `precedingRead`.
  mutating func readFinished(
    for number: UInt64, with result: Result<ReadResponse, Failure>, in set: QuorumSet,
    using shared: inout APSharedState, into outputs: inout NodeOutputs
  ) {
    switch result {
    case .success(let found):
      open[number]?.read(found, in: set, using: &shared)
      if MergeableFault.addSkippedIfPresent.isPlanted, open[number]?.result == 1,
        open[number]?.value != nil
      {
        reserve(found.version, for: number, in: set, using: &shared, into: &outputs)
      }
    case .failure(let failure): refuse(number, with: failure, using: &shared, into: &outputs)
    }
  }

  /// Fails a write that has not been sent.
  private mutating func refuse(
    _ number: UInt64, with failure: Failure, using shared: inout APSharedState,
    into outputs: inout NodeOutputs
  ) {
    guard let caller: Requester = remove(waiting: number, using: &shared)?.caller else { return }
    shared.fail(caller, with: failure, into: &outputs)
  }

  mutating func localRecordRead(
    for number: UInt64, from stored: ReadResponse, in set: QuorumSet,
    using shared: inout APSharedState, into outputs: inout NodeOutputs
  ) {
    guard stored.record.policy == .counter else {
      return siblingsCounted(for: number, from: stored, in: set, using: &shared, into: &outputs)
    }
    open[number]?.read(stored, recordingIn: &builder.counters, in: set, using: &shared)
  }

  /// Enforces the sibling limits, given the key's current record. Values that were admitted but are
  /// not in the record yet count too.
  private mutating func siblingsCounted(
    for number: UInt64, from stored: ReadResponse, in set: QuorumSet,
    using shared: inout APSharedState, into outputs: inout NodeOutputs
  ) {
    guard let operation = open[number], let caller = operation.caller else { return }
    do throws(Failure) {
      let evicted = try SiblingLimits.check(
        operation, against: stored, and: siblings, in: set, using: &shared)
      // A holder's record is finished, so it cannot supersede further siblings.
      if case .holder = caller, !evicted.isEmpty { throw APRefusals.expiredSiblingsAreHeld }
      open[number]?.evicted = evicted
    } catch {
      remove(waiting: number, using: &shared)
      guard case .holder(let version) = caller else {
        return shared.fail(caller, with: error, into: &outputs)
      }
      return shared.send(.delivered(version, .refused), to: version.replica.node)
    }
    siblings.admit(number, operation.name, bytes: operation.value?.count ?? 0)
    let phase = WriteReadiness.firstPhase(of: operation.request, in: set, using: &shared)
    open[number]?.phase = phase
    open[number]?.startedAt = shared.now.instant
  }

  // MARK: Sending

  /// Assigns versions to the ready writes and sends them, unless they only reserve a version.
  mutating func sendReadyWrites(
    on local: inout LocalReplica, using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    guard local.serves else {
      // `tick` refuses these writes.
      awaitingTimestamp = awaitingTimestamp.filter { open[$0] != nil }
      return
    }
    let set = local.set
    let fence = local.log.fence
    var kept = 0
    for at in awaitingTimestamp.indices {
      let number = awaitingTimestamp[at]
      switch open[number]?.prepare(fence: fence, in: set, using: &shared, given: status) {
      case nil: break
      case .wait:
        awaitingTimestamp[kept] = number
        kept += 1
      case .abandon:
        refuse(number, with: APRefusals.notStarted(partition), using: &shared, into: &outputs)
      case .reserve(let version):
        reserve(version, for: number, in: set, using: &shared, into: &outputs)
      case .send(let version):
        do throws(Failure) {
          let stable: HybridTime = local.log.stable
          guard let update = try assign(version, to: number, stable: stable, using: &shared)
          else { continue }
          open[number]?.send(update, on: &local, using: &shared, given: status, into: &outputs)
        } catch {
          refuse(number, with: error, using: &shared, into: &outputs)
        }
      }
    }
    awaitingTimestamp.removeLast(awaitingTimestamp.count - kept)
  }

  @inline(__always)
  private mutating func assign(
    _ version: Version, to number: UInt64, stable: HybridTime, using shared: inout APSharedState
  ) throws(Failure) -> ReplicaUpdate? {
    reserved.remove(version)
    let update = try open[number]?.assign(
      version, as: number, stable: stable, recordingIn: &builder, using: &shared)
    if !siblings.isEmpty, open[number]?.addsSibling == true, let name = update?.record.name {
      siblings.assign(version, to: number, name)
    }
    return update
  }

  private mutating func reserve(
    _ version: Version, for number: UInt64, in set: QuorumSet, using shared: inout APSharedState,
    into outputs: inout NodeOutputs
  ) {
    guard var operation = remove(waiting: number, using: &shared) else { return }
    operation.version = version
    reserved.add(version, now: shared.now.instant)
    guard let caller = operation.caller else { return }
    let clock = shared.clocks.read()
    shared.reply(
      to: caller, with: .stored(operation.receipt(partition, set, clock: clock)), into: &outputs)
  }

  /// Removes a write that has not been sent.
  @discardableResult
  private mutating func remove(
    waiting number: UInt64, using shared: inout APSharedState
  ) -> WriteOperation? {
    guard let operation = open.remove(number) else { return nil }
    requireInvariant(
      !operation.wasSent, "removing write \(number), which was sent as \(operation.version)")
    shared.usage.waitingWriteBytes.release(operation.requestBytes)
    siblings.cancel(number, operation.name)
    if operation.request.isIncrement { builder.counters.close(operation.name) }
    return operation
  }

  // MARK: Acknowledgements

  mutating func responded(
    _ response: UpdateResponse, on local: inout LocalReplica, using shared: inout APSharedState,
    into outputs: inout NodeOutputs
  ) {
    let number = response.operation
    let isNew = open[number]?.record(response.result, by: response.replica, using: &shared)
    guard isNew == true else { return }
    finishIfDone(number, on: &local, using: &shared, into: &outputs)
  }

  /// Called when the coordinator's own copy of the write is durable.
  mutating func storedLocally(
    _ number: UInt64, on local: inout LocalReplica, using shared: inout APSharedState,
    into outputs: inout NodeOutputs
  ) {
    open[number]?.storedLocally(number, own: local.set.own, updating: &siblings, &builder.counters)
    finishIfDone(number, on: &local, using: &shared, into: &outputs)
  }

  private mutating func finishIfDone(
    _ number: UInt64, on local: inout LocalReplica, using shared: inout APSharedState,
    into outputs: inout NodeOutputs
  ) {
    let set = local.writeSet
    open[number]?.replyIfDecided(for: partition, in: set, using: &shared, into: &outputs)
    if open[number]?.isComplete(in: set) == true { close(number, on: &local, using: &shared) }
  }

  private mutating func close(
    _ number: UInt64, on local: inout LocalReplica, using shared: inout APSharedState
  ) {
    open[number]?.close(on: &local, using: &shared)
    open.discard(number)
  }

  // MARK: Retries and timeouts

  /// See `UpdateBuilder.since`.
  mutating func forgetWrites(through time: HybridTime) { builder.since = time }

  /// Makes the next tick check and resend the sent writes. A smaller set may have acknowledged them
  /// already, a larger one has yet to get them, and replicas ignore the updates of an older epoch.
  mutating func epochChanged() {
    for number in open.numbers where open[number]?.wasSent == true {
      open[number]?.epochChanged()
    }
  }

  /// Resends the update only to overloaded replicas, because the others would log it twice.
  private mutating func retryOverloaded(_ number: UInt64, into actions: inout [ReplicaAction]) {
    guard let operation = open[number], operation.caller != nil, let update = operation.update
    else { return }
    open[number]?.overloaded = []
    open[number]?.retryAt = .distantFuture
    for replica in operation.overloaded where !operation.hasResponded(replica) {
      actions.append(.send(update, to: replica))
    }
  }

  /// Retransmits an update that may have been lost with its connection. While the client waits, it
  /// is resent to every replica that has not responded, with exponential backoff.
  private mutating func retransmit(
    _ number: UInt64, in set: QuorumSet, using shared: inout APSharedState,
    into actions: inout [ReplicaAction]
  ) {
    guard let operation = open[number], operation.caller != nil, let update = operation.update
    else { return }
    let now = shared.now.instant
    open[number]?.retransmitAt = now + max(now - operation.sentAt, Self.retransmissionDelay)
    // Resend even to a node at its limit of in-flight bytes, because they include this update.
    for replica in set.others where !operation.hasResponded(replica) {
      if !operation.sentTo.contains(replica) {
        shared.inFlight.sent(operation.bytes, to: replica.node)
        open[number]?.sentTo.append(replica)
      }
      actions.append(.send(update, to: replica))
    }
  }

  /// Returns the error for a write that must not wait any longer.
  private func failure(
    of operation: WriteOperation, on local: borrowing LocalReplica,
    using shared: borrowing APSharedState, given status: NodeStatus
  ) -> Failure? {
    let now = shared.now.instant
    let clockTimeout: TimeAmount = Self.clockQueryTimeout + status.peers.network.roundTrip * 2
    let isOverdue = now >= operation.request.deadline
    guard !operation.wasSent else {
      guard isOverdue || !local.serves && local.membership.successors == nil else { return nil }
      return APRefusals.levelNotMet(partition, operation.stored.count, operation.needed)
    }
    if let obstacle = local.obstacle(in: operation.name.keyspace, shared.keyspaces) {
      return obstacle
    }
    let failsEarly =
      !local.set.isReachable(operation.request.level, status.peers)
      || operation.awaitsClocks && now - operation.startedAt > clockTimeout
    return isOverdue || failsEarly ? APRefusals.notStarted(partition) : nil
  }

  /// Fails the writes that cannot finish, resends updates, and stores hints for silent replicas.
  mutating func tick(
    on local: inout LocalReplica, using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    let now = shared.now.instant
    // An update that was sent after this time may still be in flight.
    let arrived: Instant = now.earlier(by: status.peers.network.delay)
    let serves = local.serves
    var actions: [ReplicaAction] = []
    for number in open.numbers where !serves || open[number]?.needsTick(now: now) == true {
      if open[number]?.wasSent == true {
        finishIfDone(number, on: &local, using: &shared, into: &outputs)
      }
      guard let operation = open[number] else { continue }
      if let caller = operation.caller,
        let failure = failure(of: operation, on: local, using: shared, given: status)
      {
        actions.append(.reply(caller, .failed(failure)))
        open[number]?.caller = nil
        if !operation.wasSent { remove(waiting: number, using: &shared) }
      }
      if now >= operation.retryAt { retryOverloaded(number, into: &actions) }
      if arrived >= operation.retransmitAt {
        retransmit(number, in: local.writeSet, using: &shared, into: &actions)
      }
      guard operation.wasSent, open[number]?.caller == nil, operation.isDurable,
        arrived - operation.sentAt > WriteOperation.acknowledgementTimeout
      else { continue }
      close(number, on: &local, using: &shared)
    }
    local.execute(actions, using: &shared, given: status, into: &outputs)
  }
}
