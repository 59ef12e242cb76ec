package import KVBase
package import KVCommand
package import KVLeaderless
package import KVNodeContract
package import KVSaga
package import KVState
package import KVWire

/// The ap side of a worker. It owns the worker's ap replicas and their shared state, including the
/// node's hybrid clock, and routes each input to the replica of its partition.
package struct APEngine: Sendable {
  /// Indexed by partition. `nil` if this node has no replica of the partition.
  private var replicas: [APReplica?] = []
  /// Each partition's status as read from disk at startup, or as it was when its replica was
  /// removed. Used to open the partition's replica once a cluster map assigns the partition to this
  /// node.
  private var recovered: [APStatus]
  private var node: APSharedState
  private var random: SeededRandom
  private var active = ActivePartitions()
  /// The keyspaces and dropped keyspace IDs of the last cluster map. `dropped` is `nil` until the
  /// first map arrives.
  private var keyspaces: [KeyspaceDescriptor] = []
  private var dropped: KeyspaceIDSet?
  private var clockQueries = ClockQuerySchedule()
  private var monitor = APMonitor()
  private var clockMonitor = ClockMonitor()
  private let hintBounds: HintBounds
  private var sagaWrites = SagaWrites()
  /// Whether there is an ap keyspace or an ap replica move. If not, clocks need not be compared.
  private var isUsed = false
  private var isRestoring = false

  package init(_ recovered: [APStatus], _ configuration: NodeConfiguration, random: SeededRandom) {
    let limits = configuration.replicaLimits
    hintBounds = HintBounds(
      bytes: configuration.hintKeepBytes, ageMilliseconds: limits.hintAgeMilliseconds)
    self.recovered = recovered
    self.random = random
    node = APSharedState(
      ceiling: recovered.map(\.ceiling).max() ?? .zero,
      latest: recovered.map { max($0.latest, $0.fence) }.max() ?? .zero, &self.random)
    node.limits = limits
    node.expiryClock = ExpiryClock(
      hold: configuration.purgeHold, hasOlderData: recovered.contains { $0.latest > .zero })
    node.clock.mayRunAhead = recovered.contains { $0.version > .first }
    node.fragments.size = limits.fragmentBytes
  }

  package var isDrained: Bool { node.isIdle && replicas.allSatisfy { $0?.isDrained ?? true } }

  package mutating func update(_ map: ClusterMap, own: NodeID) {
    if map.version >= .second { node.clock.mayRunAhead = true }
    active.wakeAll()
    node.isAlone = map.members.allSatisfy { $0.node == own }
    while replicas.count < map.partitions { replicas.append(nil) }
    for at in 0..<map.partitions {
      let partition = PartitionID(UInt16(at))
      let set = map.replicaSet(of: GroupID(partition: partition))
        .flatMap { QuorumSet($0, members: map.members, own: own) }
      guard let set else {
        replicas[at]?.leave()
        continue
      }
      guard replicas[at] == nil else {
        replicas[at]?.update(set, &random)
        continue
      }
      let status =
        recovered.first { $0.partition == partition } ?? APStatus(partition: partition)
      replicas[at] = APReplica(status, set, since: node.clock.time, &random)
      // The replica can still have records of a dropped keyspace if the node crashed after storing
      // the cluster map but before the `dropKeyspace` entry was durable. Drop them now.
      for gone in status.keyspaces where map.dropped.contains(gone) {
        active.touch(at)
        replicas[at]?.append(.dropKeyspace(gone))
      }
    }
    // Also drop keyspaces that this node never saw in a cluster map, because other coordinators may
    // have written to them on this node. A backup's dropped keyspaces were never in this cluster.
    let known = map.restore == nil ? dropped ?? map.dropped : map.dropped
    for gone in map.dropped.subtracting(known, limit: .max)
    where keyspaces.first(where: { $0.id == gone })?.mode != .cp {
      for at in replicas.indices where replicas[at] != nil {
        active.touch(at)
        replicas[at]?.append(.dropKeyspace(gone))
      }
    }
    keyspaces = map.keyspaces
    node.keyspaces = keyspaces.filter { $0.mode == .ap }.map(\.id)
    isUsed =
      !node.keyspaces.isEmpty
      || map.replicaSets.contains { ($0.move?.stage ?? .ready) != .ready }
    (dropped, isRestoring) = (map.dropped, map.restore != nil)
    for at in replicas.indices where isUsed && replicas[at]?.raise(to: map.version) == true {
      active.touch(at)
    }
  }

  // MARK: Inputs

  /// Starts a client request. Returns false if this node has no replica that can serve it.
  package mutating func request(
    _ request: APRequest, of partition: PartitionID, caller: Caller, now: Now, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    begin(request, of: partition, caller: .client(caller), now: now, host, &outputs)
  }

  /// Executes a saga step on the local replica; `takeSagaResponses` returns the result. The step
  /// may be dropped. Returns false if this node has no replica of the partition.
  package mutating func execute(
    _ step: SagaMessage, in keyspace: KeyspaceDescriptor, of partition: PartitionID, now: Now,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) -> Bool {
    let at = Int(partition.rawValue)
    guard at < replicas.count, let stable = replicas[at]?.stable else { return false }
    if let (request, number) = sagaWrites.begin(
      step, in: keyspace, stable: stable, now: now.instant)
    {
      _ = begin(request, of: partition, caller: .sagaStep(number), now: now, host, &outputs)
    }
    return true
  }

  /// Starts a step of a restore. Returns false if this node has no replica of the partition.
  package mutating func restore(
    _ step: APRestoreStep, of partition: PartitionID, caller: Caller, now: Now, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    let (at, now) = (Int(partition.rawValue), node.corrected(now))
    guard at < replicas.count, replicas[at] != nil else { return false }
    active.touch(at)
    replicas[at]?.restore(step, caller: caller, now: now, &node, host, &random, &outputs)
    return true
  }

  package var hasFinishedSagaSteps: Bool { mutating get { !node.sagaReplies.isEmpty } }

  /// Returns the responses to the coordinators of the saga steps that have finished.
  package mutating func takeSagaResponses() -> [SagaResponse] {
    defer { node.sagaReplies.removeAll() }
    return node.sagaReplies.compactMap { sagaWrites.finish($0.step, $0.reply) }
  }

  /// Fails the callers' reads that are still in progress.
  package mutating func cancel(_ callers: Set<Caller>, _ outputs: inout NodeOutputs) {
    for at in replicas.indices {
      let found = replicas[at]?.cancelReads(of: callers, &node) ?? []
      for caller in found { outputs.fail(caller, Refusals.cancelled) }
    }
  }

  private mutating func begin(
    _ request: APRequest, of partition: PartitionID, caller: Requester, now: Now,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) -> Bool {
    let now = node.corrected(now)
    let at = Int(partition.rawValue)
    guard at < replicas.count,
      let isServed = replicas[at]?.request(request, caller: caller, now: now, &node, host, &outputs)
    else { return false }
    active.touch(at)
    if replicas[at]?.awaitsClocks() == true { active.waiting.insert(at) }
    return isServed
  }

  package mutating func message(
    _ message: APMessage, now: Now, _ host: NodeStatus, _ incoming: inout ReceiveBudget,
    _ outputs: inout NodeOutputs
  ) {
    let now = node.corrected(now)
    guard case .fragment(let fragment) = message.body else {
      return receive(message, now: now, host, &incoming, &outputs)
    }
    if let whole = node.fragments.reassemble(fragment, in: message, now: now.instant) {
      receive(whole, now: now, host, &incoming, &outputs)
    }
  }

  private mutating func receive(
    _ message: APMessage, now: Now, _ host: NodeStatus, _ incoming: inout ReceiveBudget,
    _ outputs: inout NodeOutputs
  ) {
    let at = Int(message.partition.rawValue)
    if case .pageAnswer = message.body, at < replicas.count,
      replicas[at]?.receivePage(message, now: now, &node, host, &incoming, &outputs) ?? false
    {
      return active.touch(at)
    }
    deliver(message, now: now, host, &outputs)
  }

  private mutating func deliver(
    _ message: APMessage, now: Now, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let at = Int(message.partition.rawValue)
    guard at < replicas.count else { return }
    active.touch(at)
    replicas[at]?.message(message, now: now, &node, host, &outputs)
  }

  package mutating func message(
    _ message: ClockMessage, now: Now, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let isAwaited = !active.waiting.isEmpty
    if ClockExchange.receive(message, isAwaited: isAwaited, now: now, &node, host, &outputs) {
      active.touchWaiting()
    }
  }

  package mutating func persisted(
    _ partition: PartitionID, _ sequence: UInt64, end: LogPosition,
    _ outputs: inout NodeOutputs
  ) {
    let at = Int(partition.rawValue)
    guard at < replicas.count else { return }
    replicas[at]?.persisted(sequence, end: end, &node, &outputs)
  }

  package mutating func applied(
    _ results: [APStatus], now: Now, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let now = node.corrected(now)
    for status in results {
      let at = Int(status.partition.rawValue)
      guard at < replicas.count else { continue }
      active.touch(at)
      replicas[at]?.applied(status, now: now, &node, host, &outputs)
    }
  }

  package mutating func queryCompleted(
    _ number: UInt64, _ answer: APQueryResponse, now: Now, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    let now = node.corrected(now)
    guard let query = node.finish(number) else { return }
    let at = Int(query.partition.rawValue)
    guard at < replicas.count else { return }
    active.touch(at)
    replicas[at]?.queryCompleted(query.purpose, answer, now: now, &node, host, &outputs)
  }

  // MARK: Moves

  /// Returns the progress of each local replica whose partition's ap data is being moved.
  package mutating func moveProgress(now: Now) -> [(PartitionID, ReplicaID, APMoveProgress)] {
    let now = node.corrected(now)
    return replicas.indices.compactMap { at in
      replicas[at]?.moveProgress(now: now, &node).map {
        (PartitionID(UInt16(at)), $0.0, $0.1)
      }
    }
  }

  /// Deletes the local data of partitions that have moved to other nodes. `map` must include every
  /// change that was committed before this node started.
  package mutating func clearMovedPartitions(_ map: ClusterMap, own: NodeID) {
    for status in recovered where !status.isBlank {
      let at = Int(status.partition.rawValue)
      guard at < replicas.count, replicas[at] == nil else { continue }
      replicas[at] = APReplica(status, QuorumSet(left: own), since: node.clock.time, &random)
      replicas[at]?.leave()
    }
    for at in replicas.indices where replicas[at]?.hasLeft ?? false {
      active.touch(at)
      let set = map.replicaSet(of: GroupID(partition: PartitionID(UInt16(at))))
      replicas[at]?.clear(asOf: set?.epochWithout(own) ?? map.epoch)
      guard let left = replicas[at], left.isCleared, left.isDrained else { continue }
      // Keep the status, in case the partition later moves back to this node.
      recovered.removeAll { $0.partition == left.partition }
      recovered.append(left.status)
      left.releaseResources(&node)
      replicas[at] = nil
    }
  }

  // MARK: Status reporting

  /// Bytes of values that pending reads hold while they wait for other replicas.
  /// The getter is `mutating` because the compiler would otherwise copy the engine for it.
  package var heldReadBytes: Int { mutating get { node.reads.heldBytes } }

  /// The status of each partition's replica, or `nil` if this node has none that serves reads.
  package var backupStatuses: [APBackupStatus?] { replicas.map { $0.flatMap(APBackupStatus.init) } }

  package var waitingWriteSizes: [Int] { replicas.flatMap { $0?.writes.waitingSizes ?? [] } }

  /// Describes resource counters that are not zero. See `APSharedState.leakedResources`.
  package var leakedResources: String? {
    guard let at = replicas.firstIndex(where: { $0?.hasLeakedSiblings ?? false }) else {
      return node.leakedResources
    }
    return "partition \(at) still counts sibling writes as pending"
  }

  package func checkInvariants() { APInvariants.check(replicas.compactMap { $0 }, node) }

  package var clockAlarms: [Alarm] { ClockMonitor.alarms(node) }

  package var report: APReport { APReport(summaries, node) }

  private var summaries: [ReplicaSummary] {
    let time = node.versionTime
    return replicas.compactMap { $0.map { ReplicaSummary($0, now: time) } }
  }

  /// Periodically drops hints that exceed their limits and logs conditions that need attention.
  private mutating func runChecks(now: Now, _ host: NodeStatus, _ outputs: inout NodeOutputs) {
    var summaries = summaries
    let hinted = summaries.flatMap { replica in
      replica.hints.map { HintBounds.Excess(partition: replica.partition, backlog: $0) }
    }
    for excess in hintBounds.excess(hinted, now: node.versionTime) {
      let at = Int(excess.partition.rawValue)
      active.touch(at)
      replicas[at]?.dropHints(for: excess.backlog.replica)
      // If hinted handoff is disabled, dropping hints is routine and needs no warning.
      if hintBounds.bytes > 0 { outputs.events.append(.note(.warning, excess.message)) }
    }
    if !hinted.isEmpty { summaries = self.summaries }
    let progress = summaries.max { $0.lag < $1.lag }.map {
      APMonitor.PartitionLag(
        partition: $0.partition, milliseconds: $0.lag,
        reachability: host.peers.describe($0.set.replicas, own: host.node, now: now.instant))
    }
    monitor.observe(APReport(summaries, node), progress, now: now.instant, &outputs.events)
  }

  // MARK: Timers and event loop iterations

  package mutating func tick(now: Now, _ host: NodeStatus, _ outputs: inout NodeOutputs) {
    let now = node.corrected(now)
    active.tick(count: replicas.count, lastConnected: host.peers.lastUp, now: now.instant)
    var at = -1
    while let next = active.awake.first(after: at) {
      at = next
      guard replicas[at]?.hasPendingWork() == true else { continue }
      active.touch(at)
      replicas[at]?.tickPending(now: now, &node, host, &outputs)
    }
    // Measurements that are never renewed would report skew forever after a clock is corrected.
    if !isUsed || node.isAlone { node.offsets = ClockOffsets() }
    clockMonitor.observe(node, &outputs.events)
    node.fragments.tick(now: now.instant)
    if isUsed {
      if monitor.isDue(now: now.instant) { runChecks(now: now, host, &outputs) }
      let (isAwaited, lastUp) = (!active.waiting.isEmpty, host.peers.lastUp)
      if clockQueries.isDue(isAwaited: isAwaited, lastConnected: lastUp, now: now.instant) {
        _ = node.clockRounds.requestRound()
      }
    }
    at = -1
    while let next = active.awake.first(after: at) {
      at = next
      // An anti-entropy round would pass the versions that restored sagas have reserved.
      if isUsed, !isRestoring, replicas[at]?.hasWork(host.peers, now: now) == true {
        active.touch(at)
        replicas[at]?.tick(now: now, &node, host, &outputs)
      } else if !active.isTouched(at), replicas[at]?.maySleep() != false {
        active.awake.remove(at)
      }
    }
  }

  package mutating func finishTurn(
    now: Now, _ host: NodeStatus, _ log: inout LogBatch, _ outputs: inout NodeOutputs
  ) {
    let now = node.corrected(now)
    deliverLocal(now: now, host, &outputs)
    if node.hasBlockedWrite { active.rotateWaiting() }
    node.hasBlockedWrite = false
    for at in active.dirty {
      replicas[at]?.finishTurn(now: now, &node, host, &outputs)
      if replicas[at]?.awaitsClocks() != true { active.waiting.remove(at) }
    }
    deliverLocal(now: now, host, &outputs)
    if isUsed, let ceiling = node.clock.ceilingDue(physical: now.wallMilliseconds),
      let at = replicas.firstIndex(where: { $0 != nil })
    {
      active.touch(at)
      replicas[at]?.append(.ceiling(ceiling))
    }
    for at in active.dirty { replicas[at]?.flush(into: &log, fragmentBytes: node.fragments.size) }
    active.finishTurn()
    ClockExchange.sendQueries(now: now.instant, &node, host, &outputs)
  }

  /// Delivers the messages that local replicas have sent to themselves.
  private mutating func deliverLocal(now: Now, _ host: NodeStatus, _ outputs: inout NodeOutputs) {
    while !node.localMessages.isEmpty {
      let messages = node.localMessages
      node.localMessages.removeAll(keepingCapacity: true)
      for message in messages { deliver(message, now: now, host, &outputs) }
    }
  }
}
