@testable import JepsenHistory

/// An independent implementation of `OwnTimeWitness` for parts of a register's or a counter's
/// history, which uses another search.
struct NaiveOwnTime {
  var steps: [LinearizabilityStep]
  var starts: [Int64]

  /// Returns `nil` if there are too many possibilities to try.
  func isViolated(keeping kept: [Int], isFromAnyState: Bool) -> Bool? {
    let isKept = Set(kept)
    let from = kept.map { steps[$0].start }.min() ?? 0
    let last = kept.map { steps[$0].end ?? 0 }.max() ?? 0
    var items: [WitnessSearch.Item] = []
    for (position, step) in steps.enumerated() {
      if isKept.contains(position) {
        items.append(.init(step: step, end: step.end, isOptional: step.end == nil))
        continue
      }
      if isFromAnyState && (step.end ?? .max) < from || step.start > last { continue }
      var optional = step
      switch step.action {
      case .read, .differs: continue
      case .write(let value), .compareAndSet(_, let value): optional.action = .write(value)
      case .add(let delta), .addReturning(let delta, _): optional.action = .add(delta)
      }
      items.append(.init(step: optional, end: step.end, isOptional: true))
    }
    for start in isFromAnyState ? starts : [0] {
      switch WitnessSearch.isLinearizable(items, initial: start, maximumConfigurations: 200_000) {
      case true?: return false
      case false?: continue
      case nil: return nil
      }
    }
    return true
  }
}
