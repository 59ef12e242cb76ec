internal import KVBase
internal import KVClient
internal import Synchronization

/// Background clients that write and read through the client library. Each client has one operation
/// in flight at a time.
final class BackgroundWriters {
  private static let keysPerClient = 64
  private static let counters = 16

  private final class Flag: Sendable {
    private let value = Atomic<Bool>(false)
    var isSet: Bool { value.load(ordering: .relaxed) }
    func set() { value.store(true, ordering: .relaxed) }
  }

  private struct Pace: Sendable {
    var interval: Duration
    var valueBytes: Int
    var seed: UInt64
  }

  private let clients: [Client]
  private(set) var ledgers: [WriterLedger]
  private let pace: Pace
  private var starts: UInt64 = 0
  private var tasks: [Task<WriterLedger, Never>] = []
  private var stopping = Flag()

  init(_ arguments: CrashArguments, endpoints: [String]) throws {
    clients = try (0..<arguments.clients).map { _ in try Client(endpoints: endpoints) }
    ledgers = (0..<arguments.clients).map {
      WriterLedger(client: $0, keys: Self.keysPerClient, counters: Self.counters)
    }
    pace = Pace(
      interval: .microseconds(1_000_000 / arguments.rate), valueBytes: arguments.valueBytes,
      seed: arguments.seed)
  }

  func start() {
    precondition(tasks.isEmpty, "\(tasks.count) writers are already running")
    stopping = Flag()
    starts += 1
    for (client, ledger) in zip(clients, ledgers) {
      let seed = pace.seed &* 1_000_003 &+ starts &* 257 &+ UInt64(ledger.client)
      tasks.append(Self.begin(client, ledger, pace, SeededRandom(seed: seed), stopping))
    }
  }

  private static func begin(
    _ client: Client, _ ledger: WriterLedger, _ pace: Pace, _ random: SeededRandom, _ stop: Flag
  ) -> Task<WriterLedger, Never> {
    Task.detached { await run(client, ledger, pace, random, stop) }
  }

  /// Stops the writers and waits for their in-flight operations to complete.
  func stop() async {
    stopping.set()
    var ended: [WriterLedger] = []
    for task in tasks { ended.append(await task.value) }
    if !ended.isEmpty { ledgers = ended }
    tasks = []
  }

  func close() async {
    for client in clients { await client.close() }
  }

  var operations: Int { ledgers.reduce(0) { $0 + $1.operations } }
  var acknowledged: Int { ledgers.reduce(0) { $0 + $1.acknowledged } }
  var reads: Int { ledgers.reduce(0) { $0 + $1.reads } }
  var refused: Int { ledgers.reduce(0) { $0 + $1.refused } }
  var unknown: Int { ledgers.reduce(0) { $0 + $1.unknown } }
  var violations: [String] { ledgers.flatMap(\.violations) }
  var failures: [String] { ledgers.flatMap(\.failures) }

  // MARK: Per-client loop

  @concurrent
  private static func run(
    _ client: Client, _ before: WriterLedger, _ pace: Pace, _ seeded: SeededRandom, _ stop: Flag
  ) async -> WriterLedger {
    var ledger = before
    var random = seeded
    // Stagger the clients' first operations.
    var next =
      ContinuousClock.now + pace.interval * Int(random.below(100)) / 100
    while !stop.isSet {
      let now = ContinuousClock.now
      if now < next { try? await Task.sleep(until: next) } else { next = now }
      next += pace.interval
      switch random.below(10) {
      case 0..<5: await put(client, &ledger, pace, &random)
      case 5..<7: await get(client, &ledger, Int(random.below(UInt64(keysPerClient))))
      default: await add(client, &ledger, Int(random.below(UInt64(counters))))
      }
    }
    return ledger
  }

  private static func put(
    _ client: Client, _ ledger: inout WriterLedger, _ pace: Pace, _ random: inout SeededRandom
  ) async {
    let key = Int(random.below(UInt64(keysPerClient)))
    let sequence = ledger.nextSequence()
    let known = ledger.keys[key]
    var condition = Condition.always
    if known.unknown.isEmpty, random.chance(1, in: 2) {
      condition = known.acknowledged == 0 ? .absent : .version(known.version)
    }
    do {
      let written = try await client.put(
        ledger.name(ofKey: key), ledger.value(sequence, bytes: pace.valueBytes), if: condition)
      ledger.wrote(key, sequence, version: written.version)
    } catch {
      if error.kind == .conditionFailed {
        ledger.conditionFailed(key, sequence, found: error.currentVersion)
      } else {
        ledger.failed("put", error, key: key)
      }
    }
  }

  private static func add(_ client: Client, _ ledger: inout WriterLedger, _ counter: Int) async {
    do {
      let sum = try await client.add(WriterLedger.name(ofCounter: counter)).value
      ledger.added(counter, sum: sum)
    } catch {
      ledger.failed("add", error, counter: counter)
    }
  }

  private static func get(_ client: Client, _ ledger: inout WriterLedger, _ key: Int) async {
    do {
      ledger.found(key, try await client.get(ledger.name(ofKey: key)))
    } catch {
      ledger.readFailed("get", error)
    }
  }

  // MARK: Verification

  /// Reads every key and counter with a new client and checks them against the acknowledged writes.
  /// The writers must be stopped.
  func readBack(endpoints: [String]) async throws -> [String] {
    precondition(tasks.isEmpty, "can't verify keys while \(tasks.count) writers are running")
    let reader = try Client(endpoints: endpoints)
    let options = Options(timeout: .seconds(20))
    var problems: [String] = []
    for client in ledgers.indices {
      let before = ledgers[client].violations.count
      for key in ledgers[client].keys.indices {
        do {
          let value = try await reader.get(ledgers[client].name(ofKey: key), options: options)
          ledgers[client].found(key, value)
        } catch {
          problems.append("can't read \(ledgers[client].name(ofKey: key)): \(error.message)")
        }
      }
      problems += ledgers[client].violations[before...]
    }
    for counter in 0..<Self.counters {
      do {
        let value = try await reader.get(WriterLedger.name(ofCounter: counter), options: options)
        let final = value.map { Int64($0.text ?? "") ?? -1 } ?? 0
        problems += WriterLedger.problems(withCounter: counter, final: final, ledgers)
      } catch {
        problems.append("can't read \(WriterLedger.name(ofCounter: counter)): \(error.message)")
      }
    }
    await reader.close()
    return problems
  }
}
