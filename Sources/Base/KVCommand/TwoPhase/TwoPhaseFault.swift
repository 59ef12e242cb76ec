internal import KVBase

/// The planted faults of transactions across partitions.
package enum TwoPhaseFault: String, PlantedFault {
  case readIgnoresLocks = "a linearizable read returns a key that a prepared transaction writes"
  case locksCheckedBeforeView = "a read misses a transaction that is prepared while it is queued"
  case comparedKeysUnlocked = "a prepared transaction locks only the keys that it writes"
  case lockedKeyWritten = "a plain write changes a key of a prepared transaction"
  case sagaIgnoresLocks = "a saga changes a key of a prepared transaction"
  case redisIgnoresLocks = "a Redis command uses a key of a prepared transaction"
  case lockedKeyExpires = "a key of a prepared transaction expires, or its lease ends"
  case laterDecisionWins = "a new leader aborts a transaction that is already committed"
  case participantTimesOut = "a participant releases its locks without the coordinator's decision"
  case latePartKept = "a part that is prepared after its abort keeps its locks"
  case duplicatePartCommitted = "a part that is prepared twice is also committed twice"
  case inquiryAnsweredLocally = "a leader reports a transaction that it has not applied as aborted"
  case retryStartsSecondRun = "a retry starts a transaction again while its first run is unfinished"
  case finishNeedsSpace = "a full disk refuses to finish a committed transaction"
  case cutSplitsTransaction = "a backup takes its views between two finishes of a transaction"
  case parallelPrepareWaits = "a part waits for a lock while its run holds a higher partition"
  case abortedRunVotes = "a late vote of an aborted run counts for the run that replaces it"
  case leaseGetsNoTurn = "overlapping transactions keep a lease from ending"
}
