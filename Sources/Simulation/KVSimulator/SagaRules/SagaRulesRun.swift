import KVBase
import KVCommand
import KVSaga

/// A randomized model test of the saga rules, deterministic for a given seed.
///
/// The network loses, duplicates, delays and reorders messages. Coordinator partitions change
/// leaders, and other clients write the same keys. Only the rules in `KVSaga` run, without logs or
/// nodes, so thousands of seeds take seconds.
package struct SagaRulesRun {
  private enum Entry {
    case answer(SagaAnswer)
    case timedOut(SagaID, SagaRun, Int, UInt32)
    case order(SagaID, SagaRecord.Order)
  }

  private enum Message {
    case toGroup(SagaMessage, watermark: SagaWatermark, home: Int)
    case toHome(Int, Entry)
    case start(Int, SagaID, UInt64, [SagaOperation])
  }

  private struct Home {
    var sagas: SagaHome
    var index = LogIndex(0)
    /// Entries that are proposed but not committed yet.
    var pending: [Entry] = []

    mutating func next() -> LogIndex {
      index = LogIndex(index.rawValue + 1)
      return index
    }
  }

  private static let homes = 2
  private static let bound = 12

  private var random: SeededRandom
  private var homes: [Home]
  private var groups: [SagaGroup]
  private var messages: [Message] = []
  private var late: [Message] = []
  private var isFair = false
  private var now: UInt64 = 1000
  private var nextSaga = 0
  private var sagas: RandomSagas
  private var started: Set<SagaID> = []
  private var register = QuorumRegister()
  private var wasStuck = false
  /// Percentages for message loss, duplication and step timeouts, chosen by the seed.
  private let losses: UInt64
  private let doubles: UInt64
  private let timeouts: UInt64
  private let drops: Bool
  package private(set) var counts: [String: Int] = [:]

  package init(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    homes = (0..<Self.homes).map {
      Home(sagas: SagaHome(GroupID(UInt32($0 + 1)), liveLimit: Self.bound, keptLimit: 3))
    }
    groups = (0..<3).map { group in
      var made = SagaGroup()
      made.keys[RandomSagas.key(2 * group)] = SagaGroup.Key("50")
      made.keys[RandomSagas.key(2 * group + 1)] = SagaGroup.Key("text")
      return made
    }
    sagas = RandomSagas(&random)
    losses = [0, 5, 20][Int(random.below(3))]
    doubles = [0, 10, 30][Int(random.below(3))]
    timeouts = [0, 1, 4, 10][Int(random.below(4))]
    drops = random.chance(1, in: 8)
    self.random = random
  }

  private mutating func count(_ what: String) { counts[what, default: 0] += 1 }

  // MARK: Sagas

  private mutating func startSaga() {
    nextSaga += 1
    let operations = sagas.steps(&random) { key in
      groups.lazy.compactMap { $0.keys[key] }.first?.value?.value
    }
    let id = SagaID(
      createdMilliseconds: now - 8 + random.below(16), name: Bytes("saga \(nextSaga)"))
    let message = Message.start(Int(random.below(UInt64(Self.homes))), id, 7, operations)
    messages.append(message)
    if random.chance(1, in: 2) { late.append(message) }
  }

  private var liveRuns: [SagaRun] { homes.flatMap { $0.sagas.live.map(\.run) } }

  // MARK: Messages

  private mutating func send(_ message: Message) {
    guard !isFair else { return messages.append(message) }
    if random.chance(losses, in: 100) { return }
    if random.chance(losses, in: 200) { late.append(message) } else { messages.append(message) }
    if random.chance(doubles, in: 100) { messages.append(message) }
    if random.chance(doubles, in: 300) { late.append(message) }
  }

  private mutating func sendAll(of home: Int) {
    let live = homes[home].sagas.live.map(\.run.index)
    let watermark = SagaWatermark(live: live, applied: homes[home].index, limit: 3)
    for record in homes[home].sagas.live {
      // A restarted saga backs off, for longer after each attempt.
      if case .running(let running) = record.state, running.step == 0, record.runs > 1, !isFair,
        !random.chance(1, in: UInt64(min(record.runs, 16)))
      {
        continue
      }
      for message in record.messages {
        send(.toGroup(message, watermark: watermark, home: home))
      }
    }
  }

  private mutating func deliver(_ message: Message) throws {
    switch message {
    case .toGroup(let message, let watermark, let home):
      let sent = SagaEntry.message(message, watermark)
      guard case .message(let message, let watermark) = try SagaEntry(decoding: sent.encoded),
        .message(message, watermark) == sent
      else { throw SagaViolation("message \(message.body) changed in an encoding round trip") }
      try deliver(message, watermark, home)
    case .toHome(let home, let entry): homes[home].pending.append(entry)
    case .start(let home, let id, let digest, let operations):
      let index = homes[home].next()
      let start = homes[home].sagas.start(
        id, digest: digest, operations, at: index, milliseconds: now)
      guard start == .started else { return }
      count("started")
      guard started.insert(id).inserted else {
        throw SagaViolation("saga \(id) started twice")
      }
    }
  }

  private mutating func deliver(
    _ message: SagaMessage, _ watermark: SagaWatermark, _ home: Int
  ) throws {
    let body: SagaAnswer.Body
    switch message.body {
    case .version: body = .version(register.reserve())
    case .write(let version, let attempt):
      body = try register.write(message, version, attempt: attempt)
    default: body = try carryOut(message, watermark, home)
    }
    let answer = SagaAnswer(message.run, message.saga, number: message.number, body)
    send(.toHome(home, .answer(answer)))
  }

  private mutating func carryOut(
    _ message: SagaMessage, _ watermark: SagaWatermark, _ home: Int
  ) throws -> SagaAnswer.Body {
    let (run, number, operation) = (message.run, message.number, message.operation)
    let at = groups.firstIndex { $0.keys[operation.key] != nil } ?? 0
    try groups[at].note(watermark, of: homes[home].sagas.group, live: liveRuns)
    switch message.body {
    case .step(let age, let attempt):
      let step = SagaStep(
        run: run, saga: message.saga, age: age, number: number, operation: operation,
        attempt: attempt)
      let answer = try groups[at].step(step)
      if case .died = answer { count("died") }
      return .step(attempt: attempt, answer)
    case .compensate:
      count("compensation")
      return .undo(try groups[at].undo(run, number, operation) { $0.compensate(operation) })
    case .close: return .undo(try groups[at].undo(run, number, operation) { $0.close() })
    case .fence:
      count("fence")
      return .fence(try groups[at].undo(run, number, operation) { $0.fence() })
    case .end(let isFinal):
      groups[at].end(run, message.saga, operation, isFinal: isFinal)
      return .end(isFinal: isFinal)
    case .version, .write: throw SagaViolation("ap message \(message.body) sent to a cp group")
    }
  }

  // MARK: Coordinators

  private mutating func commit(_ home: Int) throws {
    guard !homes[home].pending.isEmpty else { return }
    let entry = homes[home].pending.removeFirst()
    switch entry {
    case .answer(let answer):
      try apply(home, answer.saga, answer.run) { $0.apply(answer) }
    case .timedOut(let id, let run, let number, let attempt):
      try apply(home, id, run) { $0.timedOut(number, attempt: attempt) }
    case .order(let id, let order):
      if homes[home].sagas.record(of: id)?.refusal(of: order) == nil { count("\(order)") }
      try apply(home, id, nil) { $0.order(order) }
    }
  }

  private mutating func apply(
    _ home: Int, _ id: SagaID, _ run: SagaRun?, _ change: (inout SagaRecord) -> Void
  ) throws {
    let before = homes[home].sagas.record(of: id)
    let index = homes[home].next()
    let after = homes[home].sagas.apply(id, run: run, at: index, milliseconds: now, change)
    _ = homes[home].sagas.forget(at: now)
    if let after { try checkStored(after) }
    guard let before, let after, after.run != before.run || after.outcome != nil else { return }
    if homes.contains(where: { $0.sagas.live.contains(where: \.isStuck) }) { wasStuck = true }
    // Starvation is allowed if a saga needed an operator, because it may have blocked the others.
    if after.outcome == .compensated, !wasStuck, case .died = after.cause {
      throw SagaViolation("saga \(id) starved: it lost key conflicts for \(after.runs) attempts")
    }
    try check(before, after.outcome)
    for at in groups.indices { groups[at].noteEnd(of: before.run) }
  }

  /// Checks that a record survives an encoding round trip, because a restarted coordinator
  /// continues from the stored bytes.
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

  /// Checks a finished attempt: it must be fully completed or fully compensated, and must leave no
  /// write intents.
  private func check(_ record: SagaRecord, _ outcome: SagaRecord.Outcome?) throws {
    for (number, operation) in record.operations.enumerated() {
      guard let group = groups.first(where: { $0.keys[operation.key] != nil }) else { continue }
      let key = group.keys[operation.key]
      if key?.saga?.mark(of: record.run) != nil {
        throw SagaViolation("saga \(record.id) ended but left a write intent on \(operation.key)")
      }
      if key?.isDropped ?? true { continue }
      let stands = group.hasApplied(record.run, number)
      if outcome == .completed, !stands {
        throw SagaViolation("saga \(record.id) completed without the effect of step \(number)")
      }
      if outcome == .compensated || outcome == nil, stands {
        throw SagaViolation("step \(number) of compensated saga \(record.id) is still in effect")
      }
    }
  }

  // MARK: Running

  private mutating func pop(_ list: WritableKeyPath<SagaRulesRun, [Message]>) -> Message? {
    guard !self[keyPath: list].isEmpty else { return nil }
    return self[keyPath: list].remove(at: Int(random.below(UInt64(self[keyPath: list].count))))
  }

  private mutating func disturb() throws {
    let home = Int(random.below(UInt64(Self.homes)))
    switch random.below(1000) {
    case 0..<420: if let message = pop(\.messages) { try deliver(message) }
    case 420..<560: if messages.count < 80 { sendAll(of: home) }
    case 560..<760: try commit(home)
    case 760..<760 + 10 * timeouts:
      guard let record = homes[home].sagas.live.randomElement(using: &random) else { return }
      if case .running(let running) = record.state {
        homes[home].pending.append(
          .timedOut(record.id, record.run, running.step, running.attempt))
      }
    case 860..<900:
      let key = sagas.pick(&random)
      let mutation: KeyMutation =
        key.isMultiple(of: 2)
        ? random.chance(2, in: 3)
          ? .add(delta: random.chance(1, in: 2) ? 3 : -3, minimum: 0, maximum: 100)
          : .put(value: Bytes("\(10 + random.below(80))"))
        : .put(value: Bytes("plain \(now)"))
      try groups[key / 2].write(mutation, to: RandomSagas.key(key))
    case 900..<930:
      let key = sagas.pick(&random)
      try groups[key / 2].read(RandomSagas.key(key))
    case 930..<945:
      // The leader changes, and the uncommitted entries are lost.
      let kept = Int(random.below(UInt64(homes[home].pending.count + 1)))
      for _ in 0..<kept { try commit(home) }
      homes[home].pending = []
    case 945..<975: if homes.reduce(0, { $0 + $1.sagas.live.count }) < 6 { startSaga() }
    case 975..<985: if let message = pop(\.late) { try deliver(message) }
    case 985..<992: decide(home)
    case 992..<995:
      if random.chance(1, in: 3) {
        register.settle()
      } else {
        register.write(isDeleted: random.chance(1, in: 3))
      }
      guard random.chance(1, in: 4),
        let record = homes[home].sagas.live.randomElement(using: &random)
      else { return }
      homes[home].pending.append(.order(record.id, .abort))
    case 995... where drops && random.chance(1, in: 20):
      let key = sagas.pick(&random)
      groups[key / 2].drop(RandomSagas.key(key))
    default: break
    }
  }

  /// Simulates an operator who retries, skips or resolves a stuck saga.
  private mutating func decide(_ home: Int) {
    guard let record = homes[home].sagas.live.first(where: \.isStuck) else { return }
    let order = [SagaRecord.Order.retry, .retry, .skip, .resolve][Int(random.below(4))]
    homes[home].pending.append(.order(record.id, order))
  }

  /// Runs `steps` random steps, then lets all sagas finish. Throws the first violation found.
  package mutating func run(steps: Int) throws {
    for _ in 0..<steps {
      now += 1
      try disturb()
    }
    // From here on no message is lost, so every saga must finish.
    isFair = true
    try settle()
    // Deliver the long-delayed messages. They must have no effect on finished sagas.
    let old = late
    late = []
    for message in old { try deliver(message) }
    try settle()
    try checkNothingLeft()
  }

  private mutating func settle() throws {
    for _ in 0..<400 {
      for home in homes.indices {
        while !homes[home].pending.isEmpty { try commit(home) }
        sendAll(of: home)
        if random.chance(1, in: 4) { decide(home) }
      }
      let batch = messages.shuffled(using: &random)
      if batch.isEmpty, homes.allSatisfy({ $0.sagas.live.isEmpty && $0.pending.isEmpty }) { return }
      messages = []
      for message in batch {
        now += 1
        try deliver(message)
      }
    }
    let record = homes.flatMap(\.sagas.live).first
    throw SagaViolation(
      "\(record.map { "saga \($0.id) hangs in attempt \($0.runs): \($0.state)" } ?? "livelock")")
  }

  private func checkNothingLeft() throws {
    for (name, key) in groups.flatMap(\.keys).sorted(by: { $0.key < $1.key }) {
      if let saga = key.saga { throw SagaViolation("leftover saga state on \(name): \(saga)") }
    }
  }
}
