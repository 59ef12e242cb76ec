internal import KVAccess
internal import KVBase
internal import KVCommand
internal import KVDriver
internal import KVFiles
internal import KVHost
internal import KVLog
internal import KVLoop
internal import KVNodeContract
internal import KVNodeCore
internal import KVRocks
internal import KVState
internal import KVTLS
internal import KVTracing
internal import KVWatch
internal import KVWire

/// The event loop of a server. It is an actor that runs on that loop, passes socket events and
/// ticks to the `NodeDriver`, measures the disk, and stops the process.
actor Worker {
  nonisolated let loop: EventLoop
  nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe loop.asUnownedSerialExecutor() }

  let driver: NodeDriver<ServerIO>
  let io: ServerIO
  nonisolated let metricsThread: ThreadPool
  let spans: SpanExporter?
  nonisolated let healthMonitor = HealthMonitor()
  nonisolated let certificates: CertificateMonitor
  nonisolated let auditLog: AuditLog
  /// A copy of the core's access policy, for other threads.
  nonisolated let accessPolicy = Locked(AccessPolicy(AccessTable(), .pending))
  nonisolated let peerEtcdURLs = Locked<[(NodeID, EtcdURL)]>([])
  nonisolated let redisNodes = Locked<RedisNodes?>(nil)
  nonisolated let configuration: ServerConfiguration
  private let stores: OpenedStores
  var largeWriteRows: Int { stores.machines.value.largeWriteRows }
  private let reports: WriterThread<String>
  private let jobs: any JobRunner
  private let onStop: @Sendable (String?) -> Void

  private var space = DiskSpace()
  private var compactions = CompactionSchedule()
  private var compactor: RocksCompactor
  private var volumeMeter: VolumeMeter
  private var sampler: StoreSampler
  private var loadMeter = LoadMeter()
  /// The utilization of the busiest worker.
  private var load: UInt16 = 0
  private var pauses = PauseMonitor()
  private var warnings = SecurityWarnings()
  private var unknownPeers: UnknownPeers
  private var zones: ZoneAlarms
  private var ports: PortRelay?
  private var hasBeenReady = false
  private var certificateExpiry: UInt64 = 0
  private var nextHealthSample = Instant.zero
  private var nextGauges = SystemClock.instant() + .seconds(1)
  /// The value of `NodeDriver.sleepsUntil` for which `timer` is set.
  private var sleepsUntil: Instant?
  /// The epoch of the cluster map from which `accessPolicy` was derived.
  private var policyEpoch: Epoch?

  private var otherWorkers: [WorkerThread] = []
  private var listener: Listener?
  private var timer: LoopTimer?
  /// Triggers another event loop iteration for the remaining work if the previous one hit its time
  /// limit.
  private var nextTurn: LoopTimer?
  /// The value of `EventLoop.polls` at the end of the last iteration.
  private var polls: UInt64 = 0
  private var shutdownDeadline: Instant?
  private var hasStopped = false

  init(
    loop: EventLoop, configuration: ServerConfiguration, stores: OpenedStores, jobs: any JobRunner,
    log write: @escaping @Sendable (String) -> Void, onStop: @escaping @Sendable (String?) -> Void
  ) throws(StorageError) {
    self.loop = loop
    self.configuration = configuration
    self.stores = stores
    self.jobs = jobs
    self.onStop = onStop
    compactor = RocksCompactor(stores.machines.value.store)
    volumeMeter = VolumeMeter(directory: stores.directory.path)
    sampler = StoreSampler(log: stores.log.statistics)
    let io = ServerIO(
      logger: try NodeLogger(configuration, write: write), workers: configuration.node.workers)
    reports = io.logger.lines
    auditLog = io.logger.audits
    certificates = CertificateMonitor(configuration)
    unknownPeers = UnknownPeers(configuration.node)
    zones = ZoneAlarms(node: configuration.node.node, givenZone: configuration.givenZone)
    metricsThread = io.threads.metrics
    let reporter = RequestReporter(configuration, io: io)
    spans = reporter.exporter
    var seed = SystemRandomNumberGenerator()
    driver = NodeDriver(
      configuration: configuration.node, recovery: stores.recovery,
      stores: NodeStores(
        log: stores.log, machines: stores.machines.value, apStates: stores.apStates.value,
        saveRows: QuarantineFolder(in: stores.directory.path).save),
      files: stores.directory, io: io, jobs: jobs, random: SeededRandom(seed: seed.next()),
      reporting: reporter.reporting)
    self.io = io
    let file = FeedFile(stores.directory.path, configuration.node)
    if let notice = driver.withCore({ core, _ in file.load(into: &core) }) {
      reports.append(notice)
    }
  }

  func start(_ listen: HostPort) throws(LoopError) {
    RocksStore.disablePerfCounters()
    let loop = loop
    io.worker = self
    listener = try Listener(
      loop: loop, on: listen,
      connectionLimit: configuration.node.clientLimit + ServerLimits.connectionsForNodes,
      tls: configuration.tls, handler: Acceptor(worker: self))
    // These closures run on the event loop and inherit the actor's isolation, which is much cheaper
    // than `assumeIsolated` on every call. `stop` releases them.
    let deliver: (LogThread.Outcome) -> Void = { self.logWritten($0) }
    let written = Unchecked(deliver)
    loop.onTurnEnd = { self.endTurn() }
    let timer = LoopTimer(loop: loop) { self.tick() }
    io.logThread = LogThread(log: stores.log, monitor: healthMonitor) { result in
      // The post cannot fail for lack of room, because the core has only a few log writes in
      // flight.
      _ = loop.post { written.value(result) }
    }
    // Datagrams are neither encrypted nor authenticated.
    if configuration.tls == nil { receiveDatagrams(on: listen) }
    let interval = NodeConfiguration.tickInterval
    timer.start(after: interval, every: interval)
    self.timer = timer
    nextTurn = LoopTimer(loop: loop) {}
    startOtherWorkers()
    driver.start()
    checkAlarms()
    sampleHealth()
    publishPolicy()
  }

  private func startOtherWorkers() {
    guard let logThread = io.logThread else { return }
    let loop = loop
    let reports = reports
    let deliver = Unchecked<([WorkerReport]) -> Void> { [driver] in
      for report in $0 { driver.step(.report(report)) }
    }
    let shared = WorkerThread.Shared(
      log: logThread, threads: io.threads, jobs: jobs,
      report: { reports.append($0) },
      // A report must not be lost, and the loop stops only after the workers.
      send: { sent in loop.postEventually { deliver.value(sent) } },
      fail: { [weak self] reason in
        loop.postEventually { [self] in self?.assumeIsolated { $0.stop(for: reason) } }
      })
    let all = NodeStores(
      log: stores.log, machines: stores.machines.value, apStates: stores.apStates.value,
      saveRows: QuarantineFolder(in: stores.directory.path).save)
    var node = configuration.node
    for index in 1..<node.workers.count {
      node.workers = WorkerLayout(count: node.workers.count, index: index)
      let part = all.split(for: node.workers)
      otherWorkers.append(WorkerThread(node, stores.recovery, stores: part, shared))
    }
    driver.workers = otherWorkers.map { $0.send }
  }

  func reportPortEvents(to handle: @escaping @Sendable (PortEvent) -> Void) {
    ports = PortRelay(handle)
    driver.onPortMessage = { handle(.message($0)) }
  }

  /// Writes a line to the node's log output. Can be called from any thread.
  nonisolated func report(_ line: String) { reports.append(line) }

  /// Writes a final line and waits for it to be written, unless the reader of the output is
  /// blocked.
  nonisolated func report(last line: String) {
    reports.append(line)
    reports.stop()
  }

  /// Opens the UDP socket for gossip. If that fails, members are probed over TCP connections, which
  /// is slower.
  private func receiveDatagrams(on address: HostPort) {
    do throws(LoopError) {
      io.datagrams = try DatagramSocket(loop: loop, on: address) { [weak self] payload in
        self?.assumeIsolated { $0.driver.step(.datagram(payload)) }
      }
    } catch {
      report("warning: UDP is unavailable, so gossip probes use TCP only: \(error)")
    }
  }

  // MARK: Event loop iterations

  private func logWritten(_ result: LogThread.Outcome) {
    sampler.logWritten()
    switch result {
    case .success(let written): driver.step(written.persisted)
    case .failure(let error): stop(error.withRemedy)
    }
  }

  private func tick() {
    let now = SystemClock.instant()
    let isIdle = sleepsUntil != nil
    if let line = pauses.tick(now: now, isIdle: isIdle) { report(line) }
    if now >= nextHealthSample {
      nextHealthSample = now + .milliseconds(isIdle ? 300 : 100)
      sampleHealth()
    }
    // These measurements query the stores, which is too expensive to do on every 10 ms tick.
    if now >= nextGauges {
      nextGauges = now + .seconds(1)
      measureState()
      checkAlarms()
      loadMeter.measure(now: now)
      load = otherWorkers.reduce(loadMeter.load) { max($0, $1.load) }
    }
    if sampler.tick() {
      let segmentsStarted = sampler.log.segmentsStarted
      sampler.log = stores.log.statistics
      if sampler.log.segmentsStarted != segmentsStarted { prepareSpare() }
      sampler.isUnderPressure = stores.machines.value.store.isUnderPressure
    }
    let log = sampler.log
    var gauges = NodeGauges(
      logRetainedBytes: log.retainedBytes, logWrittenBytes: UInt64(log.bytesWritten),
      disk: space.usage, volumes: volumeMeter.volumes,
      isUnderPressure: sampler.isUnderPressure,
      load: load, compactions: compactions.status)
    gauges.alarms = warnings.alarms + unknownPeers.alarms + zones.alarms
    gauges.certificateExpiry = certificateExpiry
    gauges.cpuTime = LoadMeter.cpuTime() ?? .zero
    driver.tick(gauges)
    io.controlFloods(hasBacklog: driver.hasWaitingRequests, now: now)
    if let peers = driver.withCore({ core, _ in core.portPeers }) { ports?.tick(peers, now: now) }
    let ballast = driver.withCore { core, _ in core.ballastBytes }
    if let job = volumeMeter.tick(logBytes: log.bytesWritten, ballastBytes: ballast) {
      inBackground(io.threads.space, job) { $0.volumeMeter.finished($1) }
    }
  }

  private func sampleHealth() {
    guard !hasStopped else { return }
    let now = SystemClock.instant()
    let sample = driver.withCore { [node = configuration.node.node] core, _ in
      HealthMonitor.Sample(
        canServe: core.canServe, waitsFor: core.waitsFor, memberState: core.map.member(node)?.state,
        isRestoring: core.map.restore != nil, refillingVoters: core.refillingVoters,
        laggingVoters: core.laggingVoters(now: now), workersReportedAt: core.workersReportedAt)
    }
    healthMonitor.record(sample, now: now)
    let urls = driver.withCore { core, _ in core.peerEtcdURLs }
    peerEtcdURLs.withLock { $0 = urls }
    if let own = configuration.node.redis {
      let nodes = driver.withCore { core, _ in core.redisNodes(own: own, now: now) }
      redisNodes.withLock { $0 = nodes }
    }
    unknownPeers.update(map)
    guard !hasBeenReady, driver.withCore({ core, _ in core.health.isReady }) else { return }
    hasBeenReady = true
    let members = map.members.map { "\($0.node)" }.joined(separator: ", ")
    report("the cluster is ready: every group on this node has a leader; members: \(members)")
  }

  /// The policy changes only with the cluster map. The event loop flushes replies after `endTurn`,
  /// so the HTTP port enforces a change before this node acknowledges it.
  private func publishPolicy() {
    guard driver.mapEpoch != policyEpoch, !hasStopped else { return }
    policyEpoch = driver.mapEpoch
    let policy = driver.withCore { core, _ in core.accessPolicy }
    accessPolicy.withLock { $0 = policy }
  }

  private func checkAlarms() {
    certificateExpiry = certificates.expiry
    let alarms = certificates.alarms(wallMilliseconds: SystemClock.wallMilliseconds())
    for warning in warnings.update(alarms: alarms + auditLog.alarms) { report(warning) }
    let meta = driver.withCore { core, _ in (map: core.map, leads: core.leadsMeta) }
    zones.update(meta.map, leadsMeta: meta.leads)
    // A node that has just started may have an outdated cluster map.
    guard hasBeenReady else { return }
    if let warning = unknownPeers.takeWarning() { report(warning) }
    for warning in zones.takeWarnings() { report(warning) }
  }

  /// Called after the event loop has read all available input.
  private func endTurn() {
    if loop.polls != polls {
      polls = loop.polls
      io.clientReads.endIteration(now: SystemClock.instant())
      driver.startWaitingRequests()
    }
    if !driver.endTurn() || driver.canStartRequests { nextTurn?.start(after: .zero) }
    if driver.sleepsUntil != sleepsUntil { rescheduleTicks() }
    publishPolicy()
    configuration.clientDescriptors.setConnections(listener?.connections ?? 0)
    // Check for shutdown last, after the final replies have been handed to their connections.
    guard let deadline = shutdownDeadline else { return }
    if driver.withCore({ core, _ in core.isDrained }) || SystemClock.instant() >= deadline {
      stop(nil)
    }
  }

  private func rescheduleTicks() {
    sleepsUntil = driver.sleepsUntil
    let now = SystemClock.instant()
    // The timer drops fractions of a millisecond from both the delay and its own clock.
    let delay = sleepsUntil.map { max($0, now) - now + .milliseconds(2) } ?? .zero
    timer?.start(after: delay, every: NodeConfiguration.tickInterval)
  }

  // MARK: Background work

  /// Runs the blocking `body` on `pool`, then calls `next` with its result on the event loop.
  nonisolated func inBackground<Value: Sendable>(
    _ pool: ThreadPool, _ body: @escaping @Sendable () -> Value,
    then next: @escaping @Sendable (isolated Worker, Value) -> Void
  ) {
    pool.run { [weak self] in
      let value = body()
      guard let self else { return }
      if !loop.postBlocking({ self.assumeIsolated { next($0, value) } }) {
        report("error: lost a background I/O result: the event loop is blocked or has stopped")
      }
    }
  }

  var map: ClusterMap { driver.map }

  /// Measures disk usage on a background thread, because the store may have to read files.
  private func measureState() {
    guard !space.isMeasuring else { return }
    space.isMeasuring = true
    let machines = stores.machines
    let path = stores.directory.path
    let loaded = (0..<map.partitions).map {
      machines.value.loadedBytes(of: GroupID(partition: PartitionID(UInt16($0))))
    }
    inBackground(io.threads.flushes) { [space] in
      DataDirectory.isGone(path) ? nil : space.measured(machines.value, loaded: loaded, at: path)
    } then: { worker, space in
      // The log notices its own deletion, but it may be on another disk.
      guard let space else { return worker.stop(StorageError.deleted(path).description) }
      worker.space = space
      worker.compactIfDue()
    }
  }

  /// Creates the log's next segment file ahead of time, unless that would take the last free space.
  private func prepareSpare() {
    let needed = UInt64(configuration.segmentBytes * ServerLimits.freeSegmentsForSpare)
    inBackground(io.threads.spares) { [log = stores.log] in
      Result { () throws(StorageError) in
        guard let space = FileSystemSpace(at: log.directory.path), space.freeBytes >= needed else {
          return
        }
        try log.prepareSpare()
      }
    } then: { worker, result in
      if case .failure(let error) = result { worker.stop(error.withRemedy) }
    }
  }

  private func compactIfDue() {
    let reserve: UInt64 = DiskReserve.compactionBytes(
      totalBytes: volumeMeter.volumes.first { $0.contents == .state }?.totalBytes ?? 0,
      configured: configuration.node.diskReserveBytes)
    let job = compactions.next(
      requested: driver.withCore { core, _ in core.requestedCompaction }, space.usage,
      load: load, isChangingMembers: map.isChangingMembers, reserveBytes: reserve,
      now: SystemClock.instant())
    guard let job, !hasStopped else { return }
    inBackground(io.threads.compactions) { [compactor, path = stores.directory.path] in
      var compactor = compactor
      let result = CompactionSchedule.run(job, on: &compactor, in: path)
      return (result, compactor)
    } then: { worker, ended in
      worker.compactionEnded(ended.0)
      worker.compactor = ended.1
    }
  }

  private func compactionEnded(_ result: CompactionSchedule.Result) {
    if result.problem != compactions.status.problem, !hasStopped {
      report(result.problem.map { "warning: \($0)" } ?? "compactions succeed again")
    }
    compactions.ended(result, now: SystemClock.instant())
  }

  // MARK: Shutdown

  func beginShutdown() {
    guard shutdownDeadline == nil, !hasStopped else { return stop(nil) }
    healthMonitor.shutdownBegan()
    report("shutting down: transferring leaderships")
    shutdownDeadline = SystemClock.instant() + .seconds(10)
    driver.step(.shutdown)
  }

  func stop(for reason: StopReason) {
    switch reason {
    case .storage(let error): stop(error.withRemedy)
    case .requestedByCore(let problem):
      guard driver.withCore({ core, _ in core.hasLeft }) else { return stop(problem) }
      report("this node has left the cluster; its data is on the other nodes")
      stop(nil)
    }
  }

  /// Stops the node immediately. `problem` is the reason for an unplanned stop, or `nil` for a
  /// requested one. A requested stop first flushes the applied state, so that the next start has
  /// little to replay.
  func stop(_ problem: String?) {
    guard !hasStopped else { return }
    hasStopped = true
    healthMonitor.loopStopped()
    timer?.close()
    nextTurn?.close()
    listener?.close()
    io.datagrams?.close()
    loop.onTurnEnd = nil
    driver.halt()
    let logThread = io.logThread
    let threads = io.threads
    let events = io.logger.events
    let machines = stores.machines
    let directory = stores.directory
    let lineage = driver.withCore { core, _ in core.lineage }
    let feedFile = FeedFile(directory.path, configuration.node)
    let readFeed = Unchecked { [driver] in driver.withCore { core, _ in feedFile.contents(core) } }
    // Use a separate thread, because joining threads blocks and the event loop must keep running to
    // close its connections.
    _ = NamedThread(name: "kv-stop") {
      [loop, reports, spans, auditLog, otherWorkers, onStop] in
      machines.value.store.cancelCompactions()
      for worker in otherWorkers { worker.stop() }
      // This follows the last reports of the workers on the loop.
      let feed = problem == nil ? loop.resultBlocking { readFeed.value() } : nil
      logThread?.stop()
      threads.stop()
      events?.stop()
      auditLog.stop()
      if problem == nil || lineage.fencedBecause != nil {
        try? directory.save(lineage)
        _ = try? machines.value.flush()
      }
      if let feed, let notice = feedFile.save(feed) { reports.append(notice) }
      threads.compactions.stop()
      loop.stop()
      directory.release()
      spans?.stop()
      if let problem { reports.append("error: stopped: \(problem)") }
      reports.stop()
      onStop(problem)
    }
  }
}
