import KVBase
import KVClientCore
import KVCommand
import KVLeaderless
import KVSaga

/// The keys of the transaction workload. They all contain a slash, so `EffectChecks` skips them.
enum TransactionKeys {
  static let pinnedKeyspace = "pinned"
  static let tags = ["{a}", "{b}"]

  /// Whether the ledgers record the key's changes.
  static func covers(_ keyspace: KeyspaceID, _ key: Bytes) -> Bool {
    !keyspace.isInternal && key.array.contains(UInt8(ascii: "/"))
      && !key.hasPrefix(Bytes(SagaProbe.prefix))
  }

  /// Whether both sagas and deadlines apply to the key. A write intent suspends a deadline, and the
  /// reference execution has no write intents. It therefore predicts nothing for such a key.
  static func isUnmodeled(_ key: Bytes) -> Bool { key.array.last == UInt8(ascii: "*") }

  static func isModeled(_ keyspace: KeyspaceID, _ key: Bytes) -> Bool {
    covers(keyspace, key) && !isUnmodeled(key)
  }
}

/// Generates the calls of one simulated client thread. Each hash tag has two keys that sagas share,
/// three keys with deadlines and leases, and one key with both. All values are integers.
struct TransactionWorkload {
  /// With transactions across partitions, the threads call in bursts at this interval, so that they
  /// meet each other's locks.
  static var burstMilliseconds: UInt64 { 80 }

  /// A call, and the pause after its response in nanoseconds.
  struct Call {
    var keyspace: KeyspaceDescriptor
    var operation: ClientOperation
    var pause: UInt64
  }

  private let thread: Int
  private var random: SeededRandom
  private var serial = 0
  private var keyspace: KeyspaceDescriptor
  private var tag = TransactionKeys.tags[0]
  /// Whether the current call may use keys of several partitions, and therefore no lease.
  private var isSpanning = false
  /// Whether the cluster has version 6 from the start.
  private var comparesDecimals: Bool = false
  /// The records that this thread has last read, for comparisons that can hold.
  private var seen: [KeyName: Record] = [:]
  /// The last lease that this thread was granted for each anchor. It may have ended.
  private var leases: [KeyName: LeaseID] = [:]
  /// Calls that follow up on the previous one, in reverse order.
  private var planned: [Call] = []
  private let keyspaces: [KeyspaceDescriptor]

  init(thread: Int, keyspaces: [KeyspaceDescriptor], random: SeededRandom) {
    self.thread = thread
    self.keyspaces = keyspaces
    self.random = random
    keyspace = keyspaces[0]
  }

  mutating func next(in world: World) -> Call {
    let time: UInt64 = world.time
    let profile: SimulationProfile = world.options.profile
    let spansPartitions: Bool = profile.spansPartitions
    if let call = planned.popLast() { return call }
    comparesDecimals = !profile.upgrades
    keyspace = pick(keyspaces)
    tag = pick(TransactionKeys.tags)
    if spansPartitions { keyspace = keyspaces.first { $0.id == .default } ?? keyspace }
    if profile.sharesBankWithRedis, random.chance(1, in: 4) {
      return call(Bank.redisCall(partitions: profile.partitions, &random))
    }
    isSpanning = spansPartitions && random.chance(3, in: 5)
    if isSpanning, random.chance(1, in: 16) { return vaultTransfer(time: time) }
    if isSpanning, random.chance(1, in: 12) { return readDuringExpiries() }
    if isSpanning, random.chance(1, in: 2) { return call(Bank.operation(&random)) }
    // The cases from 10 on are the transactions with several keys.
    switch isSpanning ? 10 + random.below(6) : random.below(20) {
    case 0..<2: return saga(time: time)
    case 2: return call(.mutate(key: key(), mutation()))
    case 3: return call(.get(key: key()))
    case 4 where !profile.upgrades && random.chance(1, in: 2):
      return writeAtAbsoluteDeadline(time: time)
    case 4..<6: return readAtDeadline()
    case 6:
      let lifetime = lifetime()
      return call(then: [
        random.chance(1, in: 2)
          ? .setLifetime(unmodeledKey, lifetime) : .mutate(unmodeledKey, mutation(), lifetime)
      ])
    case 7..<10: return call(then: [leaseOperation()])
    case 10..<12:
      return call(comparisons(), then: list { $0.read() }, otherwise: list { $0.read() })
    case 12: return repeatedTransaction()
    default:
      return call(
        comparisons(), then: list { $0.operation() }, otherwise: list { $0.operation() })
    }
  }

  /// Remembers the records and the leases in a transaction's results.
  mutating func learn(_ result: TransactionResult, of transaction: Transaction) {
    let branch = result.succeeded ? transaction.then : transaction.otherwise
    for pair in zip(branch, result.results ?? []) {
      switch pair {
      case (.get(let key), .record(let record)): seen[KeyName(transaction.keyspace, key)] = record
      case (.grantLease(let anchor, _, _), _):
        leases[KeyName(transaction.keyspace, anchor)] = LeaseID(
          anchor: anchor, number: result.version.rawValue)
      default: continue
      }
    }
  }

  // MARK: Calls

  private mutating func call(_ operation: ClientOperation) -> Call {
    Call(keyspace: keyspace, operation: operation, pause: random.below(160_000_000))
  }

  private mutating func call(
    _ comparisons: [Comparison] = [], then: [TransactionOperation],
    otherwise: [TransactionOperation] = []
  ) -> Call {
    call(
      .transaction(
        Transaction(
          keyspace: keyspace.id, comparisons: comparisons, then: then, otherwise: otherwise)))
  }

  /// Sends a transaction twice with one idempotency key. The thread has few keys and users, so some
  /// keys are still bound to an earlier transaction, or to one of another user.
  private mutating func repeatedTransaction() -> Call {
    var transaction = Transaction(
      keyspace: keyspace.id, comparisons: comparisons(), then: list { $0.operation() })
    let choice = random.below(4)
    transaction.idempotencyKey = IdempotencyKey(
      user: Bytes("user\(choice % 2)"), key: Bytes("\(thread)/\(choice / 2)"),
      fingerprint: random.below(.max), milliseconds: 100 + random.below(1400))
    planned.append(call(.transaction(transaction)))
    return call(.transaction(transaction))
  }

  /// Writes a record with a short time to live, and reads it several times around its deadline.
  private mutating func readAtDeadline() -> Call {
    let key = expiringKey()
    let milliseconds = 10 + random.below(60)
    for _ in 0..<3 {
      planned.append(random.chance(1, in: 2) ? call(.get(key: key)) : call(then: [.get(key)]))
      planned[planned.count - 1].pause = random.below(2_000_000)
    }
    let lifetime = Lifetime.timeToLive(milliseconds: milliseconds)
    var write = call(then: [.mutate(key, .put(value: value()), lifetime)])
    write.pause = (milliseconds - random.below(4)) * 1_000_000
    return write
  }

  /// Writes records in several partitions that expire soon after the next burst of calls, in which
  /// it reads them atomically.
  private mutating func readDuringExpiries() -> Call {
    let prefix: String = "brief\(thread % 2)/"
    let page: TransactionOperation = .range(
      KeyRange(prefix: Bytes(prefix)), limit: pick([2, 100]), descending: false, keysOnly: false)
    planned.append(call(then: [page, .get(Bytes(prefix + "0"))]))
    // The rounds of a read take about as long as a burst.
    let earliest: UInt64 = Self.burstMilliseconds + random.below(Self.burstMilliseconds * 3 / 2)
    let first: UInt64 = random.below(4)
    var write: Call = call(
      then: (first..<first + pick([2, 2, 8])).map {
        let lifetime: UInt64 = earliest + random.below(24)
        return .mutate(
          Bytes(prefix + "\($0)"), .put(value: value()), .timeToLive(milliseconds: lifetime))
      })
    write.pause = 0
    return write
  }

  /// Writes a record with an absolute deadline, and uses it around that time. It is outside the
  /// ranges, because their reference execution has no wall clock.
  private mutating func writeAtAbsoluteDeadline(time: UInt64) -> Call {
    let key = Bytes(tag + "dated/0")
    for _ in 0..<3 {
      let add: TransactionOperation = .mutate(key, .add(delta: 1), .keep)
      planned.append(random.chance(1, in: 2) ? call(.get(key: key)) : call(then: [add]))
    }
    let deadline: UInt64 = SimulatedClock.wallStart + time / 1_000_000 + random.below(400)
    return call(then: [.mutate(key, .put(value: value()), .until(wallMilliseconds: deadline))])
  }

  /// Starts a saga on both hash tags, and then writes one of its keys. Most of these sagas fail in
  /// their last step, whose retries leave time for that write before the compensation.
  private mutating func saga(time: UInt64) -> Call {
    var steps: [SagaOperation] = []
    for tag in TransactionKeys.tags {
      self.tag = tag
      let key = random.chance(1, in: 4) ? unmodeledKey : sharedKey()
      let mutation: KeyMutation = random.chance(1, in: 2) ? .put(value: value()) : .add(delta: 7)
      steps.append(SagaOperation(keyspace.id, key, mutation, role: .compensatable))
      steps[steps.count - 1].takesLock = random.chance(1, in: 4)
    }
    planned.append(call(then: [.mutate(steps[1].key, mutation(), .standard)]))
    let last = KeyMutation.add(delta: 0, minimum: random.chance(2, in: 3) ? 1 : 0)
    steps.append(SagaOperation(keyspace.id, "{c}/last", last, role: .compensatable))
    steps[2].retries = 1
    let plan = SagaPlan(
      createdMilliseconds: Workload.sagaCreation(time), title: "shared", steps: steps)
    let start = KeyMutation.put(value: SagaRequest.start(plan).encoded)
    return Call(
      keyspace: .sagas, operation: .mutate(key: Bytes("shared \(value())"), start),
      pause: random.below(60_000_000))
  }

  /// Audits follow the start of the saga, so that some of them meet its releases.
  private mutating func vaultTransfer(time: UInt64) -> Call {
    for _ in 0..<3 { planned.append(call(.transaction(pick(Vault.audits)))) }
    let start: KeyMutation = Vault.transfer(time: time, &random)
    return Call(
      keyspace: .sagas, operation: .mutate(key: Bytes("vault \(value())"), start), pause: 0)
  }

  // MARK: Parts of transactions

  private mutating func pick<Element>(_ elements: [Element]) -> Element {
    elements[Int(random.below(UInt64(elements.count)))]
  }

  private mutating func list<Element>(_ make: (inout Self) -> Element) -> [Element] {
    (0...random.below(3)).map { _ in make(&self) }
  }

  /// In the pinned keyspace, a transaction uses the keys of both hash tags. One across partitions
  /// also uses keys without a tag, whose ranges have a part in every partition.
  private mutating func prefix() -> String {
    if isSpanning { return pick(TransactionKeys.tags + ["untagged"]) + "/" }
    return (keyspace.pinnedPartition == nil ? tag : pick(TransactionKeys.tags)) + "/"
  }

  private var unmodeledKey: Bytes { Bytes(tag + "both/*") }
  private mutating func sharedKey() -> Bytes { Bytes(tag + "/s\(random.below(2))") }
  private mutating func expiringKey() -> Bytes { Bytes(prefix() + "t\(random.below(3))") }
  private mutating func key() -> Bytes { random.chance(1, in: 3) ? sharedKey() : expiringKey() }
  private mutating func range() -> KeyRange { KeyRange(prefix: Bytes(prefix() + pick(["", "t"]))) }
  private var anchor: Bytes { Bytes(tag + "/u") }
  private var lease: LeaseID? { isSpanning ? nil : leases[KeyName(keyspace.id, anchor)] }
  private mutating func milliseconds() -> UInt64 { 2 + random.below(1 + random.below(1500)) }

  private mutating func value() -> Bytes {
    serial += 1
    return Bytes("\((serial * 100 + thread) * 1000)")
  }

  private mutating func comparisons() -> [Comparison] {
    (0..<random.below(3)).map { _ in
      let key = key()
      let record = seen[KeyName(keyspace.id, key)]
      let value = record?.value ?? "0"
      let operand: Comparison.Operand = pick([
        .version(record?.version ?? .zero), .value(value), .number(DecimalText.parse(value) ?? 0),
        comparesDecimals ? .decimal(Bytes(value.string + "5e-1")) : .value(value),
      ])
      return Comparison(key, pick(Comparison.Relation.allCases), operand)
    }
  }

  private mutating func mutation() -> KeyMutation {
    switch random.below(10) {
    case 0..<5: .put(value: value())
    case 5..<8: .add(delta: Int64(1 + random.below(9)))
    case 8: .delete()
    default: .put(value: value(), condition: pick([.ifAbsent, .ifPresent]))
    }
  }

  private mutating func lifetime() -> Lifetime {
    switch random.below(10) {
    case 0..<4: .timeToLive(milliseconds: milliseconds())
    case 4: .timeToLiveIfNone(milliseconds: milliseconds())
    case 5..<7: lease.map { .lease($0) } ?? .keep
    default: pick([.standard, .keep, .permanent])
    }
  }

  private mutating func read() -> TransactionOperation {
    if let lease, random.chance(1, in: 8) { return .readLease(lease) }
    if random.chance(2, in: 3) { return .get(key()) }
    return .range(
      range(), limit: pick([1, 2, 100]), descending: random.chance(1, in: 2),
      keysOnly: random.chance(1, in: 4))
  }

  private mutating func operation() -> TransactionOperation {
    switch random.below(24) {
    case 0..<8: read()
    case 8..<16: .mutate(expiringKey(), mutation(), lifetime())
    case 16..<20: .mutate(sharedKey(), mutation(), .standard)
    case 20: .deleteRange(range())
    case 21: lease.map { pick([.renewLease($0), .revokeLease($0)]) } ?? read()
    default: .setLifetime(expiringKey(), lifetime())
    }
  }

  private mutating func leaseOperation() -> TransactionOperation {
    if let lease, random.chance(1, in: 2) { return .renewLease(lease) }
    let member = random.chance(1, in: 3) ? value() : nil
    return .grantLease(anchor: anchor, milliseconds: 200 + milliseconds(), member: member)
  }
}
