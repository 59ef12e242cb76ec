internal import KVBase
internal import KVSaga

extension Saga {
  /// An entry in a saga's history.
  public struct Event: Hashable, Sendable {
    /// The type of an event.
    public enum Kind: String, Hashable, Sendable {
      /// The step took effect.
      case done
      /// The step was refused, so the earlier steps are compensated.
      case refused
      /// Another saga was using the step's record. This saga compensates its completed steps and
      /// then restarts, unless it is aborted, has made 100 attempts or must end as `resolved`.
      case displaced
      /// The step received no response within its timeout.
      case timedOut = "timed_out"
      /// The saga was aborted on request.
      case aborted
      /// The step was compensated.
      case undone
      /// A step or compensation that must succeed was refused. The saga needs an operator.
      case stuck
      /// The step was refused and is being retried automatically, or a worker has asked for that.
      case retried
      /// An operator requested a retry.
      case ordered
      /// An operator skipped the step or its compensation.
      case skipped
      /// An operator ended the saga and left its effects in place.
      case resolved
      /// The saga started a new attempt.
      case begunAnew = "begun_anew"
    }

    /// The type of the event.
    public var kind: Kind
    /// The name of the affected step, or `nil` for `begunAnew`.
    public var step: String?
    /// The time of the event in milliseconds since 1970, by the clock of the saga's coordinator
    /// partition.
    public var milliseconds: UInt64
    /// Whether this is an `undone` event whose compensation changed nothing, because the record had
    /// been written since the step.
    public var isLeftInPlace: Bool
    /// Whether this is an `undone` event whose compensation took the counter beyond the step's
    /// bounds.
    public var isOutOfBounds = false

    /// Creates an event, for example in a test double.
    public init(kind: Kind, step: String?, milliseconds: UInt64 = 0, isLeftInPlace: Bool = false) {
      self.kind = kind
      self.step = step
      self.milliseconds = milliseconds
      self.isLeftInPlace = isLeftInPlace
    }

    init(_ event: SagaEvent, _ names: [String]) {
      kind =
        switch event.kind {
        case .done: .done
        case .refused: .refused
        case .died: .displaced
        case .timedOut: .timedOut
        case .aborted: .aborted
        case .undone, .leftInPlace, .outOfBounds: .undone
        case .stuck: .stuck
        case .retried: .retried
        case .retryRequested: .ordered
        case .skipped: .skipped
        case .resolved: .resolved
        case .restarted: .begunAnew
        }
      let isOfStep = event.kind != .restarted && event.step < names.count
      step = isOfStep ? names[event.step] : nil
      milliseconds = event.milliseconds
      isLeftInPlace = event.kind == .leftInPlace
      isOutOfBounds = event.kind == .outOfBounds
    }
  }
}

extension Saga.Event.Kind {
  /// The state that a step is in after an event of this kind.
  var stepState: Saga.Step.State {
    switch self {
    case .done: .done
    case .undone: .undone
    case .refused, .displaced, .timedOut, .aborted: .refused
    case .stuck: .stuck
    case .skipped: .skipped
    case .retried, .ordered, .resolved, .begunAnew: .open
    }
  }
}
