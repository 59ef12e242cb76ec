internal import KVBase

/// An ended saga that its coordinator no longer remembers.
package struct PurgedSaga: Sendable {
  package let saga: EndedSaga
  /// The elapsed time until which its ID must still be known, or `nil` if that time has passed.
  package let knownUntil: UInt64?
}

/// Remembers a coordinator's ended sagas, so that their IDs cannot start a new saga. They are
/// indexed by end order and by ID.
///
/// The earliest ones are purged when there are too many or they are too old. The coordinator then
/// cannot tell whether an old, unknown ID has already been used. It therefore rejects every unknown
/// ID that was created no later than a purged one. An ID that the caller chose gets a new creation
/// time with each request, so it needs a `SagaReceipt` instead.
///
/// An operator must be able to list the resolved sagas. From `ClusterVersion.sixth` on, those that
/// are older than all others therefore count toward a limit of their own.
struct EndedSagaIndex: Sendable {
  /// Sagas in the order of their ends.
  private struct Queue: Sendable {
    private var sagas = RingQueue<EndedSaga>(limit: .max)
    /// Maps a saga's name to its position in `sagas` plus `removed`. Never iterated, because
    /// dictionary order is not deterministic.
    private var positions: [Bytes: Int] = [:]
    private var removed: Int = 0

    var count: Int { sagas.count }
    var first: EndedSaga? { sagas.first }

    subscript(name: Bytes) -> EndedSaga? { positions[name].map { sagas[$0 - removed] } }

    mutating func append(_ saga: EndedSaga) {
      positions[saga.id.name] = removed + sagas.count
      sagas.append(saga)
    }

    mutating func removeFirst() {
      guard let saga: EndedSaga = sagas.popFirst() else { return }
      positions[saga.id.name] = nil
      removed += 1
    }
  }

  private let limits: ReplicaLimits
  /// The resolved sagas that ended before all of `recent`. A restart puts them back into `recent`,
  /// so `purge` moves them here before each of its decisions.
  private var resolved = Queue()
  private var recent = Queue()
  /// The elapsed time at which each saga ended, by name. Never iterated. A saga that ended before
  /// the version entry has none, and counts as ended at that entry, when elapsed time was 0.
  private var endTimes: [Bytes: UInt64] = [:]
  /// The latest creation time of any purged saga ID; `nil` if none was purged. Unknown IDs created
  /// at or before this time are rejected, because they may already have been used.
  private(set) var cutoffMilliseconds: UInt64?

  init(_ limits: ReplicaLimits) { self.limits = limits }

  func saga(_ id: SagaID) -> EndedSaga? { recent[id.name] ?? resolved[id.name] }

  /// Returns whether `id` is so old that a saga with this ID may have run and been purged.
  func isExpired(_ id: SagaID) -> Bool {
    guard let cutoffMilliseconds, !SagaFault.idStartsAnew.isPlanted else { return false }
    return id.createdMilliseconds <= cutoffMilliseconds
  }

  mutating func add(_ saga: EndedSaga) { recent.append(saga) }

  mutating func noteEnd(of name: Bytes, at elapsed: UInt64) { endTimes[name] = elapsed }

  mutating func restore(cutoffMilliseconds cutoff: UInt64?) { cutoffMilliseconds = cutoff }

  /// Purges the ended sagas that are too old or exceed the count limit, and returns them.
  /// Age is measured in `elapsed` time or, before the version entry, in the log time
  /// `milliseconds`. One call purges at most `ReplicaLimits.sagasPurgedAtOnce` sagas.
  mutating func purge(at milliseconds: UInt64, elapsed: UInt64?, version: ClusterVersion)
    -> [PurgedSaga]
  {
    let elapsed = SagaFault.retentionByLogTime.isPlanted ? nil : elapsed
    var forgotten: [PurgedSaga] = []
    while forgotten.count < limits.sagasPurgedAtOnce {
      while version >= .sixth, let saga: EndedSaga = recent.first, saga.isResolved {
        recent.removeFirst()
        resolved.append(saga)
      }
      if let purged: PurgedSaga = due(in: resolved, at: milliseconds, elapsed: elapsed) {
        resolved.removeFirst()
        forgotten.append(purged)
      } else if let purged: PurgedSaga = due(in: recent, at: milliseconds, elapsed: elapsed) {
        recent.removeFirst()
        forgotten.append(purged)
      } else {
        break
      }
    }
    for purged in forgotten {
      endTimes[purged.saga.id.name] = nil
      cutoffMilliseconds = max(cutoffMilliseconds ?? 0, purged.saga.id.createdMilliseconds)
    }
    return forgotten
  }

  /// Returns the queue's first saga if it must be purged.
  private func due(in queue: Queue, at milliseconds: UInt64, elapsed: UInt64?) -> PurgedSaga? {
    guard let oldest: EndedSaga = queue.first else { return nil }
    let end = elapsed == nil ? oldest.milliseconds : endTimes[oldest.id.name] ?? 0
    let until: UInt64 = end + limits.keptSagaMilliseconds + 1
    let isTooOld: Bool = until <= (elapsed ?? milliseconds)
    guard isTooOld || queue.count > limits.keptSagas else { return nil }
    return PurgedSaga(saga: oldest, knownUntil: isTooOld ? nil : until)
  }
}
