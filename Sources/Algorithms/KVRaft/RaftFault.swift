internal import KVBase

/// The planted faults of the Raft core.
package enum RaftFault: String, PlantedFault {
  case voteBeforePersist = "a vote is granted before it is durable"
  case voteWithoutComparingLogs = "a vote is granted even if the candidate's log is behind"
  case electionWithoutMajority = "a candidate becomes leader with only its own vote"
  case votesTwice = "a replica votes twice in a term"
  case campaignsOnce = "a replica does not campaign again after a failed pre-vote"
  case campaignsBeforeDurable = "a replica starts an election before its last vote is durable"
  case countLeaderBeforeDurable =
    "a leader counts its own copy of an entry toward the majority before the copy is durable"
  /// See figure 8 of the Raft paper.
  case commitOldTermByCounting = "a leader commits entries of older terms by counting replicas"
  case commitAtHighestMatch = "an entry is committed once one replica has it, without a majority"
  case acknowledgeBeforeDurable = "a follower acknowledges entries before they are durable"
  case truncateOnEveryAppend =
    "a follower truncates its log on an append even if no entry conflicts"
  case leaderRewritesEntry = "a leader writes an entry of its log a second time"
  case lostAppendNotRepeated = "a leader does not resend lost append requests"
  case appliedBeforeDurable = "entries are applied before they are durable in the local log"
  case leaseReadAfterLease = "lease reads are served after the lease has expired"
  case pauseExtendsLease = "the time in which a leader was paused does not count against its lease"
  case readWithoutMajority = "a leader serves reads without confirming leadership with a majority"
  case readBeforeOwnTermCommit = "a new leader serves reads before committing an entry of its term"
  case ageFromArrival = "a follower ignores network delay when it computes how stale its data is"
  case echoBeforeConfirmation =
    "a leader tells followers that they are up to date before verifying that it still leads"
  case configurationAtApply = "elections use the last applied configuration, not the last appended"
  case removedReplicaVotes = "the vote of a removed replica counts"
  case rebuildDropsEntries = "the rebuild of a replica discards entries that it has acknowledged"
  case elapsedCountedTwice = "a new leader adds the time before its election to the elapsed time"
}
