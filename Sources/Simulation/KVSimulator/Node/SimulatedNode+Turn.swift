import KVBase
import KVCommand
import KVNodeCore
import KVState
import KVWire

/// A node's event loop, run in the same way as by the server's driver. Each iteration ("turn")
/// passes all queued inputs to the core and then executes the core's outputs.
extension SimulatedNode {
  private static let maximumRounds = 1000
  /// The cores' invariant checks scan all of their state, which is too slow to do in every event
  /// loop iteration.
  private static let turnsPerInvariantCheck: UInt64 = 16

  // MARK: Inputs

  /// Queues an input for the next event loop iteration.
  func enqueue(_ input: consuming LoopInput, _ world: inout World) {
    guard isRunning else { return }
    process.turns.append(input)
    scheduleTurn(&world)
  }

  /// Delivers an input to the event loop. Usually it is processed at once. Sometimes processing is
  /// deferred, so that several inputs are handled in one iteration.
  func receive(_ input: consuming LoopInput, _ world: inout World) {
    guard isRunning else { return }
    process.turns.append(input)
    if process.turns.isScheduled || process.isPaused || random.next() & 3 == 0 {
      scheduleTurn(&world)
    } else {
      runTurn(&world)
    }
  }

  func tick(_ world: inout World) {
    // A paused process gets a single tick after it resumes, not all the ticks that it missed.
    if !process.isPaused {
      process.turns.append(.tick)
      runTurn(&world)
      checkDeadlines(&world)
    }
    world.schedule(.tick(life), at: world.time + NodeCore.tickInterval.nanoseconds)
  }

  func syncDone(_ world: inout World) {
    switch log.endSync(&machine.disk) {
    case nil: return
    case .failed(let number, let error):
      if log.isSynced {
        world.violate(.nodeStopped, "\(id): log sync failed without an injected fault: \(error)")
      }
      world.record(4, UInt64(index), number, "\(id) stops: \(error)")
      stop(losesPower: false, &world)
    case .durable(let number, let end):
      world.record(4, UInt64(index), number, "\(id) wrote \(number) durably")
      if log.isSynced { world.observer.raft.synced(number, by: id) }
      startLogWork(&world)
      if !world.options.reportsPersistedBeforeSync {
        receive(.core(.persisted(number, end: end)), &world)
      }
    }
  }

  func flushDone(_ world: inout World) {
    do throws(StorageError) {
      let ended = try state.endFlush()
      if ended.isFollowed { scheduleFlushDone(&world) }
      switch ended.flush {
      case .retention:
        try log.release(ended.released)
        enqueue(.core(try log.flushed(ended.applied, configuration)), &world)
      case .identity(let id): configuration.clusterID = id
      case .installation(let transfer, let status):
        enqueue(.core(.snapshot(transfer, .installed(status))), &world)
      }
    } catch {
      stop(because: error, &world)
    }
  }

  private func flush(_ flush: StateThread.Flush, _ world: inout World) {
    if state.flush(flush) { scheduleFlushDone(&world) }
  }

  private func scheduleFlushDone(_ world: inout World) {
    world.schedule(.flushDone(life), at: machine.disk.flushEnds(world.time))
  }

  /// Resumes a paused process. Returns whether any inputs were queued for it.
  func resume(_ world: inout World) -> Bool {
    process.resume()
    let hasWork = !process.turns.isEmpty
    startLogWork(&world)
    scheduleTurn(&world)
    return hasWork
  }

  /// Stops the process once its graceful shutdown has drained. Polls every 10 ms, and stops the
  /// process anyway at `giveUpAt`.
  func stopWhenDrained(giveUpAt: UInt64, _ world: inout World) {
    if process.core?.isDrained ?? true || world.time >= giveUpAt {
      if world.time < giveUpAt { world.observer.counts.cleanShutdowns += 1 }
      return stop(losesPower: false, &world)
    }
    world.schedule(.drainCheck(life, giveUpAt: giveUpAt), at: world.time + 10_000_000)
  }

  // MARK: Event loop iterations

  func scheduleTurn(_ world: inout World) {
    guard isRunning, !process.isPaused, !process.turns.isScheduled, !process.turns.isEmpty else {
      return
    }
    process.turns.scheduled()
    let delay = 8_000 + random.next() & 0x7FFF
    world.schedule(.turn(life), at: world.time + delay)
  }

  func scheduledTurn(_ world: inout World) {
    process.turns.due()
    runTurn(&world)
  }

  private func runTurn(_ world: inout World) {
    guard isRunning, !process.isPaused, !process.turns.isEmpty else { return }
    let now = now(world.time)
    let life = process.life
    let inputs = process.turns.begin()
    for input in inputs {
      deliver(input, now: now, &world)
      guard isRunning, process.life == life else { return }
    }
    process.turns.end(inputs)
    finishTurn(now: now, &world)
    let turn = process.countTurn()
    if turn % Self.turnsPerInvariantCheck == 0 {
      // Skip the core's own assertions if a bug is planted: the external checks must find it.
      if world.options.plant == nil { process.checkInvariants() }
      if world.options.checksLinks, let broken = process.brokenLinkInvariant(now: now.instant) {
        world.violate(.linkInvariant, "\(id): \(broken)")
      }
    }
  }

  private func deliver(_ input: LoopInput, now: Now, _ world: inout World) {
    switch input {
    case .tick: process.step(.tick(gauges()), now: now, &outputs)
    case .read(let read): serve(read, now: now, &world)
    case .apLookedUp(let request): apply([request], now: now, &world)
    case .apBackgroundTask(let partition): takeStep(partition, now: now, &world)
    case .lookedUp(let request): resume(request, now: now, &world)
    case .core(let input):
      if case .persisted(let number, _) = input {
        world.observer.raft.persisted(number, by: id)
        world.observer.apLogs.persisted(number, by: index)
        world.observer.moveSteps.persisted(number, by: index, at: world.time)
      }
      process.step(input, now: now, &outputs)
    }
  }

  private func gauges() -> NodeGauges {
    NodeGauges(
      logRetainedBytes: log.measureRetainedBytes(), logWrittenBytes: log.writtenBytes,
      isUnderPressure: machine.disk.isStoreBehind)
  }

  /// Executes outputs, and feeds back the resulting inputs, until the core produces no more.
  private func finishTurn(now: Now, _ world: inout World) {
    // Use a local variable, because Swift checks exclusivity on every access to a class property.
    var carried = NodeOutputs()
    swap(&carried, &spareOutputs)
    defer {
      carried.removeAll()
      swap(&carried, &spareOutputs)
    }
    for _ in 0..<Self.maximumRounds {
      guard process.finishTurn(now: now, &outputs) else { return }
      swap(&outputs, &carried)
      let hasInput = execute(carried, now: now, &world)
      guard isRunning, hasInput else { return }
      carried.removeAll()
    }
    world.violate(
      .liveness, "livelock: node \(id) still has outputs after \(Self.maximumRounds) loop passes")
    stop(losesPower: false, &world)
  }

  // MARK: Outputs

  /// Executes the core's outputs, log writes first. Returns true if a result was passed to the
  /// core.
  private func execute(_ carried: NodeOutputs, now: Now, _ world: inout World) -> Bool {
    guard copies.restored == nil else { return executeOnCopy(carried, &world) }
    if !carried.persists.isEmpty || !carried.events.isEmpty {
      observe(carried, &world)
    }
    observeAPWrites(carried, now: now, &world)
    checkWipedNodeIsInactive(carried, &world)
    for persist in carried.persists { log.append(.persist(persist)) }
    if carried.sealsLog, carried.persists.isEmpty { log.append(.seal) }
    for read in carried.logReads { log.append(.read(read)) }
    startLogWork(&world)
    guard isRunning else { return false }
    sendFrames(carried, &world)
    do {
      try executeStateCommands(carried, &world)
      let hasApplied = try apply(carried.applies, now: now, &world)
      let hasRead = try read(carried.reads, now: now, &world)
      let hasAPResult = try executeAPOutputs(carried, now: now, &world)
      for (group, through) in carried.compactions {
        try log.compact(group, through: through)
        world.observer.counts.compactions += 1
      }
      for group in carried.rewrites { log.append(.rewrite(group)) }
      executeRemainingOutputs(carried, &world)
      return hasApplied || hasRead || hasAPResult
    } catch {
      stop(because: error, &world)
      return false
    }
  }

  /// Starts the log thread's queued work if the thread is idle and the process is not paused.
  private func startLogWork(_ world: inout World) {
    guard !process.isPaused else { return }
    do throws(StorageError) {
      guard let sync = try log.start(life, &machine.disk, &random, &world) else { return }
      if world.options.reportsPersistedBeforeSync {
        enqueue(.core(.persisted(sync.number, end: sync.end)), &world)
      }
      world.schedule(.syncDone(life), at: sync.endsAt)
      if let powerLossAt = sync.powerLossAt { world.schedule(.powerLoss(life), at: powerLossAt) }
    } catch {
      stop(because: error, &world)
    }
  }

  func sendFrames(_ carried: NodeOutputs, _ world: inout World) {
    for frame in carried.frames {
      if frame.type == .goaway { check(frame.payload, &world) }
      world.transports.send(
        Frame(type: frame.type, stream: frame.stream, payload: frame.payload),
        on: frame.connection, of: index, time: world.time)
    }
    checkDurability(of: carried, &world)
    carried.peerFrames.forEach { connection, writer, range in
      let payload = Bytes(Array(writer.bytes[range]))
      world.transports.send(
        Frame(type: .peer, stream: 0, payload: payload), on: connection, of: index,
        time: world.time)
    }
    for reply in carried.replies {
      let payload = Bytes(Array(carried.replyBytes.bytes[reply.start..<reply.end]))
      world.transports.send(
        Frame(type: .response, stream: reply.stream, payload: payload), on: reply.connection,
        of: index, time: world.time)
    }
    for action in carried.connections { world.execute(action, of: index) }
    for datagram in carried.datagrams { world.send(datagram, of: index) }
    world.drainNetwork()
  }

  /// Reports a GOAWAY that alleges a protocol violation, since no simulated peer sends invalid
  /// data.
  private func check(_ goaway: Bytes, _ world: inout World) {
    guard let goaway = try? Goaway(decoding: goaway), goaway.reason == .protocolViolation else {
      return
    }
    world.violate(.peerProtocol, "\(id) reported a protocol violation: \(goaway.message)")
  }

  // MARK: State machines

  /// Executes replica removals, replica creations and snapshot commands. Must run before applies
  /// and reads, which may need the state that was just created or installed.
  private func executeStateCommands(
    _ carried: NodeOutputs, _ world: inout World
  ) throws(StorageError) {
    for group in carried.removals { try state.machines.remove(group) }
    for creation in carried.creations {
      _ = try state.machines.create(
        creation.group, generation: creation.generation, configuration: creation.configuration,
        meta: creation.map)
    }
    for action in carried.snapshots {
      let maximum = world.options.profile.snapshotChunkBytes
      let answer = try state.execute(
        action, maximumChunkBytes: maximum, &world.observer.counts)
      try checkState(after: action, &world)
      guard let answer else { continue }
      switch answer {
      case .flush(let flush): self.flush(flush, &world)
      case .step(let transfer, let step):
        if case .stepDone(let problem?) = step {
          world.violate(.nodeStopped, "\(id) rejected a leader's snapshot chunk: \(problem)")
        }
        world.schedule(
          .input(life, .core(.snapshot(transfer, step))), at: machine.disk.readEnds(world.time))
      }
    }
  }

  /// Applies entries. One call in eight simulates a cache miss, which parks entries that need
  /// stored records until those have been read from disk.
  private func apply(
    _ requests: [ApplyRequest], now: Now, _ world: inout World
  ) throws(StorageError) -> Bool {
    guard !requests.isEmpty else { return false }
    state.machines.store.missesMemory = random.chance(1, in: 8)
    let outcome = try state.machines.applyInMemory(requests)
    state.machines.store.missesMemory = false
    for parked in outcome.parked {
      var request = parked.request
      request.records = try state.machines.lookUp(parked.keys[...])
      world.observer.counts.parkedApplies += 1
      world.schedule(.input(life, .lookedUp(request)), at: machine.disk.readEnds(world.time))
    }
    let results = outcome.results
    for result in results {
      guard var request = requests.first(where: { $0.group == result.group }) else { continue }
      request.entries.removeSubrange(result.results.count...)
      let firstApplied = world.observer.raft.applied(request, result, by: id)
      for at in firstApplied {
        world.observer.effects.applied(
          request.entries[at], result.results[at], group: request.group)
      }
      world.record(
        5, UInt64(index) << 32 | UInt64(request.group.rawValue), result.digest,
        "\(id) applies \(request.group) through \(result.index) (\(result.results))")
      try checkEffects(of: request, &world)
    }
    world.collectFindings()
    guard !results.isEmpty, !losesPower(after: results, &world) else { return false }
    process.step(.applied(results), now: now, &outputs)
    return true
  }

  private func losesPower(after results: [ApplyResult], _ world: inout World) -> Bool {
    let before = world.observer.counts.entriesApplied
    let after = results.reduce(before) { $0 + UInt64($1.results.count) }
    world.observer.counts.entriesApplied = after
    guard let entry = world.options.powerLossAtEntry, (before + 1...after).contains(entry) else {
      return false
    }
    world.schedule(.powerLoss(life), at: world.time)
    return true
  }

  private func resume(_ request: ApplyRequest, now: Now, _ world: inout World) {
    // A snapshot may have replaced the state while the request was waiting for a disk read.
    guard state.machines.isOpen(request.group, request.generation) else { return }
    do throws(StorageError) {
      _ = try apply([request], now: now, &world)
    } catch {
      stop(because: error, &world)
    }
  }

  private func read(
    _ reads: [NodeOutputs.Read], now: Now, _ world: inout World
  ) throws(StorageError) -> Bool {
    var hasRead = false
    for read in reads {
      // Most gets complete inline. Other reads and simulated cache misses go to the read thread.
      if case .get = read.command, !random.chance(1, in: 16) {
        serve(read, now: now, &world)
        hasRead = true
      } else {
        world.schedule(.input(life, .read(read)), at: machine.disk.readEnds(world.time))
      }
    }
    return hasRead
  }

  private func serve(_ read: NodeOutputs.Read, now: Now, _ world: inout World) {
    do {
      // The result is `nil` if the group was removed in the meantime.
      let found = try state.machines.beginRead(read.group, read.command)?.finish()
      process.step(.readDone(read.number, found), now: now, &outputs)
    } catch {
      stop(because: error, &world)
    }
  }

  // MARK: Flushes, identity, fatal errors

  private func executeRemainingOutputs(_ carried: NodeOutputs, _ world: inout World) {
    if carried.flushState { flush(.retention, &world) }
    // Save the cluster ID in the node's identity only after the cluster map has been flushed.
    if let id = carried.clusterID {
      learnedClusterID = id
      flush(.identity(id), &world)
    }
    saveFiles(carried, &world)
    if let reason = carried.fatal { stop(saying: reason, &world) }
  }
}
