import KVBase
import KVCommand
import KVSaga

/// The planted faults of the simulated workers, which break the contract of a task.
package enum SagaWorkerFault: String, PlantedFault {
  case undoAllowsLateCall = "a task's compensation does not stop a later call with the task's key"
}

/// The workers of tasks, the provider that they call, and the senders of signals.
///
/// Workers crash, pause beyond the end of their claims, and repeat their reports. The provider
/// executes each idempotency key once, and its ledger must agree with the outcomes of the sagas.
struct OutsideWorld {
  typealias Request = (saga: SagaID, request: OutsideRequest)

  private struct Step: Hashable {
    var saga: SagaID
    var number: Int
  }

  private enum Payment { case charged, declined, cancelled }

  /// A worker's claim of a task.
  private struct Job {
    var saga: SagaID
    var queue: SagaQueue
    var task: ClaimedTask
    var hasEffect: Bool
    var resumesAt: UInt64
    /// `nil` until the worker has called the provider.
    var report: OutsideRequest.Report?

    func request(_ report: OutsideRequest.Report) -> Request {
      (saga, OutsideRequest(.report(task.claim, report), in: queue))
    }
  }

  /// The field that each task and signal returns.
  static let resultField = "receipt"

  private var random: SeededRandom
  private var jobs: [Job] = []
  /// The provider's state for each idempotency key of a step.
  private var ledger: [Step: [String: Payment]] = [:]
  /// Whether each accepted signal has completed its step. Its sender never repeats it.
  private var signals: [Step: Bool] = [:]
  /// Whether the workers and senders have stopped failing and pausing.
  var isFair = false

  init(seed: UInt64) { random = SeededRandom(seed: ~seed) }

  var isIdle: Bool { jobs.isEmpty }

  private mutating func fails(oneIn: UInt64) -> Bool { !isFair && random.chance(1, in: oneIn) }

  private mutating func delay() -> UInt64 {
    isFair ? 0 : random.below(fails(oneIn: 3) ? 3000 : 100)
  }

  private static func completion() throws -> OutsideRequest.Report {
    .complete(try StepResult([resultField: "paid"]))
  }

  // MARK: Requests

  /// Lets the workers and senders act on the unfinished `sagas`, and returns their requests.
  mutating func requests(for sagas: [SagaRecord], now: UInt64) throws -> [Request] {
    var requests: [Request] = []
    let due: [Job] = jobs.filter { $0.resumesAt <= now }
    jobs.removeAll { $0.resumesAt <= now }
    for job in due { requests += try resume(job, now: now) }
    for saga in sagas where saga.isStaged {
      if let queue = saga.queue, queue.kind == .task, let wait = saga.wait,
        wait.place <= now ? isFair || random.chance(1, in: 4) : fails(oneIn: 50)
      {
        let length = UInt32(100 + random.below(400))
        requests.append((saga.id, OutsideRequest(.claim(milliseconds: length), in: queue)))
      }
      for (number, step) in saga.operations.enumerated() where step.isSignal {
        guard signals[Step(saga: saga.id, number: number)] == nil,
          isFair ? saga.wait?.step == number : random.chance(1, in: 25)
        else { continue }
        let report = random.chance(1, in: 4) ? .fail(reason: "denied") : try Self.completion()
        requests.append((saga.id, OutsideRequest(.signal(report), in: step.queue(isUndo: false))))
      }
    }
    return requests
  }

  private mutating func resume(_ paused: Job, now: UInt64) throws -> [Request] {
    // The worker crashes.
    if fails(oneIn: 10) { return [] }
    var job: Job = paused
    job.resumesAt = now + delay()
    if fails(oneIn: 5) {
      jobs.append(job)
      // After a `retry`, the call may still be in flight.
      return [job.request(random.chance(1, in: 2) ? .renew : .retry(reason: "no response"))]
    }
    let report: OutsideRequest.Report = try paused.report ?? call(job)
    job.report = report
    if !isFair, paused.report == nil {
      jobs.append(job)
      return []
    }
    if fails(oneIn: 5) { jobs.append(job) }
    return [job.request(report)]
  }

  /// Calls the provider, and returns the worker's report.
  private mutating func call(_ job: Job) throws -> OutsideRequest.Report {
    if fails(oneIn: 8) { return .fail(reason: "no call was made") }
    guard job.hasEffect else { return try Self.completion() }
    let step = Step(saga: job.saga, number: job.task.claim.step)
    let key: String = job.task.key(of: "\(job.saga)", isUndo: false)
    let known: Payment? = ledger[step]?[key]
    if job.task.claim.isUndo {
      if known != nil || !SagaWorkerFault.undoAllowsLateCall.isPlanted {
        ledger[step, default: [:]][key] = .cancelled
      }
      return try Self.completion()
    }
    let payment: Payment = known ?? (random.chance(1, in: 8) ? .declined : .charged)
    ledger[step, default: [:]][key] = payment
    // A provider repeats its first response, so a call that was reversed since still succeeds.
    return payment == .declined ? .fail(reason: "declined") : try Self.completion()
  }

  /// Handles the response to a request. `steps` are those of its saga.
  mutating func handle(
    _ result: CommandResult, of sent: Request, _ steps: [SagaOperation], now: UInt64
  ) throws {
    switch (sent.request.action, result) {
    case (.claim, .reported(let encoded)):
      let task = try ClaimedTask(decoding: encoded)
      let step: SagaOperation = steps[task.claim.step]
      jobs.append(
        Job(
          saga: sent.saga, queue: sent.request.queue, task: task, hasEffect: Self.hasEffect(step),
          resumesAt: now + delay()))
    case (.signal(let report), .written):
      guard let number = steps.firstIndex(where: { $0.queue(isUndo: false) == sent.request.queue })
      else { return }
      let completes = if case .complete = report { true } else { false }
      // After the pivot, an operator's retry discards a failure, and the step needs another signal.
      guard completes || steps[number].role != .retriable else { return }
      signals[Step(saga: sent.saga, number: number)] = completes
    default: break
    }
  }

  private static func hasEffect(_ task: SagaOperation) -> Bool {
    task.outside?.undoQueue != nil || task.role == .retriable
  }

  // MARK: Checks

  /// Compares a saga with the signals that it has accepted and, once it has ended, with the ledger.
  func check(_ record: SagaRecord) throws {
    for (number, operation) in record.operations.enumerated() where operation.outside != nil {
      let step = Step(saga: record.id, number: number)
      if record.wait?.step == number, signals[step] != nil {
        throw SagaViolation(
          "saga \(record.id) waits at step \(number) for a signal that it accepted")
      }
      guard let outcome = record.outcome, operation.isSignal || Self.hasEffect(operation) else {
        continue
      }
      let charges: Int = ledger[step]?.count { $0.value == .charged } ?? 0
      let times: Int = signals[step] == true ? 1 : charges
      let isUndone: Bool = record.isRolledBack && !operation.isSignal
      guard outcome == .completed ? times == 1 : times <= (isUndone ? 0 : 1) else {
        let kind: String = operation.isSignal ? "signal" : "task"
        throw SagaViolation(
          "saga \(record.id) ended as \(outcome), but the \(kind) of step \(number) is in effect "
            + "\(times) times")
      }
    }
  }
}
