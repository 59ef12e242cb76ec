internal import KVBase
internal import KVDriver
internal import KVFiles
internal import KVLoop
internal import KVNodeContract
internal import KVNodeCore
internal import KVRocks

/// The thread of a worker other than the host's. It has no sockets and no timers, so it only waits
/// for its queue. The core and the driver bound that queue's length.
final class WorkerThread: Sendable {
  fileprivate enum Input: Sendable {
    case message(WorkerMessage, sentAt: Instant)
    case completed(Unchecked<[BackgroundJob]>)
    /// The previous iteration has reached its time limit.
    case resume
    case halt

    var sentAt: Instant? { if case .message(_, let time) = self { time } else { nil } }
  }

  /// The parts of the process that all workers use. Each may be called from any thread.
  struct Shared: Sendable {
    let log: LogThread
    let threads: FileThreads
    let jobs: any JobRunner
    let report: @Sendable (String) -> Void
    let send: @Sendable ([WorkerReport]) -> Void
    let fail: @Sendable (StopReason) -> Void
  }

  private let queue = BlockingQueue<Input>()
  private let thread: NamedThread
  private let meter = Locked(LoadMeter())

  /// See `LoadMeter`.
  var load: UInt16 { meter.withLock { $0.load } }

  /// Only the new thread may use the state machines in `stores` from now on.
  init(
    _ configuration: NodeConfiguration, _ recovery: NodeRecovery,
    stores: NodeStores<RocksStore, FileLog>, _ shared: Shared
  ) {
    let queue = queue
    let meter = meter
    let stores = Unchecked(stores)
    let layout = configuration.workers
    thread = NamedThread(name: "kv-worker") {
      RocksStore.disablePerfCounters()
      var seed = SystemRandomNumberGenerator()
      let io = ThreadIO(queue, shared)
      let core = PartitionWorker(
        configuration: configuration, recovery: recovery, random: SeededRandom(seed: seed.next()),
        now: io.now)
      let driver = WorkerDriver(
        core, stores: stores.value, io: io, limits: DriverLimits().share(for: layout),
        jobs: shared.jobs, send: { [unowned io] in io.reports.append($0) })
      Self.run(driver, io, meter, name: layout.index)
    }
  }

  func send(_ message: WorkerMessage) {
    queue.append(.message(message, sentAt: SystemClock.instant()))
  }

  /// Waits until the worker has handled and reported its earlier inputs.
  func stop() {
    queue.append(.halt)
    thread.join()
  }

  private static func run(
    _ driver: WorkerDriver<ThreadIO>, _ io: ThreadIO, _ meter: Locked<LoadMeter>, name: Int
  ) {
    // A worker that preempts the host never gets the large batches that would indicate load.
    BatchScheduling.change(toBatch: true)
    var pauses = PauseMonitor()
    pauses.port = "worker \(name)"
    var nextMeasurement = Instant.zero
    driver.start()
    while let inputs = io.queue.takeAll() {
      // The time without inputs is not a pause, but the wait for a CPU after the first one is.
      pauses.resume(at: inputs.lazy.compactMap(\.sentAt).first ?? SystemClock.instant())
      defer { io.sendReports() }
      var turnEnd: Instant = SystemClock.instant() + LoopLimits.turnLength
      for input in inputs {
        // A backlog contains ticks, whose heartbeats must not wait for its end.
        if inputs.count > 1, SystemClock.instant() >= turnEnd {
          driver.endTurn()
          io.startReads()
          io.sendReports()
          turnEnd = SystemClock.instant() + LoopLimits.turnLength
        }
        switch input {
        case .message(let message, _): driver.receive(message)
        case .completed(let jobs): for job in jobs.value { driver.complete(job) }
        case .resume: break
        case .halt:
          while !driver.endTurn() {}
          return driver.halt()
        }
      }
      if !driver.endTurn() { io.queue.append(.resume) }
      io.startReads()
      let now = SystemClock.instant()
      if let line = pauses.tick(now: now) { io.shared.report(line) }
      guard now >= nextMeasurement else { continue }
      nextMeasurement = now + .seconds(1)
      meter.withLock { $0.measure(now: now) }
    }
  }
}

private final class ThreadIO: WorkerIO {
  typealias Store = RocksStore
  typealias Log = FileLog

  let queue: BlockingQueue<WorkerThread.Input>
  let shared: WorkerThread.Shared
  /// The reports of the current iteration. They go together, so that the host wakes up only once.
  var reports: [WorkerReport] = []
  private var reads = ReadBatcher()

  init(_ queue: BlockingQueue<WorkerThread.Input>, _ shared: WorkerThread.Shared) {
    self.queue = queue
    self.shared = shared
  }

  func sendReports() {
    if !reports.isEmpty { shared.send(reports) }
    reports = []
  }

  func startReads() {
    for batch in reads.takeBatches() {
      shared.threads.reads.run { [queue] in queue.append(.completed(batch())) }
    }
  }

  var now: Now { SystemClock.now() }
  func enqueue(_ work: LogWriter.Work) { shared.log.append(work) }
  func stop(_ reason: StopReason) { shared.fail(reason) }

  func submit(_ job: BackgroundJob) {
    guard !reads.add(job) else { return }
    // The job goes to the background thread and back, so only one thread uses it at a time.
    let handed = Unchecked(job)
    shared.threads.pool(for: job.kind).run { [queue] in
      handed.value.run()
      queue.append(.completed(Unchecked([handed.value])))
    }
  }
}
