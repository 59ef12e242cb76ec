package import KVBase
package import KVClientCore
package import KVCoordination
internal import KVLoop

/// Runs the calls and the timer of one `CoordinationMachine`. It is confined to the client's event
/// loop.
///
/// The owner keeps the machine, so it can pause it while its reader is slow. After each wake-up,
/// the owner calls `advance`, takes the machine's results, and calls `start`. It ends with `stop`.
package final class MachineRunner: @unchecked Sendable {
  package typealias Perform = @Sendable (ClientOperation, CallOptions) async -> Outcome

  private let client: Client
  private let executor: LoopTaskExecutor
  private var calls = CoordinationCalls()
  private var outcomes: [(id: CallID, outcome: Outcome)] = []
  /// The functions that cancel the calls and tasks in flight.
  private var work = (lastID: UInt64(0), running: [UInt64: () -> Void]())
  private var timer: LoopTimer?
  private var waiter: CheckedContinuation<Void, Never>?
  private var isAwake = false
  private var hasReportedCancellation = false
  /// Receives the wake-ups of an owner that has no task in `wait`.
  package var onWake: (() -> Void)?

  package init(_ client: Client) {
    self.client = client
    executor = LoopTaskExecutor(loop: client.loop)
  }

  /// Whether no call or other work is in flight.
  package var isIdle: Bool { work.running.isEmpty }

  /// Passes the outcomes that have arrived to the machine, and returns whether there were any.
  @discardableResult
  package func deliver(to machine: inout some CoordinationMachine, now: Instant) -> Bool {
    defer { outcomes = [] }
    for (id, outcome) in outcomes { machine.completed(id, outcome, now: now) }
    return !outcomes.isEmpty
  }

  /// Delivers the outcomes, and collects the machine's next calls for `start`.
  package func advance(_ machine: inout some CoordinationMachine, now: Instant) {
    deliver(to: &machine, now: now)
    machine.advance(now: now, into: &calls)
  }

  /// Starts the collected calls. Each outcome causes a wake-up, and so does the earliest deadline.
  /// With `perform`, each call runs that function in a task.
  package func start(wakingAt deadlines: [Instant?], now: Instant, perform: Perform? = nil) {
    for call in calls.take() {
      guard let perform else {
        start(call)
        continue
      }
      spawn {
        let outcome = await perform(call.operation, call.options)
        if !Task.isCancelled { self.outcomes.append((call.id, outcome)) }
      }
    }
    timer?.stop()
    guard let deadline = deadlines.compactMap({ $0 }).min() else { return }
    if timer == nil { timer = LoopTimer(loop: client.loop) { self.wake() } }
    timer?.start(after: max(deadline, now) - now + .milliseconds(1))
  }

  private func start(_ call: CoordinationCalls.Call) {
    work.lastID += 1
    let id = work.lastID
    let callID = call.id
    let started = client.start(call.operation, call.options) { outcome in
      // A call can complete at once, and the owner must not be reentered.
      _ = self.client.loop.post {
        if self.work.running[id] != nil { self.outcomes.append((callID, outcome)) }
        self.finish(id)
      }
    }
    work.running[id] = { [client] in client.cancel(started) }
  }

  /// Runs `body` on the event loop. Its end causes a wake-up.
  package func spawn(_ body: @escaping @Sendable () async -> Void) {
    work.lastID += 1
    let task = Task.detached(executorPreference: executor) { [id = work.lastID] in
      await body()
      self.finish(id)
    }
    work.running[work.lastID] = task.cancel
  }

  private func finish(_ id: UInt64) {
    if work.running.removeValue(forKey: id) != nil { wake() }
  }

  package func wake() {
    isAwake = true
    waiter.take()?.resume()
    onWake?()
  }

  /// Suspends until there has been a wake-up. The task's cancellation causes one, after which the
  /// machine can still make calls.
  package func wait() async {
    defer { isAwake = false }
    await withTaskCancellationHandler {
      await withCheckedContinuation { if isAwake { $0.resume() } else { waiter = $0 } }
    } onCancel: {
      Task.detached(executorPreference: executor) {
        guard !self.hasReportedCancellation else { return }
        self.hasReportedCancellation = true
        self.wake()
      }
    }
  }

  /// Cancels everything in flight, and releases the timer and `onWake`.
  package func stop() {
    for cancel in work.running.values { cancel() }
    work.running = [:]
    outcomes = []
    onWake = nil
    timer.take()?.close()
  }
}
