import KVBase
import KVCommand
import KVSaga

/// A group with its records, as its state machine would keep them.
struct SagaGroup {
  struct Key {
    var record: Record?
    var saga: SagaKey?
    var rows: [SagaRun: [Int: SagaRow]] = [:]
    var isDropped = false
    var expected: ExpectedValue
    /// What readers found when the lock was taken.
    var shownUnderLock: Record??
    /// Steps that a reader has seen while their saga went on.
    var seen: Set<ExpectedValue.Tag> = []

    init(_ value: Bytes) {
      record = Record(version: LogIndex(1), value: value)
      expected = ExpectedValue(value)
    }

    /// What sagas find.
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
  private var applied: Set<ExpectedValue.Tag> = []
  private var fenced: Set<ExpectedValue.Tag> = []
  private(set) var undone: Set<ExpectedValue.Tag> = []
  private var ended: Set<SagaRun> = []

  /// `live`: the runs that have not ended.
  mutating func note(_ watermark: SagaWatermark, of home: GroupID, live: [SagaRun]) throws {
    guard watermarks.note(watermark, of: home) else { return }
    if let passed = live.first(where: { watermarks.hasEnded($0) }) {
      throw SagaViolation("\(watermark) passes the live run \(passed)")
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
      isDropped: key?.isDropped ?? true, at: index)
  }

  private mutating func store(
    _ participant: SagaParticipant, _ run: SagaRun, _ number: Int, _ name: Bytes
  ) throws {
    keys[name]?.record = participant.shown
    // Kept as bytes, and read back.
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

  // MARK: What comes from homes

  mutating func step(_ step: SagaStep) throws -> SagaStepAnswer {
    guard !watermarks.hasEnded(step.run) else { return .ended }
    let name = step.operation.key
    var participant = participant(step.run, step.number, step.operation)
    let before = participant.row
    let lock = participant.key.lock
    let answer = participant.step(step)
    try store(participant, step.run, step.number, name)
    guard case .applied = answer, before == nil || before?.attempt != participant.row?.attempt
    else {
      return answer
    }
    let tag = ExpectedValue.Tag(run: step.run, step: step.number)
    guard applied.insert(tag).inserted else { throw SagaViolation("\(tag) applied twice") }
    if fenced.contains(tag) { throw SagaViolation("\(tag) applied after it was given up") }
    if let lock, lock.run != step.run {
      throw SagaViolation("\(tag) applied under the lock of \(lock.saga)")
    }
    if ended.contains(step.run) { throw SagaViolation("\(tag) applied after its run ended") }
    if case .add(let add) = step.operation.mutation {
      keys[name]?.expected.add(add.delta, by: tag)
    } else {
      let value = keys[name]?.value?.value
      keys[name]?.expected.replace(value, by: tag)
    }
    try check(name, "after \(tag)")
    return answer
  }

  mutating func undo(
    _ run: SagaRun, _ number: Int, _ operation: SagaOperation,
    _ body: (inout SagaParticipant) -> SagaUndoAnswer
  ) throws -> SagaUndoAnswer {
    guard !watermarks.hasEnded(run) else { return .ended }
    var participant = participant(run, number, operation)
    let wasApplied = if case .applied? = participant.row?.state { true } else { false }
    let answer = body(&participant)
    try store(participant, run, number, operation.key)
    let tag = ExpectedValue.Tag(run: run, step: number)
    switch answer {
    case .undone where wasApplied:
      if ended.contains(run) { throw SagaViolation("\(tag) undone after its run ended") }
      undone.insert(tag)
      if case .mutation = operation.compensation, case .add(let add) = operation.mutation {
        keys[operation.key]?.expected.takeBack(tag, add.delta)
      } else {
        keys[operation.key]?.expected.undo(tag)
      }
      if operation.takesLock, keys[operation.key]?.seen.contains(tag) ?? false {
        throw SagaViolation("a reader has seen \(tag), which was under a lock and is undone")
      }
    case .never: fenced.insert(tag)
    default: break
    }
    try check(operation.key, "after the undo of \(tag)")
    return answer
  }

  mutating func end(
    _ run: SagaRun, _ saga: SagaID, _ operation: SagaOperation, isFinal: Bool
  ) {
    guard !watermarks.hasEnded(run) else { return }
    let name = operation.key
    var participant = participant(run, -1, operation)
    participant.end(run, of: saga, isFinal: isFinal)
    keys[name]?.saga = participant.key.isEmpty ? nil : participant.key
    keys[name]?.record = participant.shown
    keys[name]?.noteLock()
    for number in (keys[name]?.rows[run] ?? [:]).keys {
      keys[name]?.rows[run]?[number]?.close()
    }
  }

  mutating func noteEnd(of run: SagaRun) { ended.insert(run) }

  func hasApplied(_ run: SagaRun, _ number: Int) -> Bool {
    let tag = ExpectedValue.Tag(run: run, step: number)
    return applied.contains(tag) && !undone.contains(tag)
  }

  // MARK: What comes from others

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
      // What was there before the lock.
      guard shown == key.record else {
        throw SagaViolation("a reader finds what is under a lock at \(name)")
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
      "\(name) is \(key.value.map { "\($0.value)" } ?? "absent") \(when), and not \(key.expected)")
  }
}
