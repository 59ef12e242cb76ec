import KVBase
import KVCommand
import KVSaga

/// The effects of one saga over all its runs, as the participants' models have seen them. The
/// saga's outcome must describe them.
struct SagaEffects {
  /// What became of a write of a saga step.
  enum Fate {
    case inEffect
    case removed
    case leftInPlace
    /// A custom compensation ran that is not the step's inverse, such as one that charges a fee.
    case cancelled
  }

  struct Write {
    var tag: ExpectedValue.Tag
    var fate = Fate.inEffect
    var hasBrokenBound = false

    var remains: Bool { fate == .inEffect || fate == .leftInPlace }
  }

  let writes: [Write]
  /// The saga's steps, with the values that its record drops when it ends.
  let operations: [SagaOperation]
  /// Whether the saga conflicted while its coordinator was below `ClusterVersion.sixth`.
  let hasOldConflict: Bool

  func check(_ record: SagaRecord) throws {
    guard let problem = problem(with: record) else { return }
    throw SagaViolation(
      "saga \(record.id) ended as \(record.outcome.map { "\($0)" } ?? "nothing"), but \(problem)")
  }

  private func problem(with record: SagaRecord) -> String? {
    if record.hasInexactRestart {
      return hasOldConflict ? nil : "it never restarted under the old rules"
    }
    // An operator's skip sets the same flag as an old restart, so the record cannot show both.
    let wasSkipped = record.events.contains { $0.kind == .skipped }
    if hasOldConflict, wasSkipped, record.outcome == .resolved { return nil }
    for step in operations.indices {
      let times = writes.count { $0.tag.step == step && $0.fate != .removed }
      if times > 1 { return "step \(step) or its custom compensation took effect \(times) times" }
    }
    let remaining = writes.first(where: \.remains)
    let broken = writes.first(where: \.hasBrokenBound)
    switch record.outcome {
    case .completed: return completionProblem
    case .compensated:
      return remaining.map { "\($0.tag) is still in effect" }
        ?? broken.map { "the compensation of \($0.tag) broke a bound" }
    case .resolved, nil:
      return record.isRolledBack && remaining == nil && broken == nil ? "no effect remains" : nil
    }
  }

  private var completionProblem: String? {
    for (step, operation) in operations.enumerated() where operation.writes && !operation.isAP {
      guard let write = writes.first(where: { $0.tag.step == step && $0.remains }) else {
        return "step \(step) is not in effect, or a custom compensation has cancelled it"
      }
      for case .answer(let source, _) in operation.value?.pieces ?? []
      where writes.contains(where: { $0.tag.step == source && $0.tag.run > write.tag.run }) {
        return "\(write.tag) used a result of step \(source), which has run again since"
      }
    }
    return nil
  }
}
