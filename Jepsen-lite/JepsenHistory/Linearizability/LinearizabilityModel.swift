/// The sequential specification of an object, for the linearizability searches. States and actions
/// are represented as integers. An action is an operation with its arguments and result, such as
/// "read 5".
protocol SearchModel {
  /// Returns the state after `action`, or `nil` if the action is illegal in `state`.
  mutating func next(_ action: Int, after state: Int64) -> Int64?
  /// Returns whether `action` never changes the state.
  func isObservation(_ action: Int) -> Bool
  /// Returns the state that the update `action` always produces. Returns `nil` if the result varies
  /// or `action` is an observation.
  func produced(by action: Int) -> Int64?
  /// Returns the only state in which `action` is legal, or `nil` if there is no single such state.
  func needed(by action: Int) -> Int64?
  /// Returns whether any write may matter to `action`, although `action` requires no particular
  /// state. An example is a failed cas, which accepts every state but one.
  func observesAny(_ action: Int) -> Bool
  /// Returns the forbidden state if `action` is legal in all states but one, as a failed cas is.
  /// Otherwise returns `nil`.
  func excluded(by action: Int) -> Int64?
  /// True if states are only IDs of values, as in a register, rather than quantities. States must
  /// then be small non-negative integers. An action may only test whether the state equals its
  /// `needed(by:)` or `excluded(by:)` state.
  var hasSymbolicStates: Bool { get }
  /// Returns true if `action` commutes with every other update. If both are legal, their order must
  /// not matter. Also, applying `action` first must never make the other update illegal.
  func commutes(_ action: Int) -> Bool
}

extension SearchModel {
  var hasSymbolicStates: Bool { false }
  func excluded(by action: Int) -> Int64? { nil }
  /// Returns whether `action` is a blind write: legal in every state, and always producing the same
  /// state.
  func isBlind(_ action: Int) -> Bool {
    produced(by: action) != nil && needed(by: action) == nil && !observesAny(action)
  }
}

/// The sequential specification of registers and counters.
struct StepModel: SearchModel {
  let actions: [LinearizabilityStep.Action]
  /// Whether adds commute. They do not if any add returns the sum, because the sum reveals which
  /// adds preceded it.
  private let canCommute: Bool
  let hasSymbolicStates: Bool

  /// - Parameter isCounter: True if states are sums rather than IDs of register values.
  init(_ actions: [LinearizabilityStep.Action], isCounter: Bool) {
    self.actions = actions
    hasSymbolicStates = !isCounter
    canCommute = actions.allSatisfy {
      switch $0 {
      case .add, .read: true
      default: false
      }
    }
  }

  func excluded(by action: Int) -> Int64? {
    if case .differs(let state) = actions[action] { state } else { nil }
  }

  func next(_ action: Int, after state: Int64) -> Int64? { actions[action].next(after: state) }

  func isObservation(_ action: Int) -> Bool {
    switch actions[action] {
    case .read, .differs: true
    case .write, .compareAndSet, .add, .addReturning: false
    }
  }

  func produced(by action: Int) -> Int64? {
    switch actions[action] {
    case .write(let value), .compareAndSet(_, let value): value
    case .addReturning(_, let sum): sum
    case .read, .differs, .add: nil
    }
  }

  func needed(by action: Int) -> Int64? {
    switch actions[action] {
    case .read(let value), .compareAndSet(let value, _): value
    case .addReturning(let delta, let sum): sum &- delta
    case .write, .differs, .add: nil
    }
  }

  func observesAny(_ action: Int) -> Bool {
    if case .differs = actions[action] { true } else { false }
  }

  func commutes(_ action: Int) -> Bool {
    guard canCommute, case .add = actions[action] else { return false }
    return true
  }
}
