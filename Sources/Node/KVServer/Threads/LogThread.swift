internal import KVBase
internal import KVDriver
internal import KVFiles
internal import KVLog
internal import KVLoop
internal import KVMetrics
internal import KVNodeContract

/// The thread that writes the log. The work that the event loop queues during one sync is combined
/// into the next write and shares one sync (group commit).
final class LogThread: Sendable {
  typealias Outcome = Result<LogWriter.Written, StorageError>

  private let queue = BlockingQueue<LogWriter.Work>()
  private let thread: NamedThread
  private let syncs = Locked(LatencyHistogram())

  /// Starts the thread. `done` is called on the log thread each time that queued writes have become
  /// durable, or with an error that stops the node.
  init(
    log: FileLog, monitor: HealthMonitor = HealthMonitor(),
    done: @escaping @Sendable (Outcome) -> Void
  ) {
    let queue = queue
    let syncs = syncs
    // Passing the log to the new thread is safe. The log requires that append, sync and compact are
    // called from a single thread, and only the log thread calls them.
    let log = Unchecked(log)
    thread = NamedThread(name: "kv-log") { Self.run(queue, log.value, monitor, syncs, done) }
  }

  var syncDurations: LatencyHistogram { syncs.withLock { $0 } }

  func append(_ work: LogWriter.Work) { queue.append(work) }

  /// Finishes the queued work, records the last write as durable (seals the log), and joins the
  /// thread. After a storage error, it only joins the thread.
  func stop() {
    queue.close()
    thread.join()
  }

  private static func run(
    _ queue: BlockingQueue<LogWriter.Work>, _ log: FileLog, _ monitor: HealthMonitor,
    _ syncs: Locked<LatencyHistogram>,
    _ done: @Sendable (Outcome) -> Void
  ) {
    var scheduling = BatchScheduling()
    while let work = queue.takeAll() {
      var records = 0
      for case .persist(let persist) in work { records += persist.records.count }
      scheduling.count(items: records)
      monitor.recordLog(busySince: SystemClock.instant())
      defer { monitor.recordLog(busySince: nil) }
      do throws(StorageError) {
        try execute(work, log, syncs: syncs) {
          done(.success($0))
          monitor.recordLog(busySince: SystemClock.instant())
        }
      } catch {
        return done(.failure(error))
      }
    }
    // The seal only records that the last batch is durable, so a failure here loses no data. Later
    // damage to that batch would merely go undetected.
    _ = try? log.seal()
  }

  static func execute(
    _ work: [LogWriter.Work], _ log: FileLog, syncs: Locked<LatencyHistogram>? = nil,
    durable: (LogWriter.Written) -> Void
  ) throws(StorageError) {
    var writer = LogWriter(work)
    while let written = try writer.writeNext(to: log) {
      if DriverFault.persistedBeforeSync.isPlanted { durable(written) }
      try timedSync(log, syncs)
      durable(written)
    }
  }

  /// Not inlined, so that `deploy/bench --metrics` can count the cost of the timing.
  @inline(never) private static func timedSync(
    _ log: FileLog, _ syncs: Locked<LatencyHistogram>?
  ) throws(StorageError) {
    let began = SystemClock.instant()
    try log.sync()
    let duration = SystemClock.instant() - began
    syncs?.withLock { $0.record(nanoseconds: duration.nanoseconds) }
  }
}
