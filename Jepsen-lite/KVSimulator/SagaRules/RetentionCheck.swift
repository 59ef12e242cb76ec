import KVBase
import KVSaga

/// Checks that a coordinator purges an ended saga only if the saga is too old or exceeds the count
/// limit, even though log time keeps jumping ahead.
struct RetentionCheck {
  private static let year: UInt64 = 365 * 86_400_000

  /// The true end times of each coordinator's retained sagas.
  private var endTimes: [GroupID: [SagaID: UInt64]] = [:]

  /// Purges after an entry. `changed` is the record that the entry changed, if any.
  mutating func purge(
    _ sagas: inout SagaCoordinator, after changed: SagaRecord?, now: UInt64, _ limits: ReplicaLimits
  ) throws {
    var ends = endTimes[sagas.group] ?? [:]
    if let changed, changed.outcome != nil { ends[changed.id] = now }
    for id in sagas.purge(at: now + now / 500 * Self.year).map(\.saga.id) {
      let age = now - (ends.removeValue(forKey: id) ?? now)
      guard age > limits.keptSagaMilliseconds || ends.count >= limits.keptSagas else {
        throw SagaViolation("saga \(id) was purged only \(age) ms after it ended")
      }
    }
    endTimes[sagas.group] = ends
  }
}
