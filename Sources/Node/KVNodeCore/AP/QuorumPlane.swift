internal import KVBase
internal import KVCommand
internal import KVQuorum
internal import KVState
internal import KVWire

/// The ap side of a shard. It owns the shard's ap replicas and their shared state, including the
/// node's hybrid clock, and routes each input to the replica of its partition.
struct QuorumPlane: Sendable {
  /// Interval between clock queries while no write is waiting.
  private static let clockPause = TimeAmount.seconds(1)
  /// Interval between clock queries while a write is waiting, in case a query was lost.
  private static let shortClockPause = TimeAmount.milliseconds(100)

  /// Indexed by partition. `nil` if this node has no replica of the partition.
  private var replicas: [QuorumReplica?] = []
  /// Stored status of each partition, used to open its replica once a cluster map assigns it here.
  private var recovered: [QuorumStatus]
  private var node: QuorumNode
  private var random: SeededRandom
  /// Partitions that received an input in this event loop iteration.
  private var dirty: [Int] = []
  private var firstInTurn = 0
  /// The keyspaces and dropped keyspace IDs of the last cluster map. `dropped` is `nil` until the
  /// first map arrives.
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

  /// Whether there is an ap keyspace or an ap replica move. If not, clocks need not be compared.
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
      // Repeat a drop if the cluster map became durable but the replica's drop entry did not.
      for gone in status.keyspaces where map.dropped.contains(gone) {
        touch(at)
        replicas[at]?.drop(gone)
      }
    }
    // Also drop keyspaces that this node never saw in a cluster map, because other coordinators may
    // have written to them on this node.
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

  /// Returns the partition's stable time, or `nil` if this node has no replica of it.
  func stable(of partition: PartitionID) -> HybridTime? {
    let at = Int(partition.rawValue)
    return at < replicas.count ? replicas[at]?.stable : nil
  }

  // MARK: Inputs

  /// Starts a client request. Returns false if this node has no replica that can serve it.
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

  /// Returns the progress of each local replica that takes part in a replica move.
  mutating func standings(now: Now) -> [(PartitionID, ReplicaID, QuorumStanding)] {
    let now = node.trusted(now)
    return replicas.indices.compactMap { at in
      replicas[at]?.standing(now: now, &node).map {
        (PartitionID(UInt16(at)), $0.0, $0.1)
      }
    }
  }

  /// Deletes the local data of partitions that have moved away. `map` must include every change
  /// that was committed before this node started.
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
      // A future replica of this partition on this node resumes from this status.
      recovered.removeAll { $0.partition == left.partition }
      recovered.append(left.status)
      left.leave(&node)
      replicas[at] = nil
    }
  }

  // MARK: Status reporting

  /// Bytes of values that pending reads hold while they wait for other replicas.
  var heldReadBytes: Int { node.reads.heldBytes }

  /// See `APSharedState.leakedResources`.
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

  /// Periodically drops hints that exceed their limits and logs conditions that need attention.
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
      // If hinted handoff is disabled, dropping hints is routine and needs no warning.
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

  // MARK: Timers and event loop iterations

  /// Whether to query the other nodes' clocks now. A new connection triggers a query immediately,
  /// because a node that has just started has no clock measurements.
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

  /// Rotates which partition sends first when writes are blocked by backpressure. Otherwise one
  /// partition could keep taking all the capacity that becomes free.
  private mutating func takeTurns() {
    guard node.lacksRoom else { return }
    node.lacksRoom = false
    firstInTurn += 1
    let waiting = replicas.indices.filter { replicas[$0]?.awaitsClocks ?? false }
    guard !waiting.isEmpty else { return }
    let start = firstInTurn % waiting.count
    dirty = waiting[start...] + waiting[..<start] + dirty.filter { !waiting.contains($0) }
  }

  /// Delivers the messages that local replicas have sent to themselves.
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
