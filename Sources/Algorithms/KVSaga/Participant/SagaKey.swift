package import KVBase
package import KVCommand

/// A saga's claim on a key. It is taken when a step before the pivot takes effect on the key, and
/// held until the saga ends or restarts.
package struct WriteIntent: Hashable, Sendable {
  package var run: SagaRun
  package var saga: SagaID
  /// Whether other sagas may also add to the value.
  package internal(set) var isShared: Bool
  /// Whether the intent is a lock. While it is held, others read the record as it was when the lock
  /// was taken, and cannot write it.
  package internal(set) var isLock: Bool
}

/// The saga state of one key. It exists only for keys that have a write intent or a reservation.
///
/// **Conflicts.** Sagas can share a key only if they all just add to its value. Any other step up
/// to and including the pivot conflicts with another saga's write intent. The step's saga is then
/// compensated and restarts. Because a saga releases its own intents instead of waiting, conflicts
/// cannot cause a deadlock.
///
/// **Fairness.** The oldest saga that conflicted on the key gets a *reservation*. Until that saga
/// has used the key or ended, younger sagas cannot claim the key, even if it is free. A saga keeps
/// its age when it restarts, so it eventually becomes the oldest and makes progress, unless it
/// reaches `SagaLimits.attempts` first.
///
/// **Full keys.** The number of sagas that share a key is limited, and a step that finds the key
/// full is in conflict too. Half of the capacity is closed to first steps. Otherwise new sagas
/// would fill every busy key, and no saga could execute its second step. A saga that only adds
/// reserves one slot instead of the whole key, so that other additions continue while it restarts.
package struct SagaKey: Hashable, Sendable {
  package struct Reservation: Hashable, Sendable {
    package var age: SagaAge
    package var saga: SagaID
    /// Whether the saga needs only a shared write intent.
    var isShared = false
  }

  /// The write intents on the key, sorted by `WriteIntent.run`.
  package private(set) var intents: [WriteIntent] = []
  package private(set) var reservation: Reservation?
  /// Index of the log entry that wrote the current value. A compensation that restores the previous
  /// value also restores this index.
  package fileprivate(set) var origin: LogIndex
  /// Index of the last entry that replaced the value instead of adding to it. It starts at
  /// `origin`, because earlier writes are not tracked.
  package fileprivate(set) var base: LogIndex
  /// The record as written under a lock, which others do not see until the lock is released. `nil`
  /// if nothing is pending, and `.some(nil)` if the saga deleted the record.
  package internal(set) var pending: Record??
  /// Index of the last entry by which a client changed only the record's deadline, or zero. The
  /// compensation of an earlier step keeps that deadline.
  package var lifetimeIndex = LogIndex.zero

  /// Creates the state for a key without write intents. `record` is the key's current record.
  package init(_ record: Record?) {
    origin = record?.version ?? .zero
    base = origin
  }

  /// Restores the stored state.
  init(
    _ intents: [WriteIntent], _ reservation: Reservation?, origin: LogIndex, base: LogIndex,
    pending: Record??
  ) {
    self.intents = intents
    self.reservation = reservation
    self.origin = origin
    self.base = base
    self.pending = pending
  }

  /// Whether the key has no saga state that needs to be stored.
  package var isEmpty: Bool { intents.isEmpty && reservation == nil }

  package func intent(of run: SagaRun) -> WriteIntent? { intents.first { $0.run == run } }

  /// The write intent of the saga that has locked the key, if any.
  package var lock: WriteIntent? { intents.first(where: \.isLock) }

  // MARK: Writes outside sagas

  /// Records a write that is not part of a saga. The key must not be locked.
  package mutating func written(at index: LogIndex, isAddition: Bool) {
    precondition(lock == nil, "entry \(index) writes a key that a saga has locked")
    note(index, isAddition: isAddition)
  }

  /// Records a write that no later compensation may overwrite with a saved value.
  mutating func note(_ index: LogIndex, isAddition: Bool) {
    origin = index
    if !isAddition { base = index }
  }

  // MARK: Steps

  /// Returns false if the step conflicts with another saga's claim on the key. If the step's saga
  /// is older than all others that wait for the key, the key is then reserved for it.
  mutating func admits(_ step: SagaStep, _ limits: ReplicaLimits, _ version: ClusterVersion) -> Bool
  {
    let isOpen = intents.allSatisfy {
      $0.run == step.run
        || step.operation.isShared
          && ($0.isShared && !$0.isLock || SagaFault.lockShared.isPlanted)
    }
    guard isOpen, !version.rules.reservesSagaSlots || hasSlot(for: step, limits) else {
      if reservation.map({ step.age < $0.age }) ?? !SagaFault.reservationForgotten.isPlanted {
        reservation = Reservation(
          age: step.age, saga: step.saga,
          isShared: version.rules.reservesSagaSlots && step.operation.isShared)
      }
      // A slot that a later addition has reserved in an earlier run does not admit a check.
      if step.operation.isCheck, reservation?.saga == step.saga { reservation?.isShared = false }
      return false
    }
    guard let reservation, reservation.saga != step.saga else { return true }
    if let own = intent(of: step.run) {
      // An addition passes a reserved slot. If its saga could then lock the key, it would shut the
      // older saga out in every run.
      guard version >= .sixth, own.isShared, step.operation.takesLock else { return true }
    }
    return step.age < reservation.age || reservation.isShared && step.operation.isShared
  }

  /// Returns whether the key has room for the step's write intent.
  private func hasSlot(for step: SagaStep, _ limits: ReplicaLimits) -> Bool {
    guard step.operation.takesIntent, intent(of: step.run) == nil else { return true }
    let capacity = 2 * limits.sagaIntentsPerKey
    if reservation?.saga == step.saga { return intents.count < capacity }
    if step.number == 0 { return intents.count < limits.sagaIntentsPerKey }
    let reserved = reservation.map { $0.age < step.age ? 1 : 0 } ?? 0
    return intents.count + reserved < capacity
  }

  /// Returns whether the step must wait for a free slot, by the rule of `ClusterVersion.first`.
  func isFull(for step: SagaStep, _ limits: ReplicaLimits) -> Bool {
    intents.count >= limits.sagaIntentsPerKey && intent(of: step.run) == nil
  }

  /// Returns whether a step after the pivot must wait for the write intents of other sagas.
  func isBusy(for step: SagaStep) -> Bool {
    intents.count > 1 && !step.operation.isAddition
  }

  /// Records that the step took effect in the log entry at `index`.
  mutating func stepApplied(_ step: SagaStep, at index: LogIndex, _ version: ClusterVersion) {
    if step.operation.writes { note(index, isAddition: step.operation.isAddition) }
    // A check without a write intent keeps the reservation for the saga's later steps and runs.
    if step.operation.isCheck, !step.operation.takesIntent { return }
    // A saga that adds to the key and locks it in a later step keeps its reservation until that
    // step. Otherwise younger sagas could add to the key in between, in every run.
    let isStillNeeded =
      version.rules.reservesSagaSlots && step.operation.isShared && reservation?.isShared == false
    if reservation?.saga == step.saga, !isStillNeeded { reservation = nil }
    if step.operation.takesIntent {
      let at = intents.firstIndex { $0.run == step.run } ?? intents.endIndex
      if at == intents.endIndex {
        intents.append(WriteIntent(run: step.run, saga: step.saga, isShared: true, isLock: false))
      }
      if !step.operation.isShared { intents[at].isShared = false }
      if step.operation.takesLock { intents[at].isLock = true }
      intents.sort { $0.run < $1.run }
    }
  }

  /// Removes the write intent of a saga attempt that has ended. If `isFinal`, the saga will not
  /// restart, so its reservation of the key is removed too.
  package mutating func end(_ run: SagaRun, of saga: SagaID, isFinal: Bool) {
    intents.removeAll {
      ($0.run == run || $0.saga == saga && SagaFault.markOfSaga.isPlanted)
        && !($0.isLock && SagaFault.lockLeftBehind.isPlanted)
    }
    if isFinal, reservation?.saga == saga { reservation = nil }
  }

  /// Returns whether `end` is all that the release of the run's write intent requires, so that the
  /// record need not be read. `row` belongs to `first`, the run's first step on the key.
  ///
  /// A lock's release publishes the pending value. The release of the last intent also puts the
  /// record back into the deadline index, unless the record is known to have no deadline.
  package func canReleaseWithoutRecord(_ run: SagaRun, first: SagaOperation, _ row: SagaRow?)
    -> Bool
  {
    guard intent(of: run) != nil, lock == nil || SagaFault.ownLockNotPublished.isPlanted else {
      return false
    }
    if intents.count > 1 { return true }
    guard let row, case .applied = row.state, !row.isClosed else { return false }
    // A check or a kept step writes and saves no record, and the saved record of a put lacks the
    // put's own deadline.
    if row.origin == row.originBefore || first.timeToLiveMilliseconds != 0 { return false }
    if let before = row.before, before.deadline != 0 { return false }
    return origin == row.origin && lifetimeIndex == .zero
  }

  // MARK: Compensation

  /// Records that the log entry at `index` reversed the step with a new write. If nothing else has
  /// written the key since the step and no other saga shares the key, `origin` and `base` revert to
  /// their values from before the step. When the saga's earlier steps are compensated, they then
  /// find that their own write is still the latest.
  mutating func stepCompensated(_ row: SagaRow, isAddition: Bool, at index: LogIndex) {
    // If another saga has also added to the key, record this compensation as a new write. Otherwise
    // the other saga's compensation could restore its saved value, and so overwrite the result of
    // this compensation.
    guard origin != row.origin || intents.count > 1 else { return restored(row) }
    note(index, isAddition: isAddition)
  }

  /// Records that the value from before the step was restored. The log indexes that identify the
  /// key's last write and last replacement are restored with it.
  mutating func restored(_ row: SagaRow) {
    origin = row.originBefore
    base = row.baseBefore
  }
}
