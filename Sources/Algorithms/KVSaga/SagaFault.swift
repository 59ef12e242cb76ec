/// Deliberate bugs in the saga rules, which prove that the checks would detect them. They can be
/// enabled only in a build with the package trait `PlantedFaults`, which is off by default.
package enum SagaFault: String, Sendable, CaseIterable {
  /// Bug: a compensation takes effect every time that it is delivered.
  case undoneTwice
  /// Bug: a step takes effect although it was cancelled before it arrived.
  case fenceForgotten
  /// Bug: a lock is not released when its saga ends.
  case lockLeftBehind
  /// Bug: the step after the pivot is sent before the pivot has completed.
  case pivotNotAwaited
  /// Bug: a participant forgets a step as soon as the saga ends or restarts, although duplicates of
  /// the step can still arrive.
  case rowRemovedEarly
  /// Bug: a step that timed out is treated as rejected, so it is not compensated.
  case silenceTakenForRefusal
  /// Bug: readers see a saga's writes to a locked key before the lock is released.
  case pendingShown
  /// Bug: a coordinator tells participants that a saga has ended while it is still running.
  case watermarkPassesLive
  /// Bug: a saga that restarts after a conflict loses its original start time, which is its
  /// priority in conflicts.
  case ageForgotten
  /// Bug: a key does not record the oldest saga that is waiting for it.
  case reservationForgotten
  /// Bug: after a saga restarts, a delayed end message from the earlier attempt removes the new
  /// attempt's write intent.
  case markOfSaga
  /// Bug: a participant does not record that a step hit a conflict, so a duplicate of the step may
  /// take effect later.
  case diedWithoutRow
  /// Bug: a compensation restores the previous value even if the key has been written since.
  case undoOverwrites
  /// Bug: other sagas can add to a locked record.
  case lockShared
  /// Bug: an abort compensates the acknowledged steps but not the step in flight.
  case abortForgetsLastStep
  /// Bug: a pivot that timed out is treated as rejected.
  case pivotTakenForRefused
  /// Bug: a step in an ap keyspace is written with a new version each time that it is sent.
  case versionGivenAnew
  /// Bug: a saga ID can start a second saga once the first one has been purged.
  case idStartsAnew

  #if PlantedFaults
    /// The fault that is planted in the current task.
    @TaskLocal package static var planted: SagaFault?
  #endif

  @inline(__always) var isPlanted: Bool {
    #if PlantedFaults
      return Self.planted == self
    #else
      return false
    #endif
  }
}
