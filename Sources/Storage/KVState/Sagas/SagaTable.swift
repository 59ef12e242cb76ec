internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVSaga

/// A group's saga state, both as a coordinator partition and as a participant.
///
/// The state is held in memory, with only a summary of each ended saga. Each change is also written
/// to the store, in the same batch as the log entry that caused it. The changes go to internal
/// keyspaces that are not in the cluster map. `sagas` is keyed by saga ID and is read by clients.
/// `SagaRowName` describes the keys of `sagaState`, and `SagaArchive` those of `sagaArchive`.
struct SagaTable {
  /// A record to write, or to delete if `value` is `nil`.
  struct Change {
    var keyspace: KeyspaceID
    var key: Bytes
    var value: Bytes?
    /// Only a receipt has one.
    var deadline: ExpiryDeadline = 0
  }

  private let limits: ReplicaLimits
  private var coordinator: SagaCoordinator
  /// The sagas' write intents, by key.
  private var keys: [KeyName: SagaKey] = [:]
  private(set) var locks: SagaLocks = SagaLocks()
  private var steps = SagaStepRows()
  private var watermarks = SagaWatermarks()
  /// Total bytes of the values that are pending under locks.
  private var pendingBytes = 0
  private var changes: [Change] = []
  private var updates = SagaUpdates()
  /// Whether the store has a saga row of this group. The last row is never deleted, because a
  /// coordinator keeps its cutoff and a participant keeps its watermarks.
  private(set) var hasRows = false

  init(_ group: GroupID, _ limits: ReplicaLimits) {
    self.limits = limits
    coordinator = SagaCoordinator(group, liveLimit: limits.liveSagas, limits: limits)
  }

  /// Describes an unfinished saga or, if there is none, a key with write intents. `nil` if there is
  /// neither.
  var inProgress: String? {
    if let record = coordinator.live.first {
      return "saga '\(record.id)' has not ended: attempt \(record.runs), state \(record.state)"
    }
    return keys.first.map { "key \($0.key.key) still has saga state: \($0.value)" }
  }

  // MARK: Writes outside sagas

  var intents: SagaIntents { SagaIntents(keys: keys) }

  /// Returns the saga that has locked the key, if any.
  func lock(_ keyspace: KeyspaceID, _ key: Bytes) -> SagaID? {
    guard !keys.isEmpty else { return nil }
    return keys[KeyName(keyspace, key)]?.lock?.saga
  }

  mutating func written(
    _ keyspace: KeyspaceID, _ key: Bytes, isAddition: Bool, at index: LogIndex
  ) {
    guard !keys.isEmpty else { return }
    let target = KeyName(keyspace, key)
    guard var sagaKey = keys[target] else { return }
    sagaKey.written(at: index, isAddition: isAddition)
    set(sagaKey, at: target)
  }

  /// Records that a client has set a key's deadline, which a compensation must then keep.
  mutating func lifetimeSet(_ target: KeyName, at index: LogIndex) {
    guard intents.contains(target), var sagaKey = keys[target] else { return }
    sagaKey.lifetimeIndex = index
    set(sagaKey, at: target)
  }

  /// Removes the write intents on the keys of a dropped keyspace. The steps' state is kept.
  mutating func drop(_ keyspace: KeyspaceID) {
    for target in keys.keys where target.keyspace == keyspace { set(nil, at: target) }
  }

  private mutating func set(_ key: SagaKey?, at target: KeyName) {
    let before = keys[target]
    guard before != key else { return }
    pendingBytes += (key?.pendingBytes ?? 0) - (before?.pendingBytes ?? 0)
    keys[target] = key
    locks.update(target, from: before?.lock, to: key?.lock)
    let name = SagaRowName.of(target.keyspace, target.key)
    guard let key else {
      changes.append(Change(keyspace: .sagaState, key: name, value: nil))
      return
    }
    change(name) { key.encode(into: &$0) }
  }

  /// Planted fault: erases the record of executed steps.
  mutating func forgetSteps() { steps = SagaStepRows() }

  // MARK: Participant

  /// Executes a saga message against its key. `record` is the record that readers currently see.
  /// Returns the record that they see afterwards.
  mutating func execute(
    _ message: SagaMessage, _ watermark: SagaWatermark, record: Record?, isDropped: Bool,
    at index: LogIndex, milliseconds: UInt64, version: ClusterVersion
  ) -> Record? {
    advanceWatermark(watermark, of: message.run.coordinator)
    let target = KeyName(message.operation.keyspace, message.operation.key)
    let run = message.run
    let number = message.number
    let hasEnded = watermarks.hasEnded(run)
    var participant = SagaParticipant(
      record: record, key: keys[target], row: steps.row(run, number),
      isDropped: isDropped, at: index, version: version)
    let wasLocked: Bool = participant.key.lock?.run == run
    var body: SagaResponse.Body?
    switch message.body {
    case .step(let age, let attempt):
      let step = SagaStep(
        run: run, saga: message.saga, age: age, number: number, operation: message.operation,
        attempt: attempt)
      let retained = pendingBytes + steps.savedValueBytes
      let elapsed = coordinator.time?.elapsedMilliseconds ?? 0
      body = .step(
        attempt: attempt,
        hasEnded
          ? .ended
          : participant.step(step, limits, retainedBytes: retained, elapsedMilliseconds: elapsed))
    case .compensate:
      body = .undo(hasEnded ? .ended : participant.compensate(message.operation))
    case .close: body = .undo(hasEnded ? .ended : participant.close())
    case .fence: body = .fence(hasEnded ? .ended : participant.cancel())
    case .end(let isFinal):
      if !hasEnded { participant.end(run, of: message.saga, isFinal: isFinal) }
      body = .end(isFinal: isFinal)
    case .release: if !hasEnded { participant.end(run, of: message.saga, isFinal: false) }
    // These messages are never written to a Raft log.
    case .version, .write: return record
    }
    if !hasEnded {
      set(isDropped || participant.key.isEmpty ? nil : participant.key, at: target)
      if let row = participant.row { set(row, run, number) }
      if message.releasesKey {
        close(run, hasReleased: wasLocked && version.rules.marksReleasedLocks)
      }
    }
    let visible: Record? = hasEnded ? record : participant.visibleRecord
    guard let body else { return visible }
    let response = SagaResponse(run, message.saga, number: number, body)
    // A response to this group itself needs no entry of its own.
    if version.rules.deliversOwnSagaResponses, run.coordinator == coordinator.group {
      updates.ownCoordinator = coordinator.group
      apply(response, at: index, milliseconds: milliseconds)
    } else {
      updates.responses.append(response)
    }
    return visible
  }

  private mutating func set(_ row: SagaRow, _ run: SagaRun, _ number: Int) {
    guard steps.set(row, run, number) else { return }
    change(SagaRowName.of(run, number)) { row.encode(into: &$0) }
  }

  /// Marks the steps of an ended saga run as final and drops their saved values, because they can
  /// no longer be compensated.
  private mutating func close(_ run: SagaRun, hasReleased: Bool = false) {
    for var step in steps.steps(of: run).sorted(by: { $0.number < $1.number }) {
      step.row.close()
      if hasReleased, !locks.releasing.contains(run) {
        step.row.hasReleased = true
        locks.releasing.append(run)
      }
      set(step.row, run, step.number)
    }
  }

  /// Records which of a coordinator partition's saga runs have ended, and deletes their steps.
  private mutating func advanceWatermark(_ watermark: SagaWatermark, of coordinator: GroupID) {
    guard watermarks.note(watermark, of: coordinator) else { return }
    change(SagaRowName.ofWatermark(coordinator)) { watermark.encode(into: &$0) }
    if !locks.releasing.isEmpty { locks.releasing.removeAll(where: watermarks.hasEnded) }
    for name in steps.removeEnded(of: coordinator, watermarks) {
      changes.append(Change(keyspace: .sagaState, key: name, value: nil))
    }
  }

  /// Handles a coordinator partition's answer to the query about which of its sagas have ended.
  mutating func ended(_ watermark: SagaWatermark, of coordinator: GroupID) {
    advanceWatermark(watermark, of: coordinator)
    updates.respondedCoordinators.append(coordinator)
  }

  /// Handles a query from a participant group that asks which of this group's sagas have ended.
  mutating func reminded(by group: GroupID) { updates.reminders.append(group) }

  // MARK: Coordinator

  mutating func advance(to time: SagaTime, version: ClusterVersion) {
    coordinator.time = time
    coordinator.version = version
  }

  /// Executes a client's request to start a saga, or an operator command for a saga.
  mutating func request(
    _ name: Bytes, _ request: SagaRequest, receipt: SagaReceipt?, at index: LogIndex,
    milliseconds: UInt64, version: ClusterVersion
  ) -> CommandResult {
    switch request {
    case .start(let plan):
      // Reject a creation time that is ahead of the log entry's timestamp. Otherwise the same ID
      // could start a second saga after the first saga has been purged.
      guard plan.createdMilliseconds <= milliseconds else {
        return .sagaAhead(milliseconds: milliseconds)
      }
      let id = SagaID(createdMilliseconds: plan.createdMilliseconds, name: name.detached())
      let start = coordinator.start(
        id, title: plan.title, digest: plan.digest, plan.steps, at: index,
        milliseconds: milliseconds, version: version, receipt: receipt)
      purgeEnded(at: milliseconds)
      switch start {
      case .started:
        if let record = coordinator.record(of: id) { note(record) }
        return .written(version: index)
      case .known(let first): return .written(version: first)
      case .differentPlan: return .sagaRefused(.otherBody)
      case .expired: return .sagaRefused(.expired)
      case .tooMany: return .sagaRefused(.tooMany)
      }
    case .command(let command):
      let id = SagaID(createdMilliseconds: 0, name: name)
      guard let record = coordinator.record(of: id) else { return .sagaRefused(.unknown) }
      if let refusal = record.refusal(of: command) { return .sagaRefused(refusal) }
      change(id, run: nil, at: index, milliseconds: milliseconds) { $0.execute(command) }
      return .written(version: index)
    }
  }

  mutating func apply(_ answer: SagaResponse, at index: LogIndex, milliseconds: UInt64) {
    change(answer.saga, run: answer.run, at: index, milliseconds: milliseconds) {
      $0.apply(answer)
    }
  }

  mutating func timedOut(
    _ run: SagaRun, _ saga: SagaID, number: Int, attempt: UInt32, at index: LogIndex,
    milliseconds: UInt64
  ) {
    change(saga, run: run, at: index, milliseconds: milliseconds) {
      $0.timedOut(number, attempt: attempt)
    }
  }

  private mutating func change(
    _ id: SagaID, run: SagaRun?, at index: LogIndex, milliseconds: UInt64,
    _ body: (inout SagaRecord) -> Void
  ) {
    var record = coordinator.apply(id, run: run, at: index, milliseconds: milliseconds, body)
    if coordinator.time != nil, let responses = record.map({ releaseOwnKeys(of: $0) }),
      !responses.isEmpty
    {
      record = coordinator.apply(id, run: record?.run, at: index, milliseconds: milliseconds) {
        for response in responses { $0.apply(response) }
      }
    }
    if let record { note(record) }
    purgeEnded(at: milliseconds)
  }

  /// Releases the keys of an ending saga that are in this group and need no entry of their own.
  private mutating func releaseOwnKeys(of record: SagaRecord) -> [SagaResponse] {
    guard case .ending(let ending) = record.state else { return [] }
    let run = record.run
    let isFinal = ending.outcome != nil
    var responses: [SagaResponse] = []
    for number in ending.keys {
      let first = record.operations[number]
      let target = KeyName(first.keyspace, first.key)
      guard var key = keys[target],
        key.canReleaseWithoutRecord(run, first: first, steps.row(run, number))
      else {
        continue
      }
      key.end(run, of: record.id, isFinal: isFinal)
      set(key.isEmpty ? nil : key, at: target)
      responses.append(SagaResponse(run, record.id, number: number, .end(isFinal: isFinal)))
    }
    if !responses.isEmpty { close(run) }
    return responses
  }

  /// Stores and reports the changed record of a saga that this group coordinates.
  private mutating func note(_ record: SagaRecord) {
    var writer = ByteWriter()
    record.encode(into: &writer)
    changes.append(Change(keyspace: .sagas, key: record.id.name, value: writer.take()))
    updates.records.append(record)
    guard record.outcome != nil, let time = coordinator.time else { return }
    change(SagaRowName.ofEndTime(record.id)) { $0.append(time.elapsedMilliseconds) }
  }

  private mutating func purgeEnded(at milliseconds: UInt64) {
    let purged = coordinator.purge(at: milliseconds)
    guard !purged.isEmpty, let cutoff = coordinator.cutoffMilliseconds else { return }
    for ended in purged {
      let id: SagaID = ended.saga.id
      changes.append(Change(keyspace: .sagas, key: id.name, value: nil))
      changes.append(Change(keyspace: .sagaState, key: SagaRowName.ofEndTime(id), value: nil))
      guard coordinator.version >= .sixth, let until: UInt64 = ended.knownUntil,
        let receipt = SagaReceipt(ended.saga), !StateFault.receiptOmitted.isPlanted
      else { continue }
      changes.append(
        Change(
          keyspace: .sagaArchive, key: id.name, value: receipt.encoded,
          deadline: ExpiryDeadline(until)))
    }
    change(Bytes([SagaRowName.Kind.cutoff.rawValue])) { $0.append(cutoff) }
  }

  // MARK: Outputs

  private mutating func change(_ key: Bytes, _ encode: (inout ByteWriter) -> Void) {
    var writer = ByteWriter()
    encode(&writer)
    changes.append(Change(keyspace: .sagaState, key: key, value: writer.take()))
  }

  /// Returns and clears the record changes made by the current entry.
  mutating func takeChanges() -> [Change] {
    guard !changes.isEmpty else { return [] }
    hasRows = true
    defer { changes = [] }
    return changes
  }

  /// Called at the first entry of a new term. The group may have a new leader, so the next update
  /// reports the full state. It still reports the sagas that ended earlier in the same batch.
  mutating func termStarted() {
    updates.isFullState = true
    updates.records = updates.records.filter { $0.outcome != nil } + coordinator.live
    steps.haveCoordinatorsChanged = true
  }

  /// Returns and clears the updates of the current batch, or returns `nil` if there are none.
  mutating func takeUpdates() -> SagaUpdates? {
    if steps.haveCoordinatorsChanged {
      updates.trackedCoordinators = steps.coordinators
      steps.haveCoordinatorsChanged = false
    }
    guard !updates.isEmpty else { return nil }
    defer { updates = SagaUpdates() }
    return updates
  }
}

// MARK: Loading

extension SagaTable {
  /// Whether no unfinished saga has its record or a key in this group.
  var isIdle: Bool { coordinator.live.isEmpty && keys.isEmpty }

  /// Adopts the rows of a backup, and reports them like the first entry of a term.
  mutating func replace(by rows: [BackupPage.Row], dropped: KeyspaceIDSet) throws(StorageError) {
    self = try SagaTable(coordinator.group, limits, rows: rows)
    for target in keys.keys where dropped.contains(target.keyspace) { set(nil, at: target) }
    termStarted()
  }

  init(_ group: GroupID, _ limits: ReplicaLimits, rows: [BackupPage.Row]) throws(StorageError) {
    self.init(group, limits)
    hasRows = !rows.isEmpty
    var live: [SagaRecord] = []
    var ended: [(at: LogIndex, saga: EndedSaga)] = []
    var cutoff: UInt64?
    for row in rows where row.keyspace == .sagas {
      do throws(WireError) {
        let stored = try RecordFormat.decode(row.value)
        if let saga = try EndedSaga.read(stored.value) {
          ended.append((stored.version, saga))
        } else {
          live.append(try SagaRecord(decoding: stored.value.detached()))
        }
      } catch {
        throw .damaged("cannot decode the stored saga \(row.key) of \(group): \(error)")
      }
    }
    for row in rows where row.keyspace == .sagaState {
      do throws(WireError) {
        let stored = try RecordFormat.decode(row.value)
        try restore(row.key, stored.value.detached(), cutoff: &cutoff)
      } catch {
        throw .damaged("cannot decode the saga state of \(group): \(error)")
      }
    }
    steps.haveCoordinatorsChanged = false
    // A saga's record is last written when the saga ends, so version order is completion order.
    coordinator.restore(
      live, ended: ended.sorted { $0.at < $1.at }.map(\.saga), cutoffMilliseconds: cutoff)
  }

  private mutating func restore(
    _ name: Bytes, _ value: Bytes, cutoff: inout UInt64?
  ) throws(WireError) {
    var name = ByteReader(name)
    var reader = ByteReader(value)
    let raw = try name.read(UInt8.self)
    switch SagaRowName.Kind(rawValue: raw) {
    case .key:
      let keyspace = KeyspaceID(try name.read(UInt32.self))
      let key = name.readRest().detached()
      let sagaKey = try SagaKey(from: &reader)
      keys[KeyName(keyspace, key)] = sagaKey
      locks.update(KeyName(keyspace, key), from: nil, to: sagaKey.lock)
      pendingBytes += sagaKey.pendingBytes
    case .step:
      let run = try SagaRun(from: &name)
      let row = try SagaRow(from: &reader)
      let number = Int(try name.read(UInt8.self))
      _ = steps.set(row, run, number)
      if row.hasReleased { locks.releasing.append(run) }
    case .watermark:
      let coordinator = GroupID(try name.read(UInt32.self))
      _ = watermarks.note(try SagaWatermark(from: &reader), of: coordinator)
    case .endTime: coordinator.restoreEnd(of: name.readRest(), at: try reader.read(UInt64.self))
    case .cutoff: cutoff = try reader.read(UInt64.self)
    case nil: throw .unknownValue(what: "saga state", value: UInt64(raw))
    }
    try reader.finish()
  }
}
