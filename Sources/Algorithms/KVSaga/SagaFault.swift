/// Mistakes that can be made in the rules of sagas, built in where the package trait
/// `PlantedFaults` is set, so that the checks prove that they would see them. Never on in a release
/// build.
package enum SagaFault: String, Sendable, CaseIterable {
  /// A compensation takes effect each time that it comes.
  case undoneTwice
  /// A step takes effect that was given up before it came.
  case fenceForgotten
  /// A lock stays when its saga has ended.
  case lockLeftBehind
  /// The step after the pivot is sent before the pivot is done.
  case pivotNotAwaited
  /// What is remembered of a step goes with its run, and not when no message can come any more.
  case rowRemovedEarly
  /// A step that was not answered is taken for one that was refused.
  case silenceTakenForRefusal
  /// Readers find what was written under a lock.
  case pendingShown
  /// A home says of a saga that it has ended while it goes on.
  case watermarkPassesLive
  /// A saga that begins anew is as young as its last run.
  case ageForgotten
  /// Nobody remembers who has waited for a key for the longest.
  case reservationForgotten
  /// A late end of one run takes the mark of the next.
  case markOfSaga
  /// A step that was turned away leaves nothing behind: a copy of it may take effect later.
  case diedWithoutRow
  /// What was there before a step comes back, whoever has written since.
  case undoOverwrites
  /// Others add to a record that is locked.
  case lockShared
  /// Who gives a saga up undoes what was answered, and not what is on its way.
  case abortForgetsLastStep
  /// A pivot that was not answered is taken for one that was refused.
  case pivotTakenForRefused
  /// A step in an ap keyspace is written with a new version each time.
  case versionGivenAnew
  /// An id starts a saga again when the first one is forgotten.
  case idStartsAnew

  #if PlantedFaults
    /// The mistake that is made in this task.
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
