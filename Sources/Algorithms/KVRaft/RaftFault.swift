package import KVBase

/// The planted faults of the Raft core.
package enum RaftFault: String, PlantedFault {
  /// A replica sends its vote before the vote is durable, so it may vote twice in one term after
  /// a crash.
  case voteBeforePersist
  /// A replica votes for any candidate, no matter how short the candidate's log is.
  case voteWithoutComparingLogs
  /// A candidate becomes leader with only its own vote.
  case electionWithoutMajority
  /// A replica that has already voted in a term also votes for the next candidate.
  case votesTwice
  /// A replica does not retry after a failed pre-vote.
  case campaignsOnce
  /// A replica campaigns and grants pre-votes while its last vote is not yet durable.
  case campaignsBeforeDurable
  /// A leader counts its own copy of an entry toward the majority before that copy is durable.
  case countLeaderBeforeDurable
  /// A leader commits entries of earlier terms by counting replicas (Raft paper figure 8).
  case commitOldTermByCounting
  /// A leader commits up to the highest match index instead of the majority's match index.
  case commitAtHighestMatch
  /// A follower acknowledges entries before they are durable in its log.
  case acknowledgeBeforeDurable
  /// A follower truncates uncommitted entries that an append overlaps, even without a conflict.
  case truncateOnEveryAppend
  /// When a leader appends an entry, it writes the preceding entry to its log a second time.
  case leaderRewritesEntry
  /// A leader does not resend appends that were lost in transit.
  case lostAppendNotRepeated
  /// Committed entries are applied before they are durable in the node's own log.
  case appliedBeforeDurable
  /// A leader serves lease reads after its lease has expired.
  case leaseReadAfterLease
  /// A replica that believes it is the leader serves reads without confirming that with a
  /// majority.
  case readWithoutMajority
  /// A new leader serves reads before an entry of its own term is committed.
  case readBeforeOwnTermCommit
  /// A follower computes its staleness from the arrival time of the leader's heartbeat, so it
  /// ignores network delay.
  case ageFromArrival
  /// A leader tells a follower that it is up to date (by echoing the follower's timestamp) too
  /// early. A majority has not yet confirmed that the leader still leads and knows the latest
  /// commit index.
  case echoBeforeConfirmation
  /// Elections use the last applied configuration instead of the last appended one.
  case configurationAtApply
  /// A removed replica is still asked for its vote, and the vote counts.
  case removedReplicaVotes
  /// A new leader adds the time before its election to the group's elapsed time.
  case elapsedCountedTwice
}
