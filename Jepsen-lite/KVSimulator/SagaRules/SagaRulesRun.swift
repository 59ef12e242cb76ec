import KVBase
import KVCommand
import KVSaga

/// A randomized model test of the saga rules, deterministic for a given seed.
///
/// The network loses, duplicates, delays and reorders messages. Coordinator partitions change
/// leaders, and other clients write the same keys. Only the rules in `KVSaga` run, without logs or
/// nodes, so thousands of seeds take seconds.
///
/// Every fourth seed adds sagas with stages, whose tasks and signals `OutsideWorld` serves.
package struct SagaRulesRun {
  private enum Entry {
    case response(SagaResponse)
    case timedOut(SagaID, SagaRun, Int, UInt32)
    case command(SagaID, SagaCommand)
  }

  private enum Message {
    case toGroup(SagaMessage, watermark: SagaWatermark, coordinator: Int)
    case toCoordinator(Int, Entry)
    case start(Int, SagaID, UInt64, [SagaOperation])
  }

  private struct Coordinator {
    var sagas: SagaCoordinator
    var index = LogIndex(0)
    /// Entries that are proposed but not committed yet.
    var pending: [Entry] = []
    /// The records that a real coordinator has only in its store.
    var parked: [SagaRecord] = []

    var unfinished: [SagaRecord] { sagas.live + parked }

    mutating func next(at now: UInt64) -> LogIndex {
      sagas.time = SagaTime(wallMilliseconds: now, elapsedMilliseconds: now)
      index = LogIndex(index.rawValue + 1)
      return index
    }
  }

  private static let coordinatorCount = 2

  private var random: SeededRandom
  private var coordinators: [Coordinator]
  private var groups: [SagaGroup]
  private var messages: [Message] = []
  private var late: [Message] = []
  private var isFair = false
  private var now: UInt64 = 1000
  private var nextSaga = 0
  private var sagas: RandomSagas
  private let hasStages: Bool
  private var outside: OutsideWorld
  /// The steps and the latest record of each saga that has started.
  private var plans: [SagaID: [SagaOperation]] = [:]
  private var records: [SagaID: SagaRecord] = [:]
  /// The finished runs of each saga.
  private var runs: [SagaID: [SagaRun]] = [:]
  /// The sagas that conflicted while their coordinators were below `ClusterVersion.sixth`.
  private var oldConflicts: Set<SagaID> = []
  private var retention = RetentionCheck()
  private var register = APRegister()
  private var wasStuck = false
  /// Percentages for message loss, duplication and step timeouts, chosen by the seed.
  private let losses: UInt64
  private let duplicates: UInt64
  private let timeouts: UInt64
  private let drops: Bool
  private let limits: ReplicaLimits
  let draws: LimitDraws
  package private(set) var counts: [String: Int] = [:]

  package init(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    var draws = LimitDraws(seed: seed)
    let limits = ReplicaLimits {
      draws.lower("keptSagas", &$0.keptSagas, to: 0...6, oneIn: 1)
      draws.lower("keptSagaMilliseconds", &$0.keptSagaMilliseconds, to: 50...800)
      draws.lower("sagasPurgedAtOnce", &$0.sagasPurgedAtOnce, to: 1...3)
      draws.lower("sagaIntentsPerKey", &$0.sagaIntentsPerKey, to: 1...4)
      draws.lower("sagasWokenByTimers", &$0.sagasWokenByTimers, to: 1...3)
      $0.liveSagas = 12
      draws.lower("liveSagas", &$0.liveSagas, to: 2...12, oneIn: 4)
    }
    self.draws = draws
    self.limits = limits
    coordinators = (1...UInt32(Self.coordinatorCount)).map {
      Coordinator(
        sagas: SagaCoordinator(GroupID($0), liveLimit: limits.liveSagas, limits: limits))
    }
    hasStages = seed % 4 == 3
    outside = OutsideWorld(seed: seed)
    let drawn = [ClusterVersion.first, .fifth, .newest, .newest][Int(random.below(4))]
    let version: ClusterVersion = hasStages ? .newest : drawn
    groups = (0..<3).map { group in
      var made = SagaGroup()
      made.version = version
      if random.chance(1, in: 8) { made.stuckBytes = 2 * SagaLimits.savedValueBytes }
      made.keys[RandomSagas.key(2 * group)] = SagaGroup.Key("50")
      made.keys[RandomSagas.key(2 * group + 1)] = SagaGroup.Key("text")
      return made
    }
    sagas = RandomSagas(&random, isInexact: version.isServed)
    losses = [0, 5, 20][Int(random.below(3))]
    duplicates = [0, 10, 30][Int(random.below(3))]
    timeouts = [0, 1, 4, 10][Int(random.below(4))]
    drops = random.chance(1, in: 8)
    self.random = random
  }

  private mutating func count(_ what: String) { counts[what, default: 0] += 1 }

  // MARK: Sagas

  private mutating func startSaga() {
    nextSaga += 1
    let present: (Bytes) -> Bytes? = { [groups] key in
      groups.lazy.compactMap { $0.keys[key] }.first?.value?.value
    }
    let operations =
      hasStages && random.chance(3, in: 4)
      ? sagas.stagedSteps(&random, present: present) : sagas.steps(&random, present: present)
    let id = SagaID(
      createdMilliseconds: now - 8 + random.below(16), name: Bytes("saga \(nextSaga)"))
    let message = Message.start(Int(random.below(UInt64(Self.coordinatorCount))), id, 7, operations)
    messages.append(message)
    if random.chance(1, in: 2) { late.append(message) }
  }

  private var liveRuns: [SagaRun] { coordinators.flatMap { $0.sagas.live.map(\.run) } }

  // MARK: Messages

  private mutating func send(_ message: Message) {
    guard !isFair else { return messages.append(message) }
    if random.chance(losses, in: 100) { return }
    if random.chance(losses, in: 200) { late.append(message) } else { messages.append(message) }
    if random.chance(duplicates, in: 100) { messages.append(message) }
    if random.chance(duplicates, in: 300) { late.append(message) }
  }

  private mutating func sendAll(of coordinator: Int) {
    let live = coordinators[coordinator].sagas.live.map(\.run.index)
    let watermark = SagaWatermark(live: live, applied: coordinators[coordinator].index, limit: 3)
    for record in coordinators[coordinator].sagas.live {
      // A restarted saga backs off, for longer after each attempt.
      if case .running(let running) = record.state, running.step == record.stage.start,
        record.runs > 1, !isFair, !random.chance(1, in: UInt64(min(record.runs, 16)))
      {
        continue
      }
      for message in record.messages {
        send(.toGroup(message, watermark: watermark, coordinator: coordinator))
      }
      if let wait = record.wait {
        send(.toCoordinator(coordinator, .timedOut(record.id, record.run, wait.step, .max)))
      }
    }
  }

  private mutating func deliver(_ message: Message) throws {
    switch message {
    case .toGroup(let message, let watermark, let coordinator):
      let sent = SagaEntry.message(message, watermark)
      guard case .message(let message, let watermark) = try SagaEntry(decoding: sent.encoded),
        .message(message, watermark) == sent
      else { throw SagaViolation("message \(message.body) changed in an encoding round trip") }
      try deliver(message, watermark, coordinator)
    case .toCoordinator(let coordinator, let entry): coordinators[coordinator].pending.append(entry)
    case .start(let coordinator, let id, let digest, let operations):
      let index = coordinators[coordinator].next(at: now)
      let parked = coordinators[coordinator].parked.first { $0.id == id }
      let start = coordinators[coordinator].sagas.start(
        id, digest: digest, operations, at: index, milliseconds: now, version: .newest,
        stored: SagaCoordinator.Stored(record: parked))
      guard case .started(let record) = start else { return }
      count("started")
      guard plans.updateValue(operations, forKey: id) == nil else {
        throw SagaViolation("saga \(id) started twice")
      }
      try note(record, at: coordinator)
    }
  }

  private mutating func deliver(
    _ message: SagaMessage, _ watermark: SagaWatermark, _ coordinator: Int
  ) throws {
    let body: SagaResponse.Body
    switch message.body {
    case .version: body = .version(register.reserve())
    case .write(let version, let attempt):
      body = try register.write(message, version, attempt: attempt)
    default: body = try execute(message, watermark, coordinator)
    }
    let answer = SagaResponse(message.run, message.saga, number: message.number, body)
    send(.toCoordinator(coordinator, .response(answer)))
  }

  private mutating func execute(
    _ message: SagaMessage, _ watermark: SagaWatermark, _ coordinator: Int
  ) throws -> SagaResponse.Body {
    let run = message.run
    let number = message.number
    let operation = message.operation
    let at = groups.firstIndex { $0.keys[operation.key] != nil } ?? 0
    try groups[at].note(watermark, of: coordinators[coordinator].sagas.group, live: liveRuns)
    switch message.body {
    case .step(let age, let attempt):
      let step = SagaStep(
        run: run, saga: message.saga, age: age, number: number, operation: operation,
        attempt: attempt)
      let planned = plans[message.saga]?[number] ?? operation
      let answer = try groups[at].step(step, planned: planned, limits)
      if case .died = answer { count("died") }
      return .step(attempt: attempt, answer)
    case .compensate:
      count("compensation")
      return .undo(try groups[at].undo(run, number, operation) { $0.compensate(operation) })
    case .close: return .undo(try groups[at].undo(run, number, operation) { $0.close() })
    case .fence:
      count("fence")
      return .fence(try groups[at].undo(run, number, operation) { $0.cancel() })
    case .end(let isFinal):
      try groups[at].end(run, message.saga, operation, isFinal: isFinal)
      return .end(isFinal: isFinal)
    case .version, .write, .deleteSiblings, .release:
      throw SagaViolation(
        "a coordinator has sent an invalid message to a cp group: \(message.body)")
    }
  }

  // MARK: Coordinators

  private mutating func commit(_ coordinator: Int) throws {
    guard !coordinators[coordinator].pending.isEmpty else { return }
    let entry = coordinators[coordinator].pending.removeFirst()
    switch entry {
    case .response(let answer):
      try apply(coordinator, answer.saga, answer.run) { $0.apply(answer) }
      let record = coordinators[coordinator].sagas.record(of: answer.saga)
      for release in try groups[coordinator].releaseOwnKeys(of: record) {
        try apply(coordinator, release.saga, release.run) { $0.apply(release) }
      }
    case .timedOut(let id, let run, let number, let attempt):
      try apply(coordinator, id, run) { $0.timedOut(number, attempt: attempt) }
    case .command(let id, let command):
      if case .written = try apply(.command(command), to: id) { count("\(command)") }
    }
  }

  private mutating func apply(
    _ coordinator: Int, _ id: SagaID, _ run: SagaRun, _ change: (inout SagaRecord) -> Void
  ) throws {
    let index = coordinators[coordinator].next(at: now)
    coordinators[coordinator].sagas.version = groups[coordinator].version
    let after = coordinators[coordinator].sagas.apply(
      id, run: run, at: index, milliseconds: now, change)
    try retention.purge(&coordinators[coordinator].sagas, after: after, now: now, limits)
    if let after { try note(after, at: coordinator) }
  }

  private mutating func apply(_ request: SagaRequest, to id: SagaID) throws -> CommandResult {
    guard let before = records[id], try SagaRequest(decoding: request.encoded) == request else {
      throw SagaViolation("request \(request) changed in an encoding round trip, or has no saga")
    }
    let coordinator = Int(before.run.coordinator.rawValue) - 1
    let index = coordinators[coordinator].next(at: now)
    coordinators[coordinator].sagas.version = groups[coordinator].version
    let isStored = before.isParked || coordinators[coordinator].sagas.hasEnded(id)
    let (result, after) = coordinators[coordinator].sagas.apply(
      request, to: id, stored: isStored ? before : nil, at: index, milliseconds: now)
    try retention.purge(&coordinators[coordinator].sagas, after: after, now: now, limits)
    if let after { try note(after, at: coordinator) }
    return result
  }

  /// Wakes the parked sagas whose timers are due, all in one entry.
  private mutating func sweep(_ coordinator: Int) throws {
    let due = coordinators[coordinator].parked.filter { (1...now).contains($0.wait?.timer ?? 0) }
    guard !due.isEmpty else { return }
    let index = coordinators[coordinator].next(at: now)
    for parked in due.prefix(coordinators[coordinator].sagas.timerRoom) {
      count("timer")
      try note(coordinators[coordinator].sagas.wake(parked, at: index), at: coordinator)
    }
  }

  /// Runs the timers, the workers and the senders of signals for the coordinators that are `up`.
  private mutating func serveWaitingSagas(of up: [Int]) throws {
    for coordinator in up where isFair || random.chance(1, in: 4) { try sweep(coordinator) }
    let unfinished = up.flatMap { coordinators[$0].unfinished }
    for sent in try outside.requests(for: unfinished, now: now) {
      let result = try apply(.outside(sent.request), to: sent.saga)
      if case .sagaRefused(let refusal) = result { count("\(refusal)") }
      try outside.handle(result, of: sent, plans[sent.saga] ?? [], now: now)
    }
  }

  // MARK: Checks

  /// Stores and checks a record that an entry has changed.
  private mutating func note(_ after: SagaRecord, at coordinator: Int) throws {
    let id = after.id
    let before = records.updateValue(after, forKey: id)
    coordinators[coordinator].parked.removeAll { $0.id == id }
    if after.isParked {
      coordinators[coordinator].parked.append(after)
      for group in groups { try group.checkNoKeys(of: id) }
    }
    try checkStored(after)
    if after.wait != nil { try outside.check(after) }
    let version = groups[coordinator].version
    if version < .sixth, case .died? = after.cause { oldConflicts.insert(id) }
    guard let before, after.run != before.run || after.outcome != nil else { return }
    if after.stage.isUnwinding, after.outcome != nil { count("closed stage compensated") }
    if after.outcome == .compensated, case .died(let step, _)? = after.cause,
      after.operations[..<step].contains(where: { $0.outside != nil })
    {
      throw SagaViolation("saga \(id) rolled back because of conflicts after a task or a signal")
    }
    if coordinators.contains(where: { $0.sagas.live.contains(where: \.isStuck) }) {
      wasStuck = true
    }
    // Starvation is a violation unless some saga had to wait for an operator, which may have
    // blocked the other sagas indefinitely.
    let hasGivenUp = after.outcome == .compensated || after.runs == SagaLimits.attempts
    if hasGivenUp, after.isRolledBack, !wasStuck, case .died = after.cause {
      throw SagaViolation(
        "starvation: saga \(id) was aborted after \(after.runs) attempts because of key conflicts "
          + "with other sagas")
    }
    try check(before, after.isRolledBack ? .compensated : after.outcome)
    runs[id, default: []].append(before.run)
    if after.outcome != nil, version >= .sixth { try checkOutcome(after, before.operations) }
    for group in groups { try group.checkReport(after, of: before.run) }
    if after.operations.indices.contains(where: after.isLeftInPlace) { count("left in place") }
    if after.operations.indices.contains(where: after.isOutOfBounds) { count("out of bounds") }
    for at in groups.indices { groups[at].noteEnd(of: before.run) }
  }

  private mutating func checkOutcome(_ record: SagaRecord, _ operations: [SagaOperation]) throws {
    let writes = (runs[record.id] ?? []).flatMap { run in groups.flatMap { $0.writes[run] ?? [] } }
    let effects = SagaEffects(
      writes: writes, operations: operations, hasOldConflict: oldConflicts.contains(record.id))
    try effects.check(record)
    if record.hasInexactRestart { count("old restart") }
    if record.outcome == .completed, writes.contains(where: { $0.fate == .leftInPlace }) {
      count("kept")
    }
  }

  /// Checks that a saga record is unchanged by encoding and decoding. A restarted coordinator
  /// relies on this, because it continues from the stored bytes.
  private func checkStored(_ record: SagaRecord) throws {
    var writer = ByteWriter()
    record.encode(into: &writer)
    let bytes = writer.take()
    let ended = try EndedSaga.read(bytes)
    guard try SagaRecord(decoding: bytes) == record, (ended == nil) == (record.outcome == nil)
    else {
      throw SagaViolation("saga \(record.id) changed in an encoding round trip: \(record.state)")
    }
  }

  /// Checks a finished attempt. It must leave no write intents. If it completed, all of its steps
  /// must be in effect. If it was compensated or restarts (`outcome` is `nil`), none may be. Steps
  /// on ap keys and dropped keys are skipped. With stages, only the outcome describes the effects.
  private func check(_ record: SagaRecord, _ outcome: SagaRecord.Outcome?) throws {
    for (number, operation) in record.operations.enumerated() {
      guard let group = groups.first(where: { $0.keys[operation.key] != nil }) else { continue }
      let key = group.keys[operation.key]
      if key?.saga?.intent(of: record.run) != nil {
        throw SagaViolation(
          "saga \(record.id) ended a run but left a write intent on \(operation.key)")
      }
      if record.isStaged || key?.isDropped ?? true { continue }
      let isInEffect = group.hasApplied(record.run, number)
      if outcome == .completed, !isInEffect {
        throw SagaViolation("saga \(record.id) completed, but its step \(number) is not in effect")
      }
      if outcome == .compensated || outcome == nil, isInEffect {
        throw SagaViolation("step \(number) of compensated saga \(record.id) is still in effect")
      }
    }
  }

  // MARK: Running

  private mutating func pop(_ list: WritableKeyPath<SagaRulesRun, [Message]>) -> Message? {
    guard !self[keyPath: list].isEmpty else { return nil }
    return self[keyPath: list].remove(at: Int(random.below(UInt64(self[keyPath: list].count))))
  }

  private mutating func takeRandomStep() throws {
    let coordinator = Int(random.below(UInt64(Self.coordinatorCount)))
    switch random.below(1000) {
    case 0..<420: if let message = pop(\.messages) { try deliver(message) }
    case 420..<560: if messages.count < 80 { sendAll(of: coordinator) }
    case 560..<760: try commit(coordinator)
    case 760..<760 + 10 * timeouts:
      guard let record = coordinators[coordinator].sagas.live.randomElement(using: &random) else {
        return
      }
      if case .running(let running) = record.state {
        coordinators[coordinator].pending.append(
          .timedOut(record.id, record.run, running.step, running.attempt))
      }
    case 860..<900:
      let key = sagas.pick(&random)
      let mutation: KeyMutation =
        key.isMultiple(of: 2)
        ? random.chance(2, in: 3)
          ? .add(delta: random.chance(1, in: 2) ? 3 : -3, minimum: 0, maximum: 100)
          : .put(value: Bytes("\(10 + random.below(80))"))
        : hasStages && random.chance(1, in: 3) ? .delete() : .put(value: Bytes("plain \(now)"))
      try groups[key / 2].write(mutation, to: RandomSagas.key(key))
    case 900..<930:
      let key = sagas.pick(&random)
      try groups[key / 2].read(RandomSagas.key(key))
    case 930..<945:
      // The leader changes. A random prefix of the proposed entries is committed, and the rest are
      // lost.
      let kept = Int(random.below(UInt64(coordinators[coordinator].pending.count + 1)))
      for _ in 0..<kept { try commit(coordinator) }
      coordinators[coordinator].pending = []
    case 945..<975: if coordinators.reduce(0, { $0 + $1.unfinished.count }) < 6 { startSaga() }
    case 975..<985: if let message = pop(\.late) { try deliver(message) }
    case 985..<992: decide(coordinator)
    case 992..<995:
      if random.chance(1, in: 3) {
        register.advanceStableTime()
      } else {
        register.write(isDeleted: random.chance(1, in: 3))
      }
      guard random.chance(1, in: 4),
        let record = coordinators[coordinator].sagas.live.randomElement(using: &random)
      else { return }
      coordinators[coordinator].pending.append(.command(record.id, .abort))
    case 995..<998 where groups.contains { $0.version != .newest }:
      groups[Int(random.below(UInt64(groups.count)))].version = .newest
    case 995... where drops && random.chance(1, in: 20):
      let key = sagas.pick(&random)
      groups[key / 2].drop(RandomSagas.key(key))
    default: break
    }
  }

  private mutating func takeStagedStep() throws {
    // Claims and their pauses take at least 100 ms.
    now += 10
    let all = Array(coordinators.indices)
    switch random.below(200) {
    case 0..<60: try serveWaitingSagas(of: all)
    // Single messages are too slow for a saga to pass through several stages.
    case 60..<75: try runRound(of: all)
    case 75..<78:
      let coordinator = all[Int(random.below(UInt64(all.count)))]
      guard let record = coordinators[coordinator].unfinished.randomElement(using: &random) else {
        return
      }
      let command = [SagaCommand.abort, .abort, .skip, .resolve][Int(random.below(4))]
      coordinators[coordinator].pending.append(.command(record.id, command))
    default: break
    }
  }

  /// Simulates an operator who retries, skips or resolves a stuck saga.
  private mutating func decide(_ coordinator: Int) {
    guard let record = coordinators[coordinator].sagas.live.first(where: \.isStuck) else { return }
    let command = [SagaCommand.retry, .retry, .skip, .resolve][Int(random.below(4))]
    coordinators[coordinator].pending.append(.command(record.id, command))
  }

  /// Runs `steps` random steps, then lets all sagas finish. Throws the first violation found.
  package mutating func run(steps: Int) throws {
    for _ in 0..<steps {
      now += 1
      try takeRandomStep()
      if hasStages { try takeStagedStep() }
    }
    // From here on no message is lost, and no step times out, so every saga must finish.
    isFair = true
    outside.isFair = true
    if hasStages, random.chance(1, in: 4) { try runOutage() }
    for at in groups.indices { groups[at].version = .newest }
    try runToCompletion()
    // Deliver the long-delayed messages. They must have no effect on finished sagas.
    let old = late
    late = []
    for message in old { try deliver(message) }
    try runToCompletion()
    try checkNothingLeft()
    // Only now have the calls of all paused workers arrived.
    for record in records.values.sorted(by: { $0.id < $1.id }) { try outside.check(record) }
  }

  /// Lets the coordinators that are `up` commit and send, and delivers all messages. Returns false
  /// if there were none.
  @discardableResult private mutating func runRound(of up: [Int]) throws -> Bool {
    if hasStages, isFair {
      now += up.allSatisfy { coordinators[$0].sagas.live.isEmpty } ? 20_000 : 100
      try serveWaitingSagas(of: up)
    }
    for coordinator in up {
      while !coordinators[coordinator].pending.isEmpty { try commit(coordinator) }
      sendAll(of: coordinator)
      if random.chance(1, in: 4) { decide(coordinator) }
    }
    let batch = messages.shuffled(using: &random)
    messages = []
    for message in batch {
      now += 1
      try deliver(message)
    }
    return !batch.isEmpty
  }

  /// Stops the second coordinator, whose sagas keep their keys, until a saga of the first one has
  /// conflicted so often that it pauses.
  private mutating func runOutage() throws {
    wasStuck = true
    for _ in 0..<6 * SagaLimits.attempts where !coordinators[0].unfinished.isEmpty {
      try runRound(of: [0])
      guard let paused = coordinators[0].parked.first(where: { $0.queue?.kind == .pause }) else {
        continue
      }
      count("paused")
      if random.chance(1, in: 3) { coordinators[0].pending.append(.command(paused.id, .abort)) }
      return
    }
  }

  private mutating func runToCompletion() throws {
    for _ in 0..<400 {
      if try !runRound(of: Array(coordinators.indices)), outside.isIdle,
        coordinators.allSatisfy({ $0.unfinished.isEmpty && $0.pending.isEmpty })
      {
        return
      }
    }
    let record = coordinators.flatMap(\.unfinished).first
    throw SagaViolation(
      record.map { "saga \($0.id) never finishes: attempt \($0.runs) is in state \($0.state)" }
        ?? "livelock: all sagas have finished, but their messages keep circulating")
  }

  private func checkNothingLeft() throws {
    for (name, key) in groups.flatMap(\.keys).sorted(by: { $0.key < $1.key }) {
      if let saga = key.saga { throw SagaViolation("leftover saga state on \(name): \(saga)") }
    }
  }
}
