internal import KVBackup
package import KVBase
internal import KVCommand
package import KVLeaderless
internal import KVPlacement
internal import KVSaga
internal import KVState

/// A saga that may have taken effect only partly after a recovery.
package struct SuspectSaga: Hashable, Sendable {
  package enum Finding: Hashable, Sendable {
    /// The saga is unfinished, and its partitions agree. It continues in the new cluster.
    case continues
    /// The saga is unfinished, and its partitions disagree. It ends as `resolved`.
    case resolved
    /// The saga waits for a task or a signal, and continues. Its workers may be further ahead.
    case waits
    /// The saga continues and then ends as `resolved`, because it may lack or repeat a write.
    case suspect
    /// The saga has ended, but a participant has lost a step or a compensation.
    case incomplete
    /// The saga held keys, but its coordinator partition has no record of it. It gets a record that
    /// ends as `resolved`.
    case unknown
  }

  package var id: Bytes
  package var finding: Finding
  /// The keys of its steps. For an unknown saga, only the keys that it still held.
  package var keys: [KeyName]
}

/// Makes the saga state of the recovered partitions consistent.
///
/// Each partition's log ends at a different point, so a participant can be ahead of a saga's
/// coordinator or behind it. Unrepaired, a saga could repeat a step whose row was deleted, or wait
/// forever for a participant that considers it ended. A write intent that no coordinator knows
/// would never be released. The rules are:
///
/// 1. An unfinished saga continues only if no participant contradicts its record. Otherwise it ends
///    as `resolved`, and the effects that survived stay.
/// 2. The write intents and step rows of all other runs are removed. A value that was pending under
///    a lock becomes visible, unless it lacks a compensation that the coordinator has recorded.
/// 3. Watermarks and reservations are removed. No message of the old cluster reaches the new one,
///    and reservations only provide fairness.
/// 4. A saga that was releasing its keys releases all of them again, because a participant may have
///    lost a release that the coordinator has recorded.
/// 5. A saga with stages continues even if an earlier stage is torn, because its tasks may still
///    need their compensations. It then ends as `resolved`.
struct SagaRepair: Sendable {
  /// A record to write, or to delete if `record` is `nil`.
  struct Change: Hashable, Sendable {
    var name: KeyName
    var record: Record?

    /// The record as a row of a backup.
    var row: BackupPage.Row? { record.map { BackupPage.Row(name.keyspace, name.key, $0) } }
  }

  private let partitions: [SagaInventory]
  private let keyspaces: [KeyspaceDescriptor]
  private var records: [SagaID: SagaRecord] = [:]
  private var continuing: Set<SagaRun> = []
  private var findings: [SagaID: SuspectSaga] = [:]
  /// The changes to each partition's rows.
  private(set) var changes: [[Change]]

  var suspects: [SuspectSaga] { findings.values.sorted { $0.id < $1.id } }

  init(_ partitions: [SagaInventory], keyspaces: [KeyspaceDescriptor] = []) {
    self.keyspaces = keyspaces
    self.partitions = partitions
    changes = partitions.map { _ in [] }
    let intents = partitions.flatMap(\.keys).flatMap(\.state.intents)
    let claims = Dictionary(grouping: intents, by: \.saga)
    for (at, partition) in partitions.enumerated() {
      for (record, version) in partition.sagas {
        records[record.id] = record
        check(record, version: version, in: at, claims: claims[record.id] ?? [])
      }
    }
    for at in partitions.indices { release(in: at) }
  }

  // MARK: Coordinators

  private mutating func check(
    _ record: SagaRecord, version: LogIndex, in partition: Int, claims: [WriteIntent]
  ) {
    if record.isStaged, record.outcome == nil, record.isParked || isIntact(record, claims: claims) {
      var resumed: SagaRecord = record
      // The participants have deleted the rows that would show the writes of a lost stage.
      let isBehind: Bool = record.operations.contains {
        $0.writes && !$0.isAP
          && participant(of: $0).mentioned[record.run.coordinator] ?? .zero
            > partitions[partition].lastVersion
      }
      resumed.isSuspect = record.isSuspect || isBehind || hasLostStep(record)
      resumed.repeatReleases()
      if !record.isParked { continuing.insert(record.run) }
      if resumed != record { store(resumed, version: version, in: partition) }
      note(record, resumed.isSuspect ? .suspect : record.isParked ? .waits : .continues)
    } else if let outcome = Self.decidedOutcome(of: record) {
      let isTorn = (outcome != .compensated || record.isStaged) && hasLostStep(record)
      let isUncompensated = outcome != .completed && hasLostCompensation(record)
      if isTorn || isUncompensated { note(record, .incomplete) }
      // A saga that is releasing its keys can always finish. However, the release would publish a
      // pending value whose compensation was lost, so recovery removes those locks itself.
      if record.outcome == nil, !isUncompensated { resume(record, version: version, in: partition) }
    } else if isIntact(record, claims: claims) {
      resume(record, version: version, in: partition)
      note(record, .continues)
    } else {
      store(Self.resolved(record), version: version, in: partition)
      note(record, .resolved)
    }
  }

  private func isIntact(_ record: SagaRecord, claims: [WriteIntent]) -> Bool {
    claims.allSatisfy { $0.run == record.run } && participantsAgree(with: record)
  }

  private mutating func store(_ record: SagaRecord, version: LogIndex, in partition: Int) {
    var stored = Record(version: version, value: record.encoded)
    if record.isParked { stored.deadline = ExpiryDeadline(record.wait?.timer ?? 0) }
    let name = KeyName(record.isParked ? .parkedSagas : .sagas, record.id.name)
    changes[partition].append(Change(name: name, record: stored))
  }

  private mutating func resume(_ record: SagaRecord, version: LogIndex, in partition: Int) {
    continuing.insert(record.run)
    var resumed = record
    resumed.repeatReleases()
    if resumed != record { store(resumed, version: version, in: partition) }
  }

  private static func decidedOutcome(of record: SagaRecord) -> SagaRecord.Outcome? {
    if case .ending(let ending) = record.state { ending.outcome } else { record.outcome }
  }

  private mutating func note(_ record: SagaRecord, _ finding: SuspectSaga.Finding) {
    let keys = Set(record.operations.map { KeyName($0.keyspace, $0.key) }).sorted()
    findings[record.id] = SuspectSaga(id: record.id.name, finding: finding, keys: keys)
  }

  private func participant(of operation: SagaOperation) -> SagaInventory {
    let pinned = keyspaces.first { $0.id == operation.keyspace }?.pinnedPartition
    let partition = pinned ?? Ring.partition(of: operation.key, partitions: partitions.count)
    return partitions[Int(partition.rawValue)]
  }

  private func row(_ record: SagaRecord, _ number: Int) -> SagaRow? {
    participant(of: record.operations[number]).steps[.init(run: record.run, number: number)]?.state
  }

  private func hasLostStep(_ record: SagaRecord) -> Bool {
    record.operations.indices.contains { isLost($0, of: record) }
  }

  /// Whether a step or its reversal has a version beyond the end of its participant's log.
  private func isLost(_ number: Int, of record: SagaRecord) -> Bool {
    let operation = record.operations[number]
    if record.isStaged, record.reversals[number] > participant(of: operation).lastVersion {
      return true
    }
    return switch record.results[number] {
    case .written(let version), .deleted(_, let version), .added(_, let version),
      .appended(_, let version):
      !operation.isAP && version > participant(of: operation).lastVersion
    default: false
    }
  }

  /// Whether a step is still in effect although the coordinator has recorded its compensation.
  private func hasLostCompensation(_ record: SagaRecord) -> Bool {
    record.operations.indices.contains { number in
      guard let row = row(record, number), case .applied = row.state, !row.isClosed else {
        return false
      }
      return !record.operations[number].isCheck && Self.isCompensated(number, of: record)
    }
  }

  /// Whether the coordinator knows that a step of the current run is not in effect.
  private static func isCompensated(_ number: Int, of record: SagaRecord) -> Bool {
    // The row of an unwinding run belongs to the reversal.
    guard !record.stage.isUnwinding else { return false }
    return switch record.state {
    case .running, .waiting, .stuck: false
    case .ending(let ending) where ending.next?.isUnwinding == false && !ending.pauses: false
    case .compensating(let undoing):
      undoing.steps[number] == .done
        && !record.events.contains { $0.kind == .skipped && $0.step == number }
    case .ending, .ended:
      switch decidedOutcome(of: record) {
      case .completed: false
      // A saga without an outcome is about to restart.
      case .compensated, nil: true
      case .resolved:
        record.isRolledBack
          || record.events.contains {
            [.undone, .outOfBounds].contains($0.kind) && $0.step == number
          }
      }
    }
  }

  private func participantsAgree(with record: SagaRecord) -> Bool {
    guard !partitions.contains(where: { $0.watermarks.hasEnded(record.run) }) else { return false }
    let rows = record.operations.indices.map { row(record, $0) }
    switch record.state {
    case .running(let running), .stuck(let running, _):
      let isReleased = rows.compactMap(\.self).contains {
        if case .undone = $0.state { true } else { $0.isClosed }
      }
      // A check or a kept step has an old version, so only its row shows whether its write intent
      // has survived.
      let hasLostIntent = (record.stage.start..<max(record.stage.start, running.step)).contains {
        at in
        if case .applied? = rows[at]?.state { return false }
        let step = record.operations[at]
        return step.takesIntent && (step.isCheck || record.isKept(at))
      }
      let hasLostWrite: Bool = rows.indices.dropFirst(record.stage.start).contains {
        !record.stage.isUnwinding && isLost($0, of: record)
      }
      return !isReleased && !hasLostIntent && !hasLostWrite
        && rows.dropFirst(running.step + 1).allSatisfy { $0 == nil }
    case .compensating, .waiting, .ending, .ended:
      // The next run would not repeat a step that was left in place.
      return !hasLostCompensation(record)
        && !record.operations.indices.contains {
          record.isLeftInPlace($0) && isLost($0, of: record)
        }
    }
  }

  /// Returns a record with the saga's ID and plan that only has to end as `resolved`. The ID stays
  /// known, so a repeated request does not run the saga again.
  private static func resolved(_ record: SagaRecord) -> SagaRecord {
    // An abort followed by a skipped compensation resolves a saga, if its first step allows both.
    var operations = record.operations
    operations[0].role = .compensatable
    operations[0].isAP = false
    var resolved = SagaRecord(
      record.id, title: record.title, digest: record.digest, operations, run: record.run,
      milliseconds: record.age.milliseconds)
    SagaCommand.abort.execute(on: &resolved)
    resolved.handleUndoResponse(0, .closed)
    return resolved
  }

  // MARK: Participants

  private mutating func release(in at: Int) {
    let ended = partitions[at].steps.filter { !continuing.contains($0.key.run) }.map(\.value.row)
    for row in ended.sorted() + partitions[at].watermarkRows {
      changes[at].append(Change(name: KeyName(.sagaState, row)))
    }
    for (row, version, name, before) in partitions[at].keys {
      var key = before
      for intent in before.intents where !continuing.contains(intent.run) {
        key.end(intent.run, of: intent.saga, isFinal: false)
        noteLeftover(intent, on: name)
        if intent.isLock, let pending = before.pending, !lacksCompensation(intent, on: name) {
          changes[at].append(Change(name: name, record: pending))
        }
      }
      if let reservation = key.reservation {
        key.end(SagaRun(coordinator: .meta, index: .zero), of: reservation.saga, isFinal: true)
      }
      guard key != before else { continue }
      var writer = ByteWriter()
      key.encode(into: &writer)
      let stored = key.isEmpty ? nil : Record(version: version, value: writer.take())
      changes[at].append(Change(name: KeyName(.sagaState, row), record: stored))
    }
  }

  /// Whether the value that is pending under a lock lacks a compensation that has been recorded.
  private func lacksCompensation(_ lock: WriteIntent, on key: KeyName) -> Bool {
    guard let record = records[lock.saga], lock.run <= record.run else { return false }
    let isEarlierRun = lock.run < record.run
    // The first write of a key is the last to be compensated.
    let first = record.operations.indices.first {
      let step: SagaOperation = record.operations[$0]
      return step.writes && KeyName(step.keyspace, step.key) == key
        && !record.operations.isUndoneAfterRelease($0)
    }
    guard let first else { return isEarlierRun }
    let row = participant(of: record.operations[first]).steps[.init(run: lock.run, number: first)]
    if case .undone = row?.state.state { return false }
    // The lock may belong to the last run of an earlier stage, and only its release was lost.
    if first < record.stage.start, !record.stage.isUnwinding, let result = record.results[first],
      row?.state.state == .applied(result)
    {
      return false
    }
    return isEarlierRun || Self.isCompensated(first, of: record)
  }

  /// Gives a saga without a record one whose plan matches no request, so that repeating its ID is
  /// refused and does not apply the surviving steps again.
  private mutating func reserveID(of intent: WriteIntent, on key: KeyName) {
    if BackupFault.lostSagaRunsAgain.isPlanted { return }
    guard let partition = intent.run.coordinator.partition else { return }
    let step = SagaOperation(
      key.keyspace, key.key, .put(value: Bytes()), role: .compensatable, takesLock: false)
    let lost = SagaRecord(
      intent.saga, title: "", digest: 0, [step], run: intent.run,
      milliseconds: intent.saga.createdMilliseconds)
    store(Self.resolved(lost), version: intent.run.index, in: Int(partition.rawValue))
  }

  private mutating func noteLeftover(_ intent: WriteIntent, on key: KeyName) {
    let saga = intent.saga
    guard let record = records[saga] else {
      if findings[saga] == nil { reserveID(of: intent, on: key) }
      let unknown = SuspectSaga(id: saga.name, finding: .unknown, keys: [])
      return findings[saga, default: unknown].keys.append(key)
    }
    // A completed saga whose participant has lost only the release is intact.
    let isIntact = Self.decidedOutcome(of: record) == .completed && record.runs == 1
    if findings[saga] == nil, !isIntact { note(record, .incomplete) }
  }
}
