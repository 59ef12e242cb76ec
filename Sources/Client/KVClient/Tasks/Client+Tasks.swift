internal import KVBase
internal import KVClientCore
internal import KVCommand
package import KVSaga
internal import KVWire

/// Tasks and signals: the steps of a saga that involve the outside world.
extension Client {
  /// Works on the tasks of a queue until the calling task is cancelled.
  ///
  /// The method renews each claim while `handler` runs, and reports the outcome. If the claim is
  /// lost or the task is cancelled, it cancels the handler's task. It outlasts failures of nodes.
  ///
  /// - Parameters:
  ///   - queue: The name of the queue.
  ///   - parallel: The maximum number of tasks that run at the same time, from 1 to 1,024.
  ///   - timeToLive: How long a task stays claimed if this process dies, from 100 ms to 1 hour.
  ///   - options: Options for each call. The keyspace is that of the tasks' step.
  ///   - handler: Executes one task. An error counts as `SagaTask.Outcome.retry`.
  /// - Throws: `KVError`: `invalidArgument`, `notFound` if the keyspace does not exist,
  ///   `permissionDenied`, or `cancelled` if the client is closed.
  public func work(
    on queue: String, parallel: Int = 1, timeToLive: Duration = .seconds(30),
    options: Options = Options(),
    _ handler: @escaping @Sendable (SagaTask) async throws -> SagaTask.Outcome
  ) async throws(KVError) {
    let worker = TaskWorker(self, queue: queue, timeToLive: timeToLive, options) {
      try OutsideRequest.Report(try await handler($0))
    }
    try await worker.run(parallel: parallel)
  }

  /// Claims one task. `work(on:parallel:timeToLive:options:_:)` suits most workers better.
  ///
  /// - Parameters:
  ///   - queue: The name of the queue.
  ///   - wait: How long to wait for a task.
  ///   - timeToLive: How long the claim and each renewal last, from 100 ms to 1 hour.
  ///   - options: Options for each request. The keyspace is that of the task's step.
  /// - Returns: The task, or `nil` if none was available.
  /// - Throws: A common error (see `Client`). If the outcome is `unknown`, a task may have been
  ///   claimed, and is delivered again when that claim ends.
  public func claimTask(
    on queue: String, wait: Duration = .zero, timeToLive: Duration = .seconds(30),
    options: Options = Options()
  ) async throws(KVError) -> SagaTask? {
    if let rule: String = SagaQueue.problem(withName: queue) {
      throw KVError(.rejected, .invalidArgument, "invalid queue '\(queue)': \(rule)")
    }
    let length = UInt32(clamping: TimeAmount(timeToLive).milliseconds)
    guard SagaLimits.claimMilliseconds.contains(length) else {
      throw KVError(
        .rejected, .invalidArgument, "invalid time to live of a claim: must be 100 ms to 1 hour")
    }
    let began: ContinuousClock.Instant = .now
    return try await inKeyspace(of: options) { (keyspace, nodes) throws(KVError) in
      let named = SagaQueue(.task, keyspace, Bytes(queue))
      let left: Duration = wait - (.now - began)
      let offer: Bytes? =
        left > .zero
        ? try await taskOffers.next(
          in: named, of: nodes, within: min(left, TaskOffers.round), options, with: self)
        : try await pollOnce(nodes, for: named, options)
      guard let saga: Bytes = offer else {
        if Task.isCancelled { throw KVError(.rejected, .cancelled, "the call was cancelled") }
        return left > .zero ? .none : .some(nil)
      }
      // Another worker may have taken the task, and others may still be available.
      if let task = try await claim(saga, in: named, for: length, options) { return task }
      return left > .zero - options.timeout ? .none : .some(nil)
    }
  }

  /// Extends a claim by its time to live.
  ///
  /// - Parameters:
  ///   - token: The claim's `SagaTask.token`.
  ///   - options: Options for the call. The keyspace is ignored.
  /// - Throws: `KVError`: `aborted` if the task was cancelled or claimed again, `invalidArgument`
  ///   if the token is invalid, or a common error (see `Client`). The call is safe to repeat.
  public func renewTask(_ token: String, options: Options = Options()) async throws(KVError) {
    try await report(.renew, on: token, options)
  }

  /// Reports the outcome of a claimed task. Even an expired claim can complete its task.
  ///
  /// - Parameters:
  ///   - token: The claim's `SagaTask.token`.
  ///   - outcome: The result, or the reason why there is none.
  ///   - options: Options for the call. The keyspace is ignored.
  /// - Throws: `KVError`: `aborted` if the task was cancelled, or if a claim that is not the latest
  ///   fails or retries it; `invalidArgument` if the token or the result is invalid; or a common
  ///   error (see `Client`). The call is safe to repeat.
  public func finishTask(
    _ token: String, _ outcome: SagaTask.Outcome, options: Options = Options()
  ) async throws(KVError) {
    try await report(OutsideRequest.Report(outcome), on: token, options)
  }

  /// Completes a saga's signal step. A signal that arrives before its step is kept for it.
  ///
  /// - Parameters:
  ///   - id: The saga ID.
  ///   - step: The name of the step.
  ///   - result: The fields that the step declares, and any others.
  ///   - options: Options for the call. The keyspace is that of the step.
  /// - Throws: `KVError`: `notFound` if the saga or the step does not exist, `aborted` if the
  ///   signal is late or differs from an earlier one, `invalidArgument` if the result is invalid,
  ///   or a common error (see `Client`). The call is safe to repeat.
  public func signalSaga(
    _ id: String, step: String, result: [String: String] = [:], options: Options = Options()
  ) async throws(KVError) {
    try await signal(OutsideRequest.Report(.completed(result)), to: id, step: step, options)
  }

  /// Fails a saga's signal step, so that the saga rolls back, or is stuck if it is past its pivot.
  ///
  /// - Parameters:
  ///   - id: The saga ID.
  ///   - step: The name of the step.
  ///   - reason: The text for `Saga.reason`.
  ///   - options: Options for the call. The keyspace is that of the step.
  /// - Throws: The same errors as `signalSaga(_:step:result:options:)`.
  public func signalSaga(
    _ id: String, step: String, failing reason: String, options: Options = Options()
  ) async throws(KVError) {
    try await signal(.fail(reason), to: id, step: step, options)
  }

  package func signal(
    _ report: OutsideRequest.Report, to id: String, step: String, _ options: Options
  ) async throws(KVError) {
    guard step.utf8.count <= SagaQueue.nameBytes else { throw KVError(.sagaRefused(.noSuchSignal)) }
    try await inKeyspace(of: options) { (keyspace, _) throws(KVError) -> Void? in
      let queue = SagaQueue(.signal, keyspace, Bytes(step))
      try await send(OutsideRequest(.signal(report), in: queue), to: Bytes(id), options)
    }
  }

  package func report(_ report: OutsideRequest.Report, on token: String, _ options: Options)
    async throws(KVError)
  {
    guard let parsed = TaskToken(token) else {
      throw KVError(
        .rejected, .invalidArgument,
        "invalid task token: pass the whole token of a claim, unchanged")
    }
    let request = OutsideRequest(.report(parsed.claim, report), in: parsed.queue)
    try await send(request, to: parsed.saga, options)
  }

  private func send(_ request: OutsideRequest, to saga: Bytes, _ options: Options)
    async throws(KVError)
  {
    let outcome: Outcome = await submit(.outside(request), of: saga, options)
    if case .applied(.written, _) = outcome { return }
    guard case .applied(.sagaRefused(.unknown), _) = outcome else { throw KVError(outcome) }
    throw KVError(
      .rejected, .notFound, "saga '\(saga.string)' does not exist or is no longer retained")
  }

  /// Repeats `body` until it returns a value. The keyspace may have been dropped and created again,
  /// so an error that could stem from its old ID is checked once with a new cluster map.
  private func inKeyspace<Value>(
    of options: Options, _ body: (KeyspaceID, [NodeID]) async throws(KVError) -> Value?
  ) async throws(KVError) -> Value {
    while true {
      let (keyspace, nodes) = try await taskOffers.locate(options, with: self)
      do throws(KVError) {
        if let value: Value = try await body(keyspace, nodes) { return value }
      } catch {
        guard [.notFound, .permissionDenied].contains(error.kind) else { throw error }
        await taskOffers.forgetMap()
        guard try await taskOffers.locate(options, with: self).0 != keyspace else { throw error }
      }
    }
  }

  /// Returns `nil` if the task is no longer available.
  private func claim(_ saga: Bytes, in queue: SagaQueue, for length: UInt32, _ options: Options)
    async throws(KVError) -> SagaTask?
  {
    let request = OutsideRequest(.claim(milliseconds: length), in: queue)
    let outcome: Outcome = await submit(.outside(request), of: saga, options)
    if case .applied(.sagaRefused, _) = outcome { return nil }
    guard case .applied(.reported(let bytes), _) = outcome,
      let task = try? ClaimedTask(decoding: bytes)
    else { throw KVError(outcome) }
    return SagaTask(task, TaskToken(saga: saga, queue: queue, claim: task.claim))
  }

  func poll(_ node: NodeID, _ poll: TaskPoll, _ options: Options) async throws(KVError) -> [Bytes] {
    var core: CallOptions = options.core()
    core.timeout = poll.wait + min(core.timeout, .seconds(2))
    let outcome: Outcome = await perform(.admin(.tasks(poll), to: .node(node)), core)
    guard case .tasks(let sagas) = outcome else { throw KVError(outcome) }
    return sagas
  }

  /// Asks every node, and throws if none responds. The short wait covers a task that was just
  /// offered to another worker.
  private func pollOnce(_ nodes: [NodeID], for queue: SagaQueue, _ options: Options)
    async throws(KVError) -> Bytes?
  {
    let request = TaskPoll(queue, count: 1, wait: .milliseconds(120))
    return try await withTaskGroup(of: Result<Bytes?, KVError>.self) { group in
      for node in nodes {
        group.addTask {
          do throws(KVError) {
            return .success(try await self.poll(node, request, options).first)
          } catch {
            return .failure(error)
          }
        }
      }
      defer { group.cancelAll() }
      var best: Result<Bytes?, KVError>?
      for await result in group {
        if case .success(.some) = result { return result }
        if case .success? = best { continue }
        best = result
      }
      if case .failure(let error)? = best, error.outcome == .unknown {
        return .failure(KVError(.rejected, .unavailable, error.message))
      }
      return best ?? .success(nil)
    }.get()
  }
}
