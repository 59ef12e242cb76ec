internal import Dispatch
internal import Glibc
internal import KVBase
internal import KVDriver
internal import KVLoop
internal import KVNodeContract
internal import KVState

/// A pool of threads for work that may block on file I/O. Jobs start in submission order on any
/// free thread. The queue is unbounded, so callers must limit the number of jobs.
final class ThreadPool: Sendable {
  private struct State {
    var work = RingQueue<@Sendable () -> Void>(limit: .max)
    var isClosed = false
  }

  private let state: Locked<State>
  private let wakeUp: DispatchSemaphore
  private let threads: [NamedThread]

  /// A positive `niceness` lowers the threads' priority relative to the rest of the node.
  init(name: String, threads count: Int, niceness: Int32 = 0) {
    let state = Locked(State())
    let wakeUp = DispatchSemaphore(value: 0)
    threads = (0..<count).map { _ in
      NamedThread(name: name) {
        // Linux changes only the calling thread. If a sandbox refuses, it keeps its priority.
        if niceness > 0 { _ = nice(niceness) }
        Self.run(state, wakeUp)
      }
    }
    self.state = state
    self.wakeUp = wakeUp
  }

  func run(_ work: @escaping @Sendable () -> Void) {
    state.withLock { _ = $0.work.append(work) }
    wakeUp.signal()
  }

  /// Stops the threads after their current jobs finish. Queued jobs are discarded, because their
  /// results are no longer needed.
  func stop() {
    state.withLock { $0.isClosed = true }
    for _ in threads { wakeUp.signal() }
    for thread in threads { thread.join() }
  }

  private static func run(_ state: Locked<State>, _ wakeUp: DispatchSemaphore) {
    while true {
      wakeUp.wait()
      let (work, isClosed) = state.withLock { state -> ((@Sendable () -> Void)?, Bool) in
        state.isClosed ? (nil, true) : (state.work.popFirst(), false)
      }
      if isClosed { return }
      work?()
    }
  }
}

/// The node's file I/O threads, other than the log thread. The work is divided among separate
/// pools, so that a slow job in one pool does not delay the jobs in another.
struct FileThreads: Sendable {
  /// Four scans then weigh about as much as the event loop, which must send heartbeats on time.
  private static var scanNiceness: Int32 { 6 }

  /// Also measures the size of the state.
  let flushes = ThreadPool(name: "kv-flush", threads: 1)
  /// Runs the jobs of the `CompactionSchedule`.
  let compactions = ThreadPool(name: "kv-compact", threads: 1)
  let commitMarks = ThreadPool(name: "kv-commit", threads: 1)
  /// Measures free disk space, which must not wait for a flush.
  let space = ThreadPool(name: "kv-space", threads: 1)
  /// Creates the file for the log's next segment.
  let spares = ThreadPool(name: "kv-spare", threads: 1)
  /// Reads the properties of RocksDB for the metrics.
  let metrics = ThreadPool(name: "kv-metrics", threads: 1)
  let snapshots = ThreadPool(name: "kv-snapshot", threads: 1)
  let lookups = ThreadPool(name: "kv-lookup", threads: StateLimits.readThreads)
  let reads = ThreadPool(name: "kv-read", threads: StateLimits.readThreads)
  let scans: ThreadPool
  let apScans: ThreadPool = ThreadPool(
    name: "kv-ap-scan", threads: ServerLimits.apScanThreads, niceness: scanNiceness)
  let jobs: ThreadPool

  /// Each worker limits its own scans and leader jobs, so none of them waits in a pool.
  init(workers: WorkerLayout) {
    let limits = DriverLimits().share(for: workers)
    scans = ThreadPool(
      name: "kv-scan", threads: workers.count * limits.pageReads, niceness: Self.scanNiceness)
    jobs = ThreadPool(name: "kv-execute", threads: workers.count * limits.jobThreads)
  }

  /// A kind whose jobs must run in order gets a pool with a single thread.
  func pool(for kind: JobKind) -> ThreadPool {
    switch kind {
    case .flush, .file: flushes
    case .commitMarks: commitMarks
    case .snapshot: snapshots
    case .applyLookup, .apLookup, .logRead: lookups
    case .recordRead, .replicaRecordRead: reads
    case .pageRead: scans
    case .apScan: apScans
    case .leaderJob: jobs
    }
  }

  /// Stops all pools except `compactions`, which can take seconds and is stopped last.
  func stop() {
    for pool in [
      flushes, commitMarks, space, spares, snapshots, lookups, reads, scans, apScans, metrics, jobs,
    ] {
      pool.stop()
    }
  }
}
