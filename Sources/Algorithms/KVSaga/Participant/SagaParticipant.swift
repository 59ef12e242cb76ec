package import KVBase
package import KVCommand

/// The rules by which a participant (the group that owns a key) executes and compensates saga
/// steps. They are pure functions of the key's record, the key's saga state (`SagaKey`) and the
/// stored outcome of the step (`SagaRow`). The caller loads these three and writes them back in one
/// batch when it applies the log entry at `index`.
///
/// Based on Garcia-Molina and Salem, "Sagas" (1987). The handling of lost and late messages and of
/// conflicts between sagas is specific to this project.
package struct SagaParticipant: Sendable {
  /// The record that readers see. It does not change while the key is locked.
  package private(set) var visibleRecord: Record?
  /// The record that sagas see, including writes that are pending under a lock.
  private var record: Record?
  package private(set) var key: SagaKey
  package private(set) var row: SagaRow?
  /// Whether the keyspace has been dropped, together with its records.
  private let isDropped: Bool
  private let index: LogIndex
  /// The group's version at `index`, which selects the rules.
  private let version: ClusterVersion

  /// `record` is the record that readers see. `key` is `nil` if the key has no saga state.
  package init(
    record: Record?, key: SagaKey?, row: SagaRow?, isDropped: Bool = false, at index: LogIndex,
    version: ClusterVersion
  ) {
    visibleRecord = record
    self.record = key?.pending ?? record
    self.key = key ?? SagaKey(record)
    self.row = row
    self.isDropped = isDropped
    self.index = index
    self.version = version
  }

  // MARK: Steps

  /// - Parameter retainedBytes: The size of all saved and pending values in the group.
  /// - Parameter elapsedMilliseconds: The entry's elapsed time, from which a time to live counts.
  package mutating func step(
    _ step: SagaStep, _ limits: ReplicaLimits, retainedBytes: Int, elapsedMilliseconds: UInt64 = 0
  ) -> SagaStepResponse {
    if let row, !isReopened(row, by: step),
      !(row.isClosed && SagaFault.rowRemovedEarly.isPlanted)
    {
      return response(row, to: step)
    }
    // The memory limit applies only to new compensatable steps. Sagas past their pivot must be able
    // to finish, or the memory would never be released.
    let isOverLimit =
      retainedBytes >= SagaLimits.savedValueBytes && step.operation.takesIntent && row == nil
    if !version.rules.reservesSagaSlots, isOverLimit { return .busy }
    guard !isDropped else { return refuse(step, .keyspaceDropped) }
    if !version.rules.reservesSagaSlots || SagaFault.fullKeyWaits.isPlanted,
      key.isFull(for: step, limits)
    {
      return .busy
    }
    if step.operation.role == .retriable {
      if key.isBusy(for: step) { return .busy }
    } else if !key.admits(step, limits, version) {
      return conflict(step)
    }
    let onlyReads = step.operation.isKept || step.operation.isCheck && !step.operation.takesIntent
    if !onlyReads, let record, record.lease != 0 || record.isCollection {
      return refuse(step, .sagaRefused(.leased))
    }
    guard onlyReads || (record?.value.count ?? 0) <= Limits.sagaValueBytes else {
      return refuse(step, .sagaRefused(.recordTooLarge))
    }
    let effect = effect(of: step.operation)
    guard case .effective = effect.result.conclusion else { return refuse(step, effect.result) }
    if isOverLimit, !fitsReserve(step, effect.change, used: retainedBytes) { return conflict(step) }
    var row = SagaRow(.applied(effect.result), attempt: step.attempt)
    if step.operation.role == .compensatable, step.operation.writes {
      row.before = record
      if let record { row.before?.value = record.value.detached() }
    }
    row.originBefore = key.origin
    row.baseBefore = key.base
    key.stepApplied(step, at: index, version)
    row.origin = key.origin
    row.base = key.base
    self.row = row
    change(effect.change, by: step.operation.mutation)
    if step.operation.timeToLiveMilliseconds != 0 {
      record?.deadline = ExpiryDeadline(
        milliseconds: step.operation.timeToLiveMilliseconds, after: elapsedMilliseconds)
    }
    updateVisibility()
    return .applied(effect.result)
  }

  private func effect(
    of operation: SagaOperation
  ) -> (change: MutationEffect.Change, result: CommandResult) {
    let current = record?.version ?? .zero
    guard operation.isKept || operation.condition.holds(for: record) else {
      return (.none, .conditionFailed(current: current))
    }
    if !operation.writes { return (.none, .written(version: current)) }
    let effect = operation.mutation.effect(on: record, at: index)
    return (effect.change, effect.result)
  }

  /// Returns whether `step` is a new attempt at a step that was rejected, so that it must be
  /// executed again.
  private func isReopened(_ row: SagaRow, by step: SagaStep) -> Bool {
    if case .cancelled = row.state, SagaFault.fenceForgotten.isPlanted { return true }
    guard case .refused = row.state else { return false }
    return step.attempt > row.attempt && !row.isClosed
  }

  /// Returns whether the values that the step would add to memory fit beyond the normal limit.
  private func fitsReserve(_ step: SagaStep, _ change: MutationEffect.Change, used: Int) -> Bool {
    var bytes = record?.value.count ?? 0
    if case .put(let value) = change, step.operation.takesLock || key.lock != nil {
      bytes += value.count
    }
    return SagaLimits.fitsReserve(bytes, used: used, limit: SagaLimits.savedValueBytes)
  }

  private mutating func conflict(_ step: SagaStep) -> SagaStepResponse {
    if !SagaFault.diedWithoutRow.isPlanted { row = SagaRow(.died, attempt: step.attempt) }
    return .died(isNext: key.reservation?.saga == step.saga)
  }

  private mutating func refuse(_ step: SagaStep, _ result: CommandResult) -> SagaStepResponse {
    row = SagaRow(.refused(result), attempt: step.attempt)
    return .refused(result)
  }

  private func response(_ row: SagaRow, to step: SagaStep) -> SagaStepResponse {
    switch row.state {
    case .applied(let result), .undone(let result): .applied(result)
    case .refused(let result): .refused(result)
    case .died: .died(isNext: key.reservation?.saga == step.saga)
    case .cancelled: .refused(.done)
    }
  }

  /// Makes the saga's record visible to readers, or keeps it pending if the key is locked.
  private mutating func updateVisibility() {
    if key.lock == nil || SagaFault.pendingShown.isPlanted {
      key.pending = nil
      visibleRecord = record
    } else {
      key.pending = .some(record)
    }
  }

  private mutating func change(_ change: MutationEffect.Change, by mutation: KeyMutation) {
    switch change {
    case .none: break
    case .put(let value): record = mutation.record(value, replacing: record, at: index)
    case .delete: record = nil
    }
  }

  // MARK: Compensation

  /// Tries to compensate the step if it took effect, and otherwise ensures that it never will.
  package mutating func compensate(_ operation: SagaOperation) -> SagaUndoResponse {
    guard var row else { return cancel() }
    switch row.state {
    case .refused, .died, .cancelled:
      // Use the maximum attempt number, so that a delayed retry of the step is not executed.
      self.row?.attempt = .max
      return .never
    case .undone where !SagaFault.undoneTwice.isPlanted: return Self.response(toUndone: row)
    case .applied where row.isClosed: return .closed
    case .applied(let result), .undone(let result):
      if !isDropped, operation.writes {
        let replaced = record
        if let refusal = undo(operation, &row) { return .stuck(refusal) }
        row.isOutOfBounds = hasBrokenBounds(of: operation, row, replacing: replaced)
        updateVisibility()
      }
      row.state = .undone(result)
      // The saved record is no longer needed.
      row.before = nil
      self.row = row
      return Self.response(toUndone: row)
    }
  }

  private static func response(toUndone row: SagaRow) -> SagaUndoResponse {
    row.isOutOfBounds ? .outOfBounds : row.isLeftInPlace ? .leftInPlace : .undone
  }

  /// Returns whether the compensation that was just executed moved a counter beyond a bound of its
  /// step, or further beyond it. A return to the value from before the step does not count.
  private func hasBrokenBounds(
    of operation: SagaOperation, _ row: SagaRow, replacing replaced: Record?
  ) -> Bool {
    guard version.rules.marksBrokenBounds, case .add(let add) = operation.mutation, let record,
      record.value != row.before?.value, let new = DecimalText.parse(record.value)
    else { return false }
    let old = replaced.flatMap { DecimalText.parse($0.value) } ?? 0
    return add.isBroken(from: old, to: new)
  }

  /// Executes the compensation. Returns the rejection if it fails, or `nil` on success.
  private mutating func undo(_ operation: SagaOperation, _ row: inout SagaRow) -> CommandResult? {
    if case .mutation(let mutation) = operation.compensation {
      let effect = mutation.effect(on: record, at: index)
      guard case .effective = effect.result.conclusion else { return effect.result }
      change(effect.change, by: mutation)
      if !version.rules.marksStepsLeftInPlace || hasReversed(operation, row)
        || SagaFault.compensationErased.isPlanted
      {
        key.stepCompensated(row, isAddition: mutation.kind == .add, at: index)
      } else {
        key.note(index, isAddition: mutation.kind == .add)
      }
      return nil
    }
    if key.origin == row.origin || SagaFault.undoOverwrites.isPlanted {
      // Restore the old value under a new version, so that a reader that saw the step's write never
      // sees the version go backwards. If readers still see the old record, keep its version.
      var restored = row.before
      if key.lifetimeIndex > row.origin, let record { restored?.deadline = record.deadline }
      if restored != visibleRecord { restored?.version = index }
      record = restored
      key.restored(row)
    } else if case .add(let add) = operation.mutation, key.base == row.base {
      // Others have only added to the value since, so subtract the step's delta.
      let effect = KeyMutation.add(delta: 0 &- add.delta).effect(on: record, at: index)
      guard case .effective = effect.result.conclusion else { return effect.result }
      change(effect.change, by: operation.mutation)
      key.stepCompensated(row, isAddition: true, at: index)
    } else {
      // A later write may have built on the step's effect, and must not be overwritten.
      row.isLeftInPlace =
        version.rules.marksStepsLeftInPlace && !SagaFault.leftEffectUnreported.isPlanted
    }
    return nil
  }

  /// Returns whether the custom compensation that was just executed had the same effect as the
  /// default one. Only then may an earlier step restore its saved value over the result.
  private func hasReversed(_ operation: SagaOperation, _ row: SagaRow) -> Bool {
    if operation.isAddition, case .mutation(.add) = operation.compensation {
      return operation.compensatesExactly
    }
    return record?.value == row.before?.value
  }

  /// Ensures that the step never takes effect, unless it already has.
  package mutating func cancel() -> SagaUndoResponse {
    switch row?.state {
    case .applied(let result), .undone(let result): return .applied(result)
    case .refused, .died, .cancelled, nil:
      row = SagaRow(.cancelled, attempt: .max)
      return .never
    }
  }

  /// Keeps whatever effect the step had, as an operator requested.
  package mutating func close() -> SagaUndoResponse {
    guard let row else { return cancel() }
    if case .undone = row.state { return Self.response(toUndone: row) }
    self.row?.close()
    return .closed
  }

  /// Releases the key when the saga ends or restarts. Removes the write intent and marks the step
  /// as final, so that a late compensation has no effect.
  package mutating func end(_ run: SagaRun, of saga: SagaID, isFinal: Bool) {
    key.end(run, of: saga, isFinal: isFinal)
    row?.close()
    guard !isDropped else { return }
    // Readers saw the old record up to this entry, so the pending value gets this entry's index. A
    // client that looks for versions above the index of its last read would otherwise miss it.
    if version.rules.versionsUnlockedRecords, key.lock == nil, record != visibleRecord,
      !SagaFault.unlockKeepsVersion.isPlanted
    {
      record?.version = index
    }
    updateVisibility()
  }
}
