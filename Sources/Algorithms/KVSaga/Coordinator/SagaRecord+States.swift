package import KVBase
package import KVCommand

/// Where a saga can stand, and what is known of its steps there.
extension SagaRecord {
  package enum Outcome: UInt8, Sendable {
    case completed = 1
    case compensated = 2
    /// A person has decided about what was stuck: some effects may stand.
    case resolved = 3
  }

  package struct Running: Hashable, Sendable {
    package var step = 0
    package var attempt: UInt32 = 0
    /// The step is being given up: what its group answers decides whether the saga goes on.
    package var isFencing = false
    /// A person has asked for that.
    package var isAborted = false
    /// Of a step in an ap keyspace: it is written with this one, however often it is sent. `nil`:
    /// it was not sent yet.
    package var version: Version?
  }

  package enum Undoing: Hashable, Sendable {
    /// It can't have taken effect.
    case unnecessary
    case waiting
    case done
    case stuck(CommandResult)
    /// A person lets the effect stand.
    case closing
  }

  package struct Compensating: Hashable, Sendable {
    /// By step.
    package internal(set) var steps: [Undoing]
    /// The saga died on another one's mark: it begins anew.
    package var beginsAnew: Bool

    var isDone: Bool { steps.allSatisfy { $0 == .unnecessary || $0 == .done } }
  }

  package struct Ending: Hashable, Sendable {
    /// `nil`: another run follows.
    package var outcome: Outcome?
    /// Keys that are still to hear of it, by the first step there.
    package internal(set) var keys: [Int]
  }

  package enum State: Hashable, Sendable {
    case running(Running)
    case compensating(Compensating)
    case ending(Ending)
    /// A step after the pivot was refused.
    case stuck(Running, CommandResult)
    case ended(Outcome)
  }

  /// Why the steps of a run are undone.
  package enum Cause: Hashable, Sendable {
    case refused(step: Int, CommandResult)
    /// Another saga had the key.
    case died(step: Int, isNext: Bool)
    case timedOut(step: Int)
    /// A person has given the saga up.
    case aborted(step: Int)

    package var step: Int {
      switch self {
      case .refused(let step, _), .died(let step, _), .timedOut(let step), .aborted(let step): step
      }
    }
  }
}
