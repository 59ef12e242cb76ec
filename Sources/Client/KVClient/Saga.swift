internal import KVBase
internal import KVCommand
package import KVSaga

/// A workflow over records of any partitions: it takes effect as a whole, or what it did is undone.
/// As its home had it when it was read.
public struct Saga: Hashable, Sendable {
  /// Where it stands.
  public enum State: String, Hashable, Sendable {
    /// Its steps are being carried out.
    case running
    /// What was done is being undone.
    case compensating
    /// All is decided, and its locks are being released.
    case ending
    /// It needs a person: see `retrySaga`, `skipSagaStep` and `resolveSaga`.
    case stuck
    /// All of its steps have taken effect.
    case completed
    /// None of its steps has an effect any more.
    case compensated
    /// A person has ended it: some effects may stand.
    case resolved

    /// It does not change any more.
    public var isEnd: Bool { self == .completed || self == .compensated || self == .resolved }
  }

  /// What a step has answered.
  public enum Answer: Hashable, Sendable {
    /// A put, and a delete in an ap keyspace: the record's version.
    case written(version: UInt64)
    /// An addition: the sum.
    case added(sum: Int64, version: UInt64)
    /// An append: bytes of the value.
    case appended(length: Int, version: UInt64)
    /// A delete: whether there was a record.
    case deleted(existed: Bool, version: UInt64)
  }

  /// One of its steps.
  public struct Step: Hashable, Sendable {
    /// What has come of it.
    public enum State: String, Hashable, Sendable {
      /// It has not taken effect yet, or never will.
      case open
      /// It has taken effect.
      case done
      /// It had, and has no longer; or somebody else has replaced what it wrote.
      case undone
      /// It was refused, or given up before it took effect.
      case refused
      /// It was refused where that may not be, or can't be undone.
      case stuck
      /// A person has left it as it was.
      case skipped
    }

    /// As the definition names it.
    public var name: String
    /// The record that it changes.
    public var key: [UInt8]
    /// What has come of it, in the present run or in the last one.
    public var state: State
    /// What it has answered; `nil`: it has not taken effect.
    public var answer: Answer?
  }

  /// Under which it was started.
  public var id: String
  /// The definition's.
  public var name: String
  /// Where it stands.
  public var state: State
  /// In their order.
  public var steps: [Step]
  /// Why it was undone, or is stuck; `nil`: there is no reason to.
  public var reason: String?
  /// How often it has begun anew, since another saga had one of its records, and once more.
  public var runs: Int
  /// When it was started, by the clock of its home, in milliseconds since 1970.
  public var startedMilliseconds: UInt64
  /// When it ended; `nil`: it has not.
  public var endedMilliseconds: UInt64?
  /// What has happened, the first of it first. Of more than 64 events the last ones.
  public var events: [Event]

  package init(_ record: SagaRecord) {
    id = "\(record.id)"
    name = record.title
    runs = record.runs
    startedMilliseconds = record.age.milliseconds
    endedMilliseconds = record.outcome == nil ? nil : record.endedMilliseconds
    state =
      switch record.state {
      case _ where record.isStuck: .stuck
      case .running: .running
      case .compensating: .compensating
      case .ending: .ending
      case .stuck: .stuck
      case .ended(.completed): .completed
      case .ended(.compensated): .compensated
      case .ended(.resolved): .resolved
      }
    let names = record.operations.map(\.name)
    let events = record.events.map { Event($0, names) }
    self.events = events
    reason = SagaReason(record).sentence
    steps = record.operations.indices.map { at in
      let operation = record.operations[at]
      let answer = record.results[at].flatMap { Answer($0) }
      let last = events.last { $0.step == operation.name }
      return Step(
        name: operation.name, key: operation.key.array,
        state: last?.kind.stepState ?? (answer == nil ? .open : .done), answer: answer)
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

/// Why a saga does not go on, or was undone.
private struct SagaReason {
  private let record: SagaRecord

  init(_ record: SagaRecord) { self.record = record }

  var sentence: String? {
    switch record.state {
    case .stuck(let running, let refusal): return refused(running.step, refusal)
    case .compensating(let undoing):
      for (number, step) in undoing.steps.enumerated() {
        if case .stuck(let refusal) = step {
          return "'\(name(number))' can't be undone: \(words(refusal, of: number))"
        }
      }
    case .ended(.completed): return nil
    case .running, .ending, .ended: break
    }
    switch record.cause {
    case .refused(let step, let refusal): return refused(step, refusal)
    case .timedOut(let step): return "'\(name(step))' was not answered in time"
    case .died(let step, _): return "another saga had the record of '\(name(step))'"
    case .aborted(let step): return "it was given up at '\(name(step))'"
    case nil: return nil
    }
  }

  private func refused(_ step: Int, _ refusal: CommandResult) -> String {
    "'\(name(step))' was refused: \(words(refusal, of: step))"
  }

  private func name(_ step: Int) -> String {
    step < record.operations.count ? record.operations[step].name : "\(step + 1)"
  }

  private func words(_ result: CommandResult, of step: Int) -> String {
    switch result.conclusion {
    case .conditionFailed:
      guard step < record.operations.count, case .put(let put) = record.operations[step].mutation,
        put.condition == .ifAbsent
      else { return "the record has not the value that it expects" }
      return "there is such a record already"
    case .outOfRange(let reason), .refused(let reason): return reason
    case .keyspaceDropped: return "the keyspace was dropped, and does not come back"
    case .effective, .sessionRefused, .misuse, .other: return "\(result)"
    }
  }
}
