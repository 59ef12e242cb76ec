internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommandLine

/// The `txn`, `watch` and `lock` workloads. Tests/Benchmarks/etcdload runs them on etcd.
struct CoordinationLoad: Sendable {
  private let plan: Plan
  private let connections: [Client]
  /// Separate connections for the watchers and for the second contender of each lock.
  private let peers: [Client]

  init(_ plan: Plan) throws {
    func connect() throws -> [Client] {
      try (0..<plan.conns).map { _ in try Client(endpoints: plan.endpoints, security: plan.security)
      }
    }
    self.plan = plan
    connections = try connect()
    peers = plan.op == .txn ? connections : try connect()
  }

  /// Runs the workload and blocks until it has finished.
  func run() -> LoadResult {
    let finished = Mailbox()
    Task.detached { finished.put(await runAll()) }
    return finished.receive()
  }

  private func runAll() async -> LoadResult {
    let from = ContinuousClock.now + .seconds(plan.warmup)
    let window = from..<(from + .seconds(plan.seconds))
    let workers = (0..<plan.clients).map { number in
      CoordinationWorker(
        plan, number: number, client: connections[number % plan.conns],
        peer: peers[number % plan.conns], window: window)
    }
    let tasks = workers.map { worker in Task { await worker.run() } }
    // A wait for an event or a lock has no timeout of its own.
    let watchdog = Task {
      try await Task.sleep(until: window.upperBound + plan.timeout)
      for task in tasks { task.cancel() }
    }
    var total = LoadResult()
    for task in tasks { total.merge(await task.value) }
    watchdog.cancel()
    for client in plan.op == .txn ? connections : connections + peers { await client.close() }
    return total
  }
}

/// One client of a `CoordinationLoad`, with its own keys.
private final class CoordinationWorker: Sendable {
  private typealias Time = ContinuousClock.Instant

  private struct Problem: Error { var text: String }

  /// A lock is held this long, so that the other contender is waiting when it is released.
  private static let holdTime = Duration.milliseconds(20)

  private let op: Plan.Operation
  private let client: Client
  private let peer: Client
  private let name: String
  private let values: Values
  private let random: Locked<SeededRandom>
  private let options: Options
  private let window: Range<Time>
  private let result = Locked(LoadResult())
  private let lastRelease = Locked<(holder: Client, time: Time)?>(nil)

  init(
    _ plan: Plan, number: Int, client: Client, peer: Client, window: Range<ContinuousClock.Instant>
  ) {
    op = plan.op
    self.client = client
    self.peer = peer
    self.window = window
    name = "\(plan.op.name)-\(number)"
    values = Values(plan)
    random = Locked(SeededRandom(seed: plan.seed &* 1_000_003 &+ UInt64(number)))
    options = Options(keyspace: plan.options.keyspace, timeout: plan.timeout)
  }

  /// Ends at the first error, which counts as one failure.
  func run() async -> LoadResult {
    do {
      switch op {
      case .txn: try await transact()
      case .watch: try await watch()
      default:
        async let other: Void = contend(peer)
        try await contend(client)
        try await other
      }
    } catch {
      result.withLock {
        $0.failed += 1
        $0.firstProblem = (error as? Problem)?.text ?? "\(error)"
        if let error = error as? KVError, error.kind == .permissionDenied { $0.denial = error }
      }
    }
    return result.withLock { $0 }
  }

  private var isRunning: Bool { .now < window.upperBound }

  private func nextValue() -> [UInt8] { random.withLock { values.next(&$0).array } }

  private func record(from start: Time, to end: Time) {
    guard window.contains(end) else { return }
    result.withLock { $0.histogram.record(UInt64(max(.zero, end - start) / .nanoseconds(1))) }
  }

  private func transact() async throws {
    // The hash tag keeps both keys in one partition of a keyspace that is not pinned.
    let first = "{\(name)}a"
    let second = "{\(name)}b"
    var version = try await client.put(first, nextValue(), options: options).version
    while isRunning {
      let start = Time.now
      let response = try await client.transaction(
        if: [.version(first, .equal, version)],
        then: [.put(first, nextValue()), .put(second, nextValue())],
        options: options)
      guard response.succeeded else { throw Problem(text: "another client has changed \(first)") }
      version = response.version
      record(from: start, to: .now)
    }
  }

  private func watch() async throws {
    let events = try await peer.watch(name, options: options)
    // The event may arrive before the put's response, so a separate task notes its time.
    let (arrivals, continuation) = AsyncThrowingStream.makeStream(of: Time.self)
    let watcher = Task {
      do {
        for try await event in events where event.kind == .put { continuation.yield(.now) }
        continuation.finish()
      } catch {
        continuation.finish(throwing: error)
      }
    }
    defer { watcher.cancel() }
    var iterator = arrivals.makeAsyncIterator()
    while isRunning {
      let start = Time.now
      _ = try await client.put(name, nextValue(), options: options)
      guard let end = try await iterator.next(isolation: #isolation) else {
        throw Problem(text: "no event arrived for a put of \(name)")
      }
      record(from: start, to: end)
    }
  }

  private func contend(_ contender: Client) async throws {
    while isRunning {
      try await contender.withLock(name, options: options) { [self] _ in
        let acquired = Time.now
        try await Task.sleep(for: Self.holdTime)
        lastRelease.withLock { last in
          if let last, last.holder !== contender { record(from: last.time, to: acquired) }
          last = (contender, .now)
        }
      }
    }
  }
}
