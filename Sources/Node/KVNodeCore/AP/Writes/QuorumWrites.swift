internal import KVBase
internal import KVQuorum
internal import KVWire

/// The writes that a replica coordinates, from the request until every replica has them or is owed
/// them. What it wants done is appended as orders.
struct QuorumWrites: Sendable {
  /// How long a replica that was sent a write may take to store it; then it is owed the record.
  private static let settlingTime = TimeAmount.seconds(1)
  /// How long a write waits for clocks. A node that is cut off is not told so: connections end
  /// after seconds of silence. Nothing is done yet, so that the client may ask another node.
  private static let clockPatience = TimeAmount.milliseconds(500)
  /// After so long a replica that had no room is sent a write again.
  private static let overloadPause = TimeAmount.milliseconds(150)

  private let partition: PartitionID
  private var open: OpenTable<WriteOperation>
  /// Those that have no version yet.
  private var waiting: [UInt64] = []
  private var given: GivenVersions
  private var siblings = PendingSiblings()
  private var reserved = ReservedVersions()

  /// `since`: the node's clock when the replica began.
  init(_ partition: PartitionID, since: HybridTime, _ random: inout SeededRandom) {
    self.partition = partition
    open = OpenTable(&random)
    given = GivenVersions(since: since)
  }

  var isEmpty: Bool { open.isEmpty }
  /// Values are counted as siblings of which no write is in progress.
  var countsEndedSiblings: Bool { open.isEmpty && !siblings.isEmpty }
  var isFull: Bool { open.count >= Limits.quorumOperations }
  /// Some wait for clocks, for a time, or for replicas that have room.
  var isAnyWaiting: Bool { !waiting.isEmpty }
  /// Of those: see `QuorumNode.waitingBytes`.
  var waitingBytes: Int { waiting.reduce(0) { $0 + (open[$1]?.requestBytes ?? 0) } }

  /// The earliest version that is given and not settled; `nil`: there is none. Marks lie below it.
  mutating func earliestUnsettled(now: Instant) -> HybridTime? {
    let sent = open.numbers.compactMap { number in
      open[number].flatMap { $0.wasSent ? $0.version.time : nil }
    }.min()
    return [sent, reserved.earliest(now: now)].compactMap { $0 }.min()
  }

  /// A write has come. Whether it can begin is yet to be seen; behind the fence it is too late.
  mutating func renew(_ versioning: QuorumRequest.Versioning, fence: HybridTime, now: Instant) {
    guard case .given(let version) = versioning, version.time > fence else { return }
    reserved.renew(version, now: now)
  }

  // MARK: Before the version

  mutating func begin(
    _ name: KeyName, _ value: Bytes?, _ request: QuorumRequest, seen context: VersionContext?,
    needed: Int, caller: Caller, now: Instant, _ set: QuorumSet, _ node: inout QuorumNode,
    _ orders: inout [ReplicaOrder]
  ) {
    let countsFirst = WriteOperation.addsSibling(request, value)
    let number = open.insert(
      WriteOperation(
        request: request, name: name, value: value, context: context, needed: needed,
        era: set.era, began: now, caller: caller,
        phase: countsFirst ? .counting : WriteReadiness.firstPhase(request, set, &node)))
    waiting.append(number)
    node.waitingBytes += open[number]?.requestBytes ?? 0
    guard countsFirst else { return }
    siblings.asked(number, name)
    orders.append(.ask(.record(name, .siblings), .siblings(operation: number)))
  }

  /// What the state holds of the key of a write that may add a sibling; what it does not have yet
  /// counts too.
  mutating func counted(
    _ number: UInt64, _ record: QuorumRecord, stable: HybridTime, now: Instant, _ set: QuorumSet,
    _ node: inout QuorumNode, _ orders: inout [ReplicaOrder]
  ) {
    guard let operation = open[number], let caller = operation.caller else { return }
    var left = record
    var floor = stable
    if let context = operation.context {
      left = left.merged(
        with: QuorumRecord(.siblings, seen: context.claims), floor: stable,
        otherFloor: context.floor)
      floor = max(floor, context.floor)
    }
    let pending = siblings.missing(from: left, floor: floor, of: operation.name)
    let added = operation.value?.count ?? 0
    let count = left.live.count + pending.count
    let bytes = left.valueBytes + pending.bytes + added
    let limit = Limits.siblingBytes(ofReplicas: set.count)
    // Of one that is too long clients see a part, and supersede that.
    let isRemedy = record.encodedSize > Limits.recordBytes && bytes < record.valueBytes
    guard isRemedy || count < Limits.siblings && bytes <= limit else {
      remove(waiting: number, &node)
      siblings.ended(number, operation.name)
      return orders.append(.reply(caller, .failed(QuorumRefusals.tooManySiblings(count, limit))))
    }
    siblings.letIn(number, operation.name, bytes: added)
    let phase = WriteReadiness.firstPhase(operation.request, set, &node)
    open[number]?.phase = phase
    open[number]?.began = now
  }

  // MARK: Sending

  /// Gives versions to the writes that need not wait any longer, and sends them.
  mutating func giveVersions(
    stable: HybridTime, fence: HybridTime, now: Now, _ set: QuorumSet,
    _ peers: borrowing PeerTable, _ node: inout QuorumNode, _ orders: inout [ReplicaOrder]
  ) {
    guard !waiting.isEmpty else { return }
    let numbers = waiting
    waiting = []
    for number in numbers {
      guard let operation = open[number] else { continue }
      // Of one that was reserved long ago nobody may take anything first-hand any more.
      if case .given(let version) = operation.request.versioning, version.time <= fence {
        if let caller = operation.caller {
          orders.append(.reply(caller, .failed(QuorumRefusals.notBegun(partition))))
        }
        remove(waiting: number, &node)
        continue
      }
      // Others have to be asked for their clocks: a later write may be on them alone.
      if operation.era != set.era, !operation.isCounting {
        open[number]?.era = set.era
        open[number]?.phase = WriteReadiness.firstPhase(operation.request, set, &node)
        waiting.append(number)
        continue
      }
      // One that too few replicas could be sent would be left half done.
      guard WriteReadiness.isReady(operation.phase, set, node.rounds) else {
        waiting.append(number)
        continue
      }
      guard set.isMet(operation.request.level, by: WriteReadiness.takers(in: set, peers, node))
      else {
        node.lacksRoom = true
        open[number]?.phase = .awaitsTime
        waiting.append(number)
        continue
      }
      guard let version = WriteReadiness.version(for: operation.request, now: now, set, &node)
      else {
        open[number]?.phase = .awaitsTime
        waiting.append(number)
        continue
      }
      if case .reserved = operation.request.versioning {
        reserve(number, version, now: now, set, &node, &orders)
      } else {
        send(number, as: version, stable: stable, now: now, set, peers, &node, &orders)
      }
    }
  }

  private mutating func reserve(
    _ number: UInt64, _ version: Version, now: Now, _ set: QuorumSet, _ node: inout QuorumNode,
    _ orders: inout [ReplicaOrder]
  ) {
    guard var operation = open.remove(number) else { return }
    node.waitingBytes -= operation.requestBytes
    operation.version = version
    reserved.add(version, now: now.instant)
    guard let caller = operation.caller else { return }
    let clock = node.clock.read(physical: now.wallMilliseconds)
    orders.append(.reply(caller, .stored(receipt(of: operation, set, clock: clock))))
  }

  private mutating func send(
    _ number: UInt64, as version: Version, stable: HybridTime, now: Now, _ set: QuorumSet,
    _ peers: borrowing PeerTable, _ node: inout QuorumNode, _ orders: inout [ReplicaOrder]
  ) {
    guard var operation = open[number] else { return }
    reserved.remove(version)
    node.waitingBytes -= operation.requestBytes
    operation.version = version
    if operation.addsSibling { siblings.gave(operation.version, to: number, operation.name) }
    if node.forgetsGiven { given = GivenVersions(since: .zero) }
    let record = KeyedRecord(operation.name, record(of: operation, stable: stable))
    operation.phase = .sent
    operation.sentAt = now.instant
    operation.repeatAt = now.instant + Self.settlingTime
    operation.bytes = record.record.live.reduce(64) { $0 + ($1.value?.count ?? 0) }
    let floor = operation.context?.floor ?? .zero
    let isPeriodic = operation.request.settings.isPeriodic
    let update = QuorumMessage.Body.update(
      operation: number, record, floor: floor, isPeriodic: isPeriodic)
    operation.update = update
    for replica in set.others {
      if WriteReadiness.takes(replica, peers, node) {
        node.sent(operation.bytes, to: replica.node)
        operation.asked.append(replica)
        orders.append(.send(update, to: replica))
      } else {
        operation.missing.append(replica)
      }
    }
    operation.owed = operation.missing
    if isPeriodic { operation.stored.append(set.own) }
    open[number] = operation
    orders.append(
      .append(
        .update(record, floor: floor, hints: operation.owed), then: .stored(operation: number),
        isEarly: isPeriodic))
    settle(number, now: now, set, &node, &orders)
  }

  /// What the write leaves of its key where nothing else was written.
  private mutating func record(of operation: WriteOperation, stable: HybridTime) -> QuorumRecord {
    let version = operation.version
    let life = operation.request.terms.timeToLive
    let expiry = life.map { version.time.adding(milliseconds: $0.milliseconds) } ?? .zero
    let value = VersionedValue(version, operation.value, expiry: expiry)
    let policy = operation.request.settings.conflict
    guard policy == .siblings else { return QuorumRecord(policy, live: [value]) }
    let before = given.give(operation.name, version.time, stable: stable)
    var seen = SeenVersions(version.replica, after: before, through: version.time)
    if let context = operation.context { seen.formUnion(context.claims) }
    return QuorumRecord(policy, live: operation.value == nil ? [] : [value], seen: seen)
  }

  // MARK: Answers

  mutating func answered(
    _ number: UInt64, _ answer: QuorumMessage.UpdateAnswer, by replica: ReplicaID, now: Now,
    _ set: QuorumSet, _ node: inout QuorumNode, _ orders: inout [ReplicaOrder]
  ) {
    // A message may come twice, and be answered twice.
    guard let bytes = open[number]?.bytes, open[number]?.hasAnswered(replica) == false else {
      return
    }
    switch answer {
    case .stored: open[number]?.stored.append(replica)
    case .refused: open[number]?.missing.append(replica)
    case .overloaded:
      // A client can't retry a write that is half done, so the coordinator does. Its bytes stay
      // counted meanwhile, which holds further writes back before they have a version.
      guard open[number]?.overloaded.contains(replica) == false else { return }
      open[number]?.overloaded.append(replica)
      open[number]?.retryAt = now.instant + Self.overloadPause
    }
    if answer != .overloaded { node.answered(bytes, by: replica.node) }
    settle(number, now: now, set, &node, &orders)
  }

  /// The coordinator's own copy is durable.
  mutating func storedHere(
    _ number: UInt64, now: Now, _ set: QuorumSet, _ node: inout QuorumNode,
    _ orders: inout [ReplicaOrder]
  ) {
    guard let stored = open[number]?.stored else { return }
    open[number]?.isDurable = true
    if open[number]?.addsSibling == true, let name = open[number]?.name {
      siblings.applied(number, name)
    }
    if !stored.contains(set.own) { open[number]?.stored.insert(set.own, at: 0) }
    let owed = node.countedAsCopies(open[number]?.owed ?? [])
    open[number]?.stored += owed
    settle(number, now: now, set, &node, &orders)
  }

  /// Answers the client where its level is met, or can't be any more, and ends what all replicas
  /// have or are owed.
  private mutating func settle(
    _ number: UInt64, now: Now, _ set: QuorumSet, _ node: inout QuorumNode,
    _ orders: inout [ReplicaOrder]
  ) {
    guard var operation = open[number] else { return }
    if let caller = operation.caller {
      let level = operation.request.level
      if set.isMet(level, by: operation.stored) {
        let clock = node.clock.read(physical: now.wallMilliseconds)
        orders.append(.reply(caller, .stored(receipt(of: operation, set, clock: clock))))
        operation.caller = nil
      } else if !set.canDoWithout(operation.missing, at: level) {
        let failure = QuorumRefusals.notMet(
          partition, operation.stored.count, operation.needed)
        orders.append(.reply(caller, .failed(failure)))
        operation.caller = nil
      }
      open[number]?.caller = operation.caller
    }
    if operation.isDurable, set.replicas.allSatisfy({ operation.isDone(with: $0) }) {
      close(number, set, &node, &orders)
    }
  }

  private func receipt(
    of operation: WriteOperation, _ set: QuorumSet, clock: HybridTime
  ) -> QuorumReceipt {
    QuorumReceipt(
      level: operation.request.level, node: set.own.node, partition: partition,
      version: operation.version, clock: clock, answered: operation.stored.map(\.node),
      isSynced: !operation.request.settings.isPeriodic)
  }

  /// Replicas that do not have the write are owed the record.
  private mutating func close(
    _ number: UInt64, _ set: QuorumSet, _ node: inout QuorumNode, _ orders: inout [ReplicaOrder]
  ) {
    guard let operation = open.remove(number) else { return }
    for replica in operation.asked where !operation.hasAnswered(replica) {
      node.gaveUp(operation.bytes, by: replica.node)
    }
    for replica in set.others
    where !operation.stored.contains(replica) && !operation.owed.contains(replica) {
      orders.append(.append(.hint(replica, [operation.name]), then: nil))
    }
  }

  /// It has no version and will have none.
  private mutating func remove(waiting number: UInt64, _ node: inout QuorumNode) {
    guard let operation = open.remove(number) else { return }
    node.waitingBytes -= operation.requestBytes
  }

  // MARK: Time

  /// Only to those that had no room: the others would write it twice.
  private mutating func retry(_ number: UInt64, _ orders: inout [ReplicaOrder]) {
    guard let operation = open[number], operation.caller != nil, let update = operation.update
    else { return }
    open[number]?.overloaded = []
    open[number]?.retryAt = .distantFuture
    for replica in operation.overloaded where !operation.hasAnswered(replica) {
      orders.append(.send(update, to: replica))
    }
  }

  /// An update may have been lost with its connection. While a client waits for it, replicas that
  /// have not answered are sent it again, each time after twice as long.
  private mutating func sendAgain(
    _ number: UInt64, now: Instant, _ set: QuorumSet, _ node: inout QuorumNode,
    _ orders: inout [ReplicaOrder]
  ) {
    guard let operation = open[number], operation.caller != nil, let update = operation.update
    else { return }
    open[number]?.repeatAt = now + (now - operation.sentAt)
    // Also one that has no room for more: this is among what it is counted for.
    for replica in set.others where !operation.hasAnswered(replica) {
      if !operation.asked.contains(replica) {
        node.sent(operation.bytes, to: replica.node)
        open[number]?.asked.append(replica)
      }
      orders.append(.send(update, to: replica))
    }
  }

  /// Tells callers whose time is over, or who wait for replicas that are gone, and gives up waiting
  /// for silent ones.
  mutating func tick(
    now: Now, _ set: QuorumSet, _ peers: borrowing PeerTable, _ node: inout QuorumNode,
    _ orders: inout [ReplicaOrder]
  ) {
    let reached = set.reachable(peers)
    for number in open.numbers {
      guard let operation = open[number] else { continue }
      let isInVain =
        !operation.wasSent && !set.isMet(operation.request.level, by: reached)
        || operation.awaitsClocks && now.instant - operation.began > Self.clockPatience
      if let caller = operation.caller, isInVain || now.instant >= operation.request.deadline {
        let failure =
          operation.wasSent
          ? QuorumRefusals.notMet(partition, operation.stored.count, operation.needed)
          : QuorumRefusals.notBegun(partition)
        orders.append(.reply(caller, .failed(failure)))
        open[number]?.caller = nil
        if !operation.wasSent {
          remove(waiting: number, &node)
          siblings.ended(number, operation.name)
        }
      }
      if now.instant >= operation.retryAt { retry(number, &orders) }
      if now.instant >= operation.repeatAt {
        sendAgain(number, now: now.instant, set, &node, &orders)
      }
      guard operation.wasSent, open[number]?.caller == nil, operation.isDurable,
        now.instant - operation.sentAt > Self.settlingTime
      else { continue }
      close(number, set, &node, &orders)
    }
  }
}
