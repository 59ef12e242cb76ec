internal import JepsenCluster
internal import KVBase
internal import KVClient

/// The workers that charge and refund checkouts. Each runs `Client.work` on a client of its own.
///
/// To kill or pause a worker, the harness closes that client. All its claims then expire without a
/// report, and a new worker takes its place. A paused worker later continues with its old token.
final class CheckoutWorkers: Sendable {
  static let charges = "charges"
  static let refunds = "refunds"
  private static let count = 4
  private static let tasksPerQueue = 4
  private static let timeToLive = Duration.milliseconds(600)
  private static let callTimeout = Duration.seconds(2)
  /// A pause ends after this time even if the event that it waits for has not happened.
  private static let longestPause = Duration.seconds(6)
  private static let poll = Duration.milliseconds(20)

  let provider = PaymentProvider()
  private let running = Locked([Task<Void, Never>]())
  private let paused = Locked([Task<Void, Never>]())
  private let problem = Locked<String?>(nil)

  func start(_ library: LibraryClient) {
    let tasks = (0..<Self.count).map { _ in
      Task {
        repeat {
          if let client = try? library.connect() { await work(client, library) }
        } while (try? await Task.sleep(for: Self.poll)) != nil
      }
    }
    running.withLock { $0 = tasks }
  }

  func cancel() { for task in running.withLock({ $0 }) { task.cancel() } }

  /// Waits until no further call can reach the provider. Returns the error with which a worker
  /// has stopped although it was not killed, if any.
  func stop() async -> String? {
    cancel()
    for task in running.withLock({ $0 }) { await task.value }
    for task in paused.withLock({ $0 }) { await task.value }
    return problem.withLock { $0 }
  }

  private func work(_ client: Client, _ library: LibraryClient) async {
    let options = Options(keyspace: library.keyspace, timeout: Self.callTimeout)
    let worker = Worker(owner: self, client: client, resumed: library.client, options: options)
    await withTaskGroup(of: Void.self) { group in
      for queue in [Self.charges, Self.refunds] { group.addTask { await worker.work(on: queue) } }
      await group.next()
      group.cancelAll()
    }
    await client.close()
  }

  private struct Worker {
    let owner: CheckoutWorkers
    let client: Client
    /// The client through which the worker reports after a pause.
    let resumed: Client
    let options: Options

    func work(on queue: String) async {
      do throws(KVError) {
        try await client.work(
          on: queue, parallel: tasksPerQueue, timeToLive: timeToLive, options: options
        ) { task in
          guard let plot = CheckoutPlot(rawValue: task.input) else { return .failed("bad input") }
          guard let key = task.undoes else { return try await charge(task, plot) }
          return try await refund(key, task, plot)
        }
      } catch {
        if error.kind != .cancelled { owner.problem.withLock { $0 = error.message } }
      }
    }

    private func charge(_ task: SagaTask, _ plot: CheckoutPlot) async throws -> SagaTask.Outcome {
      guard task.attempt == 1 else {
        if plot.chargeTimesOut { return .retry("the provider is unreachable") }
        return call(task, declines: plot == .declined || plot == .pausedPastDecline)
      }
      switch plot {
      case .killedBeforeCall: return await halt(.killed, task)
      case .pausedPastClaim: return await pause(task, until: .charged)
      case .pausedPastDecline, .pausedBeforeCall: return await pause(task, until: .cancelled)
      default: break
      }
      let outcome = call(task, declines: plot == .declined)
      switch plot {
      case .killedAfterCall: return await halt(.killed, task)
      case .pausedAfterCall: return await pause(task, until: .refunded, reporting: outcome)
      case .refundKilled: return .retry("the provider's response was lost")
      case .aborted: try await Task.sleep(for: timeToLive * 2)
      default: break
      }
      return outcome
    }

    private func refund(_ key: String, _ task: SagaTask, _ plot: CheckoutPlot) async throws
      -> SagaTask.Outcome
    {
      if task.attempt == 1, plot == .refundKilled { return await halt(.killed, task) }
      owner.provider.refund(task.saga, key: key)
      // The compensation stays open while the paused worker reports.
      if task.attempt == 1, plot == .pausedAfterCall { try await Task.sleep(for: timeToLive) }
      return .completed([:])
    }

    private func call(_ task: SagaTask, declines: Bool = false) -> SagaTask.Outcome {
      owner.provider.charge(task.saga, key: task.key, declines: declines)
        ? .completed(["receipt": PaymentProvider.receipt(of: task.saga)]) : .failed("declined")
    }

    /// The returned outcome never reaches the cluster.
    private func halt(_ fault: PaymentProvider.Entry, _ task: SagaTask) async -> SagaTask.Outcome {
      owner.provider.note(fault, for: task.saga)
      await client.close()
      return .retry(fault.rawValue)
    }

    /// Resumes when the ledger has `entry`. Without an outcome, it then calls the provider.
    private func pause(
      _ task: SagaTask, until entry: PaymentProvider.Entry,
      reporting outcome: SagaTask.Outcome? = nil
    ) async -> SagaTask.Outcome {
      let unsent = await halt(.paused, task)
      let end = ContinuousClock.now + longestPause
      let rest = Task {
        while !owner.provider.entries(of: task.saga).contains(entry), ContinuousClock.now < end {
          try? await Task.sleep(for: poll)
        }
        // The cluster may refuse the report. The ledger shows whether it was right to accept it.
        try? await resumed.finishTask(task.token, outcome ?? call(task), options: options)
      }
      owner.paused.withLock { $0.append(rest) }
      return unsent
    }
  }
}
