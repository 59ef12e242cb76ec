internal import KVBase
internal import KVCommand
internal import KVQuorum
internal import KVState
internal import KVWire

/// The ap half of a shard: the replicas of its partitions, and the node's clock.
struct QuorumPlane: Sendable {
  /// How often clocks are compared while nobody writes.
  private static let clockPause = TimeAmount.seconds(1)
  /// The same while a write waits for their answers: a question may have been lost.
  private static let shortClockPause = TimeAmount.milliseconds(100)

  /// By partition; `nil`: no replica here.
  private var replicas: [QuorumReplica?] = []
  /// What the state says of partitions whose replica sets no map has named yet.
  private var recovered: [QuorumStatus]
  private var node: QuorumNode
  private var random: SeededRandom
  /// Partitions that were given an input in this turn.
  private var dirty: [Int] = []
  private var firstInTurn = 0
  /// Of the last map, and those that were dropped by then; `nil`: there was none.
  private var keyspaces: [KeyspaceDescriptor] = []
  private var dropped: KeyspaceIDSet?
  private var clocksAskedAt: Instant?
  private var watch = QuorumWatch()
  private let hintBounds: HintBounds

  init(_ recovered: [QuorumStatus], hintKeepBytes: Int, random: SeededRandom) {
    hintBounds = HintBounds(bytes: hintKeepBytes)
    self.recovered = recovered
    self.random = random
    node = QuorumNode(
      ceiling: recovered.map(\.ceiling).max() ?? .zero,
      latest: recovered.map(\.latest).max() ?? .zero, &self.random)
  }

  /// There is something for the clocks to be compared for.
  private var isUsed = false

  var isDrained: Bool { node.isIdle && replicas.allSatisfy { $0?.isDrained ?? true } }

  mutating func update(_ map: ClusterMap, own: NodeID) {
    node.isAlone = map.members.allSatisfy { $0.node == own }
    while replicas.count < map.partitions { replicas.append(nil) }
    for at in 0..<map.partitions {
      let partition = PartitionID(UInt16(at))
      let set = map.replicaSet(of: GroupID(partition: partition))
        .flatMap { QuorumSet($0, members: map.members, own: own) }
        #if PlantedFaults
          .map { $0.planting(node.plantedFault) }
        #endif
      guard let set else {
        replicas[at]?.leave()
        continue
      }
      guard replicas[at] == nil else {
        replicas[at]?.update(set, &random)
        continue
      }
      let status =
        recovered.first { $0.partition == partition } ?? QuorumStatus(partition: partition)
      replicas[at] = QuorumReplica(status, set, since: node.clock.time, &random)
      // The map came to the disk, and the entry that drops them did not.
      for gone in status.keyspaces where map.dropped.contains(gone) {
        touch(at)
        replicas[at]?.drop(gone)
      }
    }
    // Others may have written to one here of which no map has told this node.
    for gone in map.dropped.subtracting(dropped ?? map.dropped, limit: .max)
    where keyspaces.first(where: { $0.id == gone })?.mode != .cp {
      for at in replicas.indices where replicas[at] != nil {
        touch(at)
        replicas[at]?.drop(gone)
      }
    }
    keyspaces = map.keyspaces
    node.keyspaces = keyspaces.filter { $0.mode == .ap }.map(\.id)
    isUsed =
      !node.keyspaces.isEmpty
      || map.replicaSets.contains { ($0.move?.stage ?? .ready) != .ready }
    dropped = map.dropped
  }

  private mutating func touch(_ at: Int) {
    if !dirty.contains(at) { dirty.append(at) }
  }

  /// `nil`: this node holds no replica.
  func stable(of partition: PartitionID) -> HybridTime? {
    let at = Int(partition.rawValue)
    return at < replicas.count ? replicas[at]?.stable : nil
  }

  // MARK: Inputs

  /// False where this node holds no replica.
  mutating func request(
    _ request: QuorumRequest, of partition: PartitionID, caller: Caller, now: Now,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) -> Bool {
    let now = node.trusted(now)
    let at = Int(partition.rawValue)
    guard at < replicas.count, replicas[at] != nil else { return false }
    touch(at)
    return replicas[at]?.request(request, caller: caller, now: now, &node, &context, &outputs)
      ?? false
  }

  mutating func message(
    _ message: QuorumMessage, now: Now, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    deliver(message, now: node.trusted(now), &context, &outputs)
  }

  private mutating func deliver(
    _ message: QuorumMessage, now: Now, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    let at = Int(message.partition.rawValue)
    guard at < replicas.count else { return }
    touch(at)
    replicas[at]?.message(message, now: now, &node, &context, &outputs)
  }

  mutating func message(
    _ message: ClockMessage, now: Now, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    let shown = now.wallMilliseconds
    let now = node.trusted(now)
    let peer = message.from.node
    switch message.body {
    case .request(let round):
      let time = node.clock.current(physical: now.wallMilliseconds)
      send(
        .answer(round: round, time, physical: shown), to: peer, context, &outputs)
    case .answer(let round, let time, let physical):
      if let start = node.rounds.start(of: round) {
        node.offsets.measured(
          peer, physical: physical, sent: start, received: now.instant)
      }
      let waiting = replicas.indices.filter { replicas[$0]?.awaitsClocks ?? false }
      guard !waiting.isEmpty, node.clock.observe(time, physical: now.wallMilliseconds),
        node.rounds.answered(round, by: peer)
      else { return }
      for at in waiting { touch(at) }
    }
  }

  private func send(
    _ body: ClockMessage.Body, to peer: NodeID, _ context: borrowing ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    guard let connection = context.peers.connection(to: peer) else { return }
    outputs.peerFrames.append(
      .clock(ClockMessage(from: context.node, to: peer, body)), on: connection)
  }

  mutating func persisted(
    _ partition: PartitionID, _ sequence: UInt64, end: LogPosition,
    _ outputs: inout NodeOutputs
  ) {
    let at = Int(partition.rawValue)
    guard at < replicas.count else { return }
    replicas[at]?.persisted(sequence, end: end, &node, &outputs)
  }

  mutating func applied(
    _ results: [QuorumStatus], now: Now, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    let now = node.trusted(now)
    for status in results {
      let at = Int(status.partition.rawValue)
      guard at < replicas.count else { continue }
      touch(at)
      replicas[at]?.applied(status, now: now, &node, &context, &outputs)
    }
  }

  mutating func answered(
    _ number: UInt64, _ answer: StateAnswer, now: Now, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    let now = node.trusted(now)
    guard let query = node.finish(number) else { return }
    let at = Int(query.partition.rawValue)
    guard at < replicas.count else { return }
    touch(at)
    replicas[at]?.answered(query.purpose, answer, now: now, &node, &context, &outputs)
  }

  // MARK: Moves

  /// What replicas here say of the moves that they have a part in.
  mutating func standings(now: Now) -> [(PartitionID, ReplicaID, QuorumStanding)] {
    let now = node.trusted(now)
    return replicas.indices.compactMap { at in
      replicas[at]?.standing(now: now, &node).map {
        (PartitionID(UInt16(at)), $0.0, $0.1)
      }
    }
  }

  /// The map lacks nothing that was agreed on before the node's start: what is here of partitions
  /// that have moved away goes.
  mutating func clearLeft(_ map: ClusterMap, own: NodeID) {
    for status in recovered where !status.isBlank {
      let at = Int(status.partition.rawValue)
      guard at < replicas.count, replicas[at] == nil else { continue }
      replicas[at] = QuorumReplica(
        status, QuorumSet(left: own), since: node.clock.time, &random)
      replicas[at]?.leave()
    }
    for at in replicas.indices where replicas[at]?.hasLeft ?? false {
      touch(at)
      let set = map.replicaSet(of: GroupID(partition: PartitionID(UInt16(at))))
      replicas[at]?.clear(asOf: set?.epochWithout(own) ?? map.epoch)
      guard let left = replicas[at], left.isCleared, left.isDrained else { continue }
      // The next one here goes on from there.
      recovered.removeAll { $0.partition == left.partition }
      recovered.append(left.status)
      left.leave(&node)
      replicas[at] = nil
    }
  }

  // MARK: What it says of itself

  /// Bytes of values that reads hold here until other replicas have answered.
  var heldReadBytes: Int { node.reads.heldBytes }

  /// See `QuorumNode.leftOver`.
  var leftOver: String? {
    guard let at = replicas.firstIndex(where: { $0?.countsEndedSiblings ?? false }) else {
      return node.leftOver
    }
    return "siblings of partition \(at)"
  }

  func report(now: Now) -> QuorumReport {
    var report = QuorumReport()
    let time = HybridTime(milliseconds: now.wallMilliseconds)
    for replica in replicas.compactMap({ $0 }) {
      report.deletions += UInt64(replica.status.deletions)
      report.stableLagMilliseconds = max(report.stableLagMilliseconds, replica.lag(now: time))
      for hint in replica.status.hints { report.add(hint, now: time) }
    }
    report.hints.sort { $0.node < $1.node }
    report.alarms = replicas.reduce(0) { $0 + ($1?.alarms ?? 0) }
    report.quarantine = node.offsets.quarantine(now: now) ?? ""
    return report
  }

  /// Once in a while: what a person should know, and what has become too much.
  private mutating func look(
    now: Now, _ context: borrowing ShardContext, _ outputs: inout NodeOutputs
  ) {
    let time = HybridTime(milliseconds: now.wallMilliseconds)
    let owed = replicas.compactMap { $0 }.flatMap { replica in
      replica.status.hints.map { HintBounds.Excess(partition: replica.partition, backlog: $0) }
    }
    for excess in hintBounds.excess(owed, now: time) {
      let at = Int(excess.partition.rawValue)
      touch(at)
      replicas[at]?.dropHints(for: excess.backlog.replica)
      // Where none are to be kept nobody needs to hear of each.
      if hintBounds.bytes > 0 { outputs.events.append(.note(.warning, excess.sentence)) }
    }
    let last = replicas.compactMap { $0 }.max { $0.lag(now: time) < $1.lag(now: time) }
    let standing = last.map {
      QuorumWatch.Standing(
        partition: $0.partition, milliseconds: $0.lag(now: time),
        reached: context.peers.describe($0.set.replicas, own: context.node, now: now.instant))
    }
    watch.observe(report(now: now), standing, now: now.instant, &outputs.events)
  }

  // MARK: Time and turns

  /// Whoever comes up is asked at once: a node that has started knows of nobody's clock.
  private func areClocksDue(_ peers: borrowing PeerTable, now: Instant) -> Bool {
    guard let clocksAskedAt else { return true }
    let isAwaited = replicas.contains { $0?.awaitsClocks ?? false }
    let pause = isAwaited ? Self.shortClockPause : Self.clockPause
    return now - clocksAskedAt >= pause || peers.lastUp >= clocksAskedAt
  }

  mutating func tick(
    now: Now, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    let now = node.trusted(now)
    for at in replicas.indices where replicas[at]?.hasOpenWork ?? false {
      touch(at)
      replicas[at]?.tickOpen(now: now, &node, &context, &outputs)
    }
    guard isUsed else { return }
    if watch.isDue(now: now.instant) { look(now: now, context, &outputs) }
    if areClocksDue(context.peers, now: now.instant) {
      clocksAskedAt = now.instant
      _ = node.rounds.join()
    }
    for at in replicas.indices where replicas[at]?.hasWork(context.peers, now: now.instant) ?? false
    {
      touch(at)
      replicas[at]?.tick(now: now, &node, &context, &outputs)
    }
  }

  mutating func finishTurn(
    now: Now, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    let now = node.trusted(now)
    deliverLocal(now: now, &context, &outputs)
    takeTurns()
    for at in dirty { replicas[at]?.finishTurn(now: now, &node, &context, &outputs) }
    deliverLocal(now: now, &context, &outputs)
    if isUsed, let ceiling = node.clock.ceilingDue(physical: now.wallMilliseconds),
      let at = replicas.firstIndex(where: { $0 != nil })
    {
      touch(at)
      replicas[at]?.raise(ceiling: ceiling)
    }
    for at in dirty { replicas[at]?.flush(into: &context.log) }
    dirty.removeAll(keepingCapacity: true)
    if let round = node.rounds.next(now: now.instant) {
      for peer in context.peers.peers {
        send(.request(round: round), to: peer.node, context, &outputs)
      }
    }
  }

  /// Where writes wait for room at other nodes, another partition has the first one of it each
  /// time: else the one whose writes took all of it would go on doing so.
  private mutating func takeTurns() {
    guard node.lacksRoom else { return }
    node.lacksRoom = false
    firstInTurn += 1
    let waiting = replicas.indices.filter { replicas[$0]?.awaitsClocks ?? false }
    guard !waiting.isEmpty else { return }
    let start = firstInTurn % waiting.count
    dirty = waiting[start...] + waiting[..<start] + dirty.filter { !waiting.contains($0) }
  }

  /// What replicas said to themselves.
  private mutating func deliverLocal(
    now: Now, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    while !node.local.isEmpty {
      let messages = node.local
      node.local.removeAll(keepingCapacity: true)
      for message in messages { deliver(message, now: now, &context, &outputs) }
    }
  }

  #if PlantedFaults
    mutating func plant(_ fault: PlantedFault) {
      node.plantedFault = fault
      node.clock.plant(fault)
    }
  #endif
}

extension QuorumReport {
  fileprivate mutating func add(_ backlog: HintBacklog, now: HybridTime) {
    let node = backlog.replica.node
    let age = now.milliseconds - min(now, backlog.since).milliseconds
    guard let at = hints.firstIndex(where: { $0.node == node }) else {
      hints.append(
        Hints(
          node: node, keys: UInt64(backlog.keys), bytes: UInt64(backlog.bytes),
          ageMilliseconds: age))
      return
    }
    hints[at].keys += UInt64(backlog.keys)
    hints[at].bytes += UInt64(backlog.bytes)
    hints[at].ageMilliseconds = max(hints[at].ageMilliseconds, age)
  }
}
