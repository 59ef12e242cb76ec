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
struct EndedSagaIndex: Sendable {
  private let limits: ReplicaLimits
  /// The sagas, earliest end first. Elements before index `first` have been purged.
  private var sagas: [EndedSaga] = []
  private var first = 0
  /// Maps a remembered saga's name to its index in `sagas` plus `dropped`. Never iterated, because
  /// dictionary order is not deterministic.
  private var positions: [Bytes: Int] = [:]
  /// The elapsed time at which each saga ended, by name. Never iterated. A saga that ended before
  /// the version entry has none, and counts as ended at that entry, when elapsed time was 0.
  private var endTimes: [Bytes: UInt64] = [:]
  /// The number of elements removed from the front of `sagas`.
  private var dropped = 0
  /// The latest creation time of any purged saga ID; `nil` if none was purged. Unknown IDs created
  /// at or before this time are rejected, because they may already have been used.
  private(set) var cutoffMilliseconds: UInt64?

  init(_ limits: ReplicaLimits) { self.limits = limits }

  func saga(_ id: SagaID) -> EndedSaga? { positions[id.name].map { sagas[$0 - dropped] } }

  /// Returns whether `id` is so old that a saga with this ID may have run and been purged.
  func isExpired(_ id: SagaID) -> Bool {
    guard let cutoffMilliseconds, !SagaFault.idStartsAnew.isPlanted else { return false }
    return id.createdMilliseconds <= cutoffMilliseconds
  }

  mutating func add(_ saga: EndedSaga) {
    positions[saga.id.name] = dropped + sagas.count
    sagas.append(saga)
  }

  mutating func noteEnd(of name: Bytes, at elapsed: UInt64) { endTimes[name] = elapsed }

  mutating func restore(cutoffMilliseconds cutoff: UInt64?) { cutoffMilliseconds = cutoff }

  /// Purges the ended sagas that are too old or exceed the count limit, and returns them.
  /// Age is measured in `elapsed` time or, before the version entry, in the log time
  /// `milliseconds`. One call purges at most `ReplicaLimits.sagasPurgedAtOnce` sagas.
  mutating func purge(at milliseconds: UInt64, elapsed: UInt64?) -> [PurgedSaga] {
    let elapsed = SagaFault.retentionByLogTime.isPlanted ? nil : elapsed
    var forgotten: [PurgedSaga] = []
    while first < sagas.count, forgotten.count < limits.sagasPurgedAtOnce {
      let oldest = sagas[first]
      let end = elapsed == nil ? oldest.milliseconds : endTimes[oldest.id.name] ?? 0
      let until: UInt64 = end + limits.keptSagaMilliseconds + 1
      let isTooOld: Bool = until <= (elapsed ?? milliseconds)
      guard isTooOld || sagas.count - first > limits.keptSagas else { break }
      first += 1
      positions[oldest.id.name] = nil
      endTimes[oldest.id.name] = nil
      forgotten.append(PurgedSaga(saga: oldest, knownUntil: isTooOld ? nil : until))
      cutoffMilliseconds = max(cutoffMilliseconds ?? 0, oldest.id.createdMilliseconds)
    }
    if first > 64, first * 2 > sagas.count {
      sagas.removeFirst(first)
      dropped += first
      first = 0
    }
    return forgotten
  }
}
