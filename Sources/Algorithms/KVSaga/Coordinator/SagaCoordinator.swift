package import KVBase
package import KVCommand

extension SagaRecord {
  /// Omits the release of a key that only the pivot has used, if the first run has completed. The
  /// pivot takes no write intent, and only a conflict in an earlier run leaves a reservation.
  fileprivate mutating func omitPivotRelease() {
    guard runs == 1, case .ending(var ending) = state,
      ending.outcome == .completed || ending.next?.isUnwinding == false
    else { return }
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
///
/// A waiting saga is *parked*: the coordinator returns its record and forgets it. The caller stores
/// that record, and passes it to each later call for the saga's ID.
package struct SagaCoordinator: Sendable {
  package enum Start: Hashable, Sendable {
    case started(SagaRecord)
    /// The same saga was already started, by the entry at this index.
    case known(LogIndex)
    /// A different saga already has this ID.
    case differentPlan
    /// The ID is so old that a saga with this ID may already have run and been purged.
    case expired
    case tooMany
    case tooManyWaiting
  }

  /// The rows of a saga that are not in memory.
  package struct Stored: Sendable {
    /// The record of a parked saga. For an `OutsideRequest`, also that of an ended saga.
    package var record: SagaRecord?
    package var receipt: SagaReceipt?

    package init(record: SagaRecord? = nil, receipt: SagaReceipt? = nil) {
      self.record = record
      self.receipt = receipt
    }
  }

  package let group: GroupID
  private let liveLimit: Int
  private let wokenLimit: Int
  private var sagas = LiveSagas()
  private var ended: EndedSagaIndex
  private var applied = LogIndex.zero
  /// The times of the entry being applied. While this is `nil`, before the version entry of
  /// `ClusterVersion.second`, the entry's log time takes their place.
  package var time: SagaTime?
  /// The group's version at the entry being applied.
  package var version = ClusterVersion.first
  /// The sagas that started at or below this index come from a backup.
  package var versionBase: UInt64 = 0

  package init(_ group: GroupID, liveLimit: Int, limits: ReplicaLimits) {
    precondition(
      liveLimit > 0 && limits.keptSagas >= 0,
      "invalid saga limits: the limit on unfinished sagas (\(liveLimit)) must be positive, and the "
        + "limit on retained sagas (\(limits.keptSagas)) must not be negative")
    self.group = group
    self.liveLimit = liveLimit
    wokenLimit = limits.sagasWokenByTimers
    ended = EndedSagaIndex(limits)
  }

  /// The unfinished sagas that are not parked, sorted by ID.
  package var live: [SagaRecord] { sagas.records }

  package func record(of id: SagaID) -> SagaRecord? { sagas[id] }
  package func hasEnded(_ id: SagaID) -> Bool { ended.saga(id) != nil }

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
  ///   - stored: The stored rows with this ID.
  ///   - hasRoomToPark: False if the saga would exceed a limit on parked sagas.
  package mutating func start(
    _ id: SagaID, title: String = "", digest: UInt64, _ operations: [SagaOperation],
    by starter: Bytes = Bytes(), at index: LogIndex, milliseconds: UInt64, version: ClusterVersion,
    stored: Stored = Stored(), hasRoomToPark: Bool = true
  ) -> Start {
    advance(to: index)
    if let known = record(of: id) ?? stored.record {
      let isSame =
        known.digest == digest || known.digest == SagaRecord.movedDigest(title: title, operations)
      return isSame ? .known(known.age.first.index) : .differentPlan
    }
    if let known = ended.saga(id) ?? stored.receipt?.saga {
      let isSame =
        known.digest == digest || known.digest == SagaRecord.movedDigest(title: title, operations)
        || known.digest == SagaRecord.portableDigest(title: title, operations)
      return isSame ? .known(known.first) : .differentPlan
    }
    if ended.isExpired(id) { return .expired }
    let bytes = operations.reduce(0) { $0 + $1.bytes }
    // Sagas that wait for an operator must not block new ones. They do not count toward the normal
    // limit, but the total is capped at twice that limit.
    guard live.count - sagas.stuck < liveLimit, live.count < 2 * liveLimit,
      hasRoom(for: bytes, version)
    else { return .tooMany }
    guard hasRoomToPark else { return .tooManyWaiting }
    var record = SagaRecord(
      id, title: title, digest: digest, operations, run: SagaRun(coordinator: group, index: index),
      milliseconds: time?.wallMilliseconds ?? milliseconds)
    record.starter = starter
    if record.isStaged {
      record = changed(record, at: index, milliseconds: milliseconds) { $0.resume() }
    }
    store(record)
    return .started(record)
  }

  private func hasRoom(for bytes: Int, _ version: ClusterVersion) -> Bool {
    let used: Int = sagas.bytes
    let limit = SagaLimits.liveSagaBytes
    return used + bytes <= limit
      || version.rules.hasSagaMemoryReserve
        && SagaLimits.fitsReserve(bytes, used: used, limit: limit)
  }

  /// Applies the log entry at `index`, which holds a participant's response or a timeout. `run`
  /// identifies the saga attempt, so that those from before a restart of the saga are ignored.
  ///
  /// - Parameter milliseconds: The entry's timestamp.
  /// - Returns: The updated record, or `nil` if it did not change.
  @discardableResult
  package mutating func apply(
    _ id: SagaID, run: SagaRun?, at index: LogIndex, milliseconds: UInt64,
    _ change: (inout SagaRecord) -> Void
  ) -> SagaRecord? {
    advance(to: index)
    guard let before: SagaRecord = sagas[id], run == nil || before.run == run else { return nil }
    let after: SagaRecord = changed(before, at: index, milliseconds: milliseconds, change)
    guard after != before else { return nil }
    store(after)
    return after
  }

  /// Applies a client's request other than a start. `stored` is `Stored.record`, and `user` is set
  /// if only the saga's starter may make the request.
  ///
  /// - Returns: The result, and the updated record if it has changed.
  package mutating func apply(
    _ request: SagaRequest, to id: SagaID, stored: SagaRecord?, by user: Bytes? = nil,
    at index: LogIndex, milliseconds: UInt64
  ) -> (result: CommandResult, record: SagaRecord?) {
    advance(to: index)
    guard let before: SagaRecord = sagas[id] ?? stored else { return (.sagaRefused(.unknown), nil) }
    guard user == nil || user == before.starter else { return (.sagaRefused(.notStarter), nil) }
    var result: CommandResult = .done
    let now: SagaTime? = time
    var after: SagaRecord = changed(before, at: index, milliseconds: milliseconds) { record in
      if case .command(let command) = request {
        result = command.refusal(by: record).map { .sagaRefused($0) } ?? .done
        command.execute(on: &record, at: now)
      } else if case .outside(let outside) = request, let now {
        result = OutsideRules.apply(outside, to: &record, at: now)
      }
    }
    if case .refused = result.conclusion { return (result, nil) }
    if result == .done { result = .written(version: index) }
    guard before.outcome == nil, after != before else { return (result, nil) }
    if before.isParked, !after.isParked, after.outcome == nil {
      // Woken sagas may use the places that new ones cannot, so those never starve them.
      // Stuck sagas keep their places until an operator acts, so they get only half of them.
      guard hasRoomToWake, !after.isStuck || sagas.stuck < liveLimit else {
        return (.sagaRefused(.tooMany), nil)
      }
      after.run = SagaRun(coordinator: group, index: index)
    }
    store(after)
    return (result, after)
  }

  private var hasRoomToWake: Bool {
    live.count < 2 * liveLimit && sagas.bytes < 3 * SagaLimits.liveSagaBytes
  }

  /// The number of parked sagas that a sweep may wake.
  package var timerRoom: Int {
    hasRoomToWake ? max(0, min(wokenLimit - sagas.unwinding, 2 * liveLimit - live.count)) : 0
  }

  /// Loads a parked saga whose timer is due, and returns its record.
  ///
  /// An entry's index names only one run, so the sagas of a sweep send no step yet. Their old runs
  /// must not return either, because the participants have deleted the rows of those.
  package mutating func wake(_ parked: SagaRecord, at index: LogIndex) -> SagaRecord {
    advance(to: index)
    var record: SagaRecord = parked
    guard var wait: SagaWait = record.wait else { return record }
    wait.isDue = true
    record.state = .waiting(wait)
    record.run = SagaRun(coordinator: group, index: index)
    sagas.update(record)
    return record
  }

  private func changed(
    _ before: SagaRecord, at index: LogIndex, milliseconds: UInt64,
    _ change: (inout SagaRecord) -> Void
  ) -> SagaRecord {
    var record: SagaRecord = before
    if version >= .sixth { record.adoptExactRules() }
    // A wall clock may step back, but the times within one record never decrease.
    let latest = before.events.last?.milliseconds ?? before.age.milliseconds
    let date = time.map { max($0.wallMilliseconds, latest) } ?? milliseconds
    if record.isStaged, let time {
      if record.age.first.index.rawValue <= versionBase { record.isRestored = true }
      OutsideRules.checkTimer(of: &record, at: time)
    }
    change(&record)
    record.trimEvents(version)
    if time != nil { record.omitPivotRelease() }
    record.finish(
      next: SagaRun(coordinator: group, index: index), at: date,
      elapsed: time?.elapsedMilliseconds ?? 0)
    if record.isStaged { record.trimEvents(version) }
    return record
  }

  private mutating func store(_ record: SagaRecord) {
    sagas.update(record)
    guard record.outcome != nil else { return }
    ended.add(EndedSaga(record))
    if let time { ended.noteEnd(of: record.id.name, at: time.elapsedMilliseconds) }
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
    _ records: [SagaRecord], ended summaries: [EndedSaga], cutoffMilliseconds: UInt64?
  ) {
    for record in records { sagas.update(record) }
    for saga in summaries { ended.add(saga) }
    ended.restore(cutoffMilliseconds: cutoffMilliseconds)
  }
}
