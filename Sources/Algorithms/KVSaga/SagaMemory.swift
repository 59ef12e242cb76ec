internal import KVBase

/// The sagas of a home that have ended and whose ids start nothing new: by their end, and by id.
/// Where there are too many, or they are too old, the first ones are forgotten; from then on
/// unknown ids are refused that are as old as those, since nobody can tell whether they have run.
struct SagaMemory: Sendable {
  private let limit: Int
  private let longestMilliseconds: UInt64
  /// By their end; those before `first` are forgotten.
  private var sagas: [EndedSaga] = []
  private var first = 0
  /// By the name in the id, for look-up only: where in all that ever were here, forgotten ones too.
  private var places: [Bytes: Int] = [:]
  /// How many were dropped from the front of `sagas`.
  private var dropped = 0
  /// Ids created at or before this are refused where they are unknown.
  private(set) var floorMilliseconds: UInt64?

  init(limit: Int, longestMilliseconds: UInt64 = Limits.keptSagaMilliseconds) {
    self.limit = limit
    self.longestMilliseconds = longestMilliseconds
  }

  func saga(_ id: SagaID) -> EndedSaga? { places[id.name].map { sagas[$0 - dropped] } }

  /// Whether nobody can tell any more if a saga of that id has run.
  func isExpired(_ id: SagaID) -> Bool {
    guard let floorMilliseconds, !SagaFault.idStartsAnew.isPlanted else { return false }
    return id.createdMilliseconds <= floorMilliseconds
  }

  mutating func add(_ saga: EndedSaga) {
    places[saga.id.name] = dropped + sagas.count
    sagas.append(saga)
  }

  mutating func restore(floorMilliseconds floor: UInt64?) { floorMilliseconds = floor }

  /// Those that are forgotten as of log time `milliseconds`: some of them at a time.
  mutating func forget(at milliseconds: UInt64) -> [SagaID] {
    var forgotten: [SagaID] = []
    while first < sagas.count, forgotten.count < Limits.sagasForgottenAtOnce {
      let oldest = sagas[first]
      let isOld = oldest.milliseconds + longestMilliseconds < milliseconds
      guard isOld || sagas.count - first > limit else { break }
      first += 1
      places[oldest.id.name] = nil
      forgotten.append(oldest.id)
      floorMilliseconds = max(floorMilliseconds ?? 0, oldest.id.createdMilliseconds)
    }
    if first > 64, first * 2 > sagas.count {
      sagas.removeFirst(first)
      dropped += first
      first = 0
    }
    return forgotten
  }
}
