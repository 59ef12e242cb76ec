package import KVBase
package import KVCommand

/// The states of a saga, and the per-step information in each state.
extension SagaRecord {
  package enum Outcome: UInt8, Sendable {
    /// Each step took effect once.
    case completed = 1
    /// No effect remains.
    case compensated = 2
    /// The saga may have taken effect only partly. A compensation left a step in place or broke a
    /// bound, or an operator skipped a step or a compensation, or ended the saga.
    case resolved = 3
  }

  package struct Running: Hashable, Sendable {
    package var step = 0
    package var attempt: UInt32 = 0
    /// Whether the step is being cancelled. The participant's response decides whether the saga
    /// continues.
    package var isCancelling = false
    /// Whether the cancellation is due to an operator's abort.
    package var isAborted = false
    /// For a step in an ap keyspace, the version with which the step is written, however often it
    /// is resent. `nil` until a version has been reserved; the write is not sent before then. Reset
    /// to `nil` if the version becomes too old or an operator retries the step.
    package var version: Version?
  }

  package enum CompensationStatus: Hashable, Sendable {
    /// The step cannot have taken effect.
    case unnecessary
    case waiting
    case done
    case stuck(CommandResult)
    /// An operator chose to keep the step's effect.
    case closing
  }

  package struct Compensating: Hashable, Sendable {
    /// The compensation status of each step.
    package internal(set) var steps: [CompensationStatus]
    /// Whether the saga should restart after compensating, because it conflicted with another saga.
    /// It ends instead if it has reached `SagaLimits.attempts`, if an operator skipped a
    /// compensation, or if a step that was left in place has used a result of this run.
    package var restarts: Bool

    var isDone: Bool { steps.allSatisfy { $0 == .unnecessary || $0 == .done } }
  }

  package struct Ending: Hashable, Sendable {
    /// The saga's outcome; `nil` if the saga restarts or continues with `next`.
    package var outcome: Outcome?
    /// The keys whose release has not been acknowledged yet. Each is identified by the index of the
    /// first step that uses it.
    package internal(set) var keys: [Int]
    package internal(set) var next: SagaStage?

    /// Whether the saga does not restart, and therefore gives up its reservations too.
    package var isFinal: Bool { outcome != nil || next != nil }
    /// Whether the stage was compensated, and runs again after a pause.
    package var pauses: Bool { next?.pauses == true }
  }

  package enum State: Hashable, Sendable {
    case running(Running)
    case compensating(Compensating)
    case ending(Ending)
    case waiting(SagaWait)
    /// A step after the pivot, or the compensation of a step in an earlier stage, was rejected.
    case stuck(Running, CommandResult)
    case ended(Outcome)
  }

  /// The reason that a saga's steps are compensated.
  package enum Cause: Hashable, Sendable {
    case refused(step: Int, CommandResult)
    /// The step conflicted with another saga on its key.
    case died(step: Int, isNext: Bool)
    case timedOut(step: Int)
    /// An operator aborted the saga.
    case aborted(step: Int)

    package var step: Int {
      switch self {
      case .refused(let step, _), .died(let step, _), .timedOut(let step), .aborted(let step): step
      }
    }
  }

  /// Whether the saga has ended after all its compensations were executed, whatever they achieved.
  package var isRolledBack: Bool {
    outcome == .compensated
      || outcome == .resolved && !isIncomplete && !isSuspect
        && !events.contains { $0.kind == .resolved }
  }

  /// Whether a restart before `ClusterVersion.sixth` may have repeated a step or run a custom
  /// compensation.
  package var hasInexactRestart: Bool {
    isIncomplete && !events.contains { $0.kind == .skipped }
  }

  package var wait: SagaWait? { if case .waiting(let wait) = state { wait } else { nil } }

  /// Whether the saga waits, and its record is not in memory.
  package var isParked: Bool { if case .waiting(let wait) = state { !wait.isDue } else { false } }

  /// The queue of a waiting saga.
  package var queue: SagaQueue? {
    wait.map { operations[$0.step].queue(isUndo: stage.isUnwinding) }
  }

  /// Whether the saga is unfinished, and will not complete.
  package var isRollingBack: Bool {
    switch state {
    case .compensating(let undoing): stage.isUnwinding || !undoing.restarts
    case .ending(let ending): (ending.next ?? stage).isUnwinding || ending.outcome == .compensated
    case .running, .waiting, .stuck: stage.isUnwinding
    case .ended: false
    }
  }

  /// Whether the saga may still execute the step.
  func mayReach(_ step: Int) -> Bool {
    if case .ending(let ending) = state, ending.outcome != nil { return false }
    return outcome == nil && !isRollingBack && step >= stage.start
  }

  /// The role of the step's message for the coordinator. A compensation must succeed.
  package func role(of step: Int) -> SagaOperation.Role {
    stage.isUnwinding ? .retriable : operations[step].role
  }

  /// Whether the current stage is a free write, or else compensates a task.
  var isFreeWrite: Bool { stage.isUnwinding || operations[stage.start].isFree }

  /// The step whose conflict has caused the current run, and whether its key is reserved for it.
  package var conflict: (step: Int, isNext: Bool)? {
    guard runs > 1 else { return nil }
    if stage.isUnwinding { return (stage.start, stage.isNext) }
    return if case .died(let step, let isNext) = cause { (step, isNext) } else { nil }
  }

  /// The result of a task or a signal that has completed.
  package func result(of step: Int) -> StepResult? {
    guard case .reported(let encoded)? = results[step] else { return nil }
    return try? StepResult(decoding: encoded)
  }

  /// Returns whether the current run only takes the step's write intent.
  package func isKept(_ step: Int) -> Bool { kept.contains(step) }

  /// Returns whether a compensation left the step's effect in place, in this run or an earlier one.
  package func isLeftInPlace(_ step: Int) -> Bool { leftInPlace & (1 << step) != 0 }

  /// Returns whether a compensation broke the step's bounds, in this run or an earlier one.
  package func isOutOfBounds(_ step: Int) -> Bool { outOfBounds & (1 << step) != 0 }
}
