package import KVBase

extension SagaRecord {
  /// Omits the release of a key that only the pivot has used, if the first run has completed. The
  /// pivot takes no write intent, and only a conflict in an earlier run leaves a reservation.
  fileprivate mutating func omitPivotRelease() {
    guard runs == 1, case .ending(var ending) = state, ending.outcome == .completed else { return }
    ending.keys.removeAll { operations[$0].role == .pivot }
    state = .ending(ending)
  }
}

/// The sagas that one group coordinates. This state is a function of the group's log, so it is
/// identical on all replicas.
///
/// The group's leader keeps resending each saga's pending messages (`SagaRecord.messages`), and
/// each response is proposed as a log entry. Ended sagas are remembered for a while, so that their
/// IDs cannot start a new saga. IDs older than that are rejected as `expired`.
package struct SagaCoordinator: Sendable {
  package enum Start: Hashable, Sendable {
    case started
    /// The same saga was already started, by the entry at this index.
    case known(LogIndex)
    /// A different saga already has this ID.
    case differentPlan
    /// The ID is so old that a saga with this ID may already have run and been purged.
    case expired
    case tooMany
  }

  package let group: GroupID
  private let liveLimit: Int
  /// The unfinished sagas, sorted by ID.
  package private(set) var live: [SagaRecord] = []
  private var ended: EndedSagaIndex
  private var applied = LogIndex.zero
  /// The times of the entry being applied. While this is `nil`, before the version entry of
  /// `ClusterVersion.second`, the entry's log time takes their place.
  package var time: SagaTime?
  /// The group's version at the entry being applied.
  package var version = ClusterVersion.first

  package init(_ group: GroupID, liveLimit: Int, limits: ReplicaLimits) {
    precondition(
      liveLimit > 0 && limits.keptSagas >= 0,
      "invalid saga limits: the limit on unfinished sagas (\(liveLimit)) must be positive, and the "
        + "limit on retained sagas (\(limits.keptSagas)) must not be negative")
    self.group = group
    self.liveLimit = liveLimit
    ended = EndedSagaIndex(limits)
  }

  package func record(of id: SagaID) -> SagaRecord? { live.first { $0.id == id } }

  /// Records the index of the entry being applied, and checks that indexes never decrease.
  private mutating func advance(to index: LogIndex) {
    precondition(
      index >= applied, "saga log entry applied out of order: index \(index) after \(applied)")
    applied = index
  }

  /// Applies the log entry at `index`, which starts a saga. Nothing starts if the ID is known or
  /// expired, or if a limit is reached.
  ///
  /// - Parameters:
  ///   - milliseconds: The entry's timestamp.
  ///   - receipt: The stored receipt with this ID, if any.
  package mutating func start(
    _ id: SagaID, title: String = "", digest: UInt64, _ operations: [SagaOperation],
    at index: LogIndex, milliseconds: UInt64, version: ClusterVersion, receipt: SagaReceipt? = nil
  ) -> Start {
    advance(to: index)
    if let known = record(of: id) {
      let isSame =
        known.digest == digest || known.digest == SagaRecord.movedDigest(title: title, operations)
      return isSame ? .known(known.age.first.index) : .differentPlan
    }
    if let known = ended.saga(id) ?? receipt?.saga {
      let isSame =
        known.digest == digest || known.digest == SagaRecord.movedDigest(title: title, operations)
        || known.digest == SagaRecord.portableDigest(title: title, operations)
      return isSame ? .known(known.first) : .differentPlan
    }
    if ended.isExpired(id) { return .expired }
    let bytes = operations.reduce(0) { $0 + $1.bytes }
    // Sagas that wait for an operator must not block new ones. They do not count toward the normal
    // limit, but the total is capped at twice that limit.
    guard live.count < liveLimit || live.count(where: { !$0.isStuck }) < liveLimit,
      live.count < 2 * liveLimit, hasRoom(for: bytes, version)
    else { return .tooMany }
    let record = SagaRecord(
      id, title: title, digest: digest, operations, run: SagaRun(coordinator: group, index: index),
      milliseconds: time?.wallMilliseconds ?? milliseconds)
    live.insert(record, at: live.firstIndex { id < $0.id } ?? live.endIndex)
    return .started
  }

  private func hasRoom(for bytes: Int, _ version: ClusterVersion) -> Bool {
    let used = live.reduce(0) { $0 + $1.bytes }
    let limit = SagaLimits.liveSagaBytes
    return used + bytes <= limit
      || version.rules.hasSagaMemoryReserve
        && SagaLimits.fitsReserve(bytes, used: used, limit: limit)
  }

  /// Applies the log entry at `index`, which holds a participant's response, a step timeout or an
  /// operator command. `run` identifies the saga attempt, so that responses and timeouts from
  /// before a restart of the saga are ignored. For an operator command, `run` is `nil`.
  ///
  /// - Parameter milliseconds: The entry's timestamp.
  /// - Returns: The updated record, or `nil` if it did not change.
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
    if version >= .sixth { live[at].adoptExactRules() }
    change(&live[at])
    live[at].trimEvents(version)
    if time != nil { live[at].omitPivotRelease() }
    // A wall clock may step back, but the times within one record never decrease.
    let latest = before.events.last?.milliseconds ?? before.age.milliseconds
    let date = time.map { max($0.wallMilliseconds, latest) } ?? milliseconds
    live[at].finish(next: SagaRun(coordinator: group, index: index), at: date)
    let after = live[at]
    if after.outcome != nil {
      live.remove(at: at)
      ended.add(EndedSaga(after))
      if let time { ended.noteEnd(of: after.id.name, at: time.elapsedMilliseconds) }
    }
    return after == before ? nil : after
  }

  /// Purges old ended sagas, and returns those whose records can be deleted. Must be called after
  /// each `start` and `apply`, with the same timestamp.
  package mutating func purge(at milliseconds: UInt64) -> [PurgedSaga] {
    ended.purge(at: milliseconds, elapsed: time?.elapsedMilliseconds, version: version)
  }

  /// The latest creation time of any purged saga ID; `nil` if none was purged. Unknown IDs created
  /// at or before this time are rejected, because they may already have been used.
  package var cutoffMilliseconds: UInt64? { ended.cutoffMilliseconds }

  /// Restores the elapsed time at which a saga ended.
  package mutating func restoreEnd(of name: Bytes, at elapsedMilliseconds: UInt64) {
    ended.noteEnd(of: name.detached(), at: elapsedMilliseconds)
  }

  /// Restores the stored state. `ended` must be in the order in which the sagas ended.
  package mutating func restore(
    _ records: [SagaRecord], ended sagas: [EndedSaga], cutoffMilliseconds: UInt64?
  ) {
    live = records.sorted { $0.id < $1.id }
    for saga in sagas { ended.add(saga) }
    ended.restore(cutoffMilliseconds: cutoffMilliseconds)
  }
}
