internal import KVBase
internal import KVCommand
internal import KVFiles
internal import KVLog
internal import KVLoop
internal import KVNodeCore
internal import KVRocks
internal import KVState
internal import KVWire

/// The interpreter of one node: an actor on its event loop that owns the core and carries out what
/// it asks for. It decides nothing.
actor Worker {
  nonisolated let loop: EventLoop
  nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe loop.asUnownedSerialExecutor() }

  let configuration: ServerConfiguration
  var core: NodeCore
  var outputs = NodeOutputs()
  var spareOutputs = NodeOutputs()
  /// Something was given to the core since its last turn.
  var needsTurn = true
  var reads = ReadQueue()

  var directory: DataDirectory
  let log: Unchecked<SegmentedLog>
  let machines: Unchecked<StateMachines<RocksStore>>
  let quorums: Unchecked<QuorumStates<RocksStore>>
  private let reports: WriterThread<String>
  private let onStop: @Sendable (String?) -> Void
  let events: WriterThread<(event: NodeEvent, wallMilliseconds: UInt64)>?

  var logThread: LogThread?
  let threads = FileThreads()
  var lookups = ApplyLookups()
  private var space = DiskSpace()
  private var ticksSinceGauges = 0

  var listener: Listener?
  private var datagrams: DatagramSocket?
  private var loadMeter = LoadMeter()
  var transports: [ConnectionID: Transport] = [:]
  var snapshotReaders: [TransferID: Unchecked<SnapshotReader<RocksView>>] = [:]
  /// Installed, and not yet activated.
  var prepared: [GroupID: PreparedGeneration] = [:]

  private var timer: LoopTimer?
  /// Begins the next turn where the last one was cut short.
  private var nextTurn: LoopTimer?
  private var shutdownDeadline: Instant?
  private var hasStopped = false
  var refusedReports = RefusalReports()

  init(
    loop: EventLoop, configuration: ServerConfiguration, stores: OpenedStores,
    log write: @escaping @Sendable (String) -> Void, onStop: @escaping @Sendable (String?) -> Void
  ) throws(StorageError) {
    self.loop = loop
    self.configuration = configuration
    reports = WriterThread(name: "kv-report", limit: Limits.waitingReports, write: write)
    self.onStop = onStop
    directory = stores.directory
    log = Unchecked(stores.log)
    machines = stores.machines
    quorums = stores.quorums
    var seed = SystemRandomNumberGenerator()
    core = NodeCore(
      configuration: configuration.node, recovery: stores.recovery,
      random: SeededRandom(seed: seed.next()), now: SystemClock.now())
    #if PlantedFaults
      if let fault = configuration.plantedFault {
        core.plant(fault)
        machines.value.plantedFault = fault
      }
    #endif
    if let path = configuration.eventsFile {
      // From here on used by that thread alone.
      let file = Unchecked(try EventsFile(path: path, node: configuration.node.node))
      events = WriterThread(name: "kv-events", limit: Limits.waitingEvents) {
        file.value.append($0.event, wallMilliseconds: $0.wallMilliseconds)
      }
    } else {
      events = nil
    }
  }

  func start(_ listen: HostPort) throws(LoopError) {
    RocksStore.quietThread()
    let loop = loop
    logThread = LogThread(log: log.value) { [weak self] result in
      guard let self else { return }
      // Never refused: the core has few writes on their way at one time.
      _ = loop.post { self.assumeIsolated { $0.logWritten(result) } }
    }
    listener = try Listener(
      loop: loop, on: listen,
      connectionLimit: configuration.node.clientLimit + Limits.connectionsForNodes,
      handler: Acceptor(worker: self))
    receiveDatagrams(on: listen)
    loop.onTurnEnd = { [weak self] in self?.assumeIsolated { $0.endTurn() } }
    let timer = LoopTimer(loop: loop) { [weak self] in self?.assumeIsolated { $0.tick() } }
    let interval = NodeCore.tickInterval
    timer.start(after: interval, every: interval)
    self.timer = timer
    nextTurn = LoopTimer(loop: loop) { [weak self] in
      self?.assumeIsolated { $0.needsTurn = true }
    }
    // What the log brought back may want steps in the background.
    apply([QuorumApplyRequest]())
  }

  /// For whoever runs the node, on any thread.
  nonisolated func report(_ line: String) { reports.append(line) }

  /// The last line: it is written, unless nobody takes it.
  nonisolated func report(last line: String) {
    reports.append(line)
    reports.stop()
  }

  // MARK: Datagrams

  /// Without them members are probed over connections, which takes longer.
  private func receiveDatagrams(on address: HostPort) {
    do throws(LoopError) {
      datagrams = try DatagramSocket(loop: loop, on: address) { [weak self] payload in
        self?.assumeIsolated { $0.give(.datagram(payload)) }
      }
    } catch {
      report("warning: \(error): other nodes are probed over connections only")
    }
  }

  /// A name stands for what the connection to the same address has found.
  func send(_ datagram: NodeOutputs.Datagram) {
    guard let address = HostPort(parsing: datagram.address), let datagrams,
      !datagrams.send(datagram.payload, to: address),
      let numeric = transports.values.first(where: { $0.dialed == address })?.remote
    else { return }
    _ = datagrams.send(datagram.payload, to: numeric)
  }

  // MARK: Turns

  /// Gives the core an input; its turn ends with the loop's.
  func give(_ input: NodeInput) {
    core.step(input, now: SystemClock.now(), into: &outputs)
    needsTurn = true
  }

  private func tick() {
    ticksSinceGauges += 1
    // These ask the stores, which is not for every ten milliseconds.
    if ticksSinceGauges >= 100 {
      ticksSinceGauges = 0
      measureState()
      loadMeter.measure(now: SystemClock.instant())
      let stalled = reads.stalled(now: SystemClock.instant()) {
        transports[$0]?.hasDrained ?? false
      }
      for connection in stalled { transports[connection]?.cut() }
    }
    // Others may have ended without an output that would begin these.
    beginHeldReads()
    let log = log.value.statistics
    give(
      .tick(
        NodeGauges(
          logRetainedBytes: log.retainedBytes, logWrittenBytes: UInt64(log.bytesWritten),
          disk: space.usage, isUnderPressure: machines.value.store.isUnderPressure,
          load: loadMeter.load)))
  }

  /// The store may look into files for it.
  private func measureState() {
    guard !space.isMeasuring else { return }
    space.isMeasuring = true
    let (machines, path) = (machines, directory.path)
    let loaded = (0..<core.map.partitions).map {
      machines.value.loadedBytes(of: GroupID(partition: PartitionID(UInt16($0))))
    }
    inBackground(threads.flushes) { () throws(StorageError) in
      DiskSpace.measure(machines.value, loaded: loaded, at: path)
    } then: { worker, usage in
      worker.space.isMeasuring = false
      worker.space.usage = usage
      worker.reclaimSpace()
    }
  }

  private func reclaimSpace() {
    guard
      let partition = space.nextToReclaim(
        core.map, own: configuration.node.node, load: loadMeter.load)
    else {
      return
    }
    let store = machines.value.store
    inBackground(threads.compactions) { () throws(StorageError) in
      for range in StateKey.ranges(of: partition) { store.compact(from: range.from, to: range.to) }
    } then: { worker, _ in
      worker.space.isReclaiming = false
    }
  }

  /// The loop has read everything that was there: one turn of the core for all of it, and for what
  /// its outputs bring at once. Where that takes long, as after a stall, the rest waits until the
  /// loop has looked at its timers and sockets.
  private func endTurn() {
    var began: Instant?
    while needsTurn, !hasStopped {
      needsTurn = false
      let now = SystemClock.now()
      if let began, now.instant - began >= Limits.turnLength {
        nextTurn?.start(after: .zero)
        break
      }
      began = began ?? now.instant
      core.finishTurn(now: now, into: &outputs)
      guard !outputs.isEmpty else { break }
      swap(&outputs, &spareOutputs)
      var asked = NodeOutputs()
      swap(&asked, &spareOutputs)
      carryOut(&asked, now: now)
      asked.removeAll()
      swap(&asked, &spareOutputs)
    }
    // After the turn: its last answers have been given to their connections.
    if let deadline = shutdownDeadline, !hasStopped,
      core.isDrained || SystemClock.instant() >= deadline
    {
      stop(nil)
    }
  }

  // MARK: Stopping

  func beginShutdown() {
    guard shutdownDeadline == nil, !hasStopped else { return stop(nil) }
    report("shutting down: handing over leaderships")
    shutdownDeadline = SystemClock.instant() + .seconds(10)
    give(.shutdown)
  }

  /// Stops at once; `problem` says why where nobody asked for it. Where somebody did, what was
  /// applied is made durable first, so that the next start has little to replay.
  func stop(_ problem: String?) {
    guard !hasStopped else { return }
    hasStopped = true
    timer?.close()
    nextTurn?.close()
    listener?.close()
    datagrams?.close()
    loop.onTurnEnd = nil
    let logThread = logThread
    let threads = threads
    let events = events
    let reports = reports
    let machines = machines
    let loop = loop
    let onStop = onStop
    let directory = directory
    let history = core.history
    snapshotReaders.removeAll()
    // Joining threads blocks, and the loop must go on to close its connections.
    _ = NamedThread(name: "kv-stop") {
      logThread?.stop()
      threads.stop()
      events?.stop()
      if problem == nil || history.fencedBecause != nil {
        try? directory.save(history)
        _ = try? machines.value.flush()
      }
      threads.compactions.stop()
      loop.stop()
      directory.release()
      if let problem { reports.append("stopped: \(problem)") }
      reports.stop()
      onStop(problem)
    }
  }
}
