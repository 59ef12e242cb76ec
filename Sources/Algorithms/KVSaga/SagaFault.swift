internal import KVBase

/// The planted faults of the saga rules.
package enum SagaFault: String, PlantedFault {
  case undoneTwice = "a duplicated compensation is applied again"
  case fenceForgotten = "a cancelled saga step takes effect when it arrives late"
  case lockLeftBehind = "a lock is not released when its saga ends"
  case pivotNotAwaited =
    "a saga continues past its pivot (point of no return) before the pivot step has completed"
  case rowRemovedEarly =
    "a participant forgets an executed step while duplicates of it may still arrive"
  case silenceTakenForRefusal = "a saga step that timed out is treated as refused"
  case pendingShown = "readers see a saga's uncommitted write to a locked key"
  case watermarkPassesLive = "a coordinator reports a running saga as finished"
  case ageForgotten =
    "a restarted saga loses its original start time, which sets its priority in conflicts"
  case reservationForgotten = "a contended key is not reserved for the oldest waiting saga"
  case markOfSaga = "late cleanup of a saga attempt removes the next attempt's write intent"
  case diedWithoutRow =
    "a participant forgets that it rejected a conflicting step, so a duplicate can take effect"
  case undoOverwrites = "a compensation restores the old value, overwriting later writes"
  case fullKeyWaits = "a step waits for a full key while its saga holds other keys"
  case leftEffectUnreported = "a step that was left in place is reported as compensated"
  case leftStepRepeated = "a restarted saga executes a step again that was left in place"
  case keptKeyUnclaimed = "a restarted saga takes no write intent for a step that it keeps"
  case leftStepHidden = "a saga with a step left in place ends as compensated"
  case brokenBoundHidden = "a saga whose compensation broke a bound ends as compensated"
  case restartRunsCustomUndo = "a conflict runs a saga's custom compensations"
  case staleResultKept = "a saga restarts although a kept step has used a result that it recomputes"
  case oldRestartTrusted = "a saga completes although an old restart has repeated an effect"
  case compensationErased = "restoring an earlier step's value erases a custom compensation"
  case unlockKeepsVersion = "a released lock publishes the value under an old version"
  case ownLockNotPublished = "a coordinator releases its own lock without publishing the value"
  case stuckSagasBlockAll = "the saved values of stuck sagas block all other sagas"
  case lockShared = "a saga can add to a counter that another saga has locked"
  case abortForgetsLastStep =
    "aborting a saga compensates the acknowledged steps but not the step in flight"
  case pivotTakenForRefused =
    "a saga's pivot step (point of no return) is treated as refused when it only timed out"
  case versionGivenAnew =
    "each retry of a saga's ap write gets a new version, so the write can take effect twice"
  case conflictRestartsAll = "a conflict in a later stage restarts a saga from its first step"
  case laterStageGivesUp = "a saga compensates its tasks because it has conflicted too often"
  case waitKeepsKeys = "a saga keeps its write intents while it waits for a task or a signal"
  case freeWriteKeepsKeys = "a saga keeps its write intents while it writes an unclaimed key"
  case freeWriteIgnoresIntents = "a write of an unclaimed key ignores the locks of other sagas"
  case taskKeyPerClaim = "each claim of a task has another idempotency key"
  case expiredClaimLost = "a task is never delivered again after its claim has ended"
  case timeoutSkipsUndo = "a claimed task that times out is not compensated"
  case doubtSkipsUndo = "a task that fails after several claims is not compensated"
  case lateCompletionCounts = "a task completes during its compensation"
  case earlySignalLost = "a signal that arrives before its step is dropped"
  case retentionByLogTime = "ended sagas are purged early when a leader's wall clock jumps ahead"
  case idStartsAnew =
    "a duplicate start request runs a saga again after the saga's record is purged"
}
