internal import Glibc
internal import KVBase
internal import Synchronization

/// Keeps ingestions and the workers' writes apart, without ever blocking a worker. Each
/// side announces itself before it checks for the other, so at least one of them sees the other.
final class IngestionGate: Sendable {
  private struct Callback { let run: @Sendable () -> Void }

  private let ingestions = Atomic<Int>(0)
  private let writers = Atomic<Int>(0)
  /// The number of running calls of `runOutsideIngestions`.
  private let callers = Atomic<Int>(0)
  /// Holds at most one entry for each view that was open during the ingestion.
  private let deferred = Locked<[Callback]>([])

  var isIngesting: Bool { ingestions.load(ordering: .sequentiallyConsistent) > 0 }

  func beginWrites() -> Bool {
    writers.add(1, ordering: .sequentiallyConsistent)
    guard isIngesting else { return true }
    endWrites()
    return false
  }

  func endWrites() { writers.subtract(1, ordering: .releasing) }

  /// Runs `work` at once, or on the ingesting thread when the last ingestion ends. Any thread may
  /// call this method.
  func runOutsideIngestions(_ work: @escaping @Sendable () -> Void) {
    callers.add(1, ordering: .sequentiallyConsistent)
    defer { callers.subtract(1, ordering: .sequentiallyConsistent) }
    let isDeferred = deferred.withLock { deferred in
      guard isIngesting else { return false }
      deferred.append(Callback(run: work))
      return true
    }
    if !isDeferred { work() }
  }

  /// Waits until the current writes have ended.
  func beginIngestion() {
    ingestions.add(1, ordering: .sequentiallyConsistent)
    while writers.load(ordering: .sequentiallyConsistent) > 0 { usleep(100) }
    while callers.load(ordering: .sequentiallyConsistent) > 0 { usleep(100) }
  }

  func endIngestion() {
    var due: [Callback] = []
    deferred.withLock { deferred in
      let remaining = ingestions.subtract(1, ordering: .sequentiallyConsistent).newValue
      if remaining == 0 { swap(&due, &deferred) }
    }
    for work in due { work.run() }
  }
}
