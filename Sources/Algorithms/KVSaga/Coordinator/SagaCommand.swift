internal import KVBase
package import KVCommand

/// The commands with which an operator repairs or aborts a saga.
package enum SagaCommand: UInt8, Sendable {
  /// Retry the rejected step or compensation.
  case retry = 1
  /// Continue without the step, or keep an effect that cannot be compensated.
  case skip = 2
  /// End the saga in its current state.
  case resolve = 3
  /// Compensate the steps executed so far.
  case abort = 4

  /// Returns the reason that the command cannot be executed, or `nil` if it can.
  package func refusal(by record: SagaRecord) -> SagaRefusal? {
    if self == .abort { return record.isStuck ? .stuck : Self.canAbort(record) ? nil : .decided }
    // A task or a signal without a timeout may wait for a worker that will never come.
    let waitsForever: Bool = record.wait?.timer == 0
    return record.isStuck || waitsForever && self != .retry ? nil : .notStuck
  }

  package func execute(on record: inout SagaRecord, at now: SagaTime? = nil) {
    guard refusal(by: record) == nil else { return }
    switch (self, record.state) {
    case (.abort, _): Self.abort(&record, at: now)
    case (.resolve, _):
      record.note(.resolved, Self.stuckStep(of: record))
      record.end(.resolved)
    case (_, .stuck(let running, _)): unstick(running, &record)
    case (_, .waiting(let wait)): unstick(SagaRecord.Running(step: wait.step), &record)
    case (_, .compensating(var undoing)):
      // The events for skipped compensations are recorded when their participants respond.
      if self == .retry { record.note(.retryRequested, Self.stuckStep(of: record)) }
      for at in undoing.steps.indices {
        guard case .stuck = undoing.steps[at] else { continue }
        undoing.steps[at] = self == .skip ? .closing : .waiting
      }
      record.state = .compensating(undoing)
    case (_, .running), (_, .ending), (_, .ended): break
    }
  }

  private static func stuckStep(of record: SagaRecord) -> Int {
    switch record.state {
    case .stuck(let running, _): running.step
    case .waiting(let wait): wait.step
    case .compensating(let undoing):
      undoing.steps.lastIndex { if case .stuck = $0 { true } else { false } } ?? 0
    case .running, .ending, .ended: 0
    }
  }

  private func unstick(_ stuck: SagaRecord.Running, _ record: inout SagaRecord) {
    var running: SagaRecord.Running = stuck
    let operation: SagaOperation = record.operations[running.step]
    if self == .skip {
      record.note(.skipped, running.step)
      running.isCancelling = true
      record.state = .running(running)
      // Only a write to a cp keyspace can be cancelled.
      if operation.isAP || operation.outside != nil { record.skipStep() }
      return
    }
    // Stay stuck if the step's value still cannot be computed from earlier results.
    guard record.canExecute(running.step) else { return }
    record.note(.retryRequested, running.step)
    guard operation.outside == nil else {
      if operation.isSignal { record.results[running.step] = nil }
      record.state = .waiting(SagaWait(step: running.step, claims: running.attempt))
      return
    }
    running.attempt += 1
    running.version = nil
    record.state = .running(running)
  }

  /// False once the saga's outcome has been decided.
  private static func canAbort(_ record: SagaRecord) -> Bool {
    switch record.state {
    case .running(let running): record.role(of: running.step) != .retriable && !running.isAborted
    case .waiting(let wait):
      record.role(of: wait.step) != .retriable && wait.cancellation != .aborted
    case .ending(let ending) where ending.next != nil:
      ending.next.map { !$0.isUnwinding && record.operations[$0.start].role != .retriable } == true
    case .compensating, .ending: record.isRestarting && !record.isFreeWrite
    case .stuck, .ended: false
    }
  }

  private static func abort(_ record: inout SagaRecord, at now: SagaTime?) {
    func note(_ step: Int) {
      record.note(.aborted, step)
      record.cause = .aborted(step: step)
    }
    switch record.state {
    case .running(var running) where record.operations[running.step].role == .pivot:
      record.note(.aborted, running.step)
      running.isCancelling = true
      running.isAborted = true
      record.state = .running(running)
    case .running(let running):
      note(running.step)
      record.compensate(mayHaveRun: !SagaFault.abortForgetsLastStep.isPlanted, restarts: false)
    case .waiting(var wait):
      guard let now else { return }
      record.note(.aborted, wait.step)
      wait.cancellation = .aborted
      OutsideRules.cancel(wait, &record, at: now)
    case .compensating(var undoing):
      note(record.cause?.step ?? 0)
      undoing.restarts = false
      record.state = .compensating(undoing)
    case .ending(let ending):
      note(ending.next?.start ?? record.cause?.step ?? 0)
      record.rollBack(below: ending.next?.start ?? record.stage.start)
    case .stuck, .ended: break
    }
  }
}
