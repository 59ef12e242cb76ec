import KVBase
import KVCommand
import KVSaga

/// A model of a Raft group that executes saga steps (a participant). It stores records as the real
/// state machine would, runs `SagaParticipant` on them, and checks the results.
struct SagaGroup {
  struct Key {
    var record: Record?
    var saga: SagaKey?
    var rows: [SagaRun: [Int: SagaRow]] = [:]
    var isDropped = false
    var expected: ExpectedValue
    /// The record that readers saw when the lock was taken; `nil` if the key is not locked.
    var shownUnderLock: Record??
    /// Steps whose effects a reader has seen.
    var seen: Set<ExpectedValue.Tag> = []

    init(_ value: Bytes) {
      record = Record(version: LogIndex(1), value: value)
      expected = ExpectedValue(value)
    }

    /// The record that sagas see, including a change that is pending under a lock.
    var value: Record? { saga?.pending ?? record }

    mutating func noteLock() {
      if saga?.lock == nil {
        shownUnderLock = nil
      } else if shownUnderLock == nil {
        shownUnderLock = .some(record)
      }
    }
  }

  var keys: [Bytes: Key] = [:]
  var watermarks = SagaWatermarks()
  var index = LogIndex(1)
  var version = ClusterVersion.newest
  /// Bytes of saved values that stuck sagas outside the model hold for the whole run.
  var stuckBytes = 0
  private var applied: Set<ExpectedValue.Tag> = []
  private var fenced: Set<ExpectedValue.Tag> = []
  private(set) var compensated: Set<ExpectedValue.Tag> = []
  /// The compensated steps that the coordinator must report as left in place.
  private var leftInPlace: Set<ExpectedValue.Tag> = []
  private var ended: Set<SagaRun> = []
  /// The writes of each run, and the values that they replaced.
  private(set) var writes: [SagaRun: [SagaEffects.Write]] = [:]
  private var replaced: [ExpectedValue.Tag: Bytes] = [:]
  /// The latest write of each step of a saga, and the value that it left.
  private var latest: [SagaID: [Int: (tag: ExpectedValue.Tag, value: Bytes?)]] = [:]

  /// Applies a coordinator's watermark, which tells participants which saga attempts have finished.
  /// Throws if the watermark includes one of the running attempts in `live`.
  mutating func note(_ watermark: SagaWatermark, of coordinator: GroupID, live: [SagaRun]) throws {
    guard watermarks.note(watermark, of: coordinator) else { return }
    if let passed = live.first(where: { watermarks.hasEnded($0) }) {
      throw SagaViolation(
        "saga attempt \(passed) is still running, but its coordinator reports it as finished "
          + "(watermark \(watermark))")
    }
    for name in keys.keys.sorted() {
      for run in (keys[name]?.rows ?? [:]).keys.sorted() where watermarks.hasEnded(run) {
        keys[name]?.rows[run] = nil
      }
    }
  }

  private mutating func participant(
    _ run: SagaRun, _ number: Int, _ operation: SagaOperation
  ) -> SagaParticipant {
    index = LogIndex(index.rawValue + 1)
    let key = keys[operation.key]
    return SagaParticipant(
      record: key?.record, key: key?.saga, row: key?.rows[run]?[number],
      isDropped: key?.isDropped ?? true, at: index, version: version)
  }

  private mutating func store(
    _ participant: SagaParticipant, _ run: SagaRun, _ number: Int, _ name: Bytes
  ) throws {
    keys[name]?.record = participant.visibleRecord
    // Round-trip through the encoding, as the real store does.
    var writer = ByteWriter()
    participant.key.encode(into: &writer)
    var reader = ByteReader(writer.take())
    keys[name]?.saga = participant.key.isEmpty ? nil : try SagaKey(from: &reader)
    keys[name]?.noteLock()
    guard let row = participant.row else { return }
    row.encode(into: &writer)
    reader = ByteReader(writer.take())
    keys[name]?.rows[run, default: [:]][number] = try SagaRow(from: &reader)
  }

  // MARK: Messages from coordinators

  /// `planned` is the step as the saga's plan has it.
  mutating func step(_ step: SagaStep, planned: SagaOperation, _ limits: ReplicaLimits) throws
    -> SagaStepResponse
  {
    guard !watermarks.hasEnded(step.run) else { return .ended }
    let name = step.operation.key
    var participant = participant(step.run, step.number, step.operation)
    let before = participant.row
    let lock = participant.key.lock
    let hasIntent = participant.key.intent(of: step.run) != nil
    let found = keys[name]?.value
    let answer = participant.step(step, limits, retainedBytes: stuckBytes)
    try store(participant, step.run, step.number, name)
    guard before == nil || before?.attempt != participant.row?.attempt else { return answer }
    let isReversal = planned.role == .compensatable && step.operation.role != .compensatable
    if isReversal { try checkReversal(step, of: planned, answer, replacing: found?.value) }
    guard case .applied = answer else { return answer }
    let tag = ExpectedValue.Tag(run: step.run, step: step.number)
    guard applied.insert(tag).inserted else {
      throw SagaViolation("a step was applied twice: \(tag)")
    }
    if fenced.contains(tag) { throw SagaViolation("a cancelled step was applied: \(tag)") }
    if let lock, lock.run != step.run {
      throw SagaViolation("a step was applied to a key locked by saga \(lock.saga): \(tag)")
    }
    if ended.contains(step.run) {
      throw SagaViolation("a step was applied after its saga attempt had ended: \(tag)")
    }
    guard step.operation.isKept || step.operation.condition.holds(for: found) else {
      throw SagaViolation("a step was applied although its condition was false: \(tag)")
    }
    if step.operation.role == .retriable, !hasIntent {
      throw SagaViolation("a step after the pivot has no write intent on its key: \(tag)")
    }
    if step.operation.writes {
      let value = keys[name]?.value?.value
      if !isReversal {
        writes[step.run, default: []].append(SagaEffects.Write(tag: tag))
        replaced[tag] = found?.value
        latest[step.saga, default: [:]][step.number] = (tag, value)
      }
      if case .add(let add) = step.operation.mutation {
        keys[name]?.expected.add(add.delta, by: tag)
      } else {
        keys[name]?.expected.replace(value, by: tag)
      }
    }
    try check(name, "after applying \(tag)")
    return answer
  }

  /// Checks the free write that compensates a step of a closed stage, and records that step's fate.
  private mutating func checkReversal(
    _ step: SagaStep, of planned: SagaOperation, _ answer: SagaStepResponse, replacing found: Bytes?
  ) throws {
    switch answer {
    case .applied, .refused(.keyspaceDropped), .refused(.conditionFailed): break
    case .refused, .died, .busy, .ended: return
    }
    guard let (tag, written) = latest[step.saga]?[step.number], compensated.insert(tag).inserted
    else {
      throw SagaViolation("saga \(step.saga) compensated step \(step.number), which had no effect")
    }
    defer { noteCompensation(of: tag, planned, replacing: found) }
    guard let key = keys[planned.key], !key.isDropped else { return }
    let counter: Int64 = found.flatMap { DecimalText.parse($0) } ?? 0
    var expected: Bytes? = replaced[tag]
    switch (planned.mutation, planned.compensation) {
    case (_, .mutation(.put(let custom))): expected = custom.value
    case (_, .mutation(.add(let custom))): expected = DecimalText.bytes(counter + custom.delta)
    case (.add(let add), _): expected = DecimalText.bytes(counter - add.delta)
    case _ where found == written || found == nil && expected == nil: break
    default:
      expected = found
      leftInPlace.insert(tag)
    }
    // A return to 0 restores an absent counter, so it breaks no bound.
    if replaced[tag] == nil { replaced[tag] = "0" }
    guard key.value?.value == expected else {
      throw SagaViolation("wrong value for key \(planned.key) after compensating the closed \(tag)")
    }
  }

  mutating func undo(
    _ run: SagaRun, _ number: Int, _ operation: SagaOperation,
    _ body: (inout SagaParticipant) -> SagaUndoResponse
  ) throws -> SagaUndoResponse {
    guard !watermarks.hasEnded(run) else { return .ended }
    var participant = participant(run, number, operation)
    let wasApplied = if case .applied? = participant.row?.state { true } else { false }
    let found = keys[operation.key]?.value?.value
    let answer = body(&participant)
    try store(participant, run, number, operation.key)
    let tag = ExpectedValue.Tag(run: run, step: number)
    switch answer {
    case .undone where wasApplied, .leftInPlace where wasApplied, .outOfBounds where wasApplied:
      if ended.contains(run) {
        throw SagaViolation("a step was compensated after its saga attempt had ended: \(tag)")
      }
      compensated.insert(tag)
      let isRemoved = keys[operation.key]?.expected.compensate(tag, operation) ?? true
      if !isRemoved, version.rules.marksStepsLeftInPlace, keys[operation.key]?.isDropped == false {
        leftInPlace.insert(tag)
      }
      noteCompensation(of: tag, operation, replacing: found)
      if operation.takesLock, keys[operation.key]?.seen.contains(tag) ?? false {
        throw SagaViolation(
          "dirty read: a client saw the write of \(tag), although the step took a lock and was "
            + "later compensated")
      }
    case .never: fenced.insert(tag)
    default: break
    }
    if answer == .leftInPlace, !leftInPlace.contains(tag) {
      throw SagaViolation("a compensated step is reported as left in place: \(tag)")
    }
    try check(operation.key, "after compensating \(tag)")
    return answer
  }

  private mutating func noteCompensation(
    of tag: ExpectedValue.Tag, _ operation: SagaOperation, replacing found: Bytes?
  ) {
    guard var write = writes[tag.run]?.first(where: { $0.tag == tag }) else { return }
    write.fate = leftInPlace.contains(tag) ? .leftInPlace : .removed
    switch (operation.mutation, operation.compensation) {
    case (.add(let step), .mutation(.add(let custom))) where step.delta == 0 - custom.delta: break
    case (_, .mutation): write.fate = .cancelled
    case (_, .inverse): break
    }
    if case .add(let add) = operation.mutation, version.rules.marksBrokenBounds,
      let value = keys[operation.key]?.value?.value, value != replaced[tag],
      let new = DecimalText.parse(value)
    {
      let old = found.flatMap { DecimalText.parse($0) } ?? 0
      write.hasBrokenBound = new < add.minimum && new < old || new > add.maximum && new > old
    }
    writes[tag.run]?.removeAll { $0.tag == tag }
    writes[tag.run]?.append(write)
  }

  mutating func end(
    _ run: SagaRun, _ saga: SagaID, _ operation: SagaOperation, isFinal: Bool
  ) throws {
    guard !watermarks.hasEnded(run) else { return }
    let name = operation.key
    var participant = participant(run, -1, operation)
    participant.end(run, of: saga, isFinal: isFinal)
    if version.rules.versionsUnlockedRecords, let record = participant.visibleRecord,
      record != keys[name]?.record,
      record.version != index
    {
      throw SagaViolation(
        "stale version: entry \(index) unlocked key \(name) and published a new value with version "
          + "\(record.version)")
    }
    keys[name]?.saga = participant.key.isEmpty ? nil : participant.key
    keys[name]?.record = participant.visibleRecord
    keys[name]?.noteLock()
    closeRows(of: run, on: name)
  }

  private mutating func closeRows(of run: SagaRun, on name: Bytes) {
    for number in (keys[name]?.rows[run] ?? [:]).keys {
      keys[name]?.rows[run]?[number]?.close()
    }
  }

  /// Releases keys as a coordinator does in its own group, without a message and without the
  /// records. Returns the responses.
  mutating func releaseOwnKeys(of record: SagaRecord?) throws -> [SagaResponse] {
    guard let record, case .ending(let ending) = record.state else { return [] }
    let run = record.run
    let isFinal = ending.isFinal
    return try ending.keys.compactMap { number in
      let name = record.operations[number].key
      guard var key = keys[name]?.saga,
        key.canReleaseWithoutRecord(
          run, first: record.operations[number], keys[name]?.rows[run]?[number])
      else { return nil }
      key.end(run, of: record.id, isFinal: isFinal)
      keys[name]?.saga = key.isEmpty ? nil : key
      closeRows(of: run, on: name)
      try check(name, "after its release by the coordinator")
      return SagaResponse(run, record.id, number: number, .end(isFinal: isFinal))
    }
  }

  mutating func noteEnd(of run: SagaRun) { ended.insert(run) }

  /// Checks that a saga's record reports the steps that its finished attempt `run` left in place.
  /// An operator can resolve a saga before all responses have arrived.
  func checkReport(_ record: SagaRecord, of run: SagaRun) throws {
    guard record.outcome != .resolved || record.isRolledBack else { return }
    for step in record.operations.indices where !record.isLeftInPlace(step) {
      let tag = ExpectedValue.Tag(run: run, step: step)
      if leftInPlace.contains(tag) {
        throw SagaViolation("a step that was left in place is reported as compensated: \(tag)")
      }
    }
  }

  /// Checks that a waiting saga has neither a write intent nor a reservation.
  func checkNoKeys(of saga: SagaID) throws {
    let held: Bytes? = keys.keys.sorted().first {
      guard let key = keys[$0]?.saga else { return false }
      return key.reservation?.saga == saga || key.intents.contains { $0.saga == saga }
    }
    guard let name = held else { return }
    throw SagaViolation("saga \(saga) waits, but holds the key \(name)")
  }

  func hasApplied(_ run: SagaRun, _ number: Int) -> Bool {
    let tag = ExpectedValue.Tag(run: run, step: number)
    return applied.contains(tag) && !compensated.contains(tag)
  }

  // MARK: Operations of other clients

  mutating func write(_ mutation: KeyMutation, to name: Bytes) throws {
    guard let key = keys[name], !key.isDropped, key.saga?.lock == nil else { return }
    index = LogIndex(index.rawValue + 1)
    let effect = mutation.effect(on: key.record, at: index)
    guard case .effective = effect.result.conclusion else { return }
    var isAddition = false
    switch effect.change {
    case .put(let value): keys[name]?.record = Record(version: index, value: value)
    case .delete: keys[name]?.record = nil
    case .none: return
    }
    if case .add(let add) = mutation {
      isAddition = true
      keys[name]?.expected.add(add.delta, by: nil)
    } else {
      let value = keys[name]?.record?.value
      keys[name]?.expected.replace(value, by: nil)
    }
    keys[name]?.saga?.written(at: index, isAddition: isAddition)
    try check(name, "after a write")
  }

  mutating func read(_ name: Bytes) throws {
    guard let key = keys[name], !key.isDropped else { return }
    if let shown = key.shownUnderLock {
      // While the key is locked, readers must see the record from before the lock.
      guard shown == key.record else {
        throw SagaViolation("dirty read: a change to key \(name) is visible while it is locked")
      }
      return
    }
    keys[name]?.seen.formUnion(key.expected.tags)
  }

  mutating func drop(_ name: Bytes) {
    keys[name]?.isDropped = true
    keys[name]?.record = nil
    keys[name]?.saga = nil
  }

  private func check(_ name: Bytes, _ when: String) throws {
    guard let key = keys[name], !key.isDropped, !key.expected.isEqual(to: key.value?.value) else {
      return
    }
    throw SagaViolation(
      "wrong value for key \(name) \(when): found \(key.value.map { "\($0.value)" } ?? "nothing"), "
        + "expected \(key.expected)")
  }
}
