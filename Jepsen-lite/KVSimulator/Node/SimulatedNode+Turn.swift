import KVBase
import KVCommand
import KVDriver
internal import KVNodeContract
import KVNodeCore
import KVRedisCommands
import KVState
import KVWire

/// A node's event loop. Each iteration ("turn") passes all queued inputs to the driver and then
/// ends the driver's turn.
extension SimulatedNode {
  private var reportsBeforeSync: Bool {
    plant?.fault.text == DriverFault.persistedBeforeSync.rawValue
  }

  private static let maximumRounds = 1000
  /// The cores' invariant checks scan all of their state, which is too slow to do in every event
  /// loop iteration.
  private static let turnsPerInvariantCheck: UInt64 = 16

  // MARK: Inputs

  /// Queues an input for the next event loop iteration.
  func enqueue(_ input: consuming LoopInput) {
    guard isRunning else { return }
    process.turns.append(input)
    scheduleTurn()
  }

  /// Delivers an input to the event loop. Usually it is processed at once. Sometimes processing is
  /// deferred, so that several inputs are handled in one iteration.
  func receive(_ input: consuming LoopInput) {
    guard let io = process.running?.io else { return }
    if case .completed(let job) = input, case let owner = io.owner(of: job), owner > 0 {
      return process.workers[owner - 1].receive(.completed(job))
    }
    process.turns.append(input)
    if process.turns.isScheduled || process.isPaused || random.next() & 3 == 0 {
      scheduleTurn()
    } else {
      runTurn()
    }
  }

  func tick() {
    // A paused process gets a single tick after it resumes, not all the ticks that it missed.
    let sleeps = process.running?.driver.sleepsUntil.map { now(world.time).instant < $0 } ?? false
    if !process.isPaused, !sleeps {
      process.turns.append(.tick)
      runTurn()
      checkDeadlines(now: now(world.time).instant)
    }
    world.schedule(.tick(life), at: world.time + NodeConfiguration.tickInterval.nanoseconds)
  }

  func syncDone() {
    switch FaultPlanting.with(plant, { log.endSync(&machine.disk) }) {
    case nil: return
    case .failed(let number, let error):
      if log.isSynced {
        world.violate(.nodeStopped, "\(id): log sync failed without an injected fault: \(error)")
      }
      world.record(4, UInt64(index), number, "\(id) stops: \(error)")
      stop(losesPower: false)
    case .durable(let written):
      world.record(4, UInt64(index), written.number, "\(id) wrote \(written.number) durably")
      if log.isSynced { world.observer.raft.synced(written.number, by: id) }
      startLogWork()
      if !reportsBeforeSync { receive(.core(written.persisted)) }
    }
  }

  func run(_ job: BackgroundJob, endsAt: UInt64) {
    FaultPlanting.with(plant, job.run)
    do throws(StorageError) {
      // Record the sender's state at the index of its snapshot, for comparison with the receiver's.
      if let group = process.running?.io.ran(job) { try checkState(of: group, isRead: false) }
    } catch {
      return stop(because: error)
    }
    world.schedule(.input(life, .completed(job)), at: endsAt)
  }

  /// Resumes a paused process. Returns whether any inputs were queued for it.
  func resume() -> Bool {
    process.resume()
    let hasWork = !process.turns.isEmpty
    if isRunning, world.options.profile.reads == .lease { process.turns.servePeersLast() }
    startLogWork()
    scheduleTurn()
    for worker in process.workers { worker.scheduleTurn() }
    return hasWork
  }

  /// Stops the process once its graceful shutdown has drained. Polls every 10 ms, and stops the
  /// process anyway at `giveUpAt`.
  func stopWhenDrained(giveUpAt: UInt64) {
    if process.withCore({ $0.isDrained }) ?? true || world.time >= giveUpAt {
      if world.time < giveUpAt { world.observer.counts.cleanShutdowns += 1 }
      return stop(losesPower: false)
    }
    world.schedule(.drainCheck(life, giveUpAt: giveUpAt), at: world.time + 10_000_000)
  }

  // MARK: Event loop iterations

  func scheduleTurn() {
    guard isRunning, !process.isPaused, !process.turns.isScheduled, !process.turns.isEmpty else {
      return
    }
    process.turns.scheduled()
    let delay = 8_000 + random.next() & 0x7FFF
    world.schedule(.turn(life), at: world.time + delay)
  }

  func scheduledTurn() {
    process.turns.due()
    runTurn()
  }

  private func runTurn() {
    guard let (driver, io) = process.running, !process.isPaused, !process.turns.isEmpty else {
      return
    }
    let inputs = process.turns.begin()
    rounds = 0
    FaultPlanting.with(plant) {
      for input in inputs where !driver.hasStopped { deliver(input, to: driver, io) }
      driver.startWaitingRequests()
      driver.endTurn()
    }
    world.drainNetwork()
    guard !driver.hasStopped else { return }
    process.turns.end(inputs)
    if driver.canStartRequests { enqueue(.poll) }
    AccessMonitor(self)?.observeTable()
    startLogWork()
    for at in io.memory.indices { io.memory[at].turnEnded() }
    if world.limits.checksMemory, let held = process.withCore({ $0.heldItems() }) {
      io.memory[0].check(held)
    }
    guard process.countTurn() % Self.turnsPerInvariantCheck == 0 else { return }
    // Skip the core's own assertions if a bug is planted: the external checks must find it.
    if world.options.plant == nil { driver.withCore { core, _ in core.checkInvariants() } }
    let now = io.now.instant
    if world.options.checksLinks,
      let broken = process.withCore({ $0.brokenLinkInvariant(now: now) })
    {
      world.violate(.linkInvariant, "\(id): \(broken)")
    }
  }

  private func deliver(
    _ input: LoopInput, to driver: NodeDriver<SimulatedIO>, _ io: SimulatedIO
  ) {
    switch input {
    case .tick:
      driver.tick(
        NodeGauges(
          logRetainedBytes: log.measureRetainedBytes(), logWrittenBytes: log.writtenBytes,
          disk: io.diskUsage, volumes: disk.space.volumes, isUnderPressure: disk.isStoreBehind))
    case .completed(let job):
      io.ended(job)
      chooseCacheMisses()
      driver.complete(job)
    case .drained(let connection):
      io.drained(connection)
      driver.drained(connection)
    case .poll: break
    case .core(.frame(let connection, let frame)) where world.options.profile.isBadDay:
      driver.receive(frame, on: connection, arrival: io.now.instant, now: io.now)
    case .core(let input):
      if case .persisted(let number, _) = input {
        for at in io.memory.indices { io.memory[at].persisted(through: number) }
        world.observer.raft.persisted(number, by: id)
        world.observer.apLogs.persisted(number, by: index)
        world.observer.moveSteps.persisted(number, by: index, at: world.time)
      }
      let secured = AccessMonitor(self)?.willDeliver(input)
      driver.step(input)
      if let secured { driver.step(secured) }
    }
  }

  /// One time in eight, the driver finds no record in memory and has to read it in the background.
  func chooseCacheMisses() { state.machines.store.missesMemory = random.chance(1, in: 8) }

  /// Starts the log thread's queued work if the thread is idle and the process is not paused.
  func startLogWork() {
    guard !process.isPaused else { return }
    do {
      let sync = try FaultPlanting.with(plant) {
        try log.start(index, &machine.disk, &random, world)
      }
      guard let sync else { return }
      if reportsBeforeSync { enqueue(.core(sync.written.persisted)) }
      world.schedule(.syncDone(life), at: sync.endsAt)
      if let powerLossAt = sync.powerLossAt { world.schedule(.powerLoss(life), at: powerLossAt) }
    } catch {
      stop(because: error)
    }
  }

  // MARK: Observing the driver

  func countRound() throws(StorageError) {
    rounds += 1
    guard rounds < Self.maximumRounds else {
      world.violate(.liveness, "livelock: node \(id) still has outputs after \(rounds) loop passes")
      throw .misuse("the event loop iteration does not end")
    }
  }

  func willExecute(_ outputs: inout NodeOutputs, now: Now) throws(StorageError) {
    try countRound()
    guard copies.restored == nil else { return dropDiskRequests(&outputs) }
    if !outputs.persists.isEmpty || !outputs.events.isEmpty { observe(outputs) }
    observeAPWrites(outputs, now: now)
    checkWipedNodeIsInactive(outputs)
    checkDurability(of: outputs)
    for (_, reply) in world.options.profile.damagesReplicas ? outputs.replies : [] {
      guard let problem = world.observer.damage.problem(with: reply, from: self) else { continue }
      world.violate(.verification, problem)
    }
    learnedClusterID = outputs.identity?.clusterID ?? learnedClusterID
    willUseState(&outputs, state.machines) {
      process.withCore { $0.measurements(now: now).report.groups } ?? []
    }
  }

  /// `groups` returns the status of the worker's replicas.
  func willUseState(
    _ outputs: inout NodeOutputs, _ machines: StateMachines<MemoryState>,
    groups: () -> [NodeReport.Group]
  ) {
    world.observer.counts.compactions += UInt64(outputs.compactions.count)
    for at in outputs.snapshots.indices {
      guard case .read(let transfer, let cursor, let bytes) = outputs.snapshots[at] else {
        continue
      }
      let maximum = world.options.profile.snapshotChunkBytes
      outputs.snapshots[at] = .read(transfer, cursor: cursor, maxBytes: min(bytes, maximum))
    }
    for at in outputs.digests.indices {
      guard case .read(let group, let index, let bytes) = outputs.digests[at] else { continue }
      // Each node reads in steps of a different size, on which the digest must not depend.
      outputs.digests[at] = .read(group, index, maxBytes: min(bytes, 128 << self.index))
    }
    chooseCacheMisses()
    for job in outputs.jobs { willRun(RedisJob(job), machines, groups()) }
  }

  /// Sends half of the jobs to the background, because most of the executor's rules concern those.
  private func willRun(
    _ job: RedisJob, _ machines: StateMachines<MemoryState>, _ groups: [NodeReport.Group]
  ) {
    state.machines.store.missesMemory = random.chance(1, in: 2)
    // The driver derives the same time, because applies do not change it within a term.
    guard let context = try? machines.begin(job, isInline: true)?.context else { return }
    for replica in groups where replica.group == job.group && replica.role == .leader {
      world.observer.redis.started(job, at: context.elapsedMilliseconds, on: replica)
    }
  }

  private func crashes(after entry: LogEntry) -> Bool {
    guard world.options.profile.spansPartitions, !world.options.profile.faults.isEmpty,
      world.time < world.loadEnds,
      let kind = world.stepCrashes.crash(after: entry, seed: world.options.seed, time: world.time)
    else { return false }
    world.observer.transactions.twoPhase.counts[kind, default: 0] += 1
    return true
  }

  /// Counts a step of a large write, and decides whether the node loses power before the next one.
  private func crashes(after step: ApplyStep) throws(StorageError) -> Bool {
    let losesPower = world.time < world.loadEnds && random.chance(1, in: 128)
    let term = world.leader(of: Int(step.group.rawValue))?.term ?? 0
    let delaysHold = step.entries.contains {
      $0.kind == .command && Command.backupStep(inEncoded: $0.payload)?.isHold == true
    }
    let events: [(LargeWriteFeature, Bool)] = [
      (.steps, true), (.crashes, losesPower), (.fullDisks, machine.disk.space.isFull),
      (.laterLeaders, term > step.entries[0].term.rawValue), (.backups, delaysHold),
    ]
    for case (let event, true) in events {
      world.observer.counts.largeWrites[event, default: 0] += 1
    }
    // Otherwise the crash would almost always lose the cursor together with the steps.
    if losesPower, random.chance(2, in: 3) { try state.machines.store.flush() }
    return losesPower
  }

  private func checkSagas(after entries: [LogEntry], _ result: ApplyResult) {
    world.observer.finishedSagas.noteRules(of: result, from: entries.first?.index ?? .zero)
    for record in result.sagas?.records ?? [] {
      world.observer.unclearSagas.add(record)
      if let problem = world.observer.finishedSagas.add(record) { world.violate(.sagas, problem) }
    }
    guard world.options.profile.workload.repeatsSagaIDs else { return }
    let problem = world.observer.sagaIDs.problem(applying: entries, result, world.limits.replica)
    if let problem { world.violate(.sagas, problem) }
  }

  func didApply(_ requests: [ApplyRequest], _ reports: [ApplyReport]) throws(StorageError) {
    var losesPower = false
    for report in reports {
      if case .step(let step) = report, try crashes(after: step) { losesPower = true }
      guard case .entries(let result) = report else { continue }
      process.running?.io.catchUps.applied(in: result.group)
      guard var request = requests.first(where: { $0.group == result.group }) else { continue }
      request.entries.removeSubrange(result.results.count...)
      let firstApplied = world.observer.raft.applied(request, result, by: id)
      let problem = world.observer.elapsed.problem(
        applying: request.entries, result, at: world.time,
        allowsRestores: world.options.profile.restoresBackups)
      if let problem { world.violate(.elapsedTime, problem) }
      for at in firstApplied {
        world.observer.effects.applied(
          request.entries[at], result.results[at], group: request.group)
      }
      for at in firstApplied where world.options.profile.hasHistory {
        let problem = world.observer.history.append(at, of: request.entries, result)
        if let problem { world.violate(.revisions, problem) }
      }
      for at in firstApplied {
        let finding = world.observer.redis.append(at, of: request.entries, result)
        if let (check, what) = finding { world.violate(check, what) }
      }
      if world.options.profile.hasLargeWrites, state.machines.largeWriteRows > 0,
        world.observer.redis.expectsNoParts(after: result)
      {
        world.violate(
          .leftOver, "\(id) has staged rows at entry \(result.index) of \(result.group)")
      }
      if world.options.profile.workload.hasTransactions {
        world.observer.transactions.applied(
          request.entries, result, first: firstApplied, by: id, time: world.time)
      }
      if let last = firstApplied.last, crashes(after: request.entries[last]) { losesPower = true }
      AccessMonitor(self)?.didApply(firstApplied.map { request.entries[$0] }, result)
      world.record(
        5, UInt64(index) << 32 | UInt64(request.group.rawValue), result.digest,
        "\(id) applies \(request.group) through \(result.index) (\(result.results))")
      try checkEffects(of: request)
      if world.options.profile.damagesReplicas { try damage(after: result) }
      checkSagas(after: request.entries, result)
    }
    world.collectFindings()
    let before = world.observer.counts.entriesApplied
    let after = reports.reduce(before) { $0 + UInt64($1.appliedEntries) }
    world.observer.counts.entriesApplied = after
    if let entry = world.options.powerLossAtEntry, before < entry, entry <= after {
      losesPower = true
    }
    if losesPower {
      // Halt at once, so that nothing that follows from these entries leaves the node.
      process.halt()
      world.schedule(.powerLoss(life), at: world.time)
    }
  }
}
