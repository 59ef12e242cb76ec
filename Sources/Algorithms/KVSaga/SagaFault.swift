/// Deliberate bugs in the saga rules, which prove that the checks would detect them. They are
/// compiled in only if the package trait `PlantedFaults` is set, and are never enabled in a release
/// build.
package enum SagaFault: String, Sendable, CaseIterable {
  /// A compensation takes effect every time that it is delivered.
  case undoneTwice
  /// A step takes effect although it was cancelled before it arrived.
  case fenceForgotten
  /// A lock is not released when its saga ends.
  case lockLeftBehind
  /// The step after the pivot is sent before the pivot has completed.
  case pivotNotAwaited
  /// A step's row is discarded when its run ends, although late messages can still arrive.
  case rowRemovedEarly
  /// A step that timed out is treated as rejected, so it is not compensated.
  case silenceTakenForRefusal
  /// Readers see values that were written under a lock.
  case pendingShown
  /// A coordinator's watermark reports a saga as ended while it is still running.
  case watermarkPassesLive
  /// A saga that restarts loses the age of its first run, and with it its priority.
  case ageForgotten
  /// A key does not record the oldest saga that is waiting for it.
  case reservationForgotten
  /// A late end message for one run removes the write intent of the saga's next run.
  case markOfSaga
  /// A step that hit a conflict leaves no row, so a duplicate of it may take effect later.
  case diedWithoutRow
  /// A compensation restores the previous value even if the key has been written since.
  case undoOverwrites
  /// Other sagas can add to a locked record.
  case lockShared
  /// An abort compensates the acknowledged steps but not the step in flight.
  case abortForgetsLastStep
  /// A pivot that timed out is treated as rejected.
  case pivotTakenForRefused
  /// A step in an ap keyspace is written with a new version each time that it is sent.
  case versionGivenAnew
  /// A saga ID can start a second saga once the first one has been purged.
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
