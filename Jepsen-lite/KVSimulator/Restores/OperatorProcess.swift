import KVBackupClient
import KVBase
import KVClientCore
import KVWire

/// One process of `kvctl`, which runs a command of `KVBackupClient` in simulated time.
///
/// The process is the executor of the command's tasks. It runs them only in `advance`, on the
/// simulation's thread and in the order in which they became ready, so a run stays repeatable.
@safe final class OperatorProcess: OperatorHost, TaskExecutor, @unchecked Sendable {
  /// Runs before each request, and may delay it. Returns the name of the request's step if the
  /// process may crash there.
  typealias Interceptor = (ClientOperation, OperatorProcess) async throws -> String?

  /// Limits the timeout of every request.
  var longestTimeout = TimeAmount.seconds(2)
  private(set) var hasExited = false
  private(set) var wasKilled = false
  private let client: SimulatedClient
  /// Kills the process when it is released, and is not used after that.
  private unowned let polled: PolledClient
  private let world: World
  private let intercept: Interceptor
  private let command: (OperatorProcess) async throws -> Void
  private var task: Task<Void, Never>?
  private var jobs: [UnownedJob] = []
  private var waiting: [CheckedContinuation<Void, Never>] = []
  private var hasEndedWait = false

  /// The command starts with the first `advance`. It must not retain `polled`.
  init(
    _ polled: PolledClient, plant: FaultPlanting.Plant?, _ world: World,
    intercept: @escaping Interceptor = { _, _ in nil },
    command: @escaping (OperatorProcess) async throws -> Void
  ) {
    client = polled.client
    self.polled = polled
    self.world = world
    self.intercept = intercept
    self.command = command
    task = FaultPlanting.with(plant) { Task(executorPreference: self) { await self.run() } }
    polled.process = self
  }

  private func run() async {
    do {
      try await command(self)
    } catch let error where error is OperatorError || error is CancellationError {
      // Faults can make any command fail. The user then runs it again.
      world.record(12, 5, 0, "kvctl fails: \(error)")
    } catch {
      world.violate(.backup, "a backup or a restore has failed unexpectedly: \(error)")
    }
    hasExited = true
    task = nil
  }

  // MARK: Scheduling

  func enqueue(_ job: consuming ExecutorJob) { jobs.append(UnownedJob(job)) }

  /// Runs the tasks until all of them wait for an outcome or for a later time.
  func advance() {
    repeat {
      hasEndedWait = false
      for continuation in waiting { continuation.resume() }
      waiting = []
      while !jobs.isEmpty {
        unsafe jobs.removeFirst().runSynchronously(on: asUnownedTaskExecutor())
      }
    } while hasEndedWait
  }

  /// The tasks unwind without sending anything. Requests that were sent can still arrive.
  func kill() {
    wasKilled = true
    task?.cancel()
  }

  private func wait<Value>(for value: () -> Value?) async throws -> Value {
    defer { hasEndedWait = true }
    while true {
      try Task.checkCancellation()
      if let value = value() { return value }
      await withCheckedContinuation { waiting.append($0) }
    }
  }

  // MARK: The host

  var now: Now { client.now(world.time) }

  func perform(_ operation: ClientOperation, _ options: CallOptions) async -> Outcome {
    do {
      try Task.checkCancellation()
      let step = try await intercept(operation, self)
      var options = options
      options.timeout = min(options.timeout, longestTimeout)
      let call = polled.call(operation, options, in: world)
      if let step { crashSometimes(at: step) }
      return try await wait { polled.takeOutcome(of: call) }
    } catch {
      return .unknown(Failure(.cancelled, .none, notStarted: false, "the call was cancelled"))
    }
  }

  /// A crash is likely at a step that has had none in this run, so that short runs reach all steps.
  private func crashSometimes(at step: String) {
    let odds: UInt64 = world.observer.crashedSteps.contains(step) ? 128 : 3
    guard world.time < world.loadEnds, !world.options.profile.isBadDay,
      client.random.chance(1, in: odds)
    else { return }
    world.observer.crashedSteps.insert(step)
    world.record(12, 2, 0, "kvctl crashes at the step '\(step)'")
    kill()
  }

  func sleep(for time: TimeAmount) async throws {
    try Task.checkCancellation()
    let end = world.time + time.nanoseconds
    world.schedule(.clientWake(client: client.index), at: end)
    try await wait { world.time >= end ? () : nil }
  }

  func randomNumber() -> UInt64 { client.random.next() }
  func warn(_ message: String) { world.record(12, 3, 0, "kvctl warns: \(message)") }
  func makeProgress(_: String) -> (any ProgressDisplay)? { nil }
}
