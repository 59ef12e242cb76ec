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
    if let outcome = Self.decidedOutcome(of: record) {
      let isTorn = outcome != .compensated && hasLostStep(record)
      let isUncompensated = outcome != .completed && hasLostCompensation(record)
      if isTorn || isUncompensated { note(record, .incomplete) }
      // A saga that is releasing its keys can always finish. However, the release would publish a
      // pending value whose compensation was lost, so recovery removes those locks itself.
      if record.outcome == nil, !isUncompensated { resume(record, version: version, in: partition) }
    } else if claims.allSatisfy({ $0.run == record.run }), participantsAgree(with: record) {
      resume(record, version: version, in: partition)
      note(record, .continues)
    } else {
      store(Self.resolved(record), version: version, in: partition)
      note(record, .resolved)
    }
  }

  private mutating func store(_ record: SagaRecord, version: LogIndex, in partition: Int) {
    var writer = ByteWriter()
    record.encode(into: &writer)
    let stored = Record(version: version, value: writer.take())
    changes[partition].append(Change(name: KeyName(.sagas, record.id.name), record: stored))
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

  /// Whether a step has a version beyond the end of its participant's log.
  private func isLost(_ number: Int, of record: SagaRecord) -> Bool {
    let operation = record.operations[number]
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
    switch record.state {
    case .running, .stuck: false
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
      let hasLostIntent = (0..<running.step).contains { at in
        if case .applied? = rows[at]?.state { return false }
        let step = record.operations[at]
        return step.takesIntent && (step.isCheck || record.isKept(at))
      }
      return !isReleased && !hasLostIntent && !hasLostStep(record)
        && rows.dropFirst(running.step + 1).allSatisfy { $0 == nil }
    case .compensating, .ending, .ended:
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
    resolved.execute(.abort)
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
    let first = record.operations.firstIndex { !$0.isCheck && KeyName($0.keyspace, $0.key) == key }
    guard let first else { return isEarlierRun }
    let row = participant(of: record.operations[first]).steps[.init(run: lock.run, number: first)]
    if case .undone = row?.state.state { return false }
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
