internal import KVBase
internal import KVCoordination
internal import KVLoop

/// Gives tasks access to a `CoordinationMachine` that runs on the client's event loop, where busy
/// tasks cannot delay the renewal of a lease. The stored properties belong to the loop's thread.
final class MachineDriver<Machine: CoordinationMachine>: @unchecked Sendable {
  /// The loop's timers do not count the time for which the machine was suspended.
  private static var longestSleep: TimeAmount { .milliseconds(250) }

  private let client: Client
  private let runner: MachineRunner
  private var machine: Machine
  /// Each is called after every step until it returns `true`.
  private var observers: [(inout Machine) -> Bool] = []

  /// The machine starts with the first `update` or `wait`.
  init(_ machine: Machine, client: Client) {
    self.machine = machine
    self.client = client
    runner = MachineRunner(client)
  }

  func update(_ change: @escaping @Sendable (inout Machine) -> Void) {
    post {
      change(&self.machine)
      self.step()
    }
  }

  func observe(_ observer: @escaping @Sendable (inout Machine) -> Bool) {
    post {
      self.observers.append(observer)
      self.step()
    }
  }

  /// Waits until `result` returns a value. If the task is cancelled, `onCancel` is applied to the
  /// machine, and the wait continues.
  func wait<Result: Sendable>(
    onCancel: @escaping @Sendable (inout Machine) -> Void,
    until result: @escaping @Sendable (inout Machine) -> Result?
  ) async -> Result {
    await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        observe { machine in
          guard let value = result(&machine) else { return false }
          continuation.resume(returning: value)
          return true
        }
      }
    } onCancel: {
      self.update(onCancel)
    }
  }

  private func post(_ body: @escaping @Sendable () -> Void) {
    guard !client.loop.post(body) else { return }
    Task {
      // The inbox is full. A post cannot be dropped, because it may release a lock.
      try await Task.sleep(for: .milliseconds(5))
      self.post(body)
    }
  }

  private func step() {
    let now = SystemClock.instant()
    var hasObserved = true
    while hasObserved {
      runner.advance(&machine, now: now)
      let before = observers
      observers = before.filter { !$0(&machine) }
      hasObserved = observers.count < before.count
    }
    let deadline = machine.nextDeadline.map { min($0, now + Self.longestSleep) }
    runner.start(wakingAt: [deadline], now: now)
    // The runner keeps this object alive only while a wake-up is pending.
    if deadline == nil, runner.isIdle { runner.stop() } else { runner.onWake = step }
  }
}

/// Stops a machine when the last copy of its public sequence is released.
final class MachineOwner<Machine: CoordinationMachine>: Sendable {
  let driver: MachineDriver<Machine>
  private let stop: @Sendable (inout Machine) -> Void

  init(_ machine: Machine, client: Client, stop: @escaping @Sendable (inout Machine) -> Void) {
    driver = MachineDriver(machine, client: client)
    self.stop = stop
  }

  deinit { driver.update(stop) }

  /// Waits until `result` returns a value. Cancellation of the task stops the machine.
  func next<Value: Sendable>(
    _ result: @escaping @Sendable (inout Machine) -> Result<Value, CoordinationError>?
  ) async throws(KVError) -> Value {
    let found = await driver.wait(onCancel: stop, until: result)
    return try withExtendedLifetime(self) { found.mapError { KVError($0) } }.get()
  }
}
