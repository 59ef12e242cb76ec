internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVLeaderless
internal import KVLoop
internal import KVWire

/// One thread of the load generator, with an event loop, its connections and its simulated clients.
///
/// Each client has at most one call in flight. It starts the next from the completion callback, or
/// from a timer with `--rate`. The generator itself therefore needs no task or lock per call.
final class LoadThread: @unchecked Sendable {
  /// A call can be rejected before it is sent. To repeat it at once would keep the loop from
  /// reading the responses to the other calls.
  private static let pauseAfterRejection: TimeAmount = .milliseconds(10)

  private let loop: EventLoop
  private let thread: NamedThread
  private let plan: Plan
  private let keys: KeyTable
  private let index: Int
  private let values: Values
  private let zipfian: Zipfian?
  private let finished = Mailbox()

  // The following properties are accessed only on the event loop's thread. No access spans a call
  // to a driver, so those that every call uses need no run-time exclusivity checks.
  @safe @exclusivity(unchecked) private var drivers: [ClientDriver] = []
  /// The time of the current completion or timer event. The clocks are read once per event, because
  /// they would otherwise take a tenth of the generator's time in an overload.
  @safe @exclusivity(unchecked) private var now = SystemClock.now()
  /// The time from which the latency of each client's current call is measured.
  @safe @exclusivity(unchecked) private var startTimes: [Instant] = []
  @safe @exclusivity(unchecked) private var random: SeededRandom
  @safe @exclusivity(unchecked) private var phase = Phase.measure
  @safe @exclusivity(unchecked) private var measureFrom = Instant.zero
  @safe @exclusivity(unchecked) private var measureUntil = Instant.zero
  /// The schedule at which calls are started. `nil` without `--rate` and before the measure phase.
  @safe @exclusivity(unchecked) private var pace: Pace?
  /// With `--rate`, the clients that are waiting for their next call to become due.
  @safe @exclusivity(unchecked) private var idle: [Int] = []
  @safe @exclusivity(unchecked) private var result = LoadResult()
  /// With `--rate`, the calls that have started since the loop last polled its sockets.
  @safe @exclusivity(unchecked) private var started: (poll: UInt64, calls: Int) = (0, 0)
  private var nextToLoad = 0
  /// While an ap keyspace is preloaded, the key that each client is looking up.
  private var lookups: [Int: Bytes] = [:]
  private var preparationStep = 0
  private var running = 0
  private var paceTimer: LoopTimer?
  /// Without `--rate`, the clients whose last call was rejected. They wait for `pauseTimer`.
  private var paused: [Int] = []
  private var pauseTimer: LoopTimer?

  init(index: Int, plan: Plan) throws(LoopError) {
    self.index = index
    self.plan = plan
    keys = KeyTable(count: plan.keys, threads: plan.threads)
    random = SeededRandom(seed: plan.seed &* 1_000_003 &+ UInt64(index))
    values = Values(plan)
    zipfian = plan.distribution == .zipfian && plan.keys > 2 ? Zipfian(count: plan.keys) : nil
    let loop = try EventLoop()
    self.loop = loop
    thread = loop.start(name: "load-\(index)")
  }

  func begin(_ phase: Phase) {
    let posted = loop.post { self.start(phase) }
    if !posted { finished.put(LoadResult()) }
  }

  /// Blocks until the current phase ends and returns its result.
  func wait() -> LoadResult { finished.receive() }

  func stop() {
    _ = loop.post {
      for driver in self.drivers { driver.shutDown() }
      self.paceTimer?.close()
      self.pauseTimer?.close()
      self.loop.stop()
    }
    thread.join()
  }

  /// Returns this thread's part of `total` when `total` is divided evenly among the threads.
  private func share(of total: Int) -> Int {
    total / plan.threads + (index < total % plan.threads ? 1 : 0)
  }

  // MARK: On the event loop's thread

  private func start(_ phase: Phase) {
    self.phase = phase
    result = LoadResult()
    if drivers.isEmpty { makeDrivers() }
    now = SystemClock.now()
    var clients = share(of: plan.clients)
    switch phase {
    case .prepare: clients = 1
    case .load:
      // Preloading is not measured, so speed it up with extra clients if the values are small.
      if plan.loads { clients = max(clients, min(256, (4 << 20) / max(1, plan.valueSize))) }
      nextToLoad = index
    case .measure:
      measureFrom = now.instant + TimeAmount(nanoseconds: UInt64(plan.warmup * 1e9))
      measureUntil = measureFrom + TimeAmount(nanoseconds: UInt64(plan.seconds * 1e9))
      if let rate = plan.rate {
        pace = Pace(callsPerSecond: Double(rate) / Double(plan.threads), from: now.instant)
        paceTimer = LoopTimer(loop: loop) { [unowned self] in
          now = SystemClock.now()
          beginDueCalls()
        }
        paceTimer?.start(after: Pace.resolution, every: Pace.resolution)
      }
    }
    startTimes = Array(repeating: .zero, count: clients)
    running = clients
    for client in 0..<clients { next(client) }
  }

  private func makeDrivers() {
    for _ in 0..<max(1, share(of: plan.conns)) {
      // The seed determines the client ID, which must differ from that of any other process.
      let seed = UInt64.random(in: .min ... .max)
      drivers.append(
        ClientDriver(loop: loop, settings: plan.core, security: plan.security, seed: seed) {
          [unowned self] id, outcome in self.completed(Int(id.rawValue), outcome)
        })
    }
  }

  private func next(_ client: Int) {
    guard result.denial == nil else { return end() }
    switch phase {
    case .prepare: prepareKeyspace()
    case .load: loadNext(client)
    case .measure:
      guard let pace else {
        startTimes[client] = now.instant
        return measureNext(client, at: now.instant)
      }
      idle.append(client)
      // Waiting for the timer would leave clients idle in an overload, and lower the throughput.
      if pace.hasBacklog(now: now.instant) { beginDueCalls() }
    }
  }

  private func beginDueCalls() {
    while result.denial != nil || pace?.isPast(measureUntil) == true, idle.popLast() != nil {
      end()
    }
    // Completions advance `now`, so this loop needs its own bound.
    let began = now.instant
    if started.poll != loop.polls { started = (loop.polls, 0) }
    while started.calls < Pace.callsPerPoll, let client = idle.last,
      let since = pace?.next(now: began)
    {
      started.calls += 1
      idle.removeLast()
      // Set this first, because a rejected call can free the client before `measureNext` returns.
      startTimes[client] = since
      // A call that was due before the end of the run is normally started, however late it is. If
      // any call has failed, the backlog is dropped at the end of the run instead.
      measureNext(client, at: result.failed == 0 ? since : began)
    }
  }

  private func call(_ client: Int, _ operation: ClientOperation) {
    let driver = drivers[client % drivers.count]
    let id = CallID(UInt64(client))
    if case .mutate = operation {
      driver.call(id, operation, options: plan.writeOptions, now: now)
    } else {
      driver.call(id, operation, options: plan.options, now: now)
    }
  }

  /// Fetches the map first, because only an admin may ask to create a keyspace.
  private func prepareKeyspace() {
    let options = CallOptions(timeout: plan.options.timeout)
    let name = plan.options.keyspace
    preparationStep += 1
    if preparationStep == 1 { return drivers[0].call(CallID(0), .map, options: options) }
    guard preparationStep == 2, plan.createsKeyspace,
      drivers[0].map?.map.keyspace(named: name) == nil
    else { return end() }
    let create = ClientOperation.createKeyspace(
      name: name, mode: plan.apSettings == nil ? .cp : .ap, quorum: plan.apSettings ?? APSettings())
    drivers[0].call(CallID(0), create, options: options)
  }

  private func nextPut() -> KeyMutation { .put(value: values.next(&random)) }

  private func addition(of member: Bytes) -> ClientOperation {
    .mutate(key: SetRow.key(of: member, in: plan.options.set ?? Bytes()), .put(value: Bytes()))
  }

  private func loadNext(_ client: Int) {
    guard nextToLoad < plan.keys else { return end() }
    let key = keys[plan.loadedKey(at: nextToLoad)]
    nextToLoad += plan.threads
    startTimes[client] = now.instant
    if plan.op == .fill { return call(client, .mutate(key: key, nextPut())) }
    if plan.op == .sadd { return call(client, addition(of: key)) }
    guard plan.apSettings != nil else {
      return call(
        client, .mutate(key: key, .put(value: values.next(&random), condition: .ifAbsent)))
    }
    // An ap keyspace has no conditional writes, and a read at `one` could miss the record.
    var options = plan.options
    if options.consistency == .one { options.consistency = .quorum }
    lookups[client] = key
    drivers[client % drivers.count].call(CallID(UInt64(client)), .get(key: key), options: options)
  }

  private func measureNext(_ client: Int, at time: Instant) {
    guard time < measureUntil else { return end() }
    let choice = zipfian?.next(&random) ?? Int(random.below(UInt64(plan.keys)))
    let key = keys[choice]
    switch plan.op {
    case .put, .fill: call(client, .mutate(key: key, nextPut()))
    case .incr: call(client, .mutate(key: key, .add(delta: 1, minimum: .min, maximum: .max)))
    case .sadd: call(client, addition(of: key))
    case .get: call(client, .get(key: key))
    case .mixed:
      call(
        client, plan.mix.isWrite(&random) ? .mutate(key: key, nextPut()) : .get(key: key))
    case .scan where plan.mix.isWrite(&random):
      call(client, .mutate(key: Mix.newKey(among: plan.keys, &random), nextPut()))
    case .scan: call(client, .scan(ScanQuery(from: key, limit: plan.mix.scanLength(&random))))
    case .cross, .atomic:
      // A thread has no map before its first response.
      let map = drivers[0].map?.map
      let other = map.flatMap { plan.partner(of: choice, in: $0) { keys[$0] } } ?? key
      let operations: [TransactionOperation] = [key, other].map {
        plan.op == .atomic ? .get($0) : .mutate($0, nextPut(), .permanent)
      }
      call(client, .transaction(Transaction(keyspace: .default, then: operations)))
    // `SagaLoad` and `CoordinationLoad` run these operations.
    case .saga, .task, .steps, .transfer, .txn, .watch, .lock: end()
    }
  }

  private func end() {
    running -= 1
    if running == 0 { finished.put(result) }
  }

  private func completed(_ client: Int, _ outcome: Outcome) {
    self.now = SystemClock.now()
    let now = self.now.instant
    if phase == .load, let key = lookups.removeValue(forKey: client),
      case .values(let found, _) = outcome, found.values.isEmpty
    {
      return call(client, .mutate(key: key, nextPut()))
    }
    // With a fixed rate, also measure calls that finish after the end of the run, so that a stall
    // at the end is not missed.
    let isMeasured = phase != .measure || now >= measureFrom && (now <= measureUntil || pace != nil)
    if outcome.denial != nil {
      result.denial = result.denial ?? KVError(outcome)
    } else if phase == .prepare, preparationStep == 1, drivers[0].map == nil {
      // The cluster may still be starting, so the run continues.
      Console.err("warning: \(KVError(outcome).message)")
    } else if let problem = problem(outcome) {
      // Count every failure after the warm-up, including a call that hung past the end of the run.
      if isMeasured || now >= measureFrom {
        result.failed += 1
        if result.firstProblem == nil { result.firstProblem = problem }
      }
    } else if isMeasured {
      result.histogram.record((now - startTimes[client]).nanoseconds)
      if now <= measureUntil { result.finishedInTime += 1 }
      if plan.op == .get { result.bytesRead += UInt64(Self.valueSize(in: outcome)) }
    }
    if case .rejected = outcome, pace == nil { pause(client) } else { next(client) }
  }

  private static func valueSize(in outcome: Outcome) -> Int {
    switch outcome {
    case .record(let record, _): record?.value.count ?? 0
    case .values(let found, _): found.values.last?.value?.count ?? 0
    default: 0
    }
  }

  private func pause(_ client: Int) {
    paused.append(client)
    guard paused.count == 1 else { return }
    pauseTimer = pauseTimer ?? LoopTimer(loop: loop) { [unowned self] in resumePausedClients() }
    pauseTimer?.start(after: Self.pauseAfterRejection)
  }

  private func resumePausedClients() {
    now = SystemClock.now()
    for client in exchange(&paused, with: []) { next(client) }
  }

  /// Returns an error message, or `nil` if the call succeeded.
  private func problem(_ outcome: Outcome) -> String? {
    switch outcome {
    case .applied(.written, _), .applied(.keyspace, _), .stored, .page, .keyPage: nil
    case .applied(.transaction, _), .applied(.conditionFailed, _): nil
    case .record(let record, _): record == nil ? "key not found" : nil
    case .values(let found, _): found.values.isEmpty ? "key not found" : nil
    case .applied(.keyspaceExists(let keyspace), _): plan.problem(withExisting: keyspace)
    case .map(let view): plan.problem(in: view.map)
    case .rejected(let failure): failure.message
    case .unknown(let failure): "outcome unknown: \(failure.message)"
    default: "the response does not match the request"
    }
  }
}

/// Passes one result from a worker to the thread that waits for it.
final class Mailbox: Sendable {
  private let slot = Locked<LoadResult?>(nil)
  private let ready = Semaphore()

  func put(_ result: LoadResult) {
    slot.withLock { $0 = result }
    ready.signal()
  }

  func receive() -> LoadResult {
    ready.wait()
    return slot.withLock { slot in
      defer { slot = nil }
      return slot ?? LoadResult()
    }
  }
}
