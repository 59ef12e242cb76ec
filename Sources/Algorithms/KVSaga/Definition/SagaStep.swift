internal import KVBase
package import KVCommand

/// A step on its way to the group that has its key.
package struct SagaStep: Hashable, Sendable {
  package var run: SagaRun
  package var saga: SagaID
  package var age: SagaAge
  /// Its position among the steps.
  package var number: Int
  package var operation: SagaOperation
  /// Rises when a person orders a step that was refused to be tried again.
  package var attempt: UInt32

  package init(
    run: SagaRun, saga: SagaID, age: SagaAge, number: Int, operation: SagaOperation,
    attempt: UInt32 = 0
  ) {
    self.run = run
    self.saga = saga
    self.age = age
    self.number = number
    self.operation = operation
    self.attempt = attempt
  }
}

/// What a group remembers of a step, until its saga has ended: so each is carried out once at most,
/// however often it comes, and never after it was given up.
package struct SagaRow: Hashable, Sendable {
  package enum State: Hashable, Sendable {
    case applied(CommandResult)
    case undone(CommandResult)
    /// It did not take effect, for a reason that another try would meet too.
    case refused(CommandResult)
    /// Another saga has the key.
    case died
    /// It was given up before it came, and will be refused for ever.
    case fenced
  }

  package var state: State
  package var attempt: UInt32
  /// The run has ended: nothing undoes the step any more.
  package internal(set) var isClosed = false
  /// What was there before, and whose write it was.
  var before: Record?
  var originBefore = LogIndex.zero
  var baseBefore = LogIndex.zero
  /// The step's own write, and the value that it added to.
  var origin = LogIndex.zero
  var base = LogIndex.zero

  init(_ state: State, attempt: UInt32) {
    self.state = state
    self.attempt = attempt
  }

  /// Nothing undoes the step any more.
  package mutating func close() {
    isClosed = true
    before = nil
  }
}

/// What a group answers to a step.
package enum SagaStepAnswer: Hashable, Sendable {
  case applied(CommandResult)
  case refused(CommandResult)
  /// Another saga has the key. `isNext`: of those that wait for it this one is the oldest.
  case died(isNext: Bool)
  /// Another saga is still there: the same step is to come again.
  case busy
  /// The run has ended: nobody should ask any more.
  case ended
}

/// What a group answers to a compensation, to a fence, or to a person who lets an effect stand.
package enum SagaUndoAnswer: Hashable, Sendable {
  /// The step had taken effect, and does no longer.
  case undone
  /// It has not taken effect and never will.
  case never
  /// It has taken effect: too late for a fence.
  case applied(CommandResult)
  /// What was to undo it was refused: a person has to decide.
  case stuck(CommandResult)
  /// The effect stands, and nothing undoes it.
  case closed
  case ended
}
