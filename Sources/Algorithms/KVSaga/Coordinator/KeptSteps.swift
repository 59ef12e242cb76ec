/// The steps that a restarted saga does not execute again, because their effects are still there.
///
/// A kept step retains its result. It is still sent in its turn, but only to take its write intent
/// (`SagaOperation.isKept`), on which the steps after the pivot rely.
struct KeptSteps: Hashable, Sendable {
  /// Bit `n` is set if step `n` is kept.
  var mask: UInt32 = 0

  func contains(_ step: Int) -> Bool { mask & (1 << step) != 0 }
}

extension KeptSteps {
  /// The steps that were left in place, and the checks that precede one on its key. Such a check
  /// would otherwise see the saga's own write.
  init(leftInPlace: UInt32, of operations: [SagaOperation]) {
    mask = leftInPlace
    for left in operations.indices where leftInPlace & (1 << left) != 0 {
      for at in 0..<left where operations[at].isCheck {
        if operations[at].isSameKey(as: operations[left]) { mask |= 1 << at }
      }
    }
  }

  /// Returns whether a kept step has written a result that a run from `start` would compute again.
  func usesRecomputedResult(of operations: [SagaOperation], from start: Int) -> Bool {
    operations.indices.contains { at in
      contains(at)
        && operations[at].value?.sources.contains { $0 >= start && !contains($0) } == true
    }
  }
}
