package import KVBase
package import KVCommand

/// The rules by which the group of a key carries out steps of sagas and takes them back: functions
/// of the key's record, of what sagas have left at it, and of the step's row. The caller loads
/// these and writes all of them in one batch, as the entry at `index`.
///
/// After Garcia-Molina and Salem, "Sagas" (1987); what is done about lost and late messages, and
/// about sagas that meet, is this project's.
package struct SagaParticipant: Sendable {
  /// What readers find. Under a lock it stays as it was.
  package private(set) var shown: Record?
  /// What sagas find.
  private var record: Record?
  package private(set) var key: SagaKey
  package private(set) var row: SagaRow?
  /// The keyspace is gone, and its records with it.
  private let isDropped: Bool
  private let index: LogIndex

  /// `record`: what readers find. `key`: `nil` where no saga has left anything.
  package init(
    record: Record?, key: SagaKey?, row: SagaRow?, isDropped: Bool = false, at index: LogIndex
  ) {
    shown = record
    self.record = key?.pending ?? record
    self.key = key ?? SagaKey(record)
    self.row = row
    self.isDropped = isDropped
    self.index = index
  }

  // MARK: Steps

  package mutating func step(_ step: SagaStep) -> SagaStepAnswer {
    if let row, !isReopened(row, by: step), !(row.isClosed && SagaFault.rowRemovedEarly.isPlanted) {
      return answer(row, to: step)
    }
    guard !isDropped else { return refuse(step, .keyspaceDropped) }
    if key.isFull(for: step) { return .busy }
    if step.operation.role == .retriable {
      if key.isBusy(for: step) { return .busy }
    } else if !key.admits(step) {
      if !SagaFault.diedWithoutRow.isPlanted { row = SagaRow(.died, attempt: step.attempt) }
      return .died(isNext: key.reservation?.saga == step.saga)
    }
    guard record?.value.count ?? 0 <= Limits.sagaValueBytes else {
      return refuse(step, .sagaRefused(.recordTooLarge))
    }
    let effect = step.operation.mutation.effect(on: record, at: index)
    guard case .effective = effect.result.conclusion else { return refuse(step, effect.result) }
    var row = SagaRow(.applied(effect.result), attempt: step.attempt)
    if step.operation.role == .compensatable {
      row.before = record.map { Record(version: $0.version, value: $0.value.detached()) }
    }
    row.originBefore = key.origin
    row.baseBefore = key.base
    key.took(step, at: index)
    row.origin = key.origin
    row.base = key.base
    self.row = row
    change(effect.change)
    settle()
    return .applied(effect.result)
  }

  /// A person has ordered another try of what was refused.
  private func isReopened(_ row: SagaRow, by step: SagaStep) -> Bool {
    if case .fenced = row.state, SagaFault.fenceForgotten.isPlanted { return true }
    guard case .refused = row.state else { return false }
    return step.attempt > row.attempt && !row.isClosed
  }

  private mutating func refuse(_ step: SagaStep, _ result: CommandResult) -> SagaStepAnswer {
    row = SagaRow(.refused(result), attempt: step.attempt)
    return .refused(result)
  }

  private func answer(_ row: SagaRow, to step: SagaStep) -> SagaStepAnswer {
    switch row.state {
    case .applied(let result), .undone(let result): .applied(result)
    case .refused(let result): .refused(result)
    case .died: .died(isNext: key.reservation?.saga == step.saga)
    case .fenced: .refused(.done)
    }
  }

  /// What is there for sagas is there for readers too, unless there is a lock.
  private mutating func settle() {
    if key.lock == nil || SagaFault.pendingShown.isPlanted {
      key.pending = nil
      shown = record
    } else {
      key.pending = .some(record)
    }
  }

  private mutating func change(_ change: MutationEffect.Change) {
    switch change {
    case .none: break
    case .put(let value): record = Record(version: index, value: value)
    case .delete: record = nil
    }
  }

  // MARK: Taking back

  /// Undoes the step, or sees to it that it never takes effect.
  package mutating func compensate(_ operation: SagaOperation) -> SagaUndoAnswer {
    guard var row else { return fence() }
    switch row.state {
    case .refused, .died, .fenced:
      // A later attempt would reopen it.
      self.row?.attempt = .max
      return .never
    case .undone where !SagaFault.undoneTwice.isPlanted: return .undone
    case .applied where row.isClosed: return .closed
    case .applied(let result), .undone(let result):
      if !isDropped {
        if let refusal = undo(operation, row) { return .stuck(refusal) }
        settle()
      }
      row.state = .undone(result)
      // Nobody needs the image any more.
      row.before = nil
      self.row = row
      return .undone
    }
  }

  /// Why the compensation was refused; `nil`: it is done.
  private mutating func undo(_ operation: SagaOperation, _ row: SagaRow) -> CommandResult? {
    if case .mutation(let mutation) = operation.compensation {
      let effect = mutation.effect(on: record, at: index)
      guard case .effective = effect.result.conclusion else { return effect.result }
      change(effect.change)
      key.tookBack(row, isAddition: mutation.kind == .add, at: index)
      return nil
    }
    if key.origin == row.origin || SagaFault.undoOverwrites.isPlanted {
      // A reader who has seen another version in between must not find this one again.
      record =
        row.before == shown ? shown : row.before.map { Record(version: index, value: $0.value) }
      key.restored(row)
    } else if case .add(let add) = operation.mutation, key.base == row.base {
      // Others have added to the same value. Where it was replaced nothing of the step is left.
      let effect = KeyMutation.add(delta: 0 &- add.delta).effect(on: record, at: index)
      guard case .effective = effect.result.conclusion else { return effect.result }
      change(effect.change)
      key.tookBack(row, isAddition: true, at: index)
    }
    return nil
  }

  /// The step takes no effect any more, unless it has.
  package mutating func fence() -> SagaUndoAnswer {
    switch row?.state {
    case .applied(let result), .undone(let result): return .applied(result)
    case .refused, .died, .fenced, nil:
      row = SagaRow(.fenced, attempt: .max)
      return .never
    }
  }

  /// A person lets the effect stand, whatever it is.
  package mutating func close() -> SagaUndoAnswer {
    guard let row else { return fence() }
    if case .undone = row.state { return .undone }
    self.row?.close()
    return .closed
  }

  /// The run has ended: its mark goes, and nothing undoes its steps, however late it comes.
  package mutating func end(_ run: SagaRun, of saga: SagaID, isFinal: Bool) {
    key.end(run, of: saga, isFinal: isFinal)
    row?.close()
    if !isDropped { settle() }
  }
}
