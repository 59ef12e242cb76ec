package import KVBase
package import KVCommand

/// The state of one saga at its coordinator. This saga's entries in the coordinator's log update
/// it.
///
///     running ── all steps done ─────────────▶ ending ──▶ completed
///       │ a step failed, or aborted               ▲
///       └──▶ compensating ── all compensated ─────┤────▶ compensated, or the next run
///                │       └── an effect remains ───┤────▶ resolved, or the next run
///                │ a compensation rejected        │
///                └──▶ stuck ── operator command ──┘────▶ resolved
///
/// A step that fails after the pivot is not compensated, but leaves the saga stuck. In the *ending*
/// state, the saga's write intents are removed. Clients learn the outcome only afterwards, when
/// every reader already sees it.
package struct SagaRecord: Hashable, Sendable {
  package let id: SagaID
  /// The name of the saga's definition, for display.
  package let title: String
  /// Digest of the plan. A request with the same ID and another digest is a different saga.
  package internal(set) var digest: UInt64
  package internal(set) var operations: [SagaOperation]
  package let age: SagaAge
  package internal(set) var run: SagaRun
  package internal(set) var runs = 1
  package internal(set) var state = State.running(Running())
  /// The result of each step that the current run has executed or kept.
  package internal(set) var results: [CommandResult?]
  /// The reason that the saga was most recently compensated.
  package internal(set) var cause: Cause?
  /// The events since the saga last started or restarted, and the conflict that caused the restart.
  /// The oldest are dropped beyond `SagaLimits.events`.
  package internal(set) var events: [SagaEvent] = []
  /// The timestamp of the log entry that ended the saga; 0 if it has not ended.
  package internal(set) var endedMilliseconds: UInt64 = 0
  /// The number of steps whose keys must be released when the saga ends, including steps from
  /// before restarts. The current step is counted once the saga moves past it or starts
  /// compensating.
  var reached = 0
  /// Whether the saga must end as `resolved`, because an operator's skip has left out a step or a
  /// compensation, or because a restart under the old rules may have repeated one.
  var isIncomplete = false
  /// Bit `n` is set if a compensation left step `n` in place, in this run or an earlier one.
  var leftInPlace: UInt32 = 0
  /// Bit `n` is set if a compensation broke the bounds of step `n`, in this run or an earlier one.
  var outOfBounds: UInt32 = 0
  /// The steps that the current run does not execute again.
  var kept = KeptSteps()
  /// Whether the rules of `ClusterVersion.sixth` apply. Between entries, only a saga that
  /// `hasRestarted` has this flag, which tells it from one that restarted under the old rules.
  var isExact = false

  package init(
    _ id: SagaID, title: String = "", digest: UInt64, _ operations: [SagaOperation], run: SagaRun,
    milliseconds: UInt64
  ) {
    precondition(!operations.isEmpty, "saga \(id) has no steps")
    self.id = id
    self.title = title
    self.digest = digest
    self.operations = operations
    self.run = run
    age = SagaAge(milliseconds: milliseconds, first: run)
    results = Array(repeating: nil, count: operations.count)
  }

  /// Approximate memory used by the steps' keys and values, in bytes.
  var bytes: Int { operations.reduce(0) { $0 + $1.bytes } }

  package var outcome: Outcome? { if case .ended(let outcome) = state { outcome } else { nil } }

  /// Whether the saga cannot continue without an operator command.
  package var isStuck: Bool {
    switch state {
    case .stuck: true
    case .compensating(let undoing): compensations(undoing).isEmpty
    case .running, .ending, .ended: false
    }
  }

  /// Whether the saga is compensating or releasing its keys in order to run again.
  var isRestarting: Bool {
    switch state {
    case .compensating(let undoing): undoing.restarts
    case .ending(let ending): ending.outcome == nil
    case .running, .stuck, .ended: false
    }
  }

  private var hasRestarted: Bool { runs > 1 || isRestarting }

  /// Applies the rules of `ClusterVersion.sixth` to the entry that follows.
  ///
  /// The old rules repeat a step that was left in place, and run custom compensations on a restart.
  /// A saga to which either may have happened does not restart again, and ends as `resolved`. This
  /// depends only on the record, so it also holds for one from a backup.
  mutating func adoptExactRules() {
    guard !isExact else { return }
    isExact = true
    // No run has compensated the last step that was reached and then restarted.
    let hasCustom = operations.prefix(reached).dropLast().contains { !$0.compensatesExactly }
    guard hasRestarted, leftInPlace != 0 || hasCustom, !SagaFault.oldRestartTrusted.isPlanted
    else { return }
    isIncomplete = true
    switch state {
    case .running(let running) where leftInPlace >> running.step != 0:
      compensate(mayHaveRun: true, restarts: false)
    case .compensating(let undoing):
      state = .compensating(Compensating(steps: undoing.steps, restarts: false))
    case .ending where isRestarting: end(.resolved)
    case .running, .stuck, .ending, .ended: break
    }
  }

  private mutating func note(_ kind: SagaEvent.Kind, _ step: Int) {
    events.append(SagaEvent(kind, step: step))
  }

  /// Drops the oldest events beyond the limit. From `ClusterVersion.fourth` on, a step's final
  /// event stays, because recovery learns from it whether the step was compensated.
  mutating func trimEvents(_ version: ClusterVersion) {
    let keepsFinal = version.rules.keepsFinalSagaEvents
    while events.count > SagaLimits.events {
      events.remove(at: events.firstIndex { !(keepsFinal && $0.kind.isFinal) } ?? 0)
    }
  }

  // MARK: Responses

  package mutating func handleStepResponse(
    _ number: Int, attempt: UInt32, _ answer: SagaStepResponse
  ) {
    guard case .running(let running) = state, number == running.step else { return }
    switch answer {
    case .applied(let result): advance(result)
    // Nothing to do. After `busy` the step is resent. A participant replies `ended` only after the
    // saga has ended or restarted, so that response cannot apply to the current step.
    case .busy, .ended: break
    // Ignore a rejection of an earlier attempt at this step. A later attempt or a cancellation
    // decides the step's outcome.
    case .refused(let result):
      if attempt == running.attempt { refused(running, result) }
    case .died(let isNext):
      guard attempt == running.attempt, operations[number].role != .retriable else { return }
      note(.died, number)
      cause = running.isAborted ? .aborted(step: number) : .died(step: number, isNext: isNext)
      compensate(mayHaveRun: false, restarts: !running.isAborted)
    }
  }

  private mutating func refused(_ running: Running, _ result: CommandResult) {
    let operation = operations[running.step]
    if !running.isCancelling, running.attempt < UInt32(operation.retries) {
      note(.retried, running.step)
      var next = running
      next.attempt += 1
      state = .running(next)
    } else if operation.role == .retriable {
      guard !running.isCancelling else { return }
      note(.stuck, running.step)
      state = .stuck(running, result)
    } else {
      note(.refused, running.step)
      cause = .refused(step: running.step, result)
      compensate(mayHaveRun: false, restarts: false)
    }
  }

  /// Handles a step that got no response in time. Steps after the pivot never time out.
  package mutating func timedOut(_ number: Int, attempt: UInt32) {
    guard case .running(var running) = state, number == running.step, attempt == running.attempt,
      !running.isCancelling
    else { return }
    switch operations[number].role {
    case .compensatable:
      note(.timedOut, number)
      cause = .timedOut(step: number)
      compensate(
        mayHaveRun: !SagaFault.silenceTakenForRefusal.isPlanted, restarts: false)
    case .pivot where SagaFault.pivotTakenForRefused.isPlanted:
      compensate(mayHaveRun: false, restarts: false)
    case .pivot:
      running.isCancelling = true
      state = .running(running)
    case .retriable: break
    }
  }

  package mutating func handleCancelResponse(_ number: Int, _ answer: SagaUndoResponse) {
    guard case .running(let running) = state, running.isCancelling, number == running.step else {
      return
    }
    switch answer {
    case .applied(let result): advance(result)
    case .never where operations[number].role == .pivot:
      // An abort already recorded its event when it was requested.
      if !running.isAborted { note(.timedOut, number) }
      cause = running.isAborted ? .aborted(step: number) : .timedOut(step: number)
      compensate(mayHaveRun: false, restarts: false)
    case .never: skipStep()
    case .undone, .leftInPlace, .outOfBounds, .stuck, .closed, .ended: break
    }
  }

  /// Continues without the current step, as an operator requested.
  private mutating func skipStep() {
    isIncomplete = true
    advance(nil)
  }

  private mutating func advance(_ result: CommandResult?) {
    guard case .running(let running) = state else { return }
    if !kept.contains(running.step) {
      if result != nil { note(.done, running.step) }
      results[running.step] = result
    }
    reached = max(reached, running.step + 1)
    let next = running.step + 1
    if next == operations.count { return end(isIncomplete ? .resolved : .completed) }
    state = .running(Running(step: next))
    // The next step fails if its value cannot be computed from the results of earlier steps.
    guard operations[next].resolved(results) == nil else { return }
    if operations[next].role == .retriable {
      note(.stuck, next)
      state = .stuck(Running(step: next), .notAnInteger)
    } else {
      note(.refused, next)
      cause = .refused(step: next, .notAnInteger)
      compensate(mayHaveRun: false, restarts: false)
    }
  }

  // MARK: Steps in ap keyspaces

  /// Records the version that an ap replica reserved for the step. Only the first one is kept.
  package mutating func handleVersion(_ number: Int, _ version: Version) {
    guard case .running(var running) = state, number == running.step,
      running.version == nil || SagaFault.versionGivenAnew.isPlanted, operations[number].isAP
    else { return }
    running.version = version
    state = .running(running)
  }

  /// Discards the version reserved for an ap step, so that a new one is reserved. Called if the
  /// write did not take effect and its version is now too old for any replica to accept.
  package mutating func handleOutdatedVersion(_ number: Int, _ version: Version) {
    guard case .running(var running) = state, number == running.step, running.version == version
    else { return }
    running.version = nil
    state = .running(running)
  }

  // MARK: Compensation

  /// Starts compensating. `mayHaveRun` means that the current step's outcome is unknown, so that
  /// step is compensated too.
  private mutating func compensate(mayHaveRun: Bool, restarts: Bool) {
    guard case .running(let running) = state else { return }
    reached = max(reached, running.step + 1)
    let last = mayHaveRun ? running.step : running.step - 1
    let steps = operations.indices.map { $0 <= last ? CompensationStatus.waiting : .unnecessary }
    // The last run is a rollback, which uses the custom compensations.
    let isLast = isExact && (isIncomplete || runs >= SagaLimits.attempts)
    state = .compensating(Compensating(steps: steps, restarts: restarts && !isLast))
    finishCompensation()
  }

  package mutating func handleUndoResponse(_ number: Int, _ answer: SagaUndoResponse) {
    guard case .compensating(var undoing) = state, undoing.steps.indices.contains(number) else {
      return
    }
    switch undoing.steps[number] {
    case .unnecessary, .done: return
    case .waiting, .stuck, .closing: break
    }
    switch answer {
    // The effect of a kept step belongs to an earlier run, and stays.
    case .undone where kept.contains(number): undoing.steps[number] = .done
    case .undone, .leftInPlace:
      note(answer == .undone ? .undone : .leftInPlace, number)
      if answer == .leftInPlace { leftInPlace |= 1 << number }
      undoing.steps[number] = .done
    case .outOfBounds:
      note(.outOfBounds, number)
      outOfBounds |= 1 << number
      undoing.steps[number] = .done
    case .never: undoing.steps[number] = .done
    case .closed:
      note(.skipped, number)
      undoing.steps[number] = .done
      isIncomplete = true
    case .stuck(let why):
      // Ignore a late response to a compensation that an operator has since skipped.
      guard undoing.steps[number] != .closing else { return }
      note(.stuck, number)
      undoing.steps[number] = .stuck(why)
    case .applied, .ended: return
    }
    state = .compensating(undoing)
    finishCompensation()
  }

  private mutating func finishCompensation() {
    guard case .compensating(let undoing) = state, undoing.isDone else { return }
    if isIncomplete { return end(.resolved) }
    end(undoing.restarts && canRunAgain ? nil : .compensated)
  }

  private var canRunAgain: Bool {
    runs < SagaLimits.attempts
      && (!keptByNextRun.usesRecomputedResult(of: operations)
        || SagaFault.staleResultKept.isPlanted)
  }

  private var keptByNextRun: KeptSteps {
    guard isExact, !SagaFault.leftStepRepeated.isPlanted else { return KeptSteps() }
    return KeptSteps(leftInPlace: leftInPlace, of: operations)
  }

  // MARK: Ending

  private mutating func end(_ outcome: Outcome?) {
    // Release each key that the saga may have touched, including keys from before a restart. List
    // each key only once. Skip ap keyspaces, because ap replicas keep no saga state.
    let keys = operations.indices.prefix(reached).filter { at in
      !operations[at].isAP
        && !operations[..<at].contains { $0.isSameKey(as: operations[at]) }
    }
    state = .ending(Ending(outcome: outcome, keys: keys))
  }

  /// Makes an ending saga release all its keys again. A repeated release has no effect on a
  /// participant that has applied the first one.
  package mutating func repeatReleases() {
    if case .ending(let ending) = state { end(ending.outcome) }
  }

  /// Records that the participant has released the key of step `number`. Once all keys are
  /// released, the saga ends or restarts.
  ///
  /// A saga that is aborted while preparing to restart must release its keys again, with `isFinal`
  /// set. Late acknowledgements of the first release are then ignored.
  package mutating func handleEndResponse(_ number: Int, isFinal: Bool) {
    guard case .ending(var ending) = state, isFinal == (ending.outcome != nil) else { return }
    ending.keys.removeAll { $0 == number }
    state = .ending(ending)
  }

  /// Finishes applying a log entry with timestamp `milliseconds`. If all keys have been released,
  /// either ends the saga or restarts it as the attempt `next`.
  mutating func finish(next: SagaRun, at milliseconds: UInt64) {
    if case .ending(let ending) = state, ending.keys.isEmpty {
      if let outcome = ending.outcome {
        state = .ended(isExact && needsOperator(outcome) ? .resolved : outcome)
        endedMilliseconds = milliseconds
        // The kept steps of a completed saga took effect once, like the others.
        if isExact, self.outcome == .completed { leftInPlace = 0 }
        kept = KeptSteps()
        // An ended saga is kept only as history, so drop the values in its steps.
        operations = operations.map(\.withoutValues)
      } else {
        run = next
        runs += 1
        // A saga may restart often, so discard all earlier events except the last conflict.
        events = events.filter { $0.kind == .died }.suffix(1)
        note(.restarted, 0)
        kept = keptByNextRun
        for at in results.indices where !kept.contains(at) { results[at] = nil }
        state = .running(Running())
      }
    }
    if outcome != nil || !hasRestarted { isExact = false }
    for at in events.indices.reversed() {
      guard events[at].milliseconds == 0 else { break }
      events[at].milliseconds = milliseconds
    }
  }

  /// Returns whether the saga's effects differ from what `outcome` promises.
  private func needsOperator(_ outcome: Outcome) -> Bool {
    let hasLeft = leftInPlace != 0 && !SagaFault.leftStepHidden.isPlanted
    let hasBroken = outOfBounds != 0 && !SagaFault.brokenBoundHidden.isPlanted
    return isIncomplete || outcome == .compensated && (hasLeft || hasBroken)
  }

  // MARK: Operator commands

  package enum OperatorCommand: UInt8, Sendable {
    /// Retry the rejected step or compensation.
    case retry = 1
    /// Continue without the step, or keep an effect that cannot be compensated.
    case skip = 2
    /// End the saga in its current state.
    case resolve = 3
    /// Compensate the steps executed so far.
    case abort = 4
  }

  /// Returns the reason that the command cannot be executed, or `nil` if it can.
  package func refusal(of command: OperatorCommand) -> SagaRefusal? {
    guard command == .abort else { return isStuck ? nil : .notStuck }
    return isStuck ? .stuck : canBeAborted ? nil : .decided
  }

  package mutating func execute(_ command: OperatorCommand) {
    guard refusal(of: command) == nil else { return }
    switch (command, state) {
    case (.abort, _): abort()
    case (.resolve, _):
      note(.resolved, stuckStep)
      end(.resolved)
    case (_, .stuck(let running, _)): unstick(command, running)
    case (_, .compensating(var undoing)):
      // The events for skipped compensations are recorded when their participants respond.
      if command == .retry { note(.retryRequested, stuckStep) }
      for at in undoing.steps.indices {
        guard case .stuck = undoing.steps[at] else { continue }
        undoing.steps[at] = command == .skip ? .closing : .waiting
      }
      state = .compensating(undoing)
    case (_, .running), (_, .ending), (_, .ended): break
    }
  }

  private var stuckStep: Int {
    switch state {
    case .stuck(let running, _): running.step
    case .compensating(let undoing):
      undoing.steps.lastIndex { if case .stuck = $0 { true } else { false } } ?? 0
    case .running, .ending, .ended: 0
    }
  }

  private mutating func unstick(_ command: OperatorCommand, _ stuck: Running) {
    var running = stuck
    if command == .skip {
      note(.skipped, running.step)
      running.isCancelling = true
      state = .running(running)
      // A write to an ap keyspace cannot be cancelled, so skip the step without waiting.
      if operations[running.step].isAP { skipStep() }
      return
    }
    // Stay stuck if the step's value still cannot be computed from earlier results.
    guard operations[running.step].resolved(results) != nil else { return }
    note(.retryRequested, running.step)
    running.attempt += 1
    running.version = nil
    state = .running(running)
  }

  /// False once the saga's outcome has been decided.
  private var canBeAborted: Bool {
    guard case .running(let running) = state else { return isRestarting }
    return operations[running.step].role != .retriable && !running.isAborted
  }

  private mutating func abort() {
    switch state {
    case .running(var running):
      note(.aborted, running.step)
      if operations[running.step].role == .pivot {
        running.isCancelling = true
        running.isAborted = true
        state = .running(running)
      } else {
        cause = .aborted(step: running.step)
        compensate(mayHaveRun: !SagaFault.abortForgetsLastStep.isPlanted, restarts: false)
      }
    case .compensating(var undoing):
      note(.aborted, cause?.step ?? 0)
      cause = .aborted(step: cause?.step ?? 0)
      undoing.restarts = false
      state = .compensating(undoing)
    case .ending:
      note(.aborted, cause?.step ?? 0)
      cause = .aborted(step: cause?.step ?? 0)
      end(.compensated)
    case .stuck, .ended: break
    }
  }
}
