internal import KVBase
internal import KVCommand
internal import KVFiles
internal import KVLog
internal import KVLoop
internal import KVNodeCore
internal import KVRocks
internal import KVState
internal import KVWire

/// The production driver of a node. It is an actor that runs on the node's event loop, owns the
/// `NodeCore`, feeds it inputs and executes its outputs. All protocol decisions are made by the
/// core.
actor Worker {
  nonisolated let loop: EventLoop
  nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe loop.asUnownedSerialExecutor() }

  let configuration: ServerConfiguration
  var core: NodeCore
  var outputs = NodeOutputs()
  var spareOutputs = NodeOutputs()
  /// Whether `finishTurn` must run, usually because the core has received an input.
  var needsTurn = true
  var reads = ReadQueue()

  var directory: DataDirectory
  let log: Unchecked<FileLog>
  let machines: Unchecked<StateMachines<RocksStore>>
  let apStates: Unchecked<APStates<RocksStore>>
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
  /// Snapshots that are installed but not yet activated.
  var prepared: [GroupID: PreparedGeneration] = [:]

  private var timer: LoopTimer?
  /// Triggers another event loop iteration for the remaining work if the previous one hit its time
  /// limit.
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
    apStates = stores.apStates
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
      // From now on, only the writer thread uses the file.
      let file = Unchecked(try EventsFile(path: path, node: configuration.node.node))
      events = WriterThread(name: "kv-events", limit: Limits.waitingEvents) {
        file.value.append($0.event, wallMilliseconds: $0.wallMilliseconds)
      }
    } else {
      events = nil
    }
  }

  func start(_ listen: HostPort) throws(LoopError) {
    RocksStore.disablePerfCounters()
    let loop = loop
    logThread = LogThread(log: log.value) { [weak self] result in
      guard let self else { return }
      // The post cannot fail for lack of room, because the core has only a few log writes in
      // flight.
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
    // Applying an empty list starts any background work that the ap replicas need after log replay.
    apply([APApplyRequest]())
  }

  /// Writes a line to the node's log output. Can be called from any thread.
  nonisolated func report(_ line: String) { reports.append(line) }

  /// Writes a final line and waits for it to be written, unless the reader of the output is
  /// blocked.
  nonisolated func report(last line: String) {
    reports.append(line)
    reports.stop()
  }

  // MARK: Datagrams

  /// Opens the UDP socket for gossip. If that fails, members are probed over TCP connections, which
  /// is slower.
  private func receiveDatagrams(on address: HostPort) {
    do throws(LoopError) {
      datagrams = try DatagramSocket(loop: loop, on: address) { [weak self] payload in
        self?.assumeIsolated { $0.step(.datagram(payload)) }
      }
    } catch {
      report("warning: UDP is unavailable, so gossip probes use TCP only: \(error)")
    }
  }

  /// Sends a datagram. If the destination is a host name, uses the IP address that the TCP
  /// connection to the same destination resolved.
  func send(_ datagram: NodeOutputs.Datagram) {
    guard let address = HostPort(parsing: datagram.address), let datagrams,
      !datagrams.send(datagram.payload, to: address),
      let numeric = transports.values.first(where: { $0.dialed == address })?.remote
    else { return }
    _ = datagrams.send(datagram.payload, to: numeric)
  }

  // MARK: Event loop iterations

  /// Passes an input to the core. `finishTurn` runs at the end of the current event loop iteration.
  func step(_ input: NodeInput) {
    core.step(input, now: SystemClock.now(), into: &outputs)
    needsTurn = true
  }

  private func tick() {
    ticksSinceGauges += 1
    // These measurements query the stores, which is too expensive to do on every 10 ms tick.
    if ticksSinceGauges >= 100 {
      ticksSinceGauges = 0
      measureState()
      loadMeter.measure(now: SystemClock.instant())
      let stalled = reads.stalled(now: SystemClock.instant()) {
        transports[$0]?.hasDrained ?? false
      }
      for connection in stalled { transports[connection]?.disconnect() }
    }
    // Retry deferred reads on every tick. The reads that blocked them may have ended without
    // triggering a retry.
    beginHeldReads()
    let log = log.value.statistics
    step(
      .tick(
        NodeGauges(
          logRetainedBytes: log.retainedBytes, logWrittenBytes: UInt64(log.bytesWritten),
          disk: space.usage, isUnderPressure: machines.value.store.isUnderPressure,
          load: loadMeter.load)))
  }

  /// Measures disk usage on a background thread, because the store may have to read files.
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

  /// Called after the event loop has read all available input. Calls `finishTurn` and executes the
  /// outputs, and repeats while those outputs immediately produce new inputs. If that takes too
  /// long, as after a stall, the rest waits until the loop has serviced its timers and sockets.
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
      var requested = NodeOutputs()
      swap(&requested, &spareOutputs)
      execute(&requested, now: now)
      requested.removeAll()
      swap(&requested, &spareOutputs)
    }
    // Check for shutdown last, after the final replies have been handed to their connections.
    if let deadline = shutdownDeadline, !hasStopped,
      core.isDrained || SystemClock.instant() >= deadline
    {
      stop(nil)
    }
  }

  // MARK: Shutdown

  func beginShutdown() {
    guard shutdownDeadline == nil, !hasStopped else { return stop(nil) }
    report("shutting down: transferring leaderships")
    shutdownDeadline = SystemClock.instant() + .seconds(10)
    step(.shutdown)
  }

  /// Stops the node immediately. `problem` is the reason for an unplanned stop, or `nil` for a
  /// requested one. A requested stop first flushes the applied state, so that the next start has
  /// little to replay.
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
    // Use a separate thread, because joining threads blocks and the event loop must keep running to
    // close its connections.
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
