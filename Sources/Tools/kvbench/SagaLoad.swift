internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine

/// The `saga`, `task`, `transfer` and `steps` workloads, which run sagas or change counters with
/// plain writes. As in an application, each client is a task that waits for one operation to finish
/// before starting the next.
final class SagaLoad: Sendable {
  private let plan: Plan
  private let connections: [Client]
  private let denial = Locked<KVError?>(nil)

  init(_ plan: Plan) throws {
    self.plan = plan
    connections = try (0..<plan.conns).map { _ in
      try Client(endpoints: plan.endpoints, security: plan.security)
    }
  }

  /// Runs the workload and blocks until it has finished.
  func run() -> LoadResult {
    let finished = Mailbox()
    Task.detached { finished.put(await self.runAll()) }
    return finished.receive()
  }

  private func runAll() async -> LoadResult {
    let from = ContinuousClock.now + .seconds(plan.warmup)
    let until = from + .seconds(plan.seconds)
    var total = LoadResult()
    let workers: [Task<Void, Never>] = plan.op == .task ? connections.map(startWorker) : []
    await withTaskGroup(of: LoadResult.self) { group in
      for number in 0..<plan.clients {
        group.addTask { await self.runOne(number, from: from, until: until) }
      }
      for await result in group { total.merge(result) }
    }
    for worker in workers { worker.cancel() }
    for worker in workers { await worker.value }
    for client in connections { await client.close() }
    total.denial = denial.withLock { $0 }
    return total
  }

  private func startWorker(on client: Client) -> Task<Void, Never> {
    let parallel: Int = min((plan.clients - 1) / connections.count + 1, TaskWorker.maximumParallel)
    return Task {
      do throws(KVError) {
        try await client.work(on: "bench", parallel: parallel, options: options) { _ in
          .completed([:])
        }
      } catch {
        _ = note(error)
      }
    }
  }

  @concurrent
  private func runOne(
    _ number: Int, from: ContinuousClock.Instant, until: ContinuousClock.Instant
  ) async -> LoadResult {
    let client = connections[number % connections.count]
    var random = SeededRandom(seed: plan.seed &* 1_000_003 &+ UInt64(number))
    var result = LoadResult()
    while true {
      let began = ContinuousClock.now
      guard began < until, denial.withLock({ $0 == nil }) else { return result }
      let problem: String?
      if plan.op == .transfer {
        let source = number % 2
        let outcome = await run(Transfers.saga(from: source, in: options.keyspace), client)
        let elapsed = ContinuousClock.now - (from - .seconds(plan.warmup))
        result.transfers.record(outcome.state, from: source, after: elapsed)
        problem = outcome.problem
      } else if plan.op == .task {
        var saga = SagaBuilder("bench")
        saga.task("bench", undoQueue: nil)
        problem = await run(saga, client).problem
      } else {
        let keys = (0..<plan.steps).map { _ in "counter-\(random.below(UInt64(plan.keys)))" }
        problem =
          plan.op == .saga
          ? await run(saga(incrementing: keys), client).problem : await addToEach(of: keys, client)
      }
      let end = ContinuousClock.now
      // A failure also counts if the operation hung past the end of the run.
      guard began >= from, end <= until || problem != nil else { continue }
      if let problem {
        result.failed += 1
        result.firstProblem = result.firstProblem ?? problem
      } else {
        result.histogram.record(UInt64((end - began) / .nanoseconds(1)))
      }
    }
  }

  private var options: Options {
    Options(keyspace: plan.options.keyspace, timeout: plan.timeout)
  }

  private func saga(incrementing keys: [String]) -> SagaBuilder {
    var saga = SagaBuilder("bench")
    for (at, key) in keys.enumerated() {
      let isLast = at == keys.count - 1
      saga.add(
        key, 1,
        as: SagaStepOptions(keyspace: options.keyspace, lock: plan.locks && !isLast, pivot: isLast))
    }
    return saga
  }

  /// Returns the saga's last state unless the call failed, and a problem unless it completed.
  private func run(
    _ saga: SagaBuilder, _ client: Client
  ) async -> (state: Saga.State?, problem: String?) {
    do throws(KVError) {
      let id: String? = plan.choosesIDs && plan.op == .saga ? Self.randomID() : nil
      let ended = try await client.runSaga(saga, id: id, options: options)
      let problem = ended.state == .completed ? nil : ended.reason ?? "a saga was compensated"
      return (ended.state, problem)
    } catch {
      return (nil, note(error))
    }
  }

  private func addToEach(of keys: [String], _ client: Client) async -> String? {
    do throws(KVError) {
      for key in keys { try await add(to: key, client) }
      return nil
    } catch {
      return note(error)
    }
  }

  private func add(to key: String, _ client: Client) async throws(KVError) {
    guard let milliseconds: UInt64 = plan.keyMilliseconds else {
      try await client.add(key, 1, options: options)
      return
    }
    let id = IdempotencyKey(
      user: Bytes(), key: Bytes(Self.randomID()), fingerprint: 0, milliseconds: milliseconds)
    let outcome: Outcome = try await client.performGuarded(
      .add(delta: 1), key: Bytes(key), lifetime: .standard, fence: nil, idempotencyKey: id,
      options: plan.writeOptions)
    guard case .applied(.added, _) = outcome else { throw KVError(outcome) }
  }

  /// As random as a UUID. It ignores the seed, because a second run must not repeat the IDs.
  private static func randomID() -> String {
    (0..<2).map { _ in String(UInt64.random(in: 0 ... .max), radix: 16) }.joined(separator: "-")
  }

  /// Ends the run if `error` is a denial. Returns its message.
  private func note(_ error: KVError) -> String {
    if error.kind == .permissionDenied, error.outcome == .rejected {
      denial.withLock { $0 = $0 ?? error }
    }
    return error.message
  }
}
