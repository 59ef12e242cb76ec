package import KVSaga

/// Claims the tasks of one queue, runs them, renews their claims and reports their outcomes.
package struct TaskWorker: Sendable {
  package typealias Report = OutsideRequest.Report

  package enum Event: Sendable {
    /// The report has been accepted, unless there is an error.
    case reported(SagaTask, Report, KVError?)
    /// The worker cannot claim tasks at the moment, and keeps trying.
    case cannotClaim(KVError)
  }

  package static var maximumParallel: Int { 1024 }
  private static var pause: Duration { .milliseconds(250) }
  /// How long a report is repeated. Its task is delivered again if it never arrives.
  private static var reportTime: Duration { .seconds(60) }

  private let client: Client
  private let queue: String
  private let timeToLive: Duration
  private let options: Options
  private let handler: @Sendable (SagaTask) async throws -> Report
  package var observer: @Sendable (Event) -> Void = { _ in }

  package init(
    _ client: Client, queue: String, timeToLive: Duration, _ options: Options,
    handler: @escaping @Sendable (SagaTask) async throws -> Report
  ) {
    self.client = client
    self.queue = queue
    self.timeToLive = timeToLive
    self.options = options
    self.handler = handler
  }

  /// Returns when the calling task is cancelled, and all handlers have returned.
  package func run(parallel: Int) async throws(KVError) {
    guard (1...Self.maximumParallel).contains(parallel) else {
      throw KVError(
        .rejected, .invalidArgument,
        "invalid number of parallel tasks (\(parallel)): must be 1 to \(Self.maximumParallel)")
    }
    let error: KVError? = await withTaskGroup(of: KVError?.self) { group in
      for _ in 0..<parallel { group.addTask { await runOneAtATime() } }
      defer { group.cancelAll() }
      return await group.next() ?? nil
    }
    if let error, !Task.isCancelled { throw error }
  }

  private func runOneAtATime() async -> KVError? {
    while !Task.isCancelled {
      do throws(KVError) {
        let task: SagaTask? = try await client.claimTask(
          on: queue, wait: TaskOffers.round * 3, timeToLive: timeToLive, options: options)
        if let task { await execute(task) }
      } catch {
        guard !error.isFinalForWorkers else { return error }
        observer(.cannotClaim(error))
        try? await Task.sleep(for: Self.pause)
      }
    }
    return nil
  }

  private func execute(_ task: SagaTask) async {
    let report: Report = await withTaskGroup(of: Report?.self) { group -> Report in
      group.addTask {
        do {
          return try await handler(task)
        } catch {
          return .retry((error as? KVError)?.message ?? "\(error)")
        }
      }
      group.addTask {
        await renew(task)
        return nil
      }
      defer { group.cancelAll() }
      for await report in group {
        if let report { return report }
        // The claim is lost, but a completion may still count.
        group.cancelAll()
      }
      return .retry("")
    }
    // Without a report, the task would wait for the end of its claim. A worker that is stopping
    // therefore still sends it, but only once.
    let end: ContinuousClock.Instant = .now + Self.reportTime
    var sent: Report = report
    while true {
      let error: KVError? = await Task { [sent] in await send(sent, on: task) }.value
      if let error, error.isTransient, !Task.isCancelled, .now < end {
        try? await Task.sleep(for: Self.pause)
        continue
      }
      observer(.reported(task, sent, error))
      guard let error, error.kind == .invalidArgument, case .complete = sent else { return }
      sent = .retry(error.message)
    }
  }

  private func send(_ report: Report, on task: SagaTask) async -> KVError? {
    do {
      try await client.report(report, on: task.token, options)
      return nil
    } catch {
      return error
    }
  }

  /// Returns when the claim is lost, or may have expired.
  private func renew(_ task: SagaTask) async {
    var end: ContinuousClock.Instant = .now + timeToLive
    var pause: Duration = timeToLive / 3
    while (try? await Task.sleep(for: pause)) != nil, .now < end {
      let sentAt: ContinuousClock.Instant = .now
      var bounded: Options = options
      bounded.timeout = min(options.timeout, max(end - sentAt, .milliseconds(1)))
      do throws(KVError) {
        try await client.report(.renew, on: task.token, bounded)
        end = sentAt + timeToLive
        pause = timeToLive / 3
      } catch {
        guard error.isTransient else { return }
        pause = min(Self.pause, timeToLive / 10)
      }
    }
  }
}

extension KVError {
  fileprivate var isTransient: Bool { !isFinalForWorkers && !isPermanentConflict }
}
