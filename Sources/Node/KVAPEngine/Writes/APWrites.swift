internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// Coordinates the ap writes of one partition.
///
/// After `begin`, a write waits for its sibling count and a quorum of clocks, if it needs them.
/// `sendReadyWrites` then assigns its version and sends it to the available replicas. The client
/// gets a reply when the consistency level is met. The write is tracked until every replica has
/// acknowledged it or has a hint for it.
struct APWrites: Sendable {
  /// Maximum time that a write waits for other nodes' clocks. Without this limit, a write on an
  /// isolated node would wait for seconds, until the dead connections time out. Nothing has been
  /// written when the limit is reached, so the client can safely retry on another node.
  private static let clockQueryTimeout = TimeAmount.milliseconds(500)

  private let partition: PartitionID
  private(set) var open: PendingTable<WriteOperation>
  private var awaitingTimestamp: [UInt64] = []
  private var assigned: AssignedVersions
  private var siblings = PendingSiblings()
  private var reserved = ReservedVersions()

  /// `since` is the node's clock when the replica was opened.
  init(_ partition: PartitionID, since: HybridTime, _ random: inout SeededRandom) {
    self.partition = partition
    open = PendingTable(&random)
    assigned = AssignedVersions(since: since)
  }

  var isEmpty: Bool { open.isEmpty }
  /// Whether `siblings` still tracks values although no write is in progress, which is a leak.
  var hasLeakedSiblings: Bool { open.isEmpty && !siblings.isEmpty }
  var isFull: Bool { open.count >= APLimits.operations }
  /// Whether `sendReadyWrites` has unsent writes to check.
  var isAnyWaiting: Bool { !awaitingTimestamp.isEmpty }
  /// Sizes of the writes that are waiting for a timestamp. See `APSharedState.waitingBytes`.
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

  mutating func begin(
    _ name: KeyName, _ value: Bytes?, _ request: APRequest, seen context: VersionContext?,
    needed: Int, caller: Requester, now: Instant, _ set: QuorumSet, _ node: inout APSharedState,
    _ outputs: inout NodeOutputs
  ) {
    let countsFirst = WriteOperation.addsSibling(request, value)
    let number = open.insert(
      WriteOperation(
        request: request, name: name, value: value, context: context, needed: needed,
        quorumEpoch: set.quorumEpoch, startedAt: now, caller: caller,
        phase: countsFirst ? .counting : WriteReadiness.firstPhase(request, set, &node)))
    awaitingTimestamp.append(number)
    node.waitingBytes += WriteOperation.requestBytes(name, value)
    guard countsFirst else { return }
    siblings.queryStarted(number, name)
    node.submit(.record(name, .siblings), partition, for: .siblings(operation: number), &outputs)
  }

  /// Enforces the sibling limits, given the key's current record. Values that were admitted but are
  /// not in the record yet count too.
  mutating func siblingsCounted(
    _ number: UInt64, _ record: APRecord, stable: HybridTime, now: Now, _ set: QuorumSet,
    _ node: inout APSharedState, _ outputs: inout NodeOutputs
  ) {
    guard let operation = open[number], let caller = operation.caller else { return }
    do throws(Failure) {
      open[number]?.evicted = try SiblingLimits.check(
        operation, against: record, siblings, stable: stable, now: now, set, &node)
    } catch {
      remove(waiting: number, &node)
      siblings.cancel(number, operation.name)
      return node.fail(caller, error, &outputs)
    }
    siblings.admit(number, operation.name, bytes: operation.value?.count ?? 0)
    let phase = WriteReadiness.firstPhase(operation.request, set, &node)
    open[number]?.phase = phase
    open[number]?.startedAt = now.instant
  }

  // MARK: Sending

  /// Assigns versions to the ready writes and sends them, unless they only reserve a version.
  mutating func sendReadyWrites(
    now: Now, _ local: inout LocalReplica, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    let (set, fence) = (local.set, local.log.fence)
    var kept = 0
    for at in awaitingTimestamp.indices {
      let number = awaitingTimestamp[at]
      switch open[number]?.prepare(fence: fence, now: now, set, &node, host) {
      case nil: break
      case .wait:
        awaitingTimestamp[kept] = number
        kept += 1
      case .abandon:
        guard let caller = remove(waiting: number, &node)?.caller else { continue }
        node.fail(caller, APRefusals.notStarted(partition), &outputs)
      case .reserve(let version): reserve(number, version, now: now, set, &node, &outputs)
      case .send(let version):
        reserved.remove(version)
        if APEngineFault.claimCoversUnseen.isPlanted { assigned = AssignedVersions(since: .zero) }
        open[number]?.send(
          number, as: version, &assigned, &siblings, now: now, &local, &node, host, &outputs)
      }
    }
    awaitingTimestamp.removeLast(awaitingTimestamp.count - kept)
  }

  private mutating func reserve(
    _ number: UInt64, _ version: Version, now: Now, _ set: QuorumSet, _ node: inout APSharedState,
    _ outputs: inout NodeOutputs
  ) {
    guard var operation = remove(waiting: number, &node) else { return }
    operation.version = version
    reserved.add(version, now: now.instant)
    guard let caller = operation.caller else { return }
    let clock = node.clock.read(physical: now.wallMilliseconds)
    node.reply(caller, .stored(operation.receipt(partition, set, clock: clock)), &outputs)
  }

  /// Removes a write that has not been sent.
  @discardableResult
  private mutating func remove(
    waiting number: UInt64, _ node: inout APSharedState
  ) -> WriteOperation? {
    let operation = open.remove(number)
    node.waitingBytes -= operation?.requestBytes ?? 0
    return operation
  }

  // MARK: Acknowledgements

  mutating func responded(
    _ number: UInt64, _ answer: APMessage.UpdateResult, by replica: ReplicaID, now: Now,
    _ local: inout LocalReplica, _ node: inout APSharedState, _ outputs: inout NodeOutputs
  ) {
    guard open[number]?.record(answer, by: replica, now: now.instant, &node) == true else { return }
    finishIfDone(number, now: now, &local, &node, &outputs)
  }

  /// Called when the coordinator's own copy of the write is durable.
  mutating func storedLocally(
    _ number: UInt64, now: Now, _ local: inout LocalReplica, _ node: inout APSharedState,
    _ outputs: inout NodeOutputs
  ) {
    open[number]?.storedLocally(number, own: local.set.own, &siblings)
    finishIfDone(number, now: now, &local, &node, &outputs)
  }

  private mutating func finishIfDone(
    _ number: UInt64, now: Now, _ local: inout LocalReplica, _ node: inout APSharedState,
    _ outputs: inout NodeOutputs
  ) {
    let set = local.set
    open[number]?.replyIfDecided(partition, now: now, set, &node, &outputs)
    if open[number]?.isComplete(in: set) == true { close(number, &local, &node) }
  }

  private mutating func close(
    _ number: UInt64, _ local: inout LocalReplica, _ node: inout APSharedState
  ) {
    open[number]?.close(&local, &node)
    open.remove(number)
  }

  // MARK: Retries and timeouts

  /// Resends the update only to overloaded replicas, because the others would log it twice.
  private mutating func retryOverloaded(_ number: UInt64, _ actions: inout [ReplicaAction]) {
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
    _ number: UInt64, now: Instant, _ set: QuorumSet, _ node: inout APSharedState,
    _ actions: inout [ReplicaAction]
  ) {
    guard let operation = open[number], operation.caller != nil, let update = operation.update
    else { return }
    open[number]?.retransmitAt = now + (now - operation.sentAt)
    // Resend even to a node at its limit of in-flight bytes, because they include this update.
    for replica in set.others where !operation.hasResponded(replica) {
      if !operation.sentTo.contains(replica) {
        node.sent(operation.bytes, to: replica.node)
        open[number]?.sentTo.append(replica)
      }
      actions.append(.send(update, to: replica))
    }
  }

  /// Fails writes that passed their deadline. An unsent write also fails if too few replicas are
  /// reachable or its clock query times out. Resends updates and stores hints for silent replicas.
  mutating func tick(
    now: Now, _ local: inout LocalReplica, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    let set = local.set
    var actions: [ReplicaAction] = []
    for number in open.numbers {
      guard let operation = open[number] else { continue }
      let failsEarly =
        !operation.wasSent && !set.isReachable(operation.request.level, host.peers)
        || operation.awaitsClocks && now.instant - operation.startedAt > Self.clockQueryTimeout
      if let caller = operation.caller, failsEarly || now.instant >= operation.request.deadline {
        let failure =
          operation.wasSent
          ? APRefusals.levelNotMet(partition, operation.stored.count, operation.needed)
          : APRefusals.notStarted(partition)
        actions.append(.reply(caller, .failed(failure)))
        open[number]?.caller = nil
        if !operation.wasSent {
          remove(waiting: number, &node)
          siblings.cancel(number, operation.name)
        }
      }
      if now.instant >= operation.retryAt { retryOverloaded(number, &actions) }
      if now.instant >= operation.retransmitAt {
        retransmit(number, now: now.instant, set, &node, &actions)
      }
      guard operation.wasSent, open[number]?.caller == nil, operation.isDurable,
        now.instant - operation.sentAt > WriteOperation.acknowledgementTimeout
      else { continue }
      close(number, &local, &node)
    }
    local.execute(actions, now: now, &node, host, &outputs)
  }
}
