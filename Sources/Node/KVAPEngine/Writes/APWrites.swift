internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// Coordinates the ap writes of one partition. Side effects are returned as `ReplicaAction`s.
///
/// After `begin`, a write waits for its sibling count and a quorum of clocks, if it needs them.
/// `sendReadyWrites` then assigns its version and sends it to the available replicas. The client
/// gets a reply when the consistency level is met. The write is tracked until every replica has
/// acknowledged it or has a hint for it.
struct APWrites: Sendable {
  /// After this time, an unacknowledged update is resent, or hinted if the client has its reply.
  private static let acknowledgementTimeout = TimeAmount.seconds(1)
  /// Maximum time that a write waits for other nodes' clocks. Without this limit, a write on an
  /// isolated node would wait for seconds, until the dead connections time out. Nothing has been
  /// written when the limit is reached, so the client can safely retry on another node.
  private static let clockQueryTimeout = TimeAmount.milliseconds(500)
  /// Delay before a write is sent again to a replica that was overloaded.
  private static let overloadRetryDelay = TimeAmount.milliseconds(150)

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
    _ actions: inout [ReplicaAction]
  ) {
    let countsFirst = WriteOperation.addsSibling(request, value)
    let number = open.insert(
      WriteOperation(
        request: request, name: name, value: value, context: context, needed: needed,
        quorumEpoch: set.quorumEpoch, startedAt: now, caller: caller,
        phase: countsFirst ? .counting : WriteReadiness.firstPhase(request, set, &node)))
    awaitingTimestamp.append(number)
    node.waitingBytes += open[number]?.requestBytes ?? 0
    guard countsFirst else { return }
    siblings.queryStarted(number, name)
    actions.append(.query(.record(name, .siblings), .siblings(operation: number)))
  }

  /// Enforces the sibling limits, given the key's current record. Values that were admitted but are
  /// not in the record yet count too.
  mutating func siblingsCounted(
    _ number: UInt64, _ record: APRecord, stable: HybridTime, now: Now, _ set: QuorumSet,
    _ node: inout APSharedState, _ actions: inout [ReplicaAction]
  ) {
    guard let operation = open[number], let caller = operation.caller else { return }
    do throws(Failure) {
      open[number]?.evicted = try SiblingLimits.check(
        operation, against: record, siblings, stable: stable, now: now, set, &node)
    } catch {
      remove(waiting: number, &node)
      siblings.cancel(number, operation.name)
      return actions.append(.reply(caller, .failed(error)))
    }
    siblings.admit(number, operation.name, bytes: operation.value?.count ?? 0)
    let phase = WriteReadiness.firstPhase(operation.request, set, &node)
    open[number]?.phase = phase
    open[number]?.startedAt = now.instant
  }

  // MARK: Sending

  /// Assigns versions to the ready writes and sends them, unless they only reserve a version.
  mutating func sendReadyWrites(
    stable: HybridTime, fence: HybridTime, now: Now, _ set: QuorumSet, _ host: NodeStatus,
    _ node: inout APSharedState, _ actions: inout [ReplicaAction]
  ) {
    guard !awaitingTimestamp.isEmpty else { return }
    let numbers = awaitingTimestamp
    awaitingTimestamp = []
    for number in numbers {
      guard let operation = open[number] else { continue }
      // The reserved version is too old: replicas reject updates at or below `fence`.
      if case .preassigned(let version) = operation.request.versioning, version.time <= fence {
        if let caller = operation.caller {
          actions.append(.reply(caller, .failed(APRefusals.notStarted(partition))))
        }
        remove(waiting: number, &node)
        continue
      }
      // The replica set changed. Query the clocks again, because the latest write may be stored
      // only on the new replicas.
      if operation.quorumEpoch != set.quorumEpoch, !operation.isCounting {
        open[number]?.quorumEpoch = set.quorumEpoch
        open[number]?.phase = WriteReadiness.firstPhase(operation.request, set, &node)
        awaitingTimestamp.append(number)
        continue
      }
      // Wait for the clocks, and then until enough replicas are available to meet the consistency
      // level. A write that is sent to too few replicas would be left partially applied.
      guard WriteReadiness.isReady(operation, set, node) else {
        awaitingTimestamp.append(number)
        continue
      }
      guard
        set.isMet(
          operation.request.level, by: WriteReadiness.availableReplicas(in: set, host.peers, node))
      else {
        node.hasBlockedWrite = true
        open[number]?.phase = .awaitsTime
        awaitingTimestamp.append(number)
        continue
      }
      guard let version = WriteReadiness.version(for: operation.request, now: now, set, &node)
      else {
        open[number]?.phase = .awaitsTime
        awaitingTimestamp.append(number)
        continue
      }
      if case .reserve = operation.request.versioning {
        reserve(number, version, now: now, set, &node, &actions)
      } else {
        send(number, as: version, stable: stable, now: now, set, host, &node, &actions)
      }
    }
  }

  private mutating func reserve(
    _ number: UInt64, _ version: Version, now: Now, _ set: QuorumSet, _ node: inout APSharedState,
    _ actions: inout [ReplicaAction]
  ) {
    guard var operation = open.remove(number) else { return }
    node.waitingBytes -= operation.requestBytes
    operation.version = version
    reserved.add(version, now: now.instant)
    guard let caller = operation.caller else { return }
    let clock = node.clock.read(physical: now.wallMilliseconds)
    actions.append(.reply(caller, .stored(receipt(of: operation, set, clock: clock))))
  }

  private mutating func send(
    _ number: UInt64, as version: Version, stable: HybridTime, now: Now, _ set: QuorumSet,
    _ host: NodeStatus, _ node: inout APSharedState, _ actions: inout [ReplicaAction]
  ) {
    guard var operation = open[number] else { return }
    reserved.remove(version)
    node.waitingBytes -= operation.requestBytes
    operation.version = version
    if operation.addsSibling { siblings.assign(operation.version, to: number, operation.name) }
    if PlantedFault.claimCoversUnseen.isPlanted { assigned = AssignedVersions(since: .zero) }
    let start = node.usesExpiryClock ? node.expiryTime(now) : version.time
    let record = KeyedRecord(operation.name, record(of: operation, stable: stable, from: start))
    operation.phase = .sent
    operation.sentAt = now.instant
    operation.retransmitAt = now.instant + Self.acknowledgementTimeout
    operation.bytes = record.record.live.reduce(64) { $0 + ($1.value?.count ?? 0) }
    let floor = operation.context?.floor ?? .zero
    let isPeriodic = operation.request.settings.isPeriodic
    let update = APMessage.Body.update(
      operation: number, record, floor: floor, isPeriodic: isPeriodic)
    operation.update = update
    let skipped = WriteReadiness.skippedReplicas(for: operation, set, node, host)
    for replica in set.others {
      if WriteReadiness.isAvailable(replica, host.peers, node), !skipped.contains(replica) {
        node.sent(operation.bytes, to: replica.node)
        operation.sentTo.append(replica)
        actions.append(.send(update, to: replica))
      } else {
        operation.missing.append(replica)
      }
    }
    operation.hinted = operation.missing
    if isPeriodic { operation.stored.append(set.own) }
    open[number] = operation
    actions.append(
      .append(
        .update(record, floor: floor, hints: operation.hinted), then: .stored(operation: number),
        isEarly: isPeriodic))
    finishIfDone(number, now: now, set, &node, &actions)
  }

  /// Builds the record that represents this write alone, before it is merged with existing data.
  /// A time to live counts from `start`.
  private mutating func record(
    of operation: WriteOperation, stable: HybridTime, from start: HybridTime
  ) -> APRecord {
    let version = operation.version
    let life = operation.request.terms.timeToLive
    let expiry = life.map { start.adding(milliseconds: $0.milliseconds) } ?? .zero
    let value = VersionedValue(version, operation.value, expiry: expiry)
    let policy = operation.request.settings.conflict
    guard policy == .siblings else { return APRecord(policy, live: [value]) }
    let before = assigned.recordAssignment(operation.name, version.time, stable: stable)
    var seen = SeenVersions(version.replica, after: before, through: version.time)
    if let context = operation.context { seen.formUnion(context.claims) }
    seen.formUnion(operation.evicted)
    return APRecord(policy, live: operation.value == nil ? [] : [value], seen: seen)
  }

  // MARK: Acknowledgements

  mutating func responded(
    _ number: UInt64, _ answer: APMessage.UpdateResult, by replica: ReplicaID, now: Now,
    _ set: QuorumSet, _ node: inout APSharedState, _ actions: inout [ReplicaAction]
  ) {
    // Ignore duplicate responses, which a duplicated update can cause.
    guard let bytes = open[number]?.bytes, open[number]?.hasResponded(replica) == false else {
      return
    }
    switch answer {
    case .stored: open[number]?.stored.append(replica)
    case .refused: open[number]?.missing.append(replica)
    case .overloaded:
      // The coordinator retries, because a client cannot safely retry a partial write. The bytes
      // stay counted as in flight, which holds back new writes before they get a version.
      guard open[number]?.overloaded.contains(replica) == false else { return }
      open[number]?.overloaded.append(replica)
      open[number]?.retryAt = now.instant + Self.overloadRetryDelay
    }
    if answer != .overloaded { node.acknowledged(bytes, by: replica.node) }
    finishIfDone(number, now: now, set, &node, &actions)
  }

  /// Called when the coordinator's own copy of the write is durable.
  mutating func storedLocally(
    _ number: UInt64, now: Now, _ set: QuorumSet, _ node: inout APSharedState,
    _ actions: inout [ReplicaAction]
  ) {
    guard let stored = open[number]?.stored else { return }
    open[number]?.isDurable = true
    if open[number]?.addsSibling == true, let name = open[number]?.name {
      siblings.applied(number, name)
    }
    if !stored.contains(set.own) { open[number]?.stored.insert(set.own, at: 0) }
    let hinted = PlantedFault.hintCountedAsCopy.isPlanted ? open[number]?.hinted ?? [] : []
    open[number]?.stored += hinted
    finishIfDone(number, now: now, set, &node, &actions)
  }

  /// Replies to the client if the consistency level is met or can no longer be met. Closes the
  /// write once it is durable locally and no further response is expected.
  private mutating func finishIfDone(
    _ number: UInt64, now: Now, _ set: QuorumSet, _ node: inout APSharedState,
    _ actions: inout [ReplicaAction]
  ) {
    guard var operation = open[number] else { return }
    if let caller = operation.caller {
      let level = operation.request.level
      if set.isMet(level, by: operation.stored) {
        let clock = node.clock.read(physical: now.wallMilliseconds)
        actions.append(.reply(caller, .stored(receipt(of: operation, set, clock: clock))))
        operation.caller = nil
      } else if !set.canBeMetWithout(operation.missing, at: level) {
        let failure = APRefusals.levelNotMet(partition, operation.stored.count, operation.needed)
        actions.append(.reply(caller, .failed(failure)))
        operation.caller = nil
      }
      open[number]?.caller = operation.caller
    }
    if operation.isDurable, set.replicas.allSatisfy({ operation.isDone(with: $0) }) {
      close(number, set, &node, &actions)
    }
  }

  private func receipt(
    of operation: WriteOperation, _ set: QuorumSet, clock: HybridTime
  ) -> APReceipt {
    APReceipt(
      level: operation.request.level, node: set.own.node, partition: partition,
      version: operation.version, clock: clock, responders: operation.stored.map(\.node),
      isSynced: !operation.request.settings.isPeriodic)
  }

  /// Stops tracking the write, and stores a hint for each replica that lacks both it and a hint.
  private mutating func close(
    _ number: UInt64, _ set: QuorumSet, _ node: inout APSharedState,
    _ actions: inout [ReplicaAction]
  ) {
    guard let operation = open.remove(number) else { return }
    for replica in operation.sentTo where !operation.hasResponded(replica) {
      if PlantedFault.updateCountedForever.isPlanted { break }
      node.acknowledged(operation.bytes, by: replica.node)
    }
    for replica in set.others
    where !operation.stored.contains(replica) && !operation.hinted.contains(replica) {
      actions.append(.append(.hint(replica, [operation.name]), then: nil))
    }
  }

  /// Removes a write that was abandoned before it got a version.
  private mutating func remove(waiting number: UInt64, _ node: inout APSharedState) {
    guard let operation = open.remove(number) else { return }
    node.waitingBytes -= operation.requestBytes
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
    now: Now, _ set: QuorumSet, _ peers: borrowing PeerTable, _ node: inout APSharedState,
    _ actions: inout [ReplicaAction]
  ) {
    let reached = set.reachable(peers)
    for number in open.numbers {
      guard let operation = open[number] else { continue }
      let failsEarly =
        !operation.wasSent && !set.isMet(operation.request.level, by: reached)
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
        now.instant - operation.sentAt > Self.acknowledgementTimeout
      else { continue }
      close(number, set, &node, &actions)
    }
  }
}
