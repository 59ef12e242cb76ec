package import KVBase
internal import KVCommand

/// A message from a saga's coordinator to a participant (the group that owns a step's key). It may
/// be lost, duplicated, delayed or reordered.
package struct SagaMessage: Hashable, Sendable {
  package enum Body: Hashable, Sendable {
    /// Execute the step. `attempt` is incremented each time that a rejected step is retried.
    case step(SagaAge, attempt: UInt32)
    case compensate
    /// Keep the step's effect instead of compensating it, as an operator requested.
    case close
    /// Cancel the step, unless it has already taken effect.
    case fence
    /// Release the key, because the saga is ending (`isFinal`) or about to restart. One message
    /// covers all steps on the key; its step number is that of the first.
    case end(isFinal: Bool)
    /// Like `end`, but from an atomic read that has seen the run release another key. It has no
    /// step and gets no response, so the coordinator still sends its own `end`.
    case release
    /// Reserve a version for the step. This case and `write` are sent to an ap replica.
    case version(attempt: UInt32)
    case write(Version, attempt: UInt32)
    /// Delete the siblings in the step's context. A repetition is harmless, so it needs no version.
    case deleteSiblings(attempt: UInt32)
  }

  package var run: SagaRun
  package var saga: SagaID
  /// The step's index in the saga.
  package var number: Int
  package var operation: SagaOperation
  package var body: Body

  package var releasesKey: Bool { if case .end = body { true } else { body == .release } }

  /// The attempt number if the message is for an ap replica; `nil` if it is for a group's log.
  package var apAttempt: UInt32? {
    switch body {
    case .version(let attempt), .write(_, let attempt), .deleteSiblings(let attempt): attempt
    case .step, .compensate, .close, .fence, .end, .release: nil
    }
  }
}

extension SagaEntry {
  /// The entry with which an atomic read releases a key that an ending run has locked.
  package static func release(_ key: Bytes, in keyspace: KeyspaceID, from lock: WriteIntent) -> Self
  {
    let operation = SagaOperation(keyspace, key, .delete(), role: .compensatable)
    return .message(
      SagaMessage(run: lock.run, saga: lock.saga, number: 0, operation: operation, body: .release),
      SagaWatermark(live: [], applied: .zero))
  }
}

extension SagaRecord {
  /// The messages to send in the current state. They depend only on the record, so a new leader
  /// sends the same messages.
  package var messages: [SagaMessage] {
    switch state {
    case .running(let running): [message(running.step, body(running))] + plantedMessages(running)
    case .compensating(let undoing):
      compensations(undoing).map {
        message($0, undoing.steps[$0] == .closing ? .close : .compensate)
      }
    case .ending(let ending):
      ending.keys.map { message($0, .end(isFinal: ending.isFinal)) }
    case .waiting, .stuck, .ended: []
    }
  }

  private func body(_ running: Running) -> SagaMessage.Body {
    if operations[running.step].context != nil { return .deleteSiblings(attempt: running.attempt) }
    if operations[running.step].isAP {
      return running.version.map { .write($0, attempt: running.attempt) }
        ?? .version(attempt: running.attempt)
    }
    let age = SagaFault.ageForgotten.isPlanted ? SagaAge(milliseconds: .max, first: run) : age
    return running.isCancelling ? .fence : .step(age, attempt: running.attempt)
  }

  private func plantedMessages(_ running: Running) -> [SagaMessage] {
    let next = running.step + 1
    if SagaFault.pivotNotAwaited.isPlanted, operations[running.step].role == .pivot,
      next < operations.count, !operations[next].isAP, !operations[next].isOwnStage
    {
      return [message(next, .step(age, attempt: 0))]
    }
    guard SagaFault.versionGivenAnew.isPlanted, running.version != nil else { return [] }
    return [message(running.step, .version(attempt: running.attempt))]
  }

  /// Builds the message for a step, with the results of earlier steps substituted.
  private func message(_ number: Int, _ body: SagaMessage.Body) -> SagaMessage {
    var operation = operations[number].resolved(results) ?? operations[number]
    if isStaged, isFreeWrite {
      let role: SagaOperation.Role =
        SagaFault.freeWriteIgnoresIntents.isPlanted ? .retriable : .pivot
      if stage.isUnwinding, let reversal: KeyMutation = operation.reversal {
        operation = SagaOperation(operation.keyspace, operation.key, reversal, role: role)
      }
      operation.role = role
      return SagaMessage(run: run, saga: id, number: number, operation: operation, body: body)
    }
    // A conflict is invisible to the caller, so it must not have the effects of a cancellation.
    if isExact, isRestarting, !operations[number].compensatesExactly,
      !SagaFault.restartRunsCustomUndo.isPlanted
    {
      operation.compensation = .inverse
    }
    if kept.contains(number) {
      operation = operation.withoutValues
      operation.timeToLiveMilliseconds = 0
      operation.isKept = true
    }
    return SagaMessage(run: run, saga: id, number: number, operation: operation, body: body)
  }

  /// Returns the steps to compensate now. Steps on one key are compensated in reverse order, so
  /// each key contributes only its last uncompensated step, and none if that step is stuck.
  /// Different keys do not wait for each other.
  func compensations(_ undoing: Compensating) -> [Int] {
    var seen: [SagaOperation] = []
    var next: [Int] = []
    for number in undoing.steps.indices.reversed() {
      switch undoing.steps[number] {
      case .unnecessary, .done: continue
      case .waiting, .stuck, .closing: break
      }
      guard !seen.contains(where: { $0.isSameKey(as: operations[number]) }) else { continue }
      seen.append(operations[number])
      if case .stuck = undoing.steps[number] { continue }
      next.append(number)
    }
    return next
  }
}
