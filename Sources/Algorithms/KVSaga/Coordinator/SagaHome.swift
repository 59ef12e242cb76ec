package import KVBase

/// The sagas whose home a group is: a function of the group's entries, equal on all replicas.
///
/// The leader sends what the records ask for (`SagaRecord.messages`) again and again, and proposes
/// each answer as an entry. What has ended is remembered for a while, so that its id starts nothing
/// new; older ids are refused (`expired`).
package struct SagaHome: Sendable {
  package enum Start: Hashable, Sendable {
    case started
    /// The same saga was started before, by the entry of this index.
    case known(LogIndex)
    /// Another one has that id.
    case otherBody
    /// It was created before sagas that are forgotten: whether it has run can't be told.
    case expired
    case tooMany
  }

  package let group: GroupID
  private let liveLimit: Int
  /// By id.
  package private(set) var live: [SagaRecord] = []
  private var ended: SagaMemory
  private var applied = LogIndex.zero

  package init(_ group: GroupID, liveLimit: Int, keptLimit: Int) {
    precondition(liveLimit > 0 && keptLimit >= 0, "\(liveLimit) live sagas, \(keptLimit) kept")
    self.group = group
    self.liveLimit = liveLimit
    ended = SagaMemory(limit: keptLimit)
  }

  package func record(of id: SagaID) -> SagaRecord? { live.first { $0.id == id } }

  /// Every entry of the group, whatever it is about.
  private mutating func advance(to index: LogIndex) {
    precondition(index >= applied, "entry \(index) after \(applied)")
    applied = index
  }

  /// - Parameter milliseconds: log time.
  package mutating func start(
    _ id: SagaID, title: String = "", digest: UInt64, _ operations: [SagaOperation],
    at index: LogIndex, milliseconds: UInt64
  ) -> Start {
    advance(to: index)
    if let known = record(of: id) {
      return known.digest == digest ? .known(known.age.first.index) : .otherBody
    }
    if let known = ended.saga(id) {
      return known.digest == digest ? .known(known.first) : .otherBody
    }
    if ended.isExpired(id) { return .expired }
    let bytes = operations.reduce(0) { $0 + $1.bytes }
    // Those that wait for a person must not stand in the way of others, within reason.
    guard live.count < liveLimit || live.count(where: { !$0.isStuck }) < liveLimit,
      live.count < 2 * liveLimit, live.reduce(bytes, { $0 + $1.bytes }) <= Limits.liveSagaBytes
    else { return .tooMany }
    let record = SagaRecord(
      id, title: title, digest: digest, operations, run: SagaRun(home: group, index: index),
      milliseconds: milliseconds)
    live.insert(record, at: live.firstIndex { id < $0.id } ?? live.endIndex)
    return .started
  }

  /// An answer to a run, or an order about a saga (`run`: `nil`), as the entry at `index`. What
  /// speaks of an earlier run is about nothing that there is.
  ///
  /// - Parameter milliseconds: log time.
  /// - Returns: the record as it is now; `nil`: it has not changed.
  @discardableResult
  package mutating func apply(
    _ id: SagaID, run: SagaRun?, at index: LogIndex, milliseconds: UInt64,
    _ change: (inout SagaRecord) -> Void
  ) -> SagaRecord? {
    advance(to: index)
    guard let at = live.firstIndex(where: { $0.id == id }), run == nil || live[at].run == run else {
      return nil
    }
    let before = live[at]
    change(&live[at])
    live[at].finish(next: SagaRun(home: group, index: index), at: milliseconds)
    let after = live[at]
    if after.outcome != nil {
      live.remove(at: at)
      ended.add(EndedSaga(after))
    }
    return after == before ? nil : after
  }

  /// Those whose records can go, as of log time `milliseconds`. To be asked after each entry about
  /// a saga.
  package mutating func forget(at milliseconds: UInt64) -> [SagaID] {
    ended.forget(at: milliseconds)
  }

  /// Ids created at or before this are refused where they are unknown.
  package var floorMilliseconds: UInt64? { ended.floorMilliseconds }

  /// As it was kept: `ended` by their end.
  package mutating func restore(
    _ records: [SagaRecord], ended sagas: [EndedSaga], floorMilliseconds: UInt64?
  ) {
    live = records.sorted { $0.id < $1.id }
    for saga in sagas { ended.add(saga) }
    ended.restore(floorMilliseconds: floorMilliseconds)
  }
}
