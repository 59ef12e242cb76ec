package import KVBase
package import KVCommand

/// A saga's claim on a key, from its first step there until its end.
package struct SagaMark: Hashable, Sendable {
  package var run: SagaRun
  package var saga: SagaID
  /// Other sagas may add to the value as well.
  package internal(set) var isShared: Bool
  /// While the mark is there others find the record as it was when the lock was taken, and can't
  /// write.
  package internal(set) var isLock: Bool
}

/// What sagas have left at a key. A key without any has none of this.
///
/// **Who dies.** A mark is shared only by sagas that add. Another saga's step *dies* on the mark:
/// its run is undone and begins anew. So nobody waits while holding marks, and there is no
/// deadlock. The oldest saga that has died here is remembered: younger ones die too, even where the
/// key is free, until it has had its turn (a *reservation*). So each saga is the oldest in the end,
/// and comes through.
package struct SagaKey: Hashable, Sendable {
  package struct Reservation: Hashable, Sendable {
    package var age: SagaAge
    package var saga: SagaID
  }

  /// By run.
  package private(set) var marks: [SagaMark] = []
  package private(set) var reservation: Reservation?
  /// The entry whose write the present value is; an undo brings back that of the value before.
  package fileprivate(set) var origin: LogIndex
  /// The last entry that replaced the value, and did not add to it.
  package fileprivate(set) var base: LogIndex
  /// Under a lock: what the saga has made of the record, which others do not find before the lock
  /// is gone. `nil` within: it has deleted it.
  package internal(set) var pending: Record??

  /// `record`: the key's, where no saga has a mark.
  package init(_ record: Record?) {
    origin = record?.version ?? .zero
    base = origin
  }

  /// As it was kept.
  init(
    _ marks: [SagaMark], _ reservation: Reservation?, origin: LogIndex, base: LogIndex,
    pending: Record??
  ) {
    self.marks = marks
    self.reservation = reservation
    self.origin = origin
    self.base = base
    self.pending = pending
  }

  /// Nothing needs to be kept.
  package var isEmpty: Bool { marks.isEmpty && reservation == nil }

  package func mark(of run: SagaRun) -> SagaMark? { marks.first { $0.run == run } }

  /// The saga that has the key locked.
  package var lock: SagaMark? { marks.first(where: \.isLock) }

  // MARK: Writes of others

  /// A write that is no saga's has changed the record; only where there is no lock.
  package mutating func written(at index: LogIndex, isAddition: Bool) {
    precondition(lock == nil, "a write at \(index) of a key that a saga has locked")
    note(index, isAddition: isAddition)
  }

  private mutating func note(_ index: LogIndex, isAddition: Bool) {
    origin = index
    if !isAddition { base = index }
  }

  // MARK: Steps

  /// Whether a step may go on: `false`, and the saga dies here.
  mutating func admits(_ step: SagaStep) -> Bool {
    let others = marks.filter { $0.run != step.run }
    let isOpen =
      others.allSatisfy { $0.isShared && !$0.isLock || SagaFault.lockShared.isPlanted }
      && step.operation.isShared
    if !others.isEmpty, !isOpen {
      if reservation.map({ step.age < $0.age }) ?? !SagaFault.reservationForgotten.isPlanted {
        reservation = Reservation(age: step.age, saga: step.saga)
      }
      return false
    }
    guard let reservation, mark(of: step.run) == nil, reservation.saga != step.saga else {
      return true
    }
    return step.age < reservation.age
  }

  /// So many sagas add to the value that another one has to wait.
  func isFull(for step: SagaStep) -> Bool {
    marks.count >= Limits.sagaMarks && mark(of: step.run) == nil
  }

  /// Others hold marks that a step after the pivot has to wait for.
  func isBusy(for step: SagaStep) -> Bool {
    marks.count > 1 && !step.operation.isAddition
  }

  /// The step has taken effect.
  mutating func took(_ step: SagaStep, at index: LogIndex) {
    if reservation?.saga == step.saga { reservation = nil }
    if step.operation.role == .compensatable {
      let at = marks.firstIndex { $0.run == step.run } ?? marks.endIndex
      if at == marks.endIndex {
        marks.append(SagaMark(run: step.run, saga: step.saga, isShared: true, isLock: false))
      }
      if !step.operation.isShared { marks[at].isShared = false }
      if step.operation.takesLock { marks[at].isLock = true }
      marks.sort { $0.run < $1.run }
    }
    note(index, isAddition: step.operation.isAddition)
  }

  /// The run has ended here. `isFinal`: the saga has, and reserves nothing any more.
  package mutating func end(_ run: SagaRun, of saga: SagaID, isFinal: Bool) {
    marks.removeAll {
      ($0.run == run || $0.saga == saga && SagaFault.markOfSaga.isPlanted)
        && !($0.isLock && SagaFault.lockLeftBehind.isPlanted)
    }
    if isFinal, reservation?.saga == saga { reservation = nil }
  }

  // MARK: Undoing

  /// Another write has taken the step back, as the entry at `index`. Where nobody else has written
  /// since, the saga's earlier steps find their own writes again.
  mutating func tookBack(_ row: SagaRow, isAddition: Bool, at index: LogIndex) {
    // Where another saga has added as well, its undo must not bring back what was there before this
    // write, which may have left something.
    guard origin != row.origin || marks.count > 1 else { return restored(row) }
    note(index, isAddition: isAddition)
  }

  /// What was there before the step is there again, and with it whose write that was.
  mutating func restored(_ row: SagaRow) {
    origin = row.originBefore
    base = row.baseBefore
  }
}
