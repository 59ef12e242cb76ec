internal import KVBase
internal import KVCommand

/// A part of a saga that runs, restarts and releases its keys as a unit.
///
/// Each task, signal and *free write* is a stage of its own, and the steps between them form the
/// other stages. A free write takes no write intent. Its participant treats it like a pivot, and it
/// repeats after a conflict. Its saga holds no other key meanwhile, so it cannot deadlock.
package struct SagaStage: Hashable, Sendable {
  /// The first step.
  package var start: Int = 0
  /// Whether the stage only compensates the step `start`, whose own stage has released its keys.
  package var isUnwinding: Bool = false
  /// While unwinding, whether the last conflict has reserved the key for this saga.
  var isNext: Bool = false
  /// Whether the stage has reached `SagaLimits.attempts`, and restarts after a pause.
  var pauses: Bool = false

  /// Encoding: u8 first step, u8 flags (1: `isUnwinding`, 2: `isNext`, 4: `pauses`).
  func encode(into writer: inout ByteWriter) {
    writer.append(UInt8(start))
    writer.append(UInt8((isUnwinding ? 1 : 0) | (isNext ? 2 : 0) | (pauses ? 4 : 0)))
  }
}

extension SagaStage {
  init(from reader: inout ByteReader, steps: Int) throws(WireError) {
    let start: Int = try reader.readStepNumber()
    let flags: UInt8 = try reader.read()
    guard start < steps, flags < 8 else { throw .invalid("saga stage") }
    self.init(
      start: start, isUnwinding: flags & 1 != 0, isNext: flags & 2 != 0, pauses: flags & 4 != 0)
  }
}

extension [SagaOperation] {
  /// The steps from `first` to the end of its stage.
  package func stage(from first: Int) -> Range<Int> {
    if self[first].isOwnStage { return first..<first + 1 }
    return first..<(indices[first...].first { self[$0].isOwnStage } ?? count)
  }

  /// Whether a task or a signal after the step can still cause its compensation.
  package func isUndoneAfterRelease(_ step: Int) -> Bool {
    indices[(step + 1)...].contains { self[$0].outside != nil && self[$0].role != .retriable }
  }

  /// Sets the flags that follow from the other steps.
  mutating func noteStages() {
    var start = 0
    for at in indices {
      let isClaimed: Bool = indices[start..<at].contains {
        self[$0].takesIntent && self[$0].isSameKey(as: self[at])
      }
      self[at].isFree =
        self[at].role == .retriable && self[at].outside == nil && !self[at].isAP && !isClaimed
      if self[at].isOwnStage { start = at + 1 }
    }
    for at in indices {
      self[at].isReplacedLater = stage(from: at).dropFirst().contains {
        self[$0].isSameKey(as: self[at]) && !self[$0].isAddition
      }
    }
  }
}

extension SagaOperation {
  var isOwnStage: Bool { isFree || outside != nil }

  /// The write that compensates this step without a saved value, or `nil` if there is none. The
  /// step's value must be resolved.
  var reversal: KeyMutation? {
    if case .mutation(let custom) = compensation { return custom }
    switch mutation {
    case .add(let add): return .add(delta: 0 &- add.delta)
    case .put(let put):
      if case .ifValue(let expected) = put.condition {
        return .put(value: expected, condition: .ifValue(put.value))
      }
      return put.condition == .ifAbsent ? .delete(condition: .ifValue(put.value)) : nil
    case .append, .delete: return nil
    }
  }

  /// Returns the event for the response to a `reversal`, or `nil` if the saga is stuck. `original`
  /// is the result of the step.
  func event(forReversal result: CommandResult, of original: CommandResult?) -> SagaEvent.Kind? {
    switch result {
    case .keyspaceDropped: return .undone
    case .conditionFailed(let current) where compensation == .inverse:
      return current == .zero && reversal?.kind == .delete ? .undone : .leftInPlace
    case .added(let new, _):
      guard case .add(let step) = mutation, case .add(let inverse)? = reversal,
        case .added(let sum, _)? = original, new != sum &- step.delta
      else { return .undone }
      return step.isBroken(from: new &- inverse.delta, to: new) ? .outOfBounds : .undone
    default: return if case .effective = result.conclusion { .undone } else { nil }
    }
  }
}

extension KeyMutation.Add {
  /// Whether a compensation has moved a counter beyond these bounds, or further beyond them.
  func isBroken(from old: Int64, to new: Int64) -> Bool {
    new < min(old, minimum) || new > max(old, maximum)
  }
}
