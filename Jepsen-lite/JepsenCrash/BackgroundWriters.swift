internal import JepsenCluster
internal import JepsenSupport
internal import KVBase

/// Background clients that write and read through the client library. Each client has one operation
/// in flight at a time.
final class BackgroundWriters {
  private static let keysPerClient = 64
  private static let counters = 16

  private let arguments: CrashArguments
  private let cluster: CrashCluster
  private var clients: [any SystemClient] = []
  private var ledgers: [WriterLedger] = []
  private var starts: UInt64 = 0
  private var tasks: [Task<WriterLedger, Never>] = []
  private var stopping = StopFlag()

  init(_ arguments: CrashArguments, _ cluster: CrashCluster) async throws {
    self.arguments = arguments
    self.cluster = cluster
    for number in 0..<arguments.clients {
      clients.append(try await cluster.connect())
      ledgers.append(
        WriterLedger(client: number, keys: Self.keysPerClient, counters: Self.counters))
    }
  }

  func start() {
    precondition(tasks.isEmpty, "\(tasks.count) writers are already running")
    stopping = StopFlag()
    starts += 1
    for (client, ledger) in zip(clients, ledgers) {
      let seed = arguments.seed &* 1_000_003 &+ starts &* 257 &+ UInt64(ledger.client)
      let writer = Writer(client: client, ledger: ledger, random: SeededRandom(seed: seed))
      tasks.append(writer.start(arguments, until: stopping))
    }
  }

  /// Stops the writers and waits for their in-flight operations to complete.
  func stop() async {
    stopping.set()
    for (number, task) in tasks.enumerated() { ledgers[number] = await task.value }
    tasks = []
  }

  func total(_ count: (WriterLedger) -> Int) -> Int { ledgers.reduce(0) { $0 + count($1) } }

  /// Stops the writers. Then reads every key and counter with a new client, and returns the
  /// differences from the acknowledged writes.
  func readBack() async throws -> [String] {
    await stop()
    let reader = try await cluster.connect()
    var problems: [String] = []
    func read(_ key: String) async throws -> CallResult? {
      let wait = ClusterWait(HarnessLimits.finalRead, cluster.local.stalls)
      let result = await wait.poll {
        await reader.perform(.read(key: key, .linearizable), timeout: HarnessLimits.call)
      } until: {
        $0.failure == nil
      }
      guard let failure = result.failure else { return result }
      if !wait.isConclusive, problems.isEmpty {
        await reader.close()
        throw ClusterFailure("can't read \(key) on this busy machine: \(failure)")
      }
      problems.append("can't read \(key): \(failure)")
      return nil
    }
    for client in ledgers.indices {
      let before = ledgers[client].violations.count
      for key in 0..<Self.keysPerClient {
        if let result = try await read(ledgers[client].name(ofKey: key)) {
          ledgers[client].found(key, result)
        }
      }
      problems += ledgers[client].violations[before...]
    }
    for counter in 0..<Self.counters {
      guard let result = try await read(WriterLedger.name(ofCounter: counter)) else { continue }
      let final = result.value.map { Int64($0) ?? -1 } ?? 0
      problems += WriterLedger.problems(withCounter: counter, final: final, ledgers)
    }
    await reader.close()
    return problems
  }

  /// Closes the clients, and adds the writers' statistics to the report.
  func finish(_ report: inout CrashReport) async {
    for client in clients { await client.close() }
    let acknowledged = total(\.acknowledged)
    let reads = total(\.reads)
    let refused = total(\.refused)
    let unknown = total(\.unknown)
    let failures = ledgers.flatMap(\.failures)
    report.addLine(
      "writers: \(acknowledged) writes acknowledged, \(reads) reads, \(refused) refused, "
        + "\(unknown) unknown"
    )
    for text in failures.prefix(4) { report.addLine("  failed call: \(text)") }
    report.fact("acknowledged", acknowledged)
    report.fact("reads", reads)
    report.fact("refused", refused)
    report.fact("unknown", unknown)
    report.fact("failures", .array(failures.map(JSON.text)))
  }

  /// A scenario must call this even if it ends with an error.
  func addViolations(to report: inout CrashReport) {
    for violation in ledgers.flatMap(\.violations) { report.violated(violation) }
  }
}

/// The loop of one background client.
private struct Writer: Sendable {
  let client: any SystemClient
  var ledger: WriterLedger
  var random: SeededRandom

  func start(_ arguments: CrashArguments, until stop: StopFlag) -> Task<WriterLedger, Never> {
    Task.detached {
      var writer = self
      let interval = Duration.microseconds(1_000_000 / arguments.rate)
      // Stagger the clients' first operations.
      var next = ContinuousClock.now + interval * Int(writer.random.below(100)) / 100
      while !stop.isSet {
        let now = ContinuousClock.now
        if now < next { try? await Task.sleep(until: next) } else { next = now }
        next += interval
        switch writer.random.below(10) {
        case 0..<5: await writer.put(bytes: arguments.valueBytes)
        case 5..<7: await writer.get()
        default: await writer.add()
        }
      }
      return writer.ledger
    }
  }

  private mutating func put(bytes: Int) async {
    let key = Int(random.below(UInt64(ledger.keys.count)))
    let sequence = ledger.nextSequence()
    let name = ledger.name(ofKey: key)
    let value = ledger.value(sequence, bytes: bytes)
    let known = ledger.keys[key]
    let isConditional = known.unknown.isEmpty && random.chance(1, in: 2)
    let call: Call =
      isConditional
      ? .replace(key: name, Call.Seen(version: known.version), new: value)
      : .write(key: name, value: value)
    let result = await client.perform(call, timeout: HarnessLimits.call)
    switch result.outcome {
    case .done: ledger.wrote(key, sequence, version: result.version)
    case .mismatch: ledger.conditionFailed(key, sequence, found: result.version)
    default: ledger.failed("put", result, key: key)
    }
  }

  private mutating func add() async {
    let counter = Int(random.below(UInt64(ledger.counters.count)))
    let result = await client.perform(
      .add(key: WriterLedger.name(ofCounter: counter), delta: 1), timeout: HarnessLimits.call)
    guard let sum = result.sum else { return ledger.failed("add", result, counter: counter) }
    ledger.added(counter, sum: sum)
  }

  private mutating func get() async {
    let key = Int(random.below(UInt64(ledger.keys.count)))
    let result = await client.perform(
      .read(key: ledger.name(ofKey: key), .linearizable), timeout: HarnessLimits.call)
    guard result.outcome == .done else { return ledger.failed("get", result) }
    ledger.found(key, result)
  }
}
