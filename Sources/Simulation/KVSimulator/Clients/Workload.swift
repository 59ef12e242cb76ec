import JepsenHistory
import KVBase
import KVClientCore
import KVCommand
package import KVSaga
import KVWire

/// An operation that a client is about to do.
struct PlannedOperation: Sendable {
  enum Kind: Sendable {
    case read(Consistency)
    case write(String)
    case cas(expected: String?, new: String)
    case delete
    case add(Int64)
    case append(String)
    /// Its id is the key.
    case saga(SagaPlan)
    /// Of the saga with that id, if there is one.
    case abort
    /// Of mode cp, beside an ap one. Its name is the key.
    case createKeyspace
  }

  var kind: Kind
  var key: String
  /// Of a write; `nil`: the keyspace's own.
  var level: Consistency?
  /// Of a write in an ap keyspace; `nil`: its value stays.
  var timeToLive: TimeAmount?

  /// All calls of its key in an ap keyspace ask majorities: it behaves like one copy.
  var isOfQuorums: Bool { key.hasPrefix("r") }

  /// Its answer says that it was begun, and the history of the key nothing.
  var isSaga: Bool {
    switch kind {
    case .saga, .abort, .createKeyspace: true
    default: false
    }
  }

  /// The call, as the client's core takes it.
  var call: ClientOperation {
    let key = Bytes(key)
    switch kind {
    case .read: return .get(key: key)
    case .write(let value): return .mutate(key: key, .put(value: Bytes(value)))
    case .cas(let expected, let new):
      return .mutate(
        key: key,
        .put(value: Bytes(new), condition: expected.map { .ifValue(Bytes($0)) } ?? .ifAbsent))
    case .delete: return .mutate(key: key, .delete())
    case .add(let delta):
      return .mutate(key: key, .add(delta: delta, minimum: .min, maximum: .max))
    case .append(let element):
      return .mutate(key: key, .append(suffix: Bytes(element + Workload.separator)))
    case .saga(let plan):
      return .mutate(key: key, .put(value: SagaRequest.start(plan).encoded))
    case .abort: return .mutate(key: key, .put(value: SagaRequest.order(.abort).encoded))
    case .createKeyspace: return .createKeyspace(name: self.key, mode: .cp)
    }
  }
}

/// What clients do: registers with unique values, counters, and lists of unique elements, on few
/// keys at a time. The keys change every few seconds, so that each key's history stays short enough
/// to be judged.
package struct Workload: Sendable {
  package var registers = 4
  package var counters = 1
  package var lists = 1
  /// Nanoseconds before the next set of keys.
  package var epochLength: UInt64 = 5_000_000_000
  /// Mean pause of a lane between two operations.
  package var meanPause: UInt64 = 110_000_000
  package var clients = 6
  /// Stale reads of ten reads.
  package var staleOfTen: UInt64 = 1
  package var lanes = 2
  /// Of twenty operations on an ap keyspace.
  package var deletesOfTwenty: UInt64 = 3
  /// Of twenty operations on a cp keyspace.
  package var sagasOfTwenty: UInt64 = 0
  /// Instead of everything else: these, one after the other, each until it has begun.
  package var script: [SagaPlan]?
  private var nextValue: UInt64 = 0

  package init() {}

  /// After each element of a list.
  static let separator = ";"

  /// What a key is, by its first letter.
  static func model(of key: String) -> LinearizabilityChecker.Model {
    switch key.utf8.first {
    case UInt8(ascii: "c"): .counter
    case UInt8(ascii: "l"): .list
    default: .register
    }
  }

  /// What a read of a key found, as histories have it.
  static func historyValue(_ text: String?, of key: String) -> HistoryValue? {
    guard model(of: key) == .list else { return text.map { .text($0) } }
    return .list((text ?? "").split(separator: separator).map { .text(String($0)) })
  }

  func pause(_ random: inout SeededRandom) -> UInt64 {
    random.below(2 * meanPause)
  }

  /// The next operation on an ap keyspace: registers that are read and written at `quorum` or `all`
  /// (letter r), and such that are at other levels too (letter o). A few of them are asked for
  /// rarely, and all the time: the stable time passes what they hold before it is written again.
  mutating func nextOfQuorums(time: UInt64, random: inout SeededRandom) -> PlannedOperation {
    if sagasOfTwenty > 0, random.chance(sagasOfTwenty, in: 20) {
      return sagaOfQuorums(time: time, &random)
    }
    let isCold = random.chance(1, in: 20)
    let number = random.below(isCold ? Self.coldRegisters : UInt64(registers))
    let key = Self.quorumKey(number, epoch: isCold ? nil : time / epochLength)
    let isStrict = number % 2 == 0
    let level: Consistency =
      if isStrict { random.chance(1, in: 12) ? .all : .quorum } else {
        random.chance(1, in: 3) ? .quorum : .one
      }
    switch random.below(20) {
    case 0..<8:
      let isSession = !isStrict && random.chance(1, in: 3)
      return PlannedOperation(kind: .read(isSession ? .session : level), key: key)
    case 8..<(20 - deletesOfTwenty):
      let value = unique()
      // One write in six of all. Histories have no word for the end of a value.
      let isShort = !isStrict && nextValue % 3 == 0
      return PlannedOperation(
        kind: .write(value), key: key, level: level,
        timeToLive: isShort ? .milliseconds(200 + nextValue * 37 % 3_000) : nil)
    default: return PlannedOperation(kind: .delete, key: key, level: level)
    }
  }

  /// A transfer in a cp keyspace, which has to be there, and then a write in the ap one.
  private mutating func sagaOfQuorums(
    time: UInt64, _ random: inout SeededRandom
  ) -> PlannedOperation {
    if random.chance(1, in: 20) { return PlannedOperation(kind: .createKeyspace, key: "accounts") }
    var plan = transfer(time: time, &random)
    for at in plan.steps.indices { plan.steps[at].keyspace = Self.keyspaceOfAccounts }
    let id = unique()
    var note = SagaOperation(
      .default, Bytes("\(Self.note)\(id)"), .put(value: Bytes(id)), role: .retriable)
    note.isQuorum = true
    plan.steps[plan.steps.count - 1].role = .pivot
    plan.steps[plan.steps.count - 1].takesLock = false
    plan.steps.append(note)
    return PlannedOperation(kind: .saga(plan), key: id)
  }

  /// The first one that is made.
  private static let keyspaceOfAccounts = KeyspaceID(KeyspaceID.default.rawValue + 1)
  /// Keys of an ap keyspace that a saga writes once.
  static let note = "note "

  private static let coldRegisters: UInt64 = 8

  private static func quorumKey(_ number: UInt64, epoch: UInt64?) -> String {
    "\(number % 2 == 0 ? "r" : "o")\(epoch.map { "\($0)" } ?? "cold")-\(number)"
  }

  var hasSagas: Bool { sagasOfTwenty > 0 || script != nil }

  /// `nil`: the script has ended.
  mutating func nextOfScript() -> PlannedOperation? {
    guard let plan = script?.first else { return nil }
    return PlannedOperation(kind: .saga(plan), key: plan.title)
  }

  /// A saga of the script has begun.
  mutating func began(_ operation: PlannedOperation) {
    guard case .saga(let plan) = operation.kind, script?.first == plan else { return }
    script?.removeFirst()
  }

  mutating func next(
    time: UInt64, lastSeen: [String: String?], random: inout SeededRandom
  ) -> PlannedOperation {
    if sagasOfTwenty > 0, random.chance(sagasOfTwenty, in: 20) {
      if let abort = abortOfLast(&random) { return abort }
      return PlannedOperation(kind: .saga(transfer(time: time, &random)), key: unique())
    }
    let epoch = time / epochLength
    let number = Int(random.below(UInt64(registers + counters + lists)))
    guard number < registers else {
      return nextOfMany(number - registers, epoch, &random)
    }
    let key = "r\(epoch)-\(number)"
    let kind: PlannedOperation.Kind
    switch random.below(20) {
    case 0..<8: kind = .read(level(&random))
    case 8..<14: kind = .write(unique())
    case 14..<18: kind = .cas(expected: lastSeen[key] ?? nil, new: unique())
    default: kind = .delete
    }
    return PlannedOperation(kind: kind, key: key)
  }

  /// The next operation of a counter or, above those, of a list.
  private mutating func nextOfMany(
    _ number: Int, _ epoch: UInt64, _ random: inout SeededRandom
  ) -> PlannedOperation {
    let isCounter = number < counters
    let key = isCounter ? "c\(epoch)-\(number)" : "l\(epoch)-\(number - counters)"
    guard random.chance(3, in: 5) else {
      return PlannedOperation(kind: .read(level(&random)), key: key)
    }
    // Sums and elements of different lengths.
    let size = Int(random.below(3))
    return PlannedOperation(
      kind: isCounter
        ? .add(Int64(size) + 1) : .append(unique() + String(repeating: "+", count: size)),
      key: key)
  }

  /// Between few accounts, so that sagas meet. Only sagas change them, and all by additions: what
  /// they must have at the end follows from those that are completed.
  private func transfer(time: UInt64, _ random: inout SeededRandom) -> SagaPlan {
    var accounts = Array((0..<5).shuffled(using: &random).prefix(2 + Int(random.below(2))))
    if random.chance(1, in: 4) { accounts.append(accounts[0]) }
    let pivot = Int(random.below(UInt64(accounts.count + 1)))
    var steps: [SagaOperation] = []
    var sum: Int64 = 0
    for (at, account) in accounts.enumerated() {
      let isLast = at == accounts.count - 1
      let delta = isLast ? 0 - sum : Int64(random.below(21)) - 10
      sum += delta
      // What comes after the pivot may only touch what was touched before it.
      var step = SagaOperation(
        .default, Bytes("\(Self.account)\(account)"),
        .add(delta: delta, minimum: -15, maximum: 15),
        role: isLast && pivot >= at ? .pivot : .compensatable)
      step.takesLock = step.role == .compensatable && random.chance(1, in: 3)
      if random.chance(1, in: 6) { step.retries = 2 }
      if step.role == .compensatable, random.chance(1, in: 6) {
        step.compensation = .mutation(.add(delta: 0 - delta, minimum: .min, maximum: .max))
      }
      step.timeoutMilliseconds = random.chance(1, in: 4) ? 300 : 5_000
      steps.append(step)
    }
    return SagaPlan(
      // The clocks of nodes may be behind.
      createdMilliseconds: SimulatedClock.wallStart + time / 1_000_000 - 1000, title: "transfer",
      steps: steps)
  }

  static let account = "account "

  /// Now and then somebody gives up a saga that was started a moment ago.
  private mutating func abortOfLast(_ random: inout SeededRandom) -> PlannedOperation? {
    guard nextValue > 0, random.chance(1, in: 12) else { return nil }
    return PlannedOperation(kind: .abort, key: "v\(nextValue - random.below(min(nextValue, 3)))")
  }

  private mutating func unique() -> String {
    nextValue += 1
    return "v\(nextValue)"
  }

  private func level(_ random: inout SeededRandom) -> Consistency {
    let number = random.below(10)
    if number < staleOfTen { return .stale }
    return switch number - staleOfTen {
    case 0: .session
    case 1: .quorum
    default: .linearizable
    }
  }

  /// Every key of an ap keyspace used up to `time`.
  func quorumKeys(until time: UInt64) -> [String] {
    (0..<Self.coldRegisters).map { Self.quorumKey($0, epoch: nil) }
      + (0...(time / epochLength)).flatMap { epoch in
        (0..<UInt64(registers)).map { Self.quorumKey($0, epoch: epoch) }
      }
  }

  /// Every key used up to `time`.
  func keys(until time: UInt64) -> [String] {
    if script != nil { return [] }
    var keys: [String] = []
    for epoch in 0...(time / epochLength) {
      for number in 0..<registers { keys.append("r\(epoch)-\(number)") }
      for number in 0..<counters { keys.append("c\(epoch)-\(number)") }
      for number in 0..<lists { keys.append("l\(epoch)-\(number)") }
    }
    return keys
  }
}
