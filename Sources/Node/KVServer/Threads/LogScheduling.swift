internal import Glibc
internal import KVDriver
internal import KVNodeContract

/// Chooses the scheduling policy of the log thread from the size of its batches.
///
/// By default, Linux lets a thread that wakes up preempt the running one. If all cores are busy,
/// the log thread then interrupts the event loop to sync its first few records. Under
/// `SCHED_BATCH` it waits until a core is free and finds more records to share the sync. That
/// delay does not pay with few concurrent writes, so the policy is used only under load.
struct LogScheduling {
  /// The policy is chosen again after this many batches.
  static let windowBatches = 32
  /// The node is under load if a batch has at least this many records on average.
  static let loadedRecords = 4
  /// `SCHED_BATCH`, which glibc defines only with `_GNU_SOURCE`.
  static let batchPolicy: Int32 = 3

  /// Whether this type has set `batchPolicy`.
  private var isLoaded = false
  private var batches = 0
  private var records = 0

  /// Counts one batch. Must be called on the thread that created this value.
  mutating func count(_ work: [LogWriter.Work]) {
    for case .persist(let persist) in work { records += persist.records.count }
    batches += 1
    guard batches == Self.windowBatches else { return }
    let hasChanged = isLoaded != (records >= Self.loadedRecords * batches)
    (batches, records) = (0, 0)
    // A policy that the operator has chosen is never replaced.
    guard hasChanged, sched_getscheduler(0) == (isLoaded ? Self.batchPolicy : SCHED_OTHER) else {
      return
    }
    isLoaded.toggle()
    // Neither direction needs privileges. If a sandbox refuses the call, only speed is lost.
    var parameters = sched_param()
    _ = unsafe sched_setscheduler(0, isLoaded ? Self.batchPolicy : SCHED_OTHER, &parameters)
  }
}
