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
/// The records of waiting sagas are only in the store (`ParkedSagas`, `SagaQueues`).
struct SagaTable {
  /// A record to write, or to delete if `value` is `nil`.
  struct Change {
    var keyspace: KeyspaceID
    var key: Bytes
    var value: Bytes?
    /// Whether a later entry may read the row. Only such a row can have deadlines.
    var isReadBack: Bool = false
    var deadline: ExpiryDeadline = 0
    var oldDeadline: ExpiryDeadline = 0
  }

  private let limits: ReplicaLimits
  private var coordinator: SagaCoordinator
  /// The sagas' write intents, by key.
  private var keys: [KeyName: SagaKey] = [:]
  private(set) var locks: SagaLocks = SagaLocks()
  private var steps = SagaStepRows()
  private var watermarks = SagaWatermarks()
  private var queues: SagaQueues
  /// Total bytes of the values that are pending under locks.
  private var pendingBytes = 0
  private var changes: [Change] = []
  private var updates = SagaUpdates()
  /// Whether the store has a saga row of this group. The last row is never deleted, because a
  /// coordinator keeps its cutoff and a participant keeps its watermarks.
  private(set) var hasRows = false

  init(_ group: GroupID, _ limits: ReplicaLimits) {
    self.limits = limits
    queues = SagaQueues(headLimit: limits.sagaQueueRows)
    coordinator = SagaCoordinator(group, liveLimit: limits.liveSagas, limits: limits)
  }

  /// Describes an unfinished saga or, if there is none, a key with write intents. `nil` if there is
  /// neither.
  var inProgress: String? {
    if let record = coordinator.live.first {
      return "saga '\(record.id)' has not ended: attempt \(record.runs), state \(record.state)"
    }
    if let head: QueueHead = queues.first {
      return "\(head.count) sagas wait for the \(head.queue.kind) '\(head.queue.name.string)'"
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
    case .version, .write, .deleteSiblings: return record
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

  mutating func advance(to time: SagaTime, version: ClusterVersion, versionBase: UInt64) {
    coordinator.time = time
    coordinator.version = version
    coordinator.versionBase = versionBase
  }

  /// The keyspaces that may have the `SagaCoordinator.Stored` row for a request.
  func keyspaces(of name: Bytes, isStart: Bool, mayHaveReceipts: Bool) -> [KeyspaceID] {
    let id = SagaID(createdMilliseconds: 0, name: name)
    if coordinator.hasEnded(id) { return isStart ? [] : [.sagas] }
    guard hasParked || mayHaveReceipts, coordinator.record(of: id) == nil else { return [] }
    return (hasParked ? [.parkedSagas] : []) + (isStart && mayHaveReceipts ? [.sagaArchive] : [])
  }

  /// Executes a client's request. `user` is the one that the access gate has added.
  mutating func request(
    _ name: Bytes, _ request: SagaRequest, by user: Bytes?, stored: SagaCoordinator.Stored,
    at index: LogIndex, milliseconds: UInt64, version: ClusterVersion
  ) -> CommandResult {
    guard case .start(let plan) = request else {
      if case .command = request, stored.record?.outcome != nil { return .sagaRefused(.unknown) }
      let (result, record) = coordinator.apply(
        request, to: SagaID(createdMilliseconds: 0, name: name), stored: stored.record, by: user,
        at: index, milliseconds: milliseconds)
      if case .refused = result.conclusion { return result }
      finish(record, replacing: stored.record, at: index, milliseconds: milliseconds)
      return result
    }
    // Reject a creation time that is ahead of the log entry's timestamp. Otherwise the same ID
    // could start a second saga after the first saga has been purged.
    guard plan.createdMilliseconds <= milliseconds else {
      return .sagaAhead(milliseconds: milliseconds)
    }
    let id = SagaID(createdMilliseconds: plan.createdMilliseconds, name: name.detached())
    let start = coordinator.start(
      id, title: plan.title, digest: plan.digest, plan.steps, by: user ?? Bytes(), at: index,
      milliseconds: milliseconds, version: version, stored: stored,
      hasRoomToPark: hasRoomToPark(plan))
    purgeEnded(at: milliseconds)
    switch start {
    case .started(let record):
      note(record, replacing: nil, isNew: true)
      if record.hasStarterRow {
        change(SagaRowName.of(.starter, id)) { $0.append(raw: record.starter) }
      }
      return .written(version: index)
    case .known(let first): return .written(version: first)
    case .differentPlan: return .sagaRefused(.otherBody)
    case .expired: return .sagaRefused(.expired)
    case .tooMany: return .sagaRefused(.tooMany)
    case .tooManyWaiting: return .sagaRefused(.tooManyWaiting)
    }
  }

  /// A saga that has started is always parked, so these limits can be exceeded.
  private func hasRoomToPark(_ plan: SagaPlan) -> Bool {
    guard queues.total >= limits.parkedSagas || queues.count >= limits.sagaQueues else {
      return true
    }
    return plan.steps.allSatisfy {
      $0.outside == nil
        || queues.total < limits.parkedSagas && queues.length(of: $0.queue(isUndo: false)) > 0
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
    let record = coordinator.apply(id, run: run, at: index, milliseconds: milliseconds, body)
    finish(record, replacing: nil, at: index, milliseconds: milliseconds)
  }

  /// Ends an entry that has changed a saga to `changed`, if any.
  private mutating func finish(
    _ changed: SagaRecord?, replacing parked: SagaRecord?, at index: LogIndex, milliseconds: UInt64
  ) {
    var record: SagaRecord? = changed
    if coordinator.time != nil, let changed, case let responses = releaseOwnKeys(of: changed),
      !responses.isEmpty
    {
      record = coordinator.apply(
        changed.id, run: changed.run, at: index, milliseconds: milliseconds
      ) { for response in responses { $0.apply(response) } }
    }
    if let record { note(record, replacing: parked) }
    purgeEnded(at: milliseconds)
  }

  /// Releases the keys of an ending saga that are in this group and need no entry of their own.
  private mutating func releaseOwnKeys(of record: SagaRecord) -> [SagaResponse] {
    guard case .ending(let ending) = record.state else { return [] }
    let run = record.run
    let isFinal = ending.isFinal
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

  /// Stores and reports the changed record of a saga that this group coordinates. `parked` is its
  /// previous record, if the saga was parked.
  private mutating func note(
    _ record: SagaRecord, replacing parked: SagaRecord?, isNew: Bool = false
  ) {
    let id: Bytes = record.id.name
    if record.isParked || parked != nil {
      changes.append(
        Change(
          keyspace: .parkedSagas, key: id, value: record.isParked ? record.encoded : nil,
          isReadBack: true, deadline: ExpiryDeadline(record.isParked ? record.wait?.timer ?? 0 : 0),
          oldDeadline: ExpiryDeadline(parked?.wait?.timer ?? 0)))
      move(from: parked, to: record.isParked ? record : nil)
    }
    if !record.isParked || parked == nil && !isNew {
      changes.append(
        Change(
          keyspace: .sagas, key: id, value: record.isParked ? nil : record.encoded,
          isReadBack: record.outcome != nil))
    }
    updates.records.append(record)
    guard record.outcome != nil, let time = coordinator.time else { return }
    change(SagaRowName.of(.endTime, record.id)) { $0.append(time.elapsedMilliseconds) }
    if record.hasStarterRow {
      changes.append(Change(keyspace: .sagaState, key: SagaRowName.of(.starter, record.id)))
    }
  }

  // MARK: Parked sagas

  var hasParked: Bool { queues.total > 0 }
  var defersTimers: Bool { hasParked && coordinator.timerRoom == 0 }
  var needsRefill: Bool { hasParked && queues.needsRefill }

  var sweep: SagaSweep { SagaSweep(room: coordinator.timerRoom, refills: queues.refills) }

  mutating func commit(_ sweep: SagaSweep, at index: LogIndex) {
    for refill in sweep.refills { queues.add(refill) }
    for parked in sweep.due { note(coordinator.wake(parked, at: index), replacing: parked) }
  }

  /// Moves a saga from one place in a queue to another.
  private mutating func move(from old: SagaRecord?, to new: SagaRecord?) {
    let source: SagaQueue? = old?.queue
    let target: SagaQueue? = new?.queue
    if let old, let source {
      queues.remove(QueuePlace(old), from: source)
      changes.append(Change(keyspace: .sagaQueues, key: QueuePlace(old).key(in: source)))
    }
    if let new, let target {
      queues.insert(QueuePlace(new), into: target)
      changes.append(
        Change(keyspace: .sagaQueues, key: QueuePlace(new).key(in: target), value: Bytes()))
    }
    for case let queue? in [source, target] where source != target {
      let length = UInt64(queues.length(of: queue))
      guard length > 0 else {
        changes.append(Change(keyspace: .sagaState, key: SagaRowName.of(queue)))
        continue
      }
      change(SagaRowName.of(queue)) { $0.append(length) }
    }
  }

  // MARK: Ended sagas

  private mutating func purgeEnded(at milliseconds: UInt64) {
    let purged = coordinator.purge(at: milliseconds)
    guard !purged.isEmpty, let cutoff = coordinator.cutoffMilliseconds else { return }
    for ended in purged {
      let id: SagaID = ended.saga.id
      changes.append(Change(keyspace: .sagas, key: id.name, value: nil))
      changes.append(Change(keyspace: .sagaState, key: SagaRowName.of(.endTime, id), value: nil))
      guard coordinator.version >= .sixth, let until: UInt64 = ended.knownUntil,
        let receipt = SagaReceipt(ended.saga), !StateFault.receiptOmitted.isPlanted
      else { continue }
      changes.append(
        Change(
          keyspace: .sagaArchive, key: id.name, value: receipt.encoded, isReadBack: true,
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
    if updates.isFullState || queues.hasChanges {
      updates.queues = queues.takeChanges(includingAll: updates.isFullState)
    }
    guard !updates.isEmpty else { return nil }
    defer { updates = SagaUpdates() }
    return updates
  }
}

// MARK: Loading

extension SagaTable {
  /// Whether no unfinished saga has its record or a key in this group.
  var isIdle: Bool { coordinator.live.isEmpty && keys.isEmpty && !hasParked }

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
    var starters: [Bytes: Bytes] = [:]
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
        try restore(row.key, stored.value.detached(), cutoff: &cutoff, starters: &starters)
      } catch {
        throw .damaged("cannot decode the saga state of \(group): \(error)")
      }
    }
    steps.haveCoordinatorsChanged = false
    for at in live.indices { live[at].starter = starters[live[at].id.name] ?? live[at].starter }
    // A saga's record is last written when the saga ends, so version order is completion order.
    coordinator.restore(
      live, ended: ended.sorted { $0.at < $1.at }.map(\.saga), cutoffMilliseconds: cutoff)
  }

  private mutating func restore(
    _ name: Bytes, _ value: Bytes, cutoff: inout UInt64?, starters: inout [Bytes: Bytes]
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
    case .starter: starters[name.readRest()] = reader.readRest()
    case .queue:
      let length: UInt64 = try reader.read()
      guard (1..<1 << 40).contains(length) else { throw .invalid("length of a queue") }
      queues.load(try SagaQueue(from: &name), count: Int(length))
    case nil: throw .unknownValue(what: "saga state", value: UInt64(raw))
    }
    try reader.finish()
  }
}

extension SagaRecord {
  /// Whether the starter needs a row of its own, because older clients could not read it here.
  fileprivate var hasStarterRow: Bool { !isStaged && !starter.isEmpty }
}
