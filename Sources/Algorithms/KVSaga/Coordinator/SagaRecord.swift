package import KVBase
package import KVCommand

/// Where a saga stands, as its home's log says: a value that each entry changes.
///
///     running ── all steps done ─────────────▶ ending ──▶ completed
///       │ a step refused, or given up             ▲
///       └──▶ compensating ── all undone ──────────┤────▶ compensated, or the next run
///                │ a compensation refused         │
///                └──▶ stuck ── a person decides ──┘────▶ resolved
///
/// While it is *ending* its marks are removed. A client hears of the end afterwards: by then every
/// reader sees the outcome.
package struct SagaRecord: Hashable, Sendable {
  package let id: SagaID
  /// The definition's, for people.
  package let title: String
  /// Of what was asked for: the same id with another body is another saga.
  package let digest: UInt64
  package internal(set) var operations: [SagaOperation]
  package let age: SagaAge
  package internal(set) var run: SagaRun
  package internal(set) var runs = 1
  package internal(set) var state = State.running(Running())
  /// By step, of the present run.
  package internal(set) var results: [CommandResult?]
  /// Of the last run that was undone.
  package internal(set) var cause: Cause?
  /// What has happened in the present run, and why the one before was undone. Of more than
  /// `Limits.sagaEvents` the first are forgotten.
  package internal(set) var events: [SagaEvent] = []
  /// Log time of the home; 0: it has not ended.
  package internal(set) var endedMilliseconds: UInt64 = 0
  /// Steps that any run may have sent: their keys may have a reservation.
  var reached = 0
  /// An effect stands that should have been undone, or a step was left out.
  var isIncomplete = false

  package init(
    _ id: SagaID, title: String = "", digest: UInt64, _ operations: [SagaOperation], run: SagaRun,
    milliseconds: UInt64
  ) {
    precondition(!operations.isEmpty, "a saga without steps: \(id)")
    self.id = id
    self.title = title
    self.digest = digest
    self.operations = operations
    self.run = run
    age = SagaAge(milliseconds: milliseconds, first: run)
    results = Array(repeating: nil, count: operations.count)
  }

  /// What it keeps of values.
  var bytes: Int { operations.reduce(0) { $0 + $1.bytes } }

  package var outcome: Outcome? { if case .ended(let outcome) = state { outcome } else { nil } }

  /// A person has to decide.
  package var isStuck: Bool {
    switch state {
    case .stuck: true
    case .compensating(let undoing): compensations(undoing).isEmpty
    case .running, .ending, .ended: false
    }
  }

  private mutating func note(_ kind: SagaEvent.Kind, _ step: Int) {
    if events.count >= Limits.sagaEvents { events.removeFirst() }
    events.append(SagaEvent(kind, step: step))
  }

  // MARK: Answers

  package mutating func answered(_ number: Int, attempt: UInt32, _ answer: SagaStepAnswer) {
    guard case .running(let running) = state, number == running.step else { return }
    switch answer {
    case .applied(let result): advance(result)
    // It comes again. A run that goes on has not ended anywhere.
    case .busy, .ended: break
    // A later attempt, or the fence, decides.
    case .refused(let result):
      if attempt == running.attempt { refused(running, result) }
    case .died(let isNext):
      guard attempt == running.attempt, operations[number].role != .retriable else { return }
      note(.died, number)
      cause = running.isAborted ? .aborted(step: number) : .died(step: number, isNext: isNext)
      compensate(mayHaveRun: false, beginsAnew: !running.isAborted)
    }
  }

  private mutating func refused(_ running: Running, _ result: CommandResult) {
    let operation = operations[running.step]
    if !running.isFencing, running.attempt < UInt32(operation.retries) {
      note(.retried, running.step)
      var next = running
      next.attempt += 1
      state = .running(next)
    } else if operation.role == .retriable {
      guard !running.isFencing else { return }
      note(.stuck, running.step)
      state = .stuck(running, result)
    } else {
      note(.refused, running.step)
      cause = .refused(step: running.step, result)
      compensate(mayHaveRun: false, beginsAnew: false)
    }
  }

  /// A step has not been answered for too long. Steps after the pivot are waited for.
  package mutating func timedOut(_ number: Int, attempt: UInt32) {
    guard case .running(var running) = state, number == running.step, attempt == running.attempt,
      !running.isFencing
    else { return }
    switch operations[number].role {
    case .compensatable:
      note(.timedOut, number)
      cause = .timedOut(step: number)
      compensate(
        mayHaveRun: !SagaFault.silenceTakenForRefusal.isPlanted, beginsAnew: false)
    case .pivot where SagaFault.pivotTakenForRefused.isPlanted:
      compensate(mayHaveRun: false, beginsAnew: false)
    case .pivot:
      running.isFencing = true
      state = .running(running)
    case .retriable: break
    }
  }

  package mutating func fenced(_ number: Int, _ answer: SagaUndoAnswer) {
    guard case .running(let running) = state, running.isFencing, number == running.step else {
      return
    }
    switch answer {
    case .applied(let result): advance(result)
    case .never where operations[number].role == .pivot:
      // Giving it up was noted when it was asked for.
      if !running.isAborted { note(.timedOut, number) }
      cause = running.isAborted ? .aborted(step: number) : .timedOut(step: number)
      compensate(mayHaveRun: false, beginsAnew: false)
    case .never: leaveOut()
    case .undone, .stuck, .closed, .ended: break
    }
  }

  /// A person goes on without the present step.
  private mutating func leaveOut() {
    isIncomplete = true
    advance(nil)
  }

  private mutating func advance(_ result: CommandResult?) {
    guard case .running(let running) = state else { return }
    if result != nil { note(.done, running.step) }
    results[running.step] = result
    reached = max(reached, running.step + 1)
    let next = running.step + 1
    if next == operations.count { return end(isIncomplete ? .resolved : .completed) }
    state = .running(Running(step: next))
    // What an earlier step answered may make no value for this one.
    guard operations[next].resolved(results) == nil else { return }
    if operations[next].role == .retriable {
      note(.stuck, next)
      state = .stuck(Running(step: next), .notAnInteger)
    } else {
      note(.refused, next)
      cause = .refused(step: next, .notAnInteger)
      compensate(mayHaveRun: false, beginsAnew: false)
    }
  }

  // MARK: Steps in ap keyspaces

  /// A coordinator has a version for the step; the first that is recorded is the one.
  package mutating func versioned(_ number: Int, _ version: Version) {
    guard case .running(var running) = state, number == running.step,
      running.version == nil || SagaFault.versionGivenAnew.isPlanted, operations[number].isQuorum
    else { return }
    running.version = version
    state = .running(running)
  }

  /// The version is one that no replica takes any more, and the step had no effect with it.
  package mutating func outdated(_ number: Int, _ version: Version) {
    guard case .running(var running) = state, number == running.step, running.version == version
    else { return }
    running.version = nil
    state = .running(running)
  }

  // MARK: Compensation

  /// `mayHaveRun`: nobody knows whether the present step has taken effect.
  private mutating func compensate(mayHaveRun: Bool, beginsAnew: Bool) {
    guard case .running(let running) = state else { return }
    reached = max(reached, running.step + 1)
    let last = mayHaveRun ? running.step : running.step - 1
    let steps = operations.indices.map { $0 <= last ? Undoing.waiting : .unnecessary }
    state = .compensating(Compensating(steps: steps, beginsAnew: beginsAnew))
    finishCompensation()
  }

  package mutating func compensated(_ number: Int, _ answer: SagaUndoAnswer) {
    guard case .compensating(var undoing) = state, undoing.steps.indices.contains(number) else {
      return
    }
    switch undoing.steps[number] {
    case .unnecessary, .done: return
    case .waiting, .stuck, .closing: break
    }
    switch answer {
    case .undone:
      note(.undone, number)
      undoing.steps[number] = .done
    case .never: undoing.steps[number] = .done
    case .closed:
      note(.skipped, number)
      undoing.steps[number] = .done
      isIncomplete = true
    case .stuck(let why):
      // An answer to what was asked before a person has decided.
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
    end(undoing.beginsAnew && runs < Limits.sagaRuns ? nil : .compensated)
  }

  // MARK: The end

  private mutating func end(_ outcome: Outcome?) {
    // All that any run has reached, where the saga ends; else the keys of this run. Replicas of ap
    // keyspaces know of no saga.
    let keys = operations.indices.prefix(reached).filter { at in
      !operations[at].isQuorum
        && !operations[..<at].contains { $0.isSameKey(as: operations[at]) }
    }
    state = .ending(Ending(outcome: outcome, keys: keys))
  }

  /// The key of a step has heard that the run has ended. When all keys have, an outcome follows, or
  /// another run. What was said before the saga was given up is no final end.
  package mutating func endHeard(_ number: Int, isFinal: Bool) {
    guard case .ending(var ending) = state, isFinal == (ending.outcome != nil) else { return }
    ending.keys.removeAll { $0 == number }
    state = .ending(ending)
  }

  /// The entry of log time `milliseconds` has changed the record. Where all keys have heard of the
  /// end, an outcome follows, or the run `next`.
  mutating func finish(next: SagaRun, at milliseconds: UInt64) {
    if case .ending(let ending) = state, ending.keys.isEmpty {
      if let outcome = ending.outcome {
        state = .ended(outcome)
        endedMilliseconds = milliseconds
        // It is only remembered from now on.
        operations = operations.map(\.withoutValues)
      } else {
        run = next
        runs += 1
        // Of the runs before only the last is told of: there may be many.
        events = events.filter { $0.kind == .died }.suffix(1)
        note(.begunAnew, 0)
        results = Array(repeating: nil, count: operations.count)
        state = .running(Running())
      }
    }
    for at in events.indices.reversed() {
      guard events[at].milliseconds == 0 else { break }
      events[at].milliseconds = milliseconds
    }
  }

  // MARK: Orders of a person

  package enum Order: UInt8, Sendable {
    /// Try once more what was refused.
    case retry = 1
    /// Go on without the step, or let an effect stand that can't be undone.
    case skip = 2
    /// End it as it is.
    case resolve = 3
    /// Undo what was done.
    case abort = 4
  }

  /// Why it can't be carried out; `nil`: it can.
  package func refusal(of order: Order) -> SagaRefusal? {
    guard order == .abort else { return isStuck ? nil : .notStuck }
    return isStuck ? .stuck : canBeAborted ? nil : .decided
  }

  package mutating func order(_ order: Order) {
    guard refusal(of: order) == nil else { return }
    switch (order, state) {
    case (.abort, _): abort()
    case (.resolve, _):
      note(.resolved, stuckStep)
      end(.resolved)
    case (_, .stuck(let running, _)): decide(order, running)
    case (_, .compensating(var undoing)):
      // The effects that are let stand are noted when their groups have answered.
      if order == .retry { note(.ordered, stuckStep) }
      for at in undoing.steps.indices {
        guard case .stuck = undoing.steps[at] else { continue }
        undoing.steps[at] = order == .skip ? .closing : .waiting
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

  private mutating func decide(_ order: Order, _ stuck: Running) {
    var running = stuck
    if order == .skip {
      note(.skipped, running.step)
      running.isFencing = true
      state = .running(running)
      // Nobody could see to it that a write in an ap keyspace never comes.
      if operations[running.step].isQuorum { leaveOut() }
      return
    }
    // Else what earlier steps answered still makes no value.
    guard operations[running.step].resolved(results) != nil else { return }
    note(.ordered, running.step)
    running.attempt += 1
    running.version = nil
    state = .running(running)
  }

  /// False once it is decided how it ends.
  private var canBeAborted: Bool {
    switch state {
    case .running(let running):
      operations[running.step].role != .retriable && !running.isAborted
    case .compensating(let undoing): undoing.beginsAnew
    case .ending(let ending): ending.outcome == nil
    case .stuck, .ended: false
    }
  }

  private mutating func abort() {
    switch state {
    case .running(var running):
      note(.aborted, running.step)
      if operations[running.step].role == .pivot {
        running.isFencing = true
        running.isAborted = true
        state = .running(running)
      } else {
        cause = .aborted(step: running.step)
        compensate(mayHaveRun: !SagaFault.abortForgetsLastStep.isPlanted, beginsAnew: false)
      }
    case .compensating(var undoing):
      note(.aborted, cause?.step ?? 0)
      cause = .aborted(step: cause?.step ?? 0)
      undoing.beginsAnew = false
      state = .compensating(undoing)
    case .ending:
      note(.aborted, cause?.step ?? 0)
      cause = .aborted(step: cause?.step ?? 0)
      end(.compensated)
    case .stuck, .ended: break
    }
  }
}
