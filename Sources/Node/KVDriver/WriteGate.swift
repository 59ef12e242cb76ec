internal import KVBase
internal import KVNodeContract
internal import KVState

/// Holds back the event loop's work on the state store while the store ingests a snapshot. A write
/// would otherwise block the loop, and thus every group, for several syncs. The store also closes
/// the gate briefly to slow writes down while its compactions are behind.
///
/// Deferred work runs later in its original order. The core bounds its amount, because it has only
/// a limited number of applies, reads and snapshot steps in flight.
final class WriteGate<Store: StateStore> {
  typealias Work = () throws(StorageError) -> Void

  private let store: Store
  private var deferred: [Work] = []

  init(_ store: Store) { self.store = store }

  /// Runs `work` and returns true, unless it has to wait.
  func runNow(_ work: () throws(StorageError) -> Void) throws(StorageError) -> Bool {
    guard deferred.isEmpty, store.beginWrites() else { return false }
    defer { store.endWrites() }
    try work()
    return true
  }

  func run(_ work: @escaping Work) throws(StorageError) {
    if try !runNow(work) { deferred.append(work) }
  }

  /// Runs the deferred work if the store accepts writes again.
  func resume() throws(StorageError) {
    guard !deferred.isEmpty, store.beginWrites() else { return }
    defer { store.endWrites() }
    let due = deferred
    deferred = []
    for work in due { try work() }
  }

  /// Releases the deferred work without running it.
  func discard() { deferred = [] }
}

extension NodeOutputs {
  /// Removes and returns the outputs that use the state store, or `nil` if there are none.
  mutating func takeStateWork() -> NodeOutputs? {
    var work = NodeOutputs()
    swap(&work.removals, &removals)
    swap(&work.creations, &creations)
    swap(&work.snapshots, &snapshots)
    swap(&work.applies, &applies)
    swap(&work.apApplies, &apApplies)
    swap(&work.reads, &reads)
    swap(&work.sharedScans, &sharedScans)
    swap(&work.jobs, &jobs)
    swap(&work.apReads, &apReads)
    swap(&work.flushState, &flushState)
    return work.isEmpty ? nil : work
  }
}
