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
    /// The saga's outcome; `nil` if the saga restarts instead of ending.
    package var outcome: Outcome?
    /// The keys whose release has not been acknowledged yet. Each is identified by the index of the
    /// first step that uses it.
    package internal(set) var keys: [Int]
  }

  package enum State: Hashable, Sendable {
    case running(Running)
    case compensating(Compensating)
    case ending(Ending)
    /// A step after the pivot was rejected.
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
      || outcome == .resolved && !isIncomplete && !events.contains { $0.kind == .resolved }
  }

  /// Whether a restart before `ClusterVersion.sixth` may have repeated a step or run a custom
  /// compensation.
  package var hasInexactRestart: Bool {
    isIncomplete && !events.contains { $0.kind == .skipped }
  }

  /// Returns whether the current run only takes the step's write intent.
  package func isKept(_ step: Int) -> Bool { kept.contains(step) }

  /// Returns whether a compensation left the step's effect in place, in this run or an earlier one.
  package func isLeftInPlace(_ step: Int) -> Bool { leftInPlace & (1 << step) != 0 }

  /// Returns whether a compensation broke the step's bounds, in this run or an earlier one.
  package func isOutOfBounds(_ step: Int) -> Bool { outOfBounds & (1 << step) != 0 }
}
