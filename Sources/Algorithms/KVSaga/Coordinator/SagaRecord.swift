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
///
/// A saga with tasks, signals or free writes passes through these states once for each `SagaStage`,
/// and is *waiting* instead of running in the stage of a task or a signal.
package struct SagaRecord: Hashable, Sendable {
  package let id: SagaID
  /// The name of the saga's definition, for display.
  package let title: String
  /// Digest of the plan. A request with the same ID and another digest is a different saga.
  package internal(set) var digest: UInt64
  package internal(set) var operations: [SagaOperation]
  package let age: SagaAge
  package internal(set) var run: SagaRun
  /// The number of runs of the current stage.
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
  /// Whether any step `needsStages`. Only then are the remaining properties in the stored record.
  package internal(set) var isStaged: Bool = false
  package internal(set) var stage = SagaStage()
  /// The user who started the saga, or empty.
  package var starter = Bytes()
  /// Whether the saga comes from a backup, so that any of its tasks may have been claimed since.
  var isRestored: Bool = false
  /// Whether a recovery may have lost a step or may repeat one, so the saga ends as `resolved`.
  package var isSuspect: Bool = false
  /// For each step, the version of the free write that has compensated it, or zero.
  package internal(set) var reversals: [LogIndex] = []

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
    isStaged = operations.contains(where: \.needsStages)
    isExact = isStaged
    if isStaged { reversals = Array(repeating: .zero, count: operations.count) }
  }

  /// Approximate memory used by the steps' keys and values, in bytes.
  var bytes: Int {
    operations.indices.reduce(0) {
      guard case .reported(let result)? = results[$1] else { return $0 + operations[$1].bytes }
      return $0 + operations[$1].bytes + result.count
    }
  }

  package var outcome: Outcome? { if case .ended(let outcome) = state { outcome } else { nil } }

  /// Whether the saga cannot continue without an operator command.
  package var isStuck: Bool {
    switch state {
    case .stuck: true
    case .compensating(let undoing): compensations(undoing).isEmpty
    case .running, .waiting, .ending, .ended: false
    }
  }

  /// Whether the saga is compensating or releasing its keys in order to run again.
  package var isRestarting: Bool {
    switch state {
    case .compensating(let undoing): undoing.restarts
    case .ending(let ending): !ending.isFinal
    case .running, .waiting, .stuck, .ended: false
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
    case .running, .waiting, .stuck, .ending, .ended: break
    }
  }

  mutating func note(_ kind: SagaEvent.Kind, _ step: Int) {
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
      guard attempt == running.attempt, operations[number].role != .retriable || isFreeWrite else {
        return
      }
      note(.died, number)
      if stage.isUnwinding {
        stage.isNext = isNext
      } else {
        cause = running.isAborted ? .aborted(step: number) : .died(step: number, isNext: isNext)
      }
      compensate(mayHaveRun: false, restarts: !running.isAborted)
    }
  }

  private mutating func refused(_ running: Running, _ result: CommandResult) {
    let operation = operations[running.step]
    if stage.isUnwinding, reversalEvent(result) != nil {
      advance(result)
    } else if !running.isCancelling, !stage.isUnwinding, running.attempt < operation.retries {
      note(.retried, running.step)
      var next = running
      next.attempt += 1
      state = .running(next)
    } else if role(of: running.step) == .retriable {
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
    switch role(of: number) {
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
    case .never where role(of: number) == .pivot:
      // An abort already recorded its event when it was requested.
      if !running.isAborted { note(.timedOut, number) }
      cause = running.isAborted ? .aborted(step: number) : .timedOut(step: number)
      compensate(mayHaveRun: false, restarts: false)
    case .never: skipStep()
    case .undone, .leftInPlace, .outOfBounds, .stuck, .closed, .ended: break
    }
  }

  /// Continues without the current step, as an operator requested.
  mutating func skipStep() {
    isIncomplete = true
    advance(nil)
  }

  /// Continues after the current step. `result` is `nil` if the step was skipped.
  mutating func advance(_ result: CommandResult?) {
    guard case .running(let running) = state else { return }
    guard !stage.isUnwinding else {
      if let result { noteReversal(result) }
      return rollBack(below: running.step)
    }
    if !kept.contains(running.step) {
      if result != nil { note(.done, running.step) }
      results[running.step] = result
    }
    reached = max(reached, running.step + 1)
    let next = running.step + 1
    if next == operations.count { return end(isIncomplete ? .resolved : .completed) }
    guard isStaged, operations[running.step].isOwnStage || operations[next].isOwnStage else {
      return enter(next)
    }
    end(nil, next: SagaStage(start: next))
    let fault: SagaFault = operations[next].isFree ? .freeWriteKeepsKeys : .waitKeepsKeys
    if fault.isPlanted { state = .ending(Ending(keys: [], next: SagaStage(start: next))) }
  }

  /// Whether the step's value can be computed from the results of earlier steps.
  func canExecute(_ step: Int) -> Bool {
    guard let operation: SagaOperation = operations[step].resolved(results) else { return false }
    return !stage.isUnwinding || operation.outside != nil || operation.reversal != nil
  }

  mutating func enter(_ step: Int) {
    state = .running(Running(step: step))
    guard canExecute(step) else {
      let refusal: CommandResult = isStaged ? .sagaRefused(.unusableValue) : .notAnInteger
      if role(of: step) == .retriable {
        note(.stuck, step)
        state = .stuck(Running(step: step), refusal)
      } else {
        note(.refused, step)
        cause = .refused(step: step, refusal)
        compensate(mayHaveRun: false, restarts: false)
      }
      return
    }
    guard isStaged, operations[step].outside != nil else { return }
    switch operations[step].isSignal ? results[step] : nil {
    case nil: state = .waiting(SagaWait(step: step))
    case .declined(let reason)?:
      OutsideRules.fail(SagaWait(step: step), with: .declined(reason), &self)
    case let result?: advance(result)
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
  mutating func compensate(mayHaveRun: Bool, restarts: Bool) {
    guard case .running(let running) = state else { return }
    reached = max(reached, running.step + 1)
    let last = mayHaveRun ? running.step : running.step - 1
    let steps: [CompensationStatus] = operations.indices.map {
      $0 >= stage.start && $0 <= last ? .waiting : .unnecessary
    }
    // The last run is a rollback, which uses the custom compensations.
    let isLast = isExact && !isFreeWrite && (isIncomplete || hasRunTooOften)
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
    guard undoing.restarts, isFreeWrite || canRunAgain else { return rollBack(below: stage.start) }
    guard runs >= SagaLimits.attempts else { return end(nil) }
    var again: SagaStage = stage
    again.pauses = true
    end(nil, next: again)
  }

  /// A later stage never gives up, because a conflict would then compensate a task.
  private var hasRunTooOften: Bool {
    runs >= SagaLimits.attempts && (stage.start == 0 || SagaFault.laterStageGivesUp.isPlanted)
  }

  private var canRunAgain: Bool {
    !isIncomplete && !hasRunTooOften
      && (!keptByNextRun.usesRecomputedResult(of: operations, from: stage.start)
        || SagaFault.staleResultKept.isPlanted)
  }

  /// Ends the current stage, and compensates the steps before `limit`, one at a time in reverse.
  /// The steps of the current stage must be compensated already, or else be below `limit`.
  mutating func rollBack(below limit: Int) {
    let next: Int? = (0..<limit).last {
      operations[$0].outside?.undoQueue != nil || operations[$0].writes && !isLeftInPlace($0)
    }
    guard let next else { return end(isIncomplete ? .resolved : .compensated) }
    end(nil, next: SagaStage(start: next, isUnwinding: true))
  }

  private func reversalEvent(_ result: CommandResult) -> SagaEvent.Kind? {
    guard operations[stage.start].outside == nil else { return .undone }
    return operations[stage.start].resolved(results)?
      .event(forReversal: result, of: results[stage.start])
  }

  private mutating func noteReversal(_ result: CommandResult) {
    let kind: SagaEvent.Kind = reversalEvent(result) ?? .undone
    note(kind, stage.start)
    if kind == .leftInPlace { leftInPlace |= 1 << stage.start }
    if kind == .outOfBounds { outOfBounds |= 1 << stage.start }
    if case .effective(let version) = result.conclusion { reversals[stage.start] = version }
  }

  private var keptByNextRun: KeptSteps {
    guard isExact, !SagaFault.leftStepRepeated.isPlanted else { return KeptSteps() }
    return KeptSteps(leftInPlace: leftInPlace, of: operations)
  }

  // MARK: Ending

  /// Releases the keys of the current stage. The saga then ends with `outcome`, continues with the
  /// stage `next`, or else restarts the current one.
  mutating func end(_ outcome: Outcome?, next: SagaStage? = nil) {
    var ending = Ending(outcome: outcome, keys: [], next: next)
    let steps: Range<Int> = stage.start..<max(stage.start, reached)
    if isStaged, isFreeWrite {
      // A free write has no write intent, and only a conflict leaves a reservation.
      if runs > 1, ending.isFinal { ending.keys = [stage.start] }
    } else {
      // Release each key that the saga may have touched, including keys from before a restart. List
      // each key only once. Skip ap keyspaces, because ap replicas keep no saga state.
      ending.keys = steps.filter { at in
        !operations[at].isAP && operations[at].outside == nil
          && !operations[stage.start..<at].contains { $0.isSameKey(as: operations[at]) }
      }
    }
    state = .ending(ending)
  }

  /// Starts a new run of the current stage, for a new saga or after a pause.
  mutating func resume() { state = .ending(Ending(keys: [], next: stage)) }

  /// Makes an ending saga release all its keys again. A repeated release has no effect on a
  /// participant that has applied the first one.
  package mutating func repeatReleases() {
    if case .ending(let ending) = state { end(ending.outcome, next: ending.next) }
  }

  /// Records that the participant has released the key of step `number`. Once all keys are
  /// released, the saga ends or restarts.
  ///
  /// A saga that is aborted while preparing to restart must release its keys again, with `isFinal`
  /// set. Late acknowledgements of the first release are then ignored.
  package mutating func handleEndResponse(_ number: Int, isFinal: Bool) {
    guard case .ending(var ending) = state, isFinal == ending.isFinal else { return }
    ending.keys.removeAll { $0 == number }
    state = .ending(ending)
  }

  /// Finishes applying a log entry with timestamp `milliseconds`. If all keys have been released,
  /// either ends the saga or continues it with the run `next`.
  mutating func finish(next: SagaRun, at milliseconds: UInt64, elapsed: UInt64) {
    while case .ending(let ending) = state, ending.keys.isEmpty {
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
        if let following: SagaStage = ending.next { begin(following) } else { restart() }
      }
    }
    if case .waiting(var wait) = state, wait.isNew {
      let now = SagaTime(wallMilliseconds: milliseconds, elapsedMilliseconds: elapsed)
      wait.open(timeout: timeout(ofWaitAt: wait.step), at: now)
      state = .waiting(wait)
    }
    if outcome != nil || !hasRestarted && !isStaged { isExact = false }
    for at in events.indices.reversed() {
      guard events[at].milliseconds == 0 else { break }
      events[at].milliseconds = milliseconds
    }
  }

  /// Returns `nil` if the wait never times out.
  package func timeout(ofWaitAt step: Int) -> UInt64? {
    guard operations[step].outside != nil else { return SagaLimits.pauseMilliseconds }
    return role(of: step) == .retriable ? nil : UInt64(operations[step].timeoutMilliseconds)
  }

  private mutating func begin(_ next: SagaStage) {
    runs = 1
    guard !next.pauses else {
      forgetRun()
      state = .waiting(SagaWait(step: stage.start))
      return
    }
    stage = SagaStage(start: next.start, isUnwinding: next.isUnwinding)
    if !stage.isUnwinding { cause = nil }
    enter(stage.start)
  }

  private mutating func restart() {
    if SagaFault.conflictRestartsAll.isPlanted, !stage.isUnwinding { stage.start = 0 }
    runs += 1
    forgetRun()
    note(.restarted, stage.start)
    enter(stage.start)
  }

  /// A stage may restart often, so this discards its results and events, except the last conflict.
  private mutating func forgetRun() {
    let earlier: [SagaEvent] = events.filter {
      $0.kind != .died && $0.kind != .restarted && (stage.isUnwinding || $0.step < stage.start)
    }
    events = earlier + events.filter { $0.kind == .died }.suffix(1)
    guard !stage.isUnwinding else { return }
    kept = keptByNextRun
    for at in operations.stage(from: stage.start) where !kept.contains(at) { results[at] = nil }
  }

  /// Returns whether the saga's effects differ from what `outcome` promises.
  private func needsOperator(_ outcome: Outcome) -> Bool {
    let hasLeft = leftInPlace != 0 && !SagaFault.leftStepHidden.isPlanted
    let hasBroken = outOfBounds != 0 && !SagaFault.brokenBoundHidden.isPlanted
    return isIncomplete || isSuspect || outcome == .compensated && (hasLeft || hasBroken)
  }
}
