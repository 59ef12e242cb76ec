package import KVBase

/// The planted faults of the saga rules.
package enum SagaFault: String, PlantedFault {
  /// A compensation takes effect every time that it is delivered.
  case undoneTwice
  /// A step takes effect although it was cancelled before it arrived.
  case fenceForgotten
  /// A lock is not released when its saga ends.
  case lockLeftBehind
  /// The step after the pivot is sent before the pivot has completed.
  case pivotNotAwaited
  /// A participant forgets a step as soon as the saga ends or restarts, although duplicates of
  /// the step can still arrive.
  case rowRemovedEarly
  /// A step that timed out is treated as rejected, so it is not compensated.
  case silenceTakenForRefusal
  /// Readers see a saga's writes to a locked key before the lock is released.
  case pendingShown
  /// A coordinator tells participants that a saga has ended while it is still running.
  case watermarkPassesLive
  /// A saga that restarts after a conflict loses its original start time, which is its
  /// priority in conflicts.
  case ageForgotten
  /// A key does not record the oldest saga that is waiting for it.
  case reservationForgotten
  /// After a saga restarts, a delayed end message from the earlier attempt removes the new
  /// attempt's write intent.
  case markOfSaga
  /// A participant does not record that a step hit a conflict, so a duplicate of the step may
  /// take effect later.
  case diedWithoutRow
  /// A compensation restores the previous value even if the key has been written since.
  case undoOverwrites
  /// A step waits for a key that has the maximum number of write intents, while its saga holds
  /// intents on other keys.
  case fullKeyWaits
  /// A step is reported as compensated although its effect was left in place.
  case leftEffectUnreported
  /// The compensation of an earlier step restores its saved value over a custom compensation.
  case compensationErased
  /// A released lock publishes the record under the log index of the step that wrote it.
  case unlockKeepsVersion
  /// A coordinator releases its own lock without publishing the value.
  case ownLockNotPublished
  /// Once stuck sagas hold the memory for saved values, even the smallest step is turned away.
  case stuckSagasBlockAll
  /// Other sagas can add to a locked record.
  case lockShared
  /// An abort compensates the acknowledged steps but not the step in flight.
  case abortForgetsLastStep
  /// A pivot that timed out is treated as rejected.
  case pivotTakenForRefused
  /// A step in an ap keyspace is written with a new version each time that it is sent.
  case versionGivenAnew
  /// Ended sagas are purged by log time, which jumps with a leader's wall clock.
  case retentionByLogTime
  /// A saga ID can start a second saga once the first one has been purged.
  case idStartsAnew
}
