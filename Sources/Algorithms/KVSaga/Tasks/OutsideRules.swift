internal import KVBase
internal import KVCommand

/// The apply rules of tasks and signals. See Sources/Algorithms/KVSaga/Tasks/README.md.
///
/// A task that was claimed may take effect at any later time, because no node can stop a paused
/// worker. Only the failure of its first and only claim shows that it never will.
enum OutsideRules {
  /// Applies a request. The caller must discard the changes to `record` if the result is a refusal.
  /// A request that was applied before succeeds without a change.
  static func apply(_ request: OutsideRequest, to record: inout SagaRecord, at now: SagaTime)
    -> CommandResult
  {
    switch request.action {
    case .claim(let length): claim(in: request.queue, for: length, &record, at: now)
    case .report(let claim, let report): apply(report, on: claim, request.queue, &record, at: now)
    case .signal(let report): signal(report, in: request.queue, &record)
    }
  }

  // MARK: Timers and aborts

  /// Acts on the timer of a waiting saga if it is due. Every entry of the saga starts with this,
  /// so a late sweep changes no outcome.
  static func checkTimer(of record: inout SagaRecord, at now: SagaTime) {
    guard case .waiting(var wait) = record.state else { return }
    wait.isDue = false
    record.state = .waiting(wait)
    guard wait.timer != 0, wait.timer <= now.elapsedMilliseconds else { return }
    guard record.operations[wait.step].outside != nil else { return record.resume() }
    if wait.cancellation == .none {
      record.note(.timedOut, wait.step)
      wait.cancellation = .timedOut
    }
    cancel(wait, &record, at: now)
  }

  /// Rolls the saga back, or lets it wait for the end of the claim.
  static func cancel(_ wait: SagaWait, _ record: inout SagaRecord, at now: SagaTime) {
    record.state = .waiting(wait)
    guard !wait.isClaimed(at: now) else { return }
    let step: Int = wait.step
    record.cause = wait.cancellation == .aborted ? .aborted(step: step) : .timedOut(step: step)
    let mayHaveRun: Bool =
      (wait.claims > 0 || record.isRestored) && !SagaFault.timeoutSkipsUndo.isPlanted
    record.rollBack(below: mayHaveRun && record.operations[step].outside != nil ? step + 1 : step)
  }

  // MARK: Tasks

  private static func claim(
    in queue: SagaQueue, for length: UInt32, _ record: inout SagaRecord, at now: SagaTime
  ) -> CommandResult {
    guard case .waiting(var wait) = record.state, record.queue == queue,
      let operation: SagaOperation = record.operations[wait.step].resolved(record.results),
      case .put(let input) = operation.mutation, wait.claim(for: length, at: now)
    else { return .sagaRefused(.taken) }
    record.state = .waiting(wait)
    let claim = TaskClaim(
      first: record.age.first.index, step: wait.step, isUndo: record.stage.isUnwinding,
      number: wait.claims)
    let task = ClaimedTask(
      claim: claim, stepName: operation.name, input: input.value,
      hasJSONInput: operation.outside?.hasJSONInput == true, result: record.result(of: wait.step))
    return .reported(task.encoded)
  }

  private static func apply(
    _ report: OutsideRequest.Report, on claim: TaskClaim, _ queue: SagaQueue,
    _ record: inout SagaRecord, at now: SagaTime
  ) -> CommandResult {
    let step: Int = claim.step
    guard claim.first == record.age.first.index, step < record.operations.count, claim.number > 0,
      record.operations[step].queue(isUndo: claim.isUndo) == queue
    else { return .sagaRefused(.invalidToken) }
    if SagaFault.lateCompletionCounts.isPlanted, case .complete = report, !claim.isUndo,
      record.wait?.step == step, record.result(of: step) == nil
    {
      record.stage.isUnwinding = false
    }
    guard var wait: SagaWait = record.wait, wait.step == step,
      record.stage.isUnwinding == claim.isUndo
    else { return response(toLate: report, on: claim, record) }
    guard claim.number <= wait.claims || record.isRestored else {
      return .sagaRefused(.invalidToken)
    }
    // Even an expired claim can complete the task. Only the latest claim can do anything else.
    if case .complete(let result) = report { return complete(wait, with: result, &record) }
    guard claim.number == wait.claims else { return .sagaRefused(.claimLost) }
    guard wait.claimedUntil != 0 else { return report == .renew ? .sagaRefused(.claimLost) : .done }
    switch report {
    case .renew:
      guard wait.cancellation == .none else { return .sagaRefused(.cancelled) }
      wait.renew(at: now)
      record.state = .waiting(wait)
    case .retry(let reason):
      wait.release(because: reason, at: now)
      record.state = .waiting(wait)
      guard wait.cancellation == .none else {
        cancel(wait, &record, at: now)
        break
      }
      if record.events.last?.kind == .retried { record.events.removeLast() }
      record.note(.retried, step)
    case .fail(let reason): fail(wait, with: .declined(reason.detached()), &record)
    case .complete: break
    }
    return .done
  }

  /// Answers a report on a task that is not open.
  private static func response(
    toLate report: OutsideRequest.Report, on claim: TaskClaim, _ record: SagaRecord
  ) -> CommandResult {
    let isComplete: Bool =
      claim.isUndo
      ? record.events.contains { $0.kind == .undone && $0.step == claim.step }
      : record.result(of: claim.step) != nil
    if isComplete { return if case .complete = report { .done } else { .sagaRefused(.claimLost) } }
    guard case .fail = report, let result: CommandResult = report.result else {
      return .sagaRefused(.cancelled)
    }
    if case .stuck(let running, result) = record.state, running.step == claim.step { return .done }
    return record.cause == .refused(step: claim.step, result) ? .done : .sagaRefused(.cancelled)
  }

  private static func complete(
    _ wait: SagaWait, with result: StepResult, _ record: inout SagaRecord
  )
    -> CommandResult
  {
    let step: Int = wait.step
    if !record.stage.isUnwinding, let refusal = refusal(of: result, for: step, record) {
      return refusal
    }
    record.state = .running(SagaRecord.Running(step: step))
    // As with any pivot, an abort comes too late if the step takes effect.
    guard wait.cancellation == .aborted, record.operations[step].role != .pivot else {
      record.advance(.reported(result.encoded))
      return .done
    }
    record.note(.done, step)
    record.results[step] = .reported(result.encoded)
    record.cause = .aborted(step: step)
    record.rollBack(below: step + 1)
    return .done
  }

  /// Fails a task or a signal.
  static func fail(_ wait: SagaWait, with result: CommandResult, _ record: inout SagaRecord) {
    let step: Int = wait.step
    guard record.role(of: step) != .retriable else {
      record.note(.stuck, step)
      // After an operator's retry, the numbers of the claims continue.
      record.state = .stuck(SagaRecord.Running(step: step, attempt: wait.claims), result)
      return
    }
    record.note(.refused, step)
    record.cause = .refused(step: step, result)
    let isInDoubt: Bool =
      (wait.claims > 1 || record.isRestored) && !SagaFault.doubtSkipsUndo.isPlanted
    record.rollBack(below: isInDoubt ? step + 1 : step)
  }

  /// Checks a result against its step, and against later steps that use no other task or signal.
  private static func refusal(of result: StepResult, for step: Int, _ record: SagaRecord)
    -> CommandResult?
  {
    for name in record.operations[step].outside?.results ?? [] where result[Bytes(name)] == nil {
      return .invalidResult(field: Bytes(name))
    }
    var results: [CommandResult?] = record.results
    results[step] = .reported(result.encoded)
    func isKnown(_ source: Int) -> Bool {
      source == step || record.operations[source].outside == nil && results[source] != nil
    }
    for later in record.operations[step...] {
      guard let value: SagaValue = later.value, value.sources.allSatisfy(isKnown)
      else { continue }
      for case .field(step, let name, _) in value.pieces where later.resolved(results) == nil {
        return .invalidResult(field: name)
      }
    }
    return nil
  }

  // MARK: Signals

  private static func signal(
    _ report: OutsideRequest.Report, in queue: SagaQueue, _ record: inout SagaRecord
  ) -> CommandResult {
    guard let step: Int = record.operations.firstIndex(where: { $0.queue(isUndo: false) == queue })
    else { return .sagaRefused(.noSuchSignal) }
    if let earlier: CommandResult = record.results[step] {
      return earlier == report.result ? .done : .sagaRefused(.differentSignal)
    }
    guard record.mayReach(step) else { return .sagaRefused(.lateSignal) }
    if case .complete(let result) = report, let refusal = refusal(of: result, for: step, record) {
      return refusal
    }
    let isAwaited: Bool = record.wait?.step == step
    if isAwaited || !SagaFault.earlySignalLost.isPlanted { record.results[step] = report.result }
    if isAwaited { record.enter(step) }
    return .done
  }
}
