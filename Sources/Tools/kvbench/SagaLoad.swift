internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommandLine

/// The `saga` and `steps` workloads, which increment counters in a saga or with plain writes. As in
/// an application, each client is a task that waits for one operation to finish before starting the
/// next.
final class SagaLoad: Sendable {
  private let plan: Plan
  private let connections: [Client]

  init(_ plan: Plan) throws {
    self.plan = plan
    connections = try (0..<plan.conns).map { _ in try Client(endpoints: plan.endpoints) }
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
    await withTaskGroup(of: LoadResult.self) { group in
      for number in 0..<plan.clients {
        group.addTask { await self.runOne(number, from: from, until: until) }
      }
      for await result in group { total.merge(result) }
    }
    for client in connections { await client.close() }
    return total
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
      guard began < until else { return result }
      let keys = (0..<plan.steps).map { _ in "counter-\(random.below(UInt64(plan.keys)))" }
      let problem =
        plan.op == .saga ? await runSaga(keys, client) : await addToEach(of: keys, client)
      let end = ContinuousClock.now
      guard began >= from, end <= until else { continue }
      if let problem {
        result.failed += 1
        result.firstProblem = result.firstProblem ?? problem
      } else {
        result.histogram.record(UInt64((end - began) / .nanoseconds(1)))
      }
    }
  }

  private var options: Options { Options(keyspace: plan.options.keyspace) }

  private func runSaga(_ keys: [String], _ client: Client) async -> String? {
    var saga = SagaBuilder("bench")
    for (at, key) in keys.enumerated() {
      let isLast = at == keys.count - 1
      saga.add(
        key, 1,
        as: SagaStepOptions(keyspace: options.keyspace, lock: plan.locks && !isLast, pivot: isLast))
    }
    do throws(KVError) {
      let ended = try await client.runSaga(saga, options: options)
      return ended.state == .completed ? nil : ended.reason ?? "a saga was compensated"
    } catch {
      return error.message
    }
  }

  private func addToEach(of keys: [String], _ client: Client) async -> String? {
    do throws(KVError) {
      for key in keys { try await client.add(key, 1, options: options) }
      return nil
    } catch {
      return error.message
    }
  }
}
