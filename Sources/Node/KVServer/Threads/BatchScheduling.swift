internal import Glibc

/// Chooses the scheduling policy of the log thread from the size of its batches.
///
/// By default, Linux lets a thread that wakes up preempt the running one. If all cores are busy,
/// the thread then interrupts the event loop for its first few items. Under `SCHED_BATCH` it waits
/// until a core is free, and finds more items to share a sync. That delay does not pay with few
/// concurrent requests, so the log thread uses the policy only under load. Workers always use it.
struct BatchScheduling {
  /// The policy is chosen again after this many batches.
  static let windowBatches = 32
  /// The node is under load if a batch has at least this many items on average.
  static let loadedItems = 4
  /// `SCHED_BATCH`, which glibc defines only with `_GNU_SOURCE`.
  static let batchPolicy: Int32 = 3

  /// Whether this type has set `batchPolicy`.
  private var isLoaded = false
  private var batches = 0
  private var items = 0

  /// Counts one batch. Must be called on the thread that created this value.
  mutating func count(items added: Int) {
    items += added
    batches += 1
    guard batches == Self.windowBatches else { return }
    let hasChanged = isLoaded != (items >= Self.loadedItems * batches)
    batches = 0
    items = 0
    if hasChanged, Self.change(toBatch: !isLoaded) { isLoaded.toggle() }
  }

  /// Changes the calling thread's policy. Returns false if the operator has chosen another one.
  @discardableResult
  static func change(toBatch: Bool) -> Bool {
    let (old, new) = toBatch ? (SCHED_OTHER, batchPolicy) : (batchPolicy, SCHED_OTHER)
    guard sched_getscheduler(0) == old else { return false }
    // Neither direction needs privileges. If a sandbox refuses the call, only speed is lost.
    var parameters = sched_param()
    _ = unsafe sched_setscheduler(0, new, &parameters)
    return true
  }
}
