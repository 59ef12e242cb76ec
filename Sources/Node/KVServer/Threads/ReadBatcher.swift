internal import Glibc
internal import KVBase
internal import KVDriver

/// Collects the record reads of one event loop iteration, and divides them into batches. One thread
/// runs a whole batch, and its results return together.
///
/// If the kernel's page cache has the file, a read costs less than waking a thread for it and
/// sending its reply alone. Reads that wait for the disk must run in parallel instead. A batch
/// therefore has as many reads as have recently run per wait.
struct ReadBatcher {
  /// Derives the size of the next batches from the last ones.
  struct Sizing {
    /// Maximum number of reads in a batch. It is half of `DriverLimits.recordReads`, so that one
    /// batch can run while the event loop completes another.
    static let limit = 16
    /// The size is chosen again after this many reads or waits.
    private static let window = (reads: 256, waits: 16)

    private(set) var size = limit
    private var reads = 0
    private var waits = 0

    mutating func count(reads: Int, waits: Int) {
      self.reads += reads
      self.waits += waits
      guard self.reads >= Self.window.reads || self.waits >= Self.window.waits else { return }
      size = min(max(self.reads / max(self.waits, 1), 1), Self.limit)
      self.reads = 0
      self.waits = 0
    }
  }

  /// `RUSAGE_THREAD`, which glibc defines only with `_GNU_SOURCE`.
  private static let callingThread: Int32 = 1

  /// The driver limits the number of jobs.
  private var jobs: [BackgroundJob] = []
  private let sizing = Locked(Sizing())

  var isEmpty: Bool { jobs.isEmpty }

  /// Returns false if the job is not a read of one record.
  mutating func add(_ job: BackgroundJob) -> Bool {
    guard job.kind == .recordRead || job.kind == .replicaRecordRead else { return false }
    jobs.append(job)
    return true
  }

  /// Removes all jobs. Each returned closure runs one batch and returns its jobs.
  mutating func takeBatches() -> [@Sendable () -> Unchecked<[BackgroundJob]>] {
    guard !jobs.isEmpty else { return [] }
    defer { jobs.removeAll(keepingCapacity: true) }
    let sizing = sizing
    let size = sizing.withLock { $0.size }
    return stride(from: 0, to: jobs.count, by: size).map { start in
      // The jobs go to the background thread and back, so only one thread uses them at a time.
      let batch = Unchecked(Array(jobs[start...].prefix(size)))
      return { @Sendable in
        let before = Self.waitsOfThread
        for job in batch.value { job.run() }
        let waits = Self.waitsOfThread - before
        sizing.withLock { $0.count(reads: batch.value.count, waits: waits) }
        return batch
      }
    }
  }

  /// Counts voluntary context switches. A clock could not tell a slow disk from a busy CPU.
  private static var waitsOfThread: Int {
    var usage = rusage()
    _ = unsafe getrusage(callingThread, &usage)
    return usage.ru_nvcsw
  }
}
