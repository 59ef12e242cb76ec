/// An operation in the compact form that the checking algorithms use. Register values are mapped to
/// small integers; 0 means absent.
struct LinearizabilityStep: Sendable {
  enum Action: Hashable, Sendable {
    case read(Int64)
    case write(Int64)
    case compareAndSet(expected: Int64, new: Int64)
    /// A failed cas: the register held a value other than `from`.
    case differs(from: Int64)
    case add(Int64)
    case addReturning(Int64, sum: Int64)
  }

  var action: Action
  var start: UInt64
  /// `nil` if the outcome is unknown.
  var end: UInt64?
  /// Index of the operation in the history.
  var source: Int

  /// Returns the state after this operation, or `nil` if the operation is illegal in `state`.
  func next(after state: Int64) -> Int64? { action.next(after: state) }
}

extension LinearizabilityStep.Action {
  func next(after state: Int64) -> Int64? {
    switch self {
    case .read(let value): value == state ? state : nil
    case .write(let value): value
    case .compareAndSet(let expected, let new): expected == state ? new : nil
    case .differs(let expected): expected != state ? state : nil
    case .add(let delta): state &+ delta
    case .addReturning(let delta, let sum): state &+ delta == sum ? sum : nil
    }
  }
}
