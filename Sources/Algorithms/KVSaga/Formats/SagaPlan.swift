internal import KVBase
internal import KVCommand

/// A saga as submitted to its coordinator: a definition with its inputs substituted.
package struct SagaPlan: Hashable, Sendable {
  package var createdMilliseconds: UInt64
  package var title: String
  package var steps: [SagaOperation]

  package init(createdMilliseconds: UInt64, title: String, steps: [SagaOperation]) {
    self.createdMilliseconds = createdMilliseconds
    self.title = title
    self.steps = steps
  }

  /// The plan with the flags that each step gets from the others.
  package var withStages: SagaPlan {
    var plan: SagaPlan = self
    plan.steps.noteStages()
    return plan
  }

  func encodeBody(into writer: inout ByteWriter) {
    writer.append(short: title)
    writer.append(UInt8(steps.count))
    for step in steps { step.encode(into: &writer) }
  }

  /// Digest of the title and the steps. The creation time is excluded.
  package var digest: UInt64 {
    var writer = ByteWriter()
    encodeBody(into: &writer)
    return XXH3.hash(writer.take())
  }

  /// The first invalid step and the reason, or `nil` if the plan is valid. A client can encode a
  /// plan without a JSON definition, so some of the rules for definitions are checked here too.
  package var problem: (step: Int, text: String)? {
    let pivot = steps.firstIndex { $0.role == .pivot }
    for (at, step) in steps.enumerated() {
      if let problem = problem(with: step, at, pivot: pivot) { return (at, problem) }
      if step.isExtended, let problem = conditionProblem(at) { return (at, problem) }
      if let problem = outsideProblem(at) ?? stageProblem(at) { return (at, problem) }
    }
    return nil
  }

  private func outsideProblem(_ at: Int) -> String? {
    let step: SagaOperation = steps[at]
    guard let outside: OutsideStep = step.outside else { return nil }
    if let problem: String = outside.problem { return problem }
    guard case .put(let input) = step.mutation, input.condition == .always, !step.isExtended,
      !step.isAP, !step.takesLock, step.retries == 0, step.compensation == .inverse,
      step.key == step.grantedKey, step.timeoutMilliseconds > 0
    else { return "is a task or a signal, but has the fields of a write" }
    guard input.value.count <= Limits.taskDataBytes else {
      return "has an input of \(input.value.count) bytes, and the limit is \(Limits.taskDataBytes)"
    }
    guard step.isSignal else { return nil }
    guard (1...SagaQueue.nameBytes).contains(step.name.utf8.count) else {
      return "is a signal, so its name must have 1 to \(SagaQueue.nameBytes) bytes"
    }
    if let rule: String = SagaQueue.problem(withPathSegment: step.name) {
      return "is a signal, so \(rule)"
    }
    return steps[..<at].contains { $0.key == step.key && $0.isSignal }
      ? "has the name of an earlier signal" : nil
  }

  private func stageProblem(_ at: Int) -> String? {
    let step: SagaOperation = steps[at]
    guard step.outside == nil, steps.isUndoneAfterRelease(at) else { return nil }
    let reason = "a later task or signal can cause its compensation"
    if step.takesLock {
      return "cannot take a lock, because \(reason) and a waiting saga holds no keys; reserve "
        + "with 'add', 'cas' or 'if_absent' instead"
    }
    guard step.writes, step.reversal == nil else { return nil }
    return "needs 'compensate', because \(reason) and a waiting saga keeps no old values; only "
      + "'add', 'cas' and a put with 'if_absent' need none"
  }

  private func conditionProblem(_ at: Int) -> String? {
    let step = steps[at]
    if step.isAP { return "is in an ap keyspace, so it cannot have a condition or a time to live" }
    if step.timeToLiveMilliseconds != 0, step.isCheck || step.mutation.kind != .put {
      return "has a time to live but is not a put"
    }
    if step.role == .retriable, step.isCheck || step.condition != .always {
      return "has a condition but comes after the pivot"
    }
    guard case .ifVersion = step.condition else { return nil }
    if steps[..<at].contains(where: { $0.isSameKey(as: step) }) {
      return "has 'if_version' but is not the first step on its key; move the condition there"
    }
    let isWrittenLater = steps[(at + 1)...].contains { $0.isSameKey(as: step) && !$0.isCheck }
    if isWrittenLater, !step.takesLock {
      return "has 'if_version', but the record could change before a later step writes it; "
        + "add \"lock\": true to step '\(step.name)'"
    }
    // Only a default compensation under a lock keeps the version for the saga's next run.
    let claims = steps.filter { $0.isSameKey(as: step) && $0.takesIntent }
    let reason = "has 'if_version', but a compensation would change the version before a restart"
    if let first = claims.first, !first.takesLock {
      return "\(reason); add \"lock\": true to step '\(first.name)'"
    }
    return claims.first { $0.compensation != .inverse }
      .map { "\(reason); remove 'compensate' from step '\($0.name)'" }
  }

  private func problem(with step: SagaOperation, _ at: Int, pivot: Int?) -> String? {
    if let problem = step.mutation.problem { return "is invalid: \(problem)" }
    if case .add(let add) = step.mutation, add.delta == .min {
      return "has an out-of-range delta (\(add.delta)): compensating the step would negate the "
        + "delta, which overflows 64 bits"
    }
    if let value = step.value {
      guard value.pieces.count <= SagaValue.maximumPieces else {
        return "has a value with more than \(SagaValue.maximumPieces) parts"
      }
      if let later: Int = value.sources.first(where: { $0 >= at }) {
        return "refers to the result of step \(later + 1), which is not an earlier step"
      }
      for case .field(let earlier, _, _) in value.pieces where steps[earlier].outside == nil {
        return "refers to a field of step \(earlier + 1), which is not a task or a signal"
      }
      for case .answer(let earlier, let field) in value.pieces {
        guard field == .version || !steps[earlier].isAP else {
          return "refers to '\(field.name)' of step \(earlier + 1), but a step in an ap keyspace "
            + "has no such result"
        }
      }
    }
    if step.context != nil, !step.isAP || step.mutation.kind != .delete {
      return "has a context, which only a delete in an ap keyspace with siblings can have"
    }
    if step.isAP {
      guard step.role == .retriable else {
        return "is in an ap keyspace and cannot be compensated; move it after the pivot"
      }
      let problem = step.mutation.problemWithoutConsensus
      return problem.map { "is in an ap keyspace: \($0)" }
    }
    switch step.role {
    case .compensatable:
      if let pivot, pivot < at { return "is marked as compensatable but comes after the pivot" }
      guard case .delete = step.mutation, !step.takesLock else { return nil }
      if steps.isUndoneAfterRelease(at) {
        return "is a delete, which no task or signal up to the pivot can follow; move it after the "
          + "pivot"
      }
      return "is a delete before the pivot without a lock; it needs one so that the record can be "
        + "restored"
    case .pivot: return pivot == at ? nil : "is a second pivot; a saga can have only one"
    case .retriable:
      guard let pivot, pivot < at else { return "is marked as retriable but is not after a pivot" }
      return step.takesLock ? "has a lock but comes after the pivot" : nil
    }
  }
}
