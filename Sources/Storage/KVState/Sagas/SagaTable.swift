package import KVBase
internal import KVCommand
package import KVSaga

/// What entries of a group have done to sagas, for whoever leads it.
package struct SagaUpdates: Sendable {
  /// `records` are all that have not ended: a new leader begins with them.
  package var isWhole = false
  /// Those of this home that have changed, or have ended.
  package var records: [SagaRecord] = []
  /// To homes of sagas that have keys here.
  package var answers: [SagaAnswer] = []
  /// Homes of whose sagas steps are remembered here; `nil`: as before.
  package var remembered: [GroupID]?
  /// Groups that want to know which sagas of this home have ended.
  package var reminders: [GroupID] = []
  /// Homes that have answered a reminder.
  package var reminded: [GroupID] = []

  package init() {}

  var isEmpty: Bool {
    !isWhole && records.isEmpty && answers.isEmpty && remembered == nil && reminders.isEmpty
      && reminded.isEmpty
  }
}

/// What sagas have in a group: those whose home it is, and what any of them have left at its keys.
///
/// All of it is in memory, and each change is written, in the batch of its entry, as a record of
/// one of two keyspaces that no map has: `sagas`, by id, which clients read; and `sagaState`, whose
/// keys are u8 kind and what the kind has: 1 a marked key, by u32 keyspace and key; 2 a step, by
/// its run and u8 number; 3 a watermark, by u32 home; 4 the creation time up to which unknown ids
/// are refused.
struct SagaTable {
  private struct Target: Hashable {
    var keyspace: KeyspaceID
    var key: Bytes
  }

  /// A record to be written, or deleted.
  struct Change {
    var keyspace: KeyspaceID
    var key: Bytes
    var value: Bytes?
  }

  private var home: SagaHome
  /// For look-up only.
  private var keys: [Target: SagaKey] = [:]
  /// By home, run and number.
  private var steps: [GroupID: [SagaRun: [Int: SagaRow]]] = [:]
  private var watermarks = SagaWatermarks()
  /// There are steps of another home, or one has said which sagas have ended.
  private var haveHomesChanged = false
  /// Of values that are kept for an undo.
  private var imageBytes = 0
  private var changes: [Change] = []
  private var updates = SagaUpdates()

  init(_ group: GroupID) {
    home = SagaHome(group, liveLimit: Limits.liveSagas, keptLimit: Limits.keptSagas)
  }

  /// A saga that has not ended, or else a key with marks, in words; `nil`: there is neither.
  var inProgress: String? {
    if let record = home.live.first {
      return "'\(record.id)' has not ended: run \(record.runs), \(record.state)"
    }
    return keys.first.map { "\($0.key.key) has \($0.value)" }
  }

  // MARK: Writes that are no saga's

  /// The saga that has locked the key.
  func lock(_ keyspace: KeyspaceID, _ key: Bytes) -> SagaID? {
    guard !keys.isEmpty else { return nil }
    return keys[Target(keyspace: keyspace, key: key)]?.lock?.saga
  }

  mutating func written(
    _ keyspace: KeyspaceID, _ key: Bytes, isAddition: Bool, at index: LogIndex
  ) {
    guard !keys.isEmpty else { return }
    let target = Target(keyspace: keyspace, key: key)
    guard var marked = keys[target] else { return }
    marked.written(at: index, isAddition: isAddition)
    set(marked, at: target)
  }

  /// A keyspace is gone, and with it the marks on its keys. What was done in it is remembered.
  mutating func drop(_ keyspace: KeyspaceID) {
    for target in keys.keys where target.keyspace == keyspace { set(nil, at: target) }
  }

  private mutating func set(_ key: SagaKey?, at target: Target) {
    let before = keys[target]
    guard before != key else { return }
    imageBytes += (key?.pendingBytes ?? 0) - (before?.pendingBytes ?? 0)
    keys[target] = key
    let name = SagaRowName.of(target.keyspace, target.key)
    guard let key else {
      changes.append(Change(keyspace: .sagaState, key: name, value: nil))
      return
    }
    change(name) { key.encode(into: &$0) }
  }

  #if PlantedFaults
    mutating func forgetSteps() { steps = [:] }
  #endif

  // MARK: What sagas ask of keys

  /// Carries out a message, and answers what readers find of the record from now on. `record`: what
  /// they have found so far.
  mutating func carryOut(
    _ message: SagaMessage, _ watermark: SagaWatermark, record: Record?, isDropped: Bool,
    at index: LogIndex
  ) -> Record? {
    noteEnds(watermark, of: message.run.home)
    let target = Target(keyspace: message.operation.keyspace, key: message.operation.key)
    let (run, number) = (message.run, message.number)
    let hasEnded = watermarks.hasEnded(run)
    var participant = SagaParticipant(
      record: record, key: keys[target], row: steps[run.home]?[run]?[number], isDropped: isDropped,
      at: index)
    let body: SagaAnswer.Body
    switch message.body {
    case .step(let age, let attempt):
      // Those past their pivot must go on, or nobody would give anything back.
      let isFull =
        imageBytes >= Limits.sagaImageBytes && message.operation.role == .compensatable
        && steps[run.home]?[run]?[number] == nil
      let step = SagaStep(
        run: run, saga: message.saga, age: age, number: number, operation: message.operation,
        attempt: attempt)
      body = .step(
        attempt: attempt, hasEnded ? .ended : isFull ? .busy : participant.step(step))
    case .compensate:
      body = .undo(hasEnded ? .ended : participant.compensate(message.operation))
    case .close: body = .undo(hasEnded ? .ended : participant.close())
    case .fence: body = .fence(hasEnded ? .ended : participant.fence())
    case .end(let isFinal):
      if !hasEnded { participant.end(run, of: message.saga, isFinal: isFinal) }
      body = .end(isFinal: isFinal)
    // No log has them.
    case .version, .write: return record
    }
    updates.answers.append(SagaAnswer(run, message.saga, number: number, body))
    guard !hasEnded else { return record }
    set(isDropped || participant.key.isEmpty ? nil : participant.key, at: target)
    if let row = participant.row { set(row, run, number) }
    if case .end = message.body { close(run) }
    return participant.shown
  }

  private mutating func set(_ row: SagaRow, _ run: SagaRun, _ number: Int) {
    let before = steps[run.home]?[run]?[number]
    guard before != row else { return }
    imageBytes += row.imageBytes - (before?.imageBytes ?? 0)
    if steps[run.home] == nil { haveHomesChanged = true }
    steps[run.home, default: [:]][run, default: [:]][number] = row
    change(SagaRowName.of(run, number)) { row.encode(into: &$0) }
  }

  /// Nothing undoes the steps of a run that has ended.
  private mutating func close(_ run: SagaRun) {
    for (number, row) in (steps[run.home]?[run] ?? [:]).sorted(by: { $0.key < $1.key }) {
      var closed = row
      closed.close()
      set(closed, run, number)
    }
  }

  /// The steps of runs that have ended are forgotten.
  private mutating func noteEnds(_ watermark: SagaWatermark, of home: GroupID) {
    guard watermarks.note(watermark, of: home) else { return }
    change(SagaRowName.ofWatermark(home)) { watermark.encode(into: &$0) }
    for run in (steps[home] ?? [:]).keys.sorted() where watermarks.hasEnded(run) {
      for (number, row) in (steps[run.home]?[run] ?? [:]).sorted(by: { $0.key < $1.key }) {
        imageBytes -= row.imageBytes
        changes.append(Change(keyspace: .sagaState, key: SagaRowName.of(run, number), value: nil))
      }
      steps[home]?[run] = nil
    }
    guard steps[home]?.isEmpty ?? false else { return }
    steps[home] = nil
    haveHomesChanged = true
  }

  /// A home has been reminded.
  mutating func ended(_ watermark: SagaWatermark, of home: GroupID) {
    noteEnds(watermark, of: home)
    updates.reminded.append(home)
  }

  /// Another group remembers steps of this home's sagas.
  mutating func reminded(by group: GroupID) { updates.reminders.append(group) }

  // MARK: The home

  /// What a client asks.
  mutating func request(
    _ name: Bytes, _ request: SagaRequest, at index: LogIndex, milliseconds: UInt64
  ) -> CommandResult {
    switch request {
    case .start(let plan):
      // Its id would start another one when this one is forgotten.
      guard plan.createdMilliseconds <= milliseconds else {
        return .sagaAhead(milliseconds: milliseconds)
      }
      let id = SagaID(createdMilliseconds: plan.createdMilliseconds, name: name.detached())
      let start = home.start(
        id, title: plan.title, digest: plan.digest, plan.steps, at: index,
        milliseconds: milliseconds)
      forget(at: milliseconds)
      switch start {
      case .started:
        if let record = home.record(of: id) { note(record) }
        return .written(version: index)
      case .known(let first): return .written(version: first)
      case .otherBody: return .sagaRefused(.otherBody)
      case .expired: return .sagaRefused(.expired)
      case .tooMany: return .sagaRefused(.tooMany)
      }
    case .order(let order):
      let id = SagaID(createdMilliseconds: 0, name: name)
      guard let record = home.record(of: id) else { return .sagaRefused(.unknown) }
      if let refusal = record.refusal(of: order) { return .sagaRefused(refusal) }
      change(id, run: nil, at: index, milliseconds: milliseconds) { $0.order(order) }
      return .written(version: index)
    }
  }

  mutating func apply(_ answer: SagaAnswer, at index: LogIndex, milliseconds: UInt64) {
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
    let record = home.apply(id, run: run, at: index, milliseconds: milliseconds, body)
    if let record { note(record) }
    forget(at: milliseconds)
  }

  /// A saga of this home has changed.
  private mutating func note(_ record: SagaRecord) {
    var writer = ByteWriter()
    record.encode(into: &writer)
    changes.append(Change(keyspace: .sagas, key: record.id.name, value: writer.take()))
    updates.records.append(record)
  }

  private mutating func forget(at milliseconds: UInt64) {
    let forgotten = home.forget(at: milliseconds)
    guard !forgotten.isEmpty, let floor = home.floorMilliseconds else { return }
    for id in forgotten {
      changes.append(Change(keyspace: .sagas, key: id.name, value: nil))
    }
    change(Bytes([SagaRowName.Kind.floor.rawValue])) { $0.append(floor) }
  }

  // MARK: What goes out

  private mutating func change(_ key: Bytes, _ encode: (inout ByteWriter) -> Void) {
    var writer = ByteWriter()
    encode(&writer)
    changes.append(Change(keyspace: .sagaState, key: key, value: writer.take()))
  }

  /// What the entry has changed.
  mutating func takeChanges() -> [Change] {
    guard !changes.isEmpty else { return [] }
    defer { changes = [] }
    return changes
  }

  /// Another replica may lead from now on.
  mutating func termBegan() {
    updates.isWhole = true
    updates.records = home.live
    haveHomesChanged = true
  }

  /// What the batch has changed; `nil`: nothing.
  mutating func takeUpdates() -> SagaUpdates? {
    if haveHomesChanged {
      updates.remembered = steps.keys.sorted()
      haveHomesChanged = false
    }
    guard !updates.isEmpty else { return nil }
    defer { updates = SagaUpdates() }
    return updates
  }
}

// MARK: Loading

extension SagaTable {
  /// What a view of the store holds of a generation.
  static func load<View: StateView>(
    _ key: StateKey, from view: View
  ) throws(StorageError) -> SagaTable {
    var table = SagaTable(key.group)
    var live: [SagaRecord] = []
    var ended: [(at: LogIndex, saga: EndedSaga)] = []
    var floor: UInt64?
    for row in try view.records(of: .sagas, in: key) {
      do throws(WireError) {
        let stored = try RecordFormat.decode(row.value)
        if let saga = try EndedSaga.read(stored.value) {
          ended.append((stored.version, saga))
        } else {
          live.append(try SagaRecord(decoding: stored.value.detached()))
        }
      } catch {
        throw .damaged("saga \(row.key) of \(key.group): \(error)")
      }
    }
    for row in try view.records(of: .sagaState, in: key) {
      do throws(WireError) {
        let stored = try RecordFormat.decode(row.value)
        try table.restore(row.key, stored.value.detached(), floor: &floor)
      } catch {
        throw .damaged("what sagas have left in \(key.group): \(error)")
      }
    }
    // A record was last changed by its end.
    table.home.restore(
      live, ended: ended.sorted { $0.at < $1.at }.map(\.saga), floorMilliseconds: floor)
    return table
  }

  private mutating func restore(
    _ name: Bytes, _ value: Bytes, floor: inout UInt64?
  ) throws(WireError) {
    var name = ByteReader(name)
    var reader = ByteReader(value)
    let raw = try name.read(UInt8.self)
    switch SagaRowName.Kind(rawValue: raw) {
    case .key:
      let keyspace = KeyspaceID(try name.read(UInt32.self))
      let key = name.readRest().detached()
      let marked = try SagaKey(from: &reader)
      keys[Target(keyspace: keyspace, key: key)] = marked
      imageBytes += marked.pendingBytes
    case .step:
      let run = try SagaRun(from: &name)
      let row = try SagaRow(from: &reader)
      let number = Int(try name.read(UInt8.self))
      steps[run.home, default: [:]][run, default: [:]][number] = row
      imageBytes += row.imageBytes
    case .watermark:
      let home = GroupID(try name.read(UInt32.self))
      _ = watermarks.note(try SagaWatermark(from: &reader), of: home)
    case .floor: floor = try reader.read(UInt64.self)
    case nil: throw .unknownValue(what: "saga state", value: UInt64(raw))
    }
    try reader.finish()
  }
}

extension StateView {
  fileprivate func records(
    of keyspace: KeyspaceID, in key: StateKey
  ) throws(StorageError) -> [(key: Bytes, value: Bytes)] {
    var found: [(key: Bytes, value: Bytes)] = []
    let range = key.records(of: keyspace)
    try scan(from: range.from, to: range.to, descending: false) {
      found.append((StateKey.userKey(in: $0), $1))
      return true
    }
    return found
  }
}
