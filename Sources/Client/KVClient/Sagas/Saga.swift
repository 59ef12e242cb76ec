internal import KVBase
internal import KVCommand
package import KVSaga

/// The state of a saga at the time it was read.
///
/// A saga is a workflow that changes several records, which may be in different partitions. Either
/// each step takes effect once, or the completed steps are compensated (rolled back). In any other
/// case, the saga is `stuck` or `resolved`.
public struct Saga: Hashable, Sendable {
  /// The lifecycle state of a saga.
  public enum State: String, Hashable, Sendable {
    /// The saga is executing its steps, or waits for a task or a signal (`Saga.waiting`).
    case running
    /// The saga is compensating its completed steps.
    case compensating
    /// The saga is releasing its keys before it ends or restarts.
    case ending
    /// The saga needs an operator; see `retrySaga`, `skipSagaStep` and `resolveSaga`.
    case stuck
    /// Each step has taken effect once.
    case completed
    /// The saga was rolled back: each step that had taken effect was compensated.
    case compensated
    /// The saga has ended, but some of its effects may remain, so a person must check its records.
    /// A step was left in place (`Step.isLeftInPlace`), a compensation broke a bound
    /// (`Step.isOutOfBounds`), or an operator intervened.
    case resolved

    /// Whether the state is final.
    public var isEnd: Bool { self == .completed || self == .compensated || self == .resolved }
  }

  /// The result of a step that has taken effect.
  public enum Answer: Hashable, Sendable {
    /// The result of a put, a check, or a delete in an ap keyspace: the record's version. It is 0
    /// for a check that found no record.
    case written(version: UInt64)
    /// The result of an add: the new value of the counter.
    case added(sum: Int64, version: UInt64)
    /// The result of an append: the new length of the value, in bytes.
    case appended(length: Int, version: UInt64)
    /// The result of a delete: whether the record existed.
    case deleted(existed: Bool, version: UInt64)
  }

  /// The state of one step of a saga.
  public struct Step: Hashable, Sendable {
    /// The progress of a step.
    public enum State: String, Hashable, Sendable {
      /// The step is pending, is in flight or will never run. A stuck step also has this state
      /// after `retrySaga` or `resolveSaga`, even if its effect remains.
      case open
      /// The step has taken effect.
      case done
      /// The step was compensated. The default compensation may leave the record unchanged if
      /// another writer has changed it since; see `isLeftInPlace`.
      case undone
      /// The step was refused, conflicted with another saga, timed out or was aborted. If it took
      /// effect anyway, the state changes later.
      case refused
      /// The step needs an operator. Either the step was refused although it must succeed, or its
      /// compensation was refused.
      case stuck
      /// An operator skipped the step or its compensation.
      case skipped
    }

    /// The name of the step in the saga's definition.
    public var name: String
    /// The key of the record that the step changes. A task or a signal has an empty key.
    public var key: [UInt8]
    /// The state of the step. After a restart this refers to the latest attempt, but the step that
    /// conflicted stays `refused` until it runs again.
    public var state: State
    /// The result of the step in the latest attempt, or `nil` if the saga has recorded none. It
    /// remains after the step is compensated.
    public var answer: Answer?
    /// Whether a compensation of the step changed nothing, because the record had been written
    /// since. The later write may have built on the step's effect. A saga that restarts does not
    /// execute the step again. If it then completes, this is `false`.
    public var isLeftInPlace: Bool
    /// Whether a compensation of the step took the counter beyond the step's bounds, for example
    /// because a credit had already been spent. This stays `true` if the saga restarts.
    public var isOutOfBounds = false
    /// The result of a task or a signal. A value other than a string is JSON text.
    public var result: [String: String]? { reported?.strings }
    package var reported: StepResult?

    /// Creates a step, for example in a test double.
    public init(
      name: String, key: some KeyConvertible, state: State, answer: Answer? = nil,
      isLeftInPlace: Bool = false
    ) {
      self.name = name
      self.key = key.keyBytes
      self.state = state
      self.answer = answer
      self.isLeftInPlace = isLeftInPlace
    }
  }

  /// The ID under which the saga was started.
  public var id: String
  /// The name from the saga's definition.
  public var name: String
  /// The lifecycle state.
  public var state: State
  /// The steps, in execution order.
  public var steps: [Step]
  /// Why the saga is stuck or was last compensated. `nil` if neither applies or the saga has
  /// completed.
  public var reason: String?
  /// The number of attempts, from 1 to 100. A saga restarts when it conflicts with another saga
  /// over a record. The count starts again after a task or a signal.
  public var runs: Int
  /// The start time in milliseconds since 1970, by the clock of the partition that coordinates the
  /// saga.
  public var startedMilliseconds: UInt64
  /// The end time in milliseconds since 1970, or `nil` if the saga has not ended.
  public var endedMilliseconds: UInt64?
  /// The saga's history, oldest event first. At most the last 64 events are kept. A restart
  /// discards the earlier events, except for the conflict that caused it.
  public var events: [Event]
  /// The task or signal for which the saga waits, if any.
  public var waiting: Wait?
  /// Whether the cluster has purged the saga's record, and keeps only its ID, state and times. The
  /// name, the steps and the events are then empty, and `runs` is 0.
  public var isPurged: Bool { runs == 0 }

  /// Creates a saga, for example in a test double.
  public init(
    id: String, name: String, state: State, steps: [Step] = [], reason: String? = nil,
    runs: Int = 1, startedMilliseconds: UInt64 = 0, endedMilliseconds: UInt64? = nil,
    events: [Event] = []
  ) {
    self.id = id
    self.name = name
    self.state = state
    self.steps = steps
    self.reason = reason
    self.runs = runs
    self.startedMilliseconds = startedMilliseconds
    self.endedMilliseconds = endedMilliseconds
    self.events = events
  }

  package init(_ record: SagaRecord) {
    id = "\(record.id)"
    name = record.title
    runs = record.runs
    startedMilliseconds = record.age.milliseconds
    endedMilliseconds = record.outcome == nil ? nil : record.endedMilliseconds
    state =
      switch record.state {
      case _ where record.isStuck: .stuck
      case .running, .waiting: record.stage.isUnwinding ? .compensating : .running
      case .compensating: .compensating
      case .ending(let ending) where ending.next != nil:
        record.isRollingBack ? .compensating : .running
      case .ending: .ending
      case .stuck: .stuck
      case .ended(.completed): .completed
      case .ended(.compensated): .compensated
      case .ended(.resolved): .resolved
      }
    let names = record.operations.map(\.name)
    let events = record.events.map { Event($0, names) }
    self.events = events
    reason = SagaReason(record).message
    waiting = Wait(record)
    steps = record.operations.indices.prefix(record.isPurged ? 0 : .max).map { at in
      let operation = record.operations[at]
      let answer = record.results[at].flatMap { Answer($0) }
      let last = events.last { $0.step == operation.name }
      var state = last?.kind.stepState ?? .open
      // A step that an earlier run left in place has a result, even if it has since conflicted.
      if answer != nil, last == nil || state == .refused { state = .done }
      let reported: StepResult? = record.result(of: at)
      // A signal can have a result before its step is reached.
      if reported != nil, last == nil, at < record.stage.start { state = .done }
      var step = Step(
        name: operation.name, key: operation.outside == nil ? operation.key.array : [],
        state: state, answer: answer,
        isLeftInPlace: record.isLeftInPlace(at))
      step.isOutOfBounds = record.isOutOfBounds(at)
      step.reported = reported
      return step
    }
  }
}

extension Saga.Answer {
  fileprivate init?(_ result: CommandResult) {
    switch result {
    case .written(let version): self = .written(version: version.rawValue)
    case .added(let sum, let version): self = .added(sum: sum, version: version.rawValue)
    case .appended(let length, let version):
      self = .appended(length: Int(length), version: version.rawValue)
    case .deleted(let existed, let version):
      self = .deleted(existed: existed, version: version.rawValue)
    default: return nil
    }
  }
}

/// Builds the message that explains why a saga is stuck, was compensated or is resolved.
private struct SagaReason {
  private let record: SagaRecord

  init(_ record: SagaRecord) { self.record = record }

  var message: String? {
    if record.isSuspect {
      return (cause.map { "\($0); " } ?? "")
        + "a recovery may have lost or repeated one of its writes"
    }
    guard record.hasInexactRestart else { return cause }
    return (cause.map { "\($0); " } ?? "")
      + "a restart before cluster version 6 may have repeated a step or a compensation"
  }

  private var cause: String? {
    switch record.state {
    case .stuck(let running, let refusal) where record.stage.isUnwinding:
      return notCompensated(running.step, refusal)
    case .stuck(let running, let refusal): return refused(running.step, refusal)
    case .compensating(let undoing):
      for (number, step) in undoing.steps.enumerated() {
        if case .stuck(let refusal) = step { return notCompensated(number, refusal) }
      }
    case .ended(.completed): return nil
    case .running, .waiting, .ending, .ended: break
    }
    switch record.cause {
    case .refused(let step, let refusal): return refused(step, refusal)
    case .timedOut(let step): return "step '\(name(step))' timed out"
    case .died(let step, _): return "step '\(name(step))' conflicted with another saga"
    case .aborted(let step): return "the saga was aborted at step '\(name(step))'"
    case nil: return nil
    }
  }

  private func notCompensated(_ step: Int, _ refusal: CommandResult) -> String {
    "step '\(name(step))' cannot be compensated: \(describe(refusal, of: step))"
  }

  private func refused(_ step: Int, _ refusal: CommandResult) -> String {
    let reason = unmetCondition(refusal, of: step) ?? describe(refusal, of: step)
    return "step '\(name(step))' was refused: \(reason)"
  }

  private func unmetCondition(_ refusal: CommandResult, of step: Int) -> String? {
    guard case .conditionFailed(let current) = refusal, step < record.operations.count else {
      return nil
    }
    switch record.operations[step].condition {
    case .ifPresent where current == .zero, .ifVersion where current == .zero:
      return "the record does not exist"
    case .ifAbsent where current != .zero: return "the record already exists"
    case .ifVersion(let expected) where expected != current:
      return "the record has version \(current.rawValue) instead of \(expected.rawValue)"
    default: return nil
    }
  }

  private func name(_ step: Int) -> String {
    step < record.operations.count ? record.operations[step].name : "\(step + 1)"
  }

  private func describe(_ result: CommandResult, of step: Int) -> String {
    switch result.conclusion {
    case .conditionFailed:
      guard step < record.operations.count, case .put(let put) = record.operations[step].mutation,
        put.condition == .ifAbsent
      else { return "the record does not have the expected value" }
      return "the record already exists"
    case .outOfRange(let reason), .refused(let reason):
      return reason.isEmpty ? "no reason was given" : reason
    case .keyspaceDropped: return "the keyspace was permanently dropped"
    case .effective, .sessionRefused, .misuse, .other: return "\(result)"
    }
  }
}
