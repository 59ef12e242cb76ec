package import KVBase

/// What a home asks of the group of a key. It may be lost, come twice, late, or in another order.
package struct SagaMessage: Hashable, Sendable {
  package enum Body: Hashable, Sendable {
    /// `attempt`: rises when a step is tried again that was refused.
    case step(SagaAge, attempt: UInt32)
    case compensate
    /// A person lets the effect stand.
    case close
    case fence
    /// The run has ended: of the steps with this key, the first of which is `number`.
    case end(isFinal: Bool)
    /// To a replica of an ap keyspace, as the next: a version for the step.
    case version(attempt: UInt32)
    case write(Version, attempt: UInt32)
  }

  package var run: SagaRun
  package var saga: SagaID
  /// The step's position among the steps.
  package var number: Int
  package var operation: SagaOperation
  package var body: Body

  /// Of what is for a replica of an ap keyspace; `nil`: it is for the log of a group.
  package var quorumAttempt: UInt32? {
    switch body {
    case .version(let attempt), .write(_, let attempt): attempt
    case .step, .compensate, .close, .fence, .end: nil
    }
  }
}

extension SagaRecord {
  /// What is to be sent now. It follows from the record alone, so that a new leader sends the same.
  package var messages: [SagaMessage] {
    switch state {
    case .running(let running): [message(running.step, body(running))] + plantedMessages(running)
    case .compensating(let undoing):
      compensations(undoing).map {
        message($0, undoing.steps[$0] == .closing ? .close : .compensate)
      }
    case .ending(let ending):
      ending.keys.map { message($0, .end(isFinal: ending.outcome != nil)) }
    case .stuck, .ended: []
    }
  }

  private func body(_ running: Running) -> SagaMessage.Body {
    if operations[running.step].isQuorum {
      return running.version.map { .write($0, attempt: running.attempt) }
        ?? .version(attempt: running.attempt)
    }
    let age = SagaFault.ageForgotten.isPlanted ? SagaAge(milliseconds: .max, first: run) : age
    return running.isFencing ? .fence : .step(age, attempt: running.attempt)
  }

  private func plantedMessages(_ running: Running) -> [SagaMessage] {
    let next = running.step + 1
    if SagaFault.pivotNotAwaited.isPlanted, operations[running.step].role == .pivot,
      next < operations.count, !operations[next].isQuorum
    {
      return [message(next, .step(age, attempt: 0))]
    }
    guard SagaFault.versionGivenAnew.isPlanted, running.version != nil else { return [] }
    return [message(running.step, .version(attempt: running.attempt))]
  }

  /// With the answers of earlier steps.
  private func message(_ number: Int, _ body: SagaMessage.Body) -> SagaMessage {
    let operation = operations[number].resolved(results) ?? operations[number]
    return SagaMessage(run: run, saga: id, number: number, operation: operation, body: body)
  }

  /// Of each key the last step that is not undone, unless that is stuck: later ones come first, and
  /// other keys need not wait.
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
