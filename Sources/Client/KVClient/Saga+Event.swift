internal import KVBase
internal import KVSaga

extension Saga {
  /// Something that has happened to a saga.
  public struct Event: Hashable, Sendable {
    /// What.
    public enum Kind: String, Hashable, Sendable {
      /// The step has taken effect.
      case done
      /// It was refused, and what came before it is undone.
      case refused
      /// Another saga had its record: this one is undone, and begins anew.
      case displaced
      /// It was not answered in time.
      case timedOut = "timed_out"
      /// Somebody has given the saga up.
      case aborted
      /// The step has no effect any more.
      case undone
      /// It was refused where that may not be: a person has to decide.
      case stuck
      /// It was refused, and is tried again.
      case retried
      /// A person has had it tried once more.
      case ordered
      /// A person has left it out, or has let it stand.
      case skipped
      /// A person has ended the saga as it is.
      case resolved
      /// The saga has begun anew.
      case begunAnew = "begun_anew"
    }

    /// What has happened.
    public var kind: Kind
    /// To which step; `nil`: to the saga as a whole.
    public var step: String?
    /// When, by the clock of the saga's home, in milliseconds since 1970.
    public var milliseconds: UInt64

    init(_ event: SagaEvent, _ names: [String]) {
      kind =
        switch event.kind {
        case .done: .done
        case .refused: .refused
        case .died: .displaced
        case .timedOut: .timedOut
        case .aborted: .aborted
        case .undone: .undone
        case .stuck: .stuck
        case .retried: .retried
        case .ordered: .ordered
        case .skipped: .skipped
        case .resolved: .resolved
        case .begunAnew: .begunAnew
        }
      let isOfStep = event.kind != .begunAnew && event.step < names.count
      step = isOfStep ? names[event.step] : nil
      milliseconds = event.milliseconds
    }
  }
}

extension Saga.Event.Kind {
  /// What a step has come to by it.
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
