import JepsenHistory
import KVBase
import KVClientCore
import KVCommand
package import KVSaga
import KVWire

/// An operation that a client is about to issue.
struct PlannedOperation: Sendable {
  enum Kind: Sendable {
    case read(Consistency)
    case write(String)
    case cas(expected: String?, new: String)
    case delete
    case add(Int64)
    case append(String)
    /// Starts a saga. `key` is the saga's ID.
    case saga(SagaPlan)
    /// Aborts the saga whose ID is `key`, if it exists.
    case abort
    /// Retries the stuck saga whose ID is `key`.
    case retry
    /// Creates a cp keyspace named `key` in a run whose default keyspace is ap.
    case createKeyspace
  }

  /// The request with which a key is read.
  enum ReadMethod: Sendable {
    case get, multiGet
    /// Scans all keys that differ from the key only in their last character.
    case scan
  }

  var kind: Kind
  var key: String
  /// Consistency level of a write; `nil` uses the keyspace's default.
  var level: Consistency?
  /// Time to live of a write in an ap keyspace; `nil` if the value never expires.
  var timeToLive: TimeAmount?
  var readMethod = ReadMethod.get

  /// Whether this ap key is always accessed at `quorum` or `all`, and must therefore behave as if
  /// it had a single copy.
  var isStrictQuorumKey: Bool { key.hasPrefix("r") }

  /// Whether this operation starts, aborts or retries a saga, or creates the keyspace that sagas
  /// use. These operations are left out of the history, because the response only confirms that a
  /// saga has started.
  var isSaga: Bool {
    switch kind {
    case .saga, .abort, .retry, .createKeyspace: true
    default: false
    }
  }

  /// The operation in the form that `ClientCore` accepts.
  var call: ClientOperation {
    let key = Bytes(key)
    switch kind {
    case .read where readMethod == .multiGet: return .multiGet(keys: [key])
    case .read where readMethod == .scan:
      let prefix = Array(key.array.dropLast())
      return .scan(ScanQuery(from: Bytes(prefix), to: Bytes(prefix + [.max])))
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
    case .abort: return .mutate(key: key, .put(value: SagaRequest.command(.abort).encoded))
    case .retry: return .mutate(key: key, .put(value: SagaRequest.command(.retry).encoded))
    case .createKeyspace: return .createKeyspace(name: self.key, mode: .cp)
    }
  }
}

/// Generates client operations on registers with unique values, counters, and lists of unique
/// elements.
///
/// Only a few keys are in use at a time. The keys change every few seconds, so that the history of
/// each key stays short enough for the linearizability checker.
package struct Workload: Sendable {
  package var registers = 4
  package var counters = 1
  package var lists = 1
  /// Time after which the clients switch to a new set of keys, in nanoseconds.
  package var epochLength: UInt64 = 5_000_000_000
  /// Mean pause between two operations of one simulated client thread, in nanoseconds.
  package var meanPause: UInt64 = 110_000_000
  package var clients = 6
  /// How many out of every ten reads of a cp keyspace are stale reads.
  package var staleOfTen: UInt64 = 1
  package var lanes = 2
  /// Whether all clients use one session token, which tracks only a few ap keys. Most operations
  /// then use the keys that have session reads.
  var sharesSession: Bool = false
  /// How many out of every twenty non-saga operations on an ap keyspace are deletes.
  package var deletesOfTwenty: UInt64 = 3
  /// How many out of every twenty operations are saga operations (`PlannedOperation.isSaga`).
  package var sagasOfTwenty: UInt64 = 0
  /// Whether half of the sagas reuse a recent ID, for the `SagaIDChecks`.
  var repeatsSagaIDs: Bool = false
  /// If present, it supplies most of the saga operations.
  var journals: SagaJournals?
  /// It supplies all operations if the keyspace has counters or sets.
  var mergeable: MergeableWorkload = MergeableWorkload()
  /// Whether further clients use transactions, expiry, watches and locks (`TransactionRunner`).
  package var hasTransactions = false
  /// Whether half of the linearizable reads of cp registers are scans.
  var hasScans = false
  /// The size of one in eight written values; 0 if all values are small.
  var largeValueBytes: Int = 0
  /// The timeout of most saga steps.
  var longStepMilliseconds: UInt32 = 5_000
  /// Sagas to run in order instead of the random workload. Each is retried until it has started.
  package var script: [SagaPlan]?
  private var nextValue: UInt64 = 0
  /// The ID of the latest `SagaProbe`, until a client has overwritten its key.
  private var probe: String?

  package init() {}

  /// Terminates each element in a list value.
  static let separator = ";"

  /// Returns the data model (counter, list or register) that the linearizability checker uses for a
  /// key. The key's first letter determines the model.
  static func model(of key: String) -> LinearizabilityChecker.Model {
    switch key.utf8.first {
    case UInt8(ascii: "c"): .counter
    case UInt8(ascii: "l"): .list
    default: .register
    }
  }

  /// Converts the value that a read returned into its representation in the history.
  static func historyValue(_ text: String?, of key: String) -> HistoryValue? {
    guard model(of: key) == .list else { return text.map { .text($0) } }
    return .list((text ?? "").split(separator: separator).map { .text(String($0)) })
  }

  func pause(_ random: inout SeededRandom) -> UInt64 {
    random.below(2 * meanPause)
  }

  /// Returns the next operation for an ap keyspace.
  ///
  /// Keys that start with "r" are always accessed at `quorum` or `all`. Keys that start with "o"
  /// are also accessed at weaker levels.
  ///
  /// A few cold keys are accessed rarely but throughout the run. The long pauses let the replicas'
  /// stable time advance past a cold key's version before the key is written again.
  mutating func nextAPOperation(time: UInt64, random: inout SeededRandom) -> PlannedOperation {
    if sagasOfTwenty > 0, random.chance(sagasOfTwenty, in: 20) {
      return nextAPSaga(time: time, &random)
    }
    let isCold = random.chance(1, in: 20)
    var number = random.below(isCold ? Self.coldRegisters : UInt64(registers))
    if sharesSession, random.chance(3, in: 4) { number |= 1 }
    let key = Self.apKey(number, epoch: isCold ? nil : time / epochLength)
    let isStrict = number % 2 == 0
    let level: Consistency =
      if isStrict { random.chance(1, in: 12) ? .all : .quorum } else {
        [.all, .quorum, .quorum, .one, .one, .one, .one, .one, .one][Int(random.below(9))]
      }
    switch random.below(20) {
    case 0..<3 where isStrict:
      return PlannedOperation(
        kind: .read(level), key: key, readMethod: random.chance(1, in: 6) ? .multiGet : .scan)
    case 0..<8:
      let isSession = !isStrict && random.chance(sharesSession ? 2 : 1, in: 3)
      return PlannedOperation(kind: .read(isSession ? .session : level), key: key)
    case 8..<(20 - deletesOfTwenty):
      let value = uniqueValue()
      // About one write in six gets a TTL. Keys that are checked for linearizability never do,
      // because a history cannot express expiry.
      let isShort = !isStrict && nextValue % 3 == 0
      return PlannedOperation(
        kind: .write(value), key: key, level: level,
        timeToLive: isShort ? .milliseconds(200 + nextValue * 37 % 3_000) : nil)
    default: return PlannedOperation(kind: .delete, key: key, level: level)
    }
  }

  /// Returns a saga that makes a transfer in a cp keyspace and then writes to the ap keyspace.
  /// Occasionally returns the creation of that cp keyspace instead, because the saga needs it.
  private mutating func nextAPSaga(
    time: UInt64, _ random: inout SeededRandom
  ) -> PlannedOperation {
    if random.chance(1, in: 20) { return PlannedOperation(kind: .createKeyspace, key: "accounts") }
    var plan = transfer(time: time, &random)
    for at in plan.steps.indices { plan.steps[at].keyspace = Self.accountsKeyspace }
    let id = unique()
    var note = SagaOperation(
      .default, Bytes("\(Self.sagaNotePrefix)\(id)"), .put(value: Bytes(id)), role: .retriable)
    note.isAP = true
    plan.steps[plan.steps.count - 1].role = .pivot
    plan.steps[plan.steps.count - 1].takesLock = false
    plan.steps.append(note)
    return PlannedOperation(kind: .saga(plan), key: id)
  }

  /// ID of the cp keyspace that holds the accounts. It is the first keyspace that clients create.
  private static let accountsKeyspace = KeyspaceID(KeyspaceID.default.rawValue + 1)
  /// Prefix of the ap keys that sagas write. Each such key is written once.
  static let sagaNotePrefix = "note "

  private static let coldRegisters: UInt64 = 8

  private static func apKey(_ number: UInt64, epoch: UInt64?) -> String {
    "\(number % 2 == 0 ? "r" : "o")\(epoch.map { "\($0)" } ?? "cold")-\(number)"
  }

  var hasSagas: Bool { sagasOfTwenty > 0 || script != nil }

  /// Returns the script's first saga that has not started yet, or `nil` if all have started.
  mutating func nextScripted() -> PlannedOperation? {
    guard let plan = script?.first else { return nil }
    return PlannedOperation(kind: .saga(plan), key: plan.title)
  }

  /// Moves on to the script's next saga if `operation` has started the current one.
  mutating func began(_ operation: PlannedOperation) {
    guard case .saga(let plan) = operation.kind, script?.first == plan else { return }
    script?.removeFirst()
  }

  mutating func next(
    time: UInt64, lastSeen: [String: String?], random: inout SeededRandom
  ) -> PlannedOperation {
    if sagasOfTwenty > 0, random.chance(sagasOfTwenty, in: 20) {
      if repeatsSagaIDs, random.chance(1, in: 2) {
        // An ID recurs for three seconds.
        let number: UInt64 = time / 250_000_000 + random.below(12)
        let plan = SagaIDChecks.plan(createdMilliseconds: Self.sagaCreation(time))
        return PlannedOperation(kind: .saga(plan), key: "\(SagaIDChecks.prefix)\(number)")
      }
      if journals != nil, random.chance(7, in: 8) {
        let name = unique()
        if let operation = journals?.next(name, time: time, &random) { return operation }
      }
      if let abort = abortOfRecentSaga(&random) { return abort }
      if let probe = nextProbeOperation(time: time, &random) { return probe }
      return PlannedOperation(kind: .saga(transfer(time: time, &random)), key: unique())
    }
    let epoch = time / epochLength
    let number = Int(random.below(UInt64(registers + counters + lists)))
    guard number < registers else {
      return nextCounterOrListOperation(number - registers, epoch, &random)
    }
    let key = "r\(epoch)-\(number)"
    let kind: PlannedOperation.Kind
    switch random.below(20) {
    case 0..<8:
      let level = level(&random)
      let scans = hasScans && level == .linearizable && random.chance(1, in: 2)
      return PlannedOperation(kind: .read(level), key: key, readMethod: scans ? .scan : .get)
    case 8..<14: kind = .write(uniqueValue())
    case 14..<18: kind = .cas(expected: lastSeen[key] ?? nil, new: unique())
    default: kind = .delete
    }
    return PlannedOperation(kind: kind, key: key)
  }

  /// Returns an operation on counter `number`, or on a list if `number` is `counters` or higher.
  private mutating func nextCounterOrListOperation(
    _ number: Int, _ epoch: UInt64, _ random: inout SeededRandom
  ) -> PlannedOperation {
    let isCounter = number < counters
    let key = isCounter ? "c\(epoch)-\(number)" : "l\(epoch)-\(number - counters)"
    guard random.chance(3, in: 5) else {
      return PlannedOperation(kind: .read(level(&random)), key: key)
    }
    // Vary the size, so that sums and list elements differ in length.
    let size = Int(random.below(3))
    return PlannedOperation(
      kind: isCounter
        ? .add(Int64(size) + 1) : .append(unique() + String(repeating: "+", count: size)),
      key: key)
  }

  /// Returns a saga that transfers amounts between accounts. There are only a few accounts, so that
  /// sagas conflict. Only sagas change the accounts, and only by additions, so the final balances
  /// can be computed from the completed sagas.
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
      // Only the last step can be the pivot, because a cp step after the pivot may only touch keys
      // that were changed before it.
      var step = SagaOperation(
        .default, Bytes("\(Self.accountPrefix)\(account)"),
        .add(delta: delta, minimum: -15, maximum: 15),
        role: isLast && pivot >= at ? .pivot : .compensatable)
      step.takesLock = step.role == .compensatable && random.chance(1, in: 3)
      if random.chance(1, in: 6) { step.retries = 2 }
      if step.role == .compensatable, random.chance(1, in: 6) {
        step.compensation = .mutation(.add(delta: 0 - delta, minimum: .min, maximum: .max))
      }
      step.timeoutMilliseconds = random.chance(1, in: 4) ? 300 : longStepMilliseconds
      steps.append(step)
    }
    return SagaPlan(createdMilliseconds: Self.sagaCreation(time), title: "transfer", steps: steps)
  }

  /// Backdates a saga's creation time by one second, because node clocks may be behind.
  static func sagaCreation(_ time: UInt64) -> UInt64 {
    SimulatedClock.wallStart + time / 1_000_000 - 1000
  }

  /// Occasionally starts a `SagaProbe`, or overwrites the key of the latest one.
  private mutating func nextProbeOperation(
    time: UInt64, _ random: inout SeededRandom
  ) -> PlannedOperation? {
    guard random.chance(1, in: 6) else { return nil }
    if let key = probe.take(), random.chance(2, in: 3) {
      return PlannedOperation(kind: .write(SagaProbe.foreignValue), key: key)
    }
    let id = SagaProbe.prefix + unique()
    probe = id
    return PlannedOperation(
      kind: .saga(SagaProbe.plan(id, createdMilliseconds: Self.sagaCreation(time))), key: id)
  }

  static let accountPrefix = "account "

  /// With probability 1/12, returns an abort of a recently generated ID, which may name a saga.
  private mutating func abortOfRecentSaga(_ random: inout SeededRandom) -> PlannedOperation? {
    guard nextValue > 0, random.chance(1, in: 12) else { return nil }
    return PlannedOperation(kind: .abort, key: "v\(nextValue - random.below(min(nextValue, 3)))")
  }

  private mutating func uniqueValue() -> String {
    unique() + String(repeating: ".", count: nextValue % 8 == 0 ? largeValueBytes : 0)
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

  /// Returns every ap key that the workload can have used up to `time`, except saga keys.
  func apKeys(until time: UInt64) -> [String] {
    guard mergeable.keys.isEmpty else { return mergeable.keys }
    return (0..<Self.coldRegisters).map { Self.apKey($0, epoch: nil) }
      + (0...(time / epochLength)).flatMap { epoch in
        (0..<UInt64(registers)).map { Self.apKey($0, epoch: epoch) }
      }
  }

  /// Returns every cp key that the workload can have used up to `time`, except saga keys.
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
