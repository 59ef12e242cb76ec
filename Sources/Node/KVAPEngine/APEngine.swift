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
  private var shared: APSharedState
  private var random: SeededRandom
  private var active = ActivePartitions()
  private var clockQueries = ClockQuerySchedule()
  private var monitor = APMonitor()
  private var clockMonitor = ClockMonitor()
  private let hintBounds: HintBounds
  private var sagaWrites = SagaWrites()
  private var holder: Holder
  private let workers: WorkerLayout
  package var otherWorkers: [APSummary] = []
  private let layout: PassedByAddress = nil

  package init(_ recovery: NodeRecovery, _ configuration: NodeConfiguration, random: SeededRandom) {
    let limits = configuration.replicaLimits
    let workers = configuration.workers
    hintBounds = HintBounds(
      bytes: workers.share(of: configuration.hintKeepBytes),
      ageMilliseconds: limits.hintAgeMilliseconds)
    recovered = recovery.partitions.filter { workers.owns($0.partition) }
    self.workers = workers
    self.random = random
    // Any partition may have the ceiling for any other, because the workers can have changed.
    let clocks = NodeClocks(
      recovered: recovery.partitions + [recovery.holder], purgeHold: configuration.purgeHold)
    shared = APSharedState(clocks: clocks, limits: limits, workers: workers, random: &self.random)
    shared.holders = HolderMarks(confirmed: recovery.holder.joined)
    let rows = workers.isHost ? recovery.held : HolderRows()
    holder = Holder(recovery.holder, rows, configuration, clock: clocks.hybrid.time)
  }

  package var isDrained: Bool {
    shared.queries.isEmpty && holder.isDrained && replicas.allSatisfy { $0?.isDrained ?? true }
  }

  // MARK: Cluster map

  package mutating func update(_ map: ClusterMap, own: NodeID) {
    // Without replicas, the engine exchanges nothing. Its hints and held writes wait.
    guard !map.awaitsRaise else { return }
    shared.clocks.isAlone = map.members.allSatisfy { $0.node == own }
    shared.holders.update(map)
    if workers.isHost { holder.update(map, own: own) }
    active.wakeAll()
    while replicas.count < map.partitions { replicas.append(nil) }
    for partition in map.partitionIDs where workers.owns(partition) {
      place(partition, by: map, own: own)
    }

    for gone in shared.keyspaces.update(from: map) {
      for at in replicas.indices where replicas[at] != nil { append(.dropKeyspace(gone), at: at) }
    }
    guard shared.keyspaces.areUsed else { return }
    for at in replicas.indices where replicas[at]?.raise(to: map.version) == true {
      active.touch(at)
    }
  }

  /// Opens, updates or leaves the partition's local replica, as the cluster map requires.
  private mutating func place(_ partition: PartitionID, by map: ClusterMap, own: NodeID) {
    let at = Int(partition.rawValue)
    guard let placed = map.replicaSet(of: GroupID(partition: partition)) else { return }
    guard let set = QuorumSet(placed, members: map.members, own: own) else {
      guard let last = replicas[at]?.set else { return }
      replicas[at]?.leave(to: QuorumSet(placed, members: map.members, succeeding: last))
      return
    }
    guard replicas[at] == nil else {
      replicas[at]?.update(set, clock: shared.clocks.hybrid.time, random: &random)
      return
    }
    let stored = recovered.first { $0.partition == partition } ?? APStatus(partition: partition)
    replicas[at] = APReplica(stored, in: set, since: shared.clocks.hybrid.time, random: &random)
    // The replica can still have records of a dropped keyspace if the node crashed after storing
    // the cluster map but before the `dropKeyspace` entry was durable. Drop them now.
    for gone in stored.keyspaces where map.dropped.contains(gone) {
      append(.dropKeyspace(gone), at: at)
    }
  }

  private mutating func append(_ entry: APEntry, at: Int) {
    active.touch(at)
    replicas[at]?.append(entry)
  }

  // MARK: Requests

  /// Starts a client request. Returns false if this node has no replica that can serve it.
  package mutating func request(
    _ request: APRequest, as call: APCall, now: Now, _ status: NodeStatus,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    shared.clocks.advance(to: now)
    return begin(
      request, from: .client(call.caller), in: call.partition, given: status, into: &outputs)
  }

  /// Starts a write for which `APRequest.mayBeHeld` is true, on the host's worker.
  package mutating func hold(_ request: APRequest, as call: APCall, now: Now, _ status: NodeStatus)
    throws(Failure)
  {
    shared.clocks.advance(to: now)
    try holder.request(request, as: call, using: &shared, given: status)
  }

  /// Executes a saga step on the local replica; `takeSagaResponses` returns the result. The step
  /// may be dropped. Returns false if this node has no replica of the partition.
  package mutating func execute(
    _ step: SagaMessage, in target: (keyspace: KeyspaceDescriptor, partition: PartitionID),
    now: Now, _ status: NodeStatus, _ outputs: inout NodeOutputs
  ) -> Bool {
    let at = Int(target.partition.rawValue)
    guard at < replicas.count, let stable = replicas[at]?.stable else { return false }
    let begun = sagaWrites.begin(
      step, in: target.keyspace, stable: stable, delay: status.peers.network.delay,
      now: now.instant)
    guard let (request, number) = begun else { return true }
    shared.clocks.advance(to: now)
    _ = begin(request, from: .sagaStep(number), in: target.partition, given: status, into: &outputs)
    return true
  }

  private mutating func begin(
    _ request: APRequest, from caller: Requester, in partition: PartitionID,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) -> Bool {
    let at = Int(partition.rawValue)
    guard at < replicas.count else { return false }
    let isServed = replicas[at]?.request(
      request, from: caller, using: &shared, given: status, into: &outputs)
    guard let isServed else { return false }
    active.touch(at)
    if replicas[at]?.awaitsClocks() == true { active.waiting.insert(at) }
    return isServed
  }

  /// Starts a step of a restore. Returns false if this node has no replica of the partition.
  package mutating func restore(
    _ step: APRestoreStep, as call: APCall, now: Now, _ status: NodeStatus,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    shared.clocks.advance(to: now)
    let at = Int(call.partition.rawValue)
    guard at < replicas.count, replicas[at] != nil else { return false }
    active.touch(at)
    do throws(Failure) {
      try replicas[at]?.restore(step, using: &shared, given: status, random: &random)
      replicas[at]?.acknowledgeRestore(
        to: call.caller, using: &shared, given: status, into: &outputs)
    } catch {
      outputs.fail(call.caller, error)
    }
    return true
  }

  package var hasFinishedSagaSteps: Bool { mutating get { shared.mailbox.hasSagaReplies } }

  /// Returns the responses to the coordinators of the saga steps that have finished.
  package mutating func takeSagaResponses() -> [SagaResponse] {
    shared.mailbox.takeSagaReplies().compactMap { sagaWrites.finish($0.step, $0.reply) }
  }

  /// Fails the callers' reads that are still in progress.
  package mutating func cancel(_ callers: AbandonedRequests, _ outputs: inout NodeOutputs) {
    for at in replicas.indices {
      let found = replicas[at]?.cancelReads(of: callers, using: &shared) ?? []
      for caller in found { outputs.fail(caller, Refusals.cancelled) }
    }
  }

  // MARK: Messages

  package mutating func message(
    _ message: APMessage, now: Now, _ status: NodeStatus, _ budget: inout ReceiveBudget,
    _ outputs: inout NodeOutputs
  ) {
    shared.clocks.advance(to: now)
    guard case .fragment(let fragment) = message.body else {
      return receive(message, charging: &budget, given: status, into: &outputs)
    }
    if let whole = shared.fragments.reassemble(fragment, in: message, now: now.instant) {
      receive(whole, charging: &budget, given: status, into: &outputs)
    }
  }

  private mutating func receive(
    _ message: APMessage, charging budget: inout ReceiveBudget, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    let at = Int(message.partition.rawValue)
    if case .pageAnswer = message.body, at < replicas.count {
      let isCopied = replicas[at]?.receivePage(
        message, charging: &budget, using: &shared, given: status, into: &outputs)
      if isCopied == true { return active.touch(at) }
    }
    deliver(message, given: status, into: &outputs)
  }

  private mutating func deliver(
    _ message: APMessage, given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    let at = Int(message.partition.rawValue)
    guard at < replicas.count else { return }
    active.touch(at)
    replicas[at]?.receive(message, using: &shared, given: status, into: &outputs)
  }

  package mutating func message(
    _ message: ClockMessage, now: Now, _ status: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    shared.clocks.advance(to: now)
    let mayBeReady = ClockExchange.receive(
      message, isAwaited: !active.waiting.isEmpty, using: &shared, given: status, into: &outputs)
    if mayBeReady { active.touchWaiting() }
  }

  package mutating func message(
    _ message: HolderMessage, now: Now, _ status: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    shared.clocks.advance(to: now)
    let node = message.from
    switch message.body {
    case .announce:
      guard otherWorkers.count == workers.count - 1 else { return }
      let applied = otherWorkers.reduce(shared.holders.epoch) { min($0, $1.mapEpoch) }
      holder.announced(by: node, applied: applied, using: &shared)
    case .confirm(let epoch, let clock):
      holder.confirmed(epoch, clock: clock, by: node, using: &shared)
    case .query(let clock): holder.queried(by: node, clock: clock, using: &shared)
    case .mark(let listing, let time): shared.holders.record(time, of: node, listing: listing)
    case .closed: break  // Handled by `HolderRouter`.
    case .deliver(let write, let mayRefuse):
      // The holder must learn of a drop from its own map, so that it reports the discarded writes.
      guard !status.isShuttingDown, !shared.keyspaces.isDropped(write.record.name.keyspace) else {
        return
      }
      let request = APRequest(delivering: write, mayRefuse: mayRefuse, now: now.instant)
      _ = begin(
        request, from: .holder(write.version), in: write.partition, given: status, into: &outputs)
    case .delivered(let version, let result):
      holder.delivered(version, result, by: node, using: &shared, into: &outputs)
    }
  }

  package var hasHolderMessages: Bool { mutating get { !shared.holderMessages.isEmpty } }

  package mutating func takeHolderMessages(from node: NodeID) -> [HolderMessage] {
    exchange(&shared.holderMessages, with: []).map { HolderMessage(from: node, to: $0.to, $0.body) }
  }

  // MARK: Log and state machine results

  package mutating func persisted(
    _ partition: PartitionID, _ sequence: UInt64, end: LogPosition, _ outputs: inout NodeOutputs
  ) {
    guard partition != .holder else {
      return holder.persisted(through: sequence, end: end, using: &shared, into: &outputs)
    }
    let at = Int(partition.rawValue)
    guard at < replicas.count else { return }
    replicas[at]?.persisted(through: sequence, end: end, using: &shared, into: &outputs)
  }

  package mutating func applied(
    _ results: [APStatus], now: Now, _ status: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    shared.clocks.advance(to: now)
    for result in results {
      if result.partition == .holder {
        holder.applied(result, using: &shared, given: status, into: &outputs)
      }
      let at = Int(result.partition.rawValue)
      guard at < replicas.count else { continue }
      active.touch(at)
      replicas[at]?.applied(result, using: &shared, given: status, into: &outputs)
    }
  }

  package mutating func queryCompleted(
    _ number: UInt64, _ response: APQueryResponse, now: Now, _ status: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    shared.clocks.advance(to: now)
    guard let query = shared.queries.finish(number) else { return }
    let at = Int(query.partition.rawValue)
    guard at < replicas.count else { return }
    active.touch(at)
    replicas[at]?.queryCompleted(
      for: query.purpose, with: response, using: &shared, given: status, into: &outputs)
  }

  /// The query's read has been cancelled, or fails at its deadline.
  package mutating func queryStopped(_ number: UInt64) { _ = shared.queries.finish(number) }

  // MARK: Moves

  /// Returns the progress of each local replica whose partition's ap data is being moved.
  package mutating func moveProgress(now: Now) -> [(PartitionID, ReplicaID, APMoveProgress)] {
    shared.clocks.advance(to: now)
    return replicas.indices.compactMap { at in
      guard let (own, progress) = replicas[at]?.moveProgress(using: &shared) else { return nil }
      return (PartitionID(UInt16(at)), own, progress)
    }
  }

  /// Deletes the local data of partitions that have moved to other nodes. `map` must include every
  /// change that was committed before this node started.
  package mutating func clearMovedPartitions(_ map: ClusterMap, own: NodeID) {
    for stored in recovered where !stored.isBlank {
      let at = Int(stored.partition.rawValue)
      guard at < replicas.count, replicas[at] == nil else { continue }
      replicas[at] = APReplica(
        stored, in: QuorumSet(left: own), since: shared.clocks.hybrid.time, random: &random)
      replicas[at]?.leave()
    }
    for at in replicas.indices where replicas[at]?.hasLeft ?? false {
      active.touch(at)
      let set = map.replicaSet(of: GroupID(partition: PartitionID(UInt16(at))))
      replicas[at]?.clear(asOf: set?.epochWithout(own) ?? map.epoch)
      guard let left = replicas[at], left.isCleared, left.isDrained else { continue }
      // Keep the status, in case the partition later moves back to this node.
      recovered.removeAll { $0.partition == left.partition }
      recovered.append(left.appliedStatus)
      shared.usage.release(left.usage)
      replicas[at] = nil
    }
  }

  // MARK: Status reporting

  /// Bytes of values that pending reads hold while they wait for other replicas.
  /// The getter is `mutating` because the compiler would otherwise copy the engine for it.
  package var heldReadBytes: Int { mutating get { shared.usage.heldReadBytes.value } }

  /// The status of each partition's replica, or `nil` if this node has none that serves reads.
  package var backupStatuses: [APBackupStatus?] { replicas.map { $0.flatMap(APBackupStatus.init) } }

  package mutating func measure(into held: inout HeldItems) {
    for at in replicas.indices where replicas[at]?.writes.isAnyWaiting == true {
      held.waitingWrites += replicas[at]?.writes.waitingSizes ?? []
    }
  }

  /// Describes resource counters that are not zero. See `APSharedState.leakedResources`.
  package var leakedResources: String? {
    guard let at = replicas.firstIndex(where: { $0?.writes.hasLeakedSiblings ?? false }) else {
      return shared.leakedResources
    }
    return "partition \(at) still counts sibling writes as pending"
  }

  package func checkInvariants() {
    let broken =
      holder.log.brokenInvariant
      ?? APInvariants.brokenInvariant(of: replicas, scheduledBy: active, sharing: shared)
    if let broken { requireInvariant(false, broken) }
  }

  package var alarms: [Alarm] {
    ClockMonitor.alarms(of: shared.clocks) + [holder.alarm].compactMap { $0 }
  }

  package var holderReport: HolderReport? { holder.report(now: shared.clocks.versionTime) }

  package var report: APReport { APReport(including(summaries), clocks: shared.clocks) }

  package var summary: APSummary {
    APSummary(
      replicas: summaries, mapEpoch: shared.holders.epoch, scrubbedRecords: shared.scrubbedRecords)
  }

  /// The records that the scrubs of all workers have compared since the node started.
  package var scrubbedRecords: UInt64 {
    otherWorkers.reduce(shared.scrubbedRecords) { $0 + $1.scrubbedRecords }
  }

  /// It is `mutating` only so that a caller in another module does not copy the engine first.
  package mutating func isScrubbing(now: Instant) -> Bool { shared.scrub.isHeld(now: now) }

  /// At least as late as every timestamp that the worker has assigned or accepted. Unlike version
  /// time, it keeps no trace of a wall clock that was wrong while no replica used it. The getter is
  /// `mutating` because the compiler would otherwise copy the engine for it.
  package var latestTimestamp: HybridTime { mutating get { shared.clocks.hybrid.time } }

  package mutating func otherWorkerReached(_ time: HybridTime) {
    shared.clocks.otherWorkersTime = max(shared.clocks.otherWorkersTime, time)
  }

  private func including(_ own: [ReplicaSummary]) -> [ReplicaSummary] {
    own + otherWorkers.flatMap(\.replicas)
  }

  private var summaries: [ReplicaSummary] {
    let time = shared.clocks.versionTime
    return replicas.compactMap { $0.map { ReplicaSummary($0, now: time) } }
  }

  // MARK: Timers

  package mutating func tick(now: Now, _ status: NodeStatus, _ outputs: inout NodeOutputs) {
    shared.clocks.advance(to: now)
    active.tick(count: replicas.count, lastConnected: status.peers.lastUp, now: now.instant)
    tickPendingWork(given: status, into: &outputs)
    holder.tick(using: &shared, given: status, into: &outputs)

    // Measurements that are never renewed would report skew forever after a clock is corrected.
    if !shared.keyspaces.areUsed || shared.clocks.isAlone { shared.clocks.forgetMeasurements() }
    if workers.isHost { clockMonitor.observe(shared.clocks, into: &outputs.events) }
    shared.fragments.tick(now: now.instant)
    shared.scrub.share = status.bulkShare
    if shared.keyspaces.areUsed {
      if monitor.isDue(now: now.instant) { runChecks(given: status, into: &outputs) }
      let isQueryDue = clockQueries.isDue(
        isAwaited: !active.waiting.isEmpty, lastConnected: status.peers.lastUp, now: now.instant)
      if isQueryDue { _ = shared.clockRounds.requestRound() }
    }
    tickBackgroundWork(given: status, into: &outputs)
  }

  private mutating func tickPendingWork(given status: NodeStatus, into outputs: inout NodeOutputs) {
    var at = -1
    while let next = active.awake.first(after: at) {
      at = next
      guard replicas[at]?.hasPendingWork() == true else { continue }
      active.touch(at)
      replicas[at]?.tickPending(using: &shared, given: status, into: &outputs)
    }
  }

  /// Drives moves, hinted handoff and anti-entropy, and lets later ticks skip the idle replicas.
  private mutating func tickBackgroundWork(
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    // An anti-entropy round would pass the versions that restored sagas have reserved.
    let isEnabled = shared.keyspaces.areUsed && !shared.keyspaces.areRestoring
    let now = shared.now
    var hinted: [PartitionID] = []
    defer { shared.hintTurns.select(from: hinted, status.peers.network, now: now) }
    var at = -1
    while let next = active.awake.first(after: at) {
      at = next
      if replicas[at]?.needsHintTurn(status.peers) == true {
        hinted.append(PartitionID(UInt16(at)))
      }
      if isEnabled, replicas[at]?.hasWork(status.peers, now: now) == true {
        active.touch(at)
        replicas[at]?.tick(using: &shared, given: status, into: &outputs)
      } else if !active.isTouched(at), replicas[at]?.maySleep() != false {
        active.awake.remove(at)
      }
    }
  }

  /// Periodically drops hints that exceed their limits and logs conditions that need attention.
  private mutating func runChecks(given status: NodeStatus, into outputs: inout NodeOutputs) {
    var summaries = summaries
    let hinted = summaries.flatMap { replica in
      replica.hints.map { HintBounds.Excess(partition: replica.partition, backlog: $0) }
    }
    for excess in hintBounds.excess(hinted, now: shared.clocks.versionTime) {
      let at = Int(excess.partition.rawValue)
      active.touch(at)
      replicas[at]?.dropHints(for: excess.backlog.replica)
      // If hinted handoff is disabled, dropping hints is routine and needs no warning.
      if hintBounds.bytes > 0 { outputs.events.append(.note(.warning, excess.message)) }
    }
    guard workers.isHost else { return }
    summaries = including(hinted.isEmpty ? summaries : self.summaries)

    let now = shared.now.instant
    let progress = summaries.max { $0.lag < $1.lag }.map {
      APMonitor.PartitionLag(
        partition: $0.partition, milliseconds: $0.lag,
        reachability: status.peers.describe($0.set.replicas, own: status.node, now: now))
    }
    monitor.observe(APReport(summaries, clocks: shared.clocks), progress, now: now, &outputs.events)
  }

  // MARK: Event loop iterations

  package mutating func finishTurn(
    now: Now, _ status: NodeStatus, _ log: inout LogBatch, _ outputs: inout NodeOutputs
  ) {
    shared.clocks.advance(to: now)
    deliverLocal(given: status, into: &outputs)
    if shared.inFlight.takeBlockedWrite() { active.rotateWaiting() }
    for at in active.dirty {
      replicas[at]?.finishTurn(using: &shared, given: status, into: &outputs)
      if replicas[at]?.awaitsClocks() != true { active.waiting.remove(at) }
    }
    deliverLocal(given: status, into: &outputs)

    if holder.hasWork() { holder.finishTurn(using: &shared, given: status, into: &outputs) }
    if shared.keyspaces.areUsed, let ceiling = shared.clocks.ceilingDue() {
      if let at = replicas.firstIndex(where: { $0 != nil }) {
        append(.ceiling(ceiling), at: at)
      } else if holder.isListed {
        holder.append(ceiling: ceiling)
      }
    }
    holder.flush(into: &log, fragmentBytes: shared.fragments.size)
    for at in active.dirty { replicas[at]?.flush(into: &log, fragmentBytes: shared.fragments.size) }
    active.finishTurn()
    ClockExchange.sendQueries(using: &shared, given: status, into: &outputs)
  }

  /// Delivers the messages that local replicas have sent to themselves.
  private mutating func deliverLocal(given status: NodeStatus, into outputs: inout NodeOutputs) {
    while shared.mailbox.messageCount > 0 {
      for message in shared.mailbox.takeMessages() {
        deliver(message, given: status, into: &outputs)
      }
    }
  }
}
