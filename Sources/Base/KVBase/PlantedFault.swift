/// A deliberate bug that proves that a check can detect it. Each is a kind of bug that has occurred
/// in a real system. At most one is active at a time.
///
/// The code that a fault changes asks `isPlanted`, in one line. Without the package trait
/// `PlantedFaults` the answer is the constant `false`, so the compiler removes the faulty branch.
@usableFromInline package enum PlantedFault: String, Sendable, CaseIterable {
  // Elections.

  /// A replica sends its vote before the vote is durable, so it may vote twice in one term after
  /// a crash.
  case voteBeforePersist
  /// A restarted node remembers its term but forgets its vote in that term.
  case voteForgottenOnRestart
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

  // Commit.

  /// A leader counts its own copy of an entry toward the majority before that copy is durable.
  case countLeaderBeforeDurable
  /// A leader commits entries of earlier terms by counting replicas (Raft paper figure 8).
  case commitOldTermByCounting
  /// A leader commits up to the highest match index instead of the majority's match index.
  case commitAtHighestMatch
  /// An unconditional put is acknowledged to the client as soon as it is proposed.
  case acknowledgeBeforeCommit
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
  /// A follower that cannot apply entries keeps accepting new ones.
  case backlogUnbounded
  case fullDiskPausesForever

  // Disk.

  /// The log reports writes as durable but never syncs.
  case skippedSync
  /// A failed log sync is treated as successful.
  case failedSyncIgnored
  /// The driver reports log writes as durable before they are synced.
  case persistedBeforeSync
  /// A segment of the node's shared log is reused while one replica still needs it, because the
  /// decision considers only the replica that needs the least log.
  case neededSegmentRecycled
  /// When a group's entries are copied to the end of the log to free old segments, only the first
  /// log record is copied.
  case rewriteCutShort
  /// A restarted node applies its whole log, including the entries after its commit marks.
  case uncommittedReplayed
  /// The log is compacted up to the applied index, although the state is not yet flushed that
  /// far.
  case compactedPastFlush
  /// A replica switches to a received snapshot before that snapshot is durable.
  case installBeforeDurable

  // Membership.

  /// Data directory IDs are not compared, so a node that lost its disk is admitted under its old
  /// node ID.
  case lostDiskAdmitted
  /// The data directory of a removed node is admitted once its node ID is in use again.
  case removedDiskAdmitted
  /// Rollback detection compares only how often a node was started on its data directory, and not
  /// how much it had written.
  case copyJudgedByStartCount
  /// A restarted node forgets how far the logs of its peers had grown, so it cannot detect that a
  /// peer was restored from an older copy.
  case positionsForgotten
  /// A node with an empty data directory participates without waiting for admission by its peers.
  case formsWithoutAsking
  /// The configuration in a snapshot omits one voter.
  case snapshotLacksVoter

  // Reads.

  /// A leader serves lease reads after its lease has expired.
  case leaseReadAfterLease
  /// A replica that believes it is the leader serves reads without confirming that with a
  /// majority.
  case readWithoutMajority
  /// A new leader serves reads before an entry of its own term is committed.
  case readBeforeOwnTermCommit
  /// A follower serves linearizable reads from its local state.
  case readFromFollower
  /// A replica serves a `session` read before it has applied everything that the session has
  /// seen.
  case sessionReadTooEarly
  /// A follower computes its staleness from the arrival time of the leader's heartbeat, so it
  /// ignores network delay.
  case ageFromArrival
  /// A leader tells a follower that it is up to date (by echoing the follower's timestamp) too
  /// early. A majority has not yet confirmed that the leader still leads and knows the latest
  /// commit index.
  case echoBeforeConfirmation

  // State machine.

  /// The condition of a conditional put is ignored.
  case conditionIgnored
  /// A retry is executed again, because client sessions are neither recorded nor checked.
  case sessionsIgnored
  /// A client session is evicted without recording the eviction. If that client retries, it is
  /// treated as a new client instead of being rejected as expired.
  case evictedWithoutFloor
  /// A restart loses the last-use times of client sessions, so replicas evict different sessions.
  case lastUseForgotten
  /// A leader accepts any timestamp in a client ID, even one far in the future.
  case creationTimeUnchecked
  /// Retries are matched by sequence number alone, so a different command gets the first
  /// command's result.
  case fingerprintIgnored
  /// A snapshot omits the client sessions, so a later retry takes effect twice.
  case forgetSessionsInSnapshot
  /// A snapshot omits some records.
  case snapshotMissesRecords
  /// A snapshot transfer resumes from chunks that were received for a different snapshot, because
  /// indexes and digests are not compared.
  case snapshotsMixed
  /// Every eighth entry is applied twice.
  case appliedTwice
  /// One replica skips the effect of some entries.
  case entrySkippedOnOneReplica
  /// One replica skips the effect of exactly one entry; see `targets`.
  case oneEffectLost
  /// The digest of a replica's state includes the generation, which is local to each node.
  case digestCoversGeneration
  /// A move promotes a learner without comparing its state with that of the voters.
  case learnerNotVerified
  /// Deletes are skipped when a node replays its log after a restart.
  case deleteLostOnRestart

  // Links.

  /// A link never reconnects after its first failure.
  case linkNeverReconnects
  /// A failed link always reconnects immediately, without back-off.
  case linkWithoutBackoff
  /// A link stays open although the peer has gone silent.
  case silentPeerUnnoticed
  /// A link waits for HELLO much longer than its configured timeout.
  case helloAwaitedTooLong
  /// A node sends a second HELLO instead of a PING.
  case helloInsteadOfPing

  // Leaderless replication (ap keyspaces).

  /// A hint for a replica is counted as that replica's acknowledgement of the write.
  case hintCountedAsCopy
  /// Tombstones are purged after two seconds, even if some replica has not received them.
  case deletionForgottenByAge
  /// The purge point of an anti-entropy commit is a minute ahead of the replicas' wall clocks.
  case purgedBeforeExpiry
  /// Anti-entropy advances the stable time (up to which all replicas are known to agree) before
  /// all replicas have received the records that they lack.
  case committedBeforeExchange
  /// A replica accepts updates from a coordinator at or below its write fence, the timestamp up
  /// to which it has agreed to reject new writes.
  case fenceIgnored
  /// A replica confirms a write fence (its agreement to reject writes up to a timestamp) before
  /// the fence is durable.
  case fencedBeforeDurable
  /// Log replay rejects updates that were valid when they were logged, because it checks them
  /// against the latest write fence (the timestamp up to which new writes are rejected).
  case fenceJudgedAtReplay
  /// A replica reports to anti-entropy that its writes up to some timestamp have finished,
  /// although one of them is still in flight.
  case markAboveOpenWrite
  /// Anti-entropy messages wrongly claim that the sender has seen every write that the round
  /// covers. The receiver then treats values that the sender lacks as deleted.
  case exchangeDeletes
  /// The hybrid clock is reset at a restart and ignores the upper bound that it saved on disk, so
  /// a timestamp can be assigned twice.
  case versionGivenAgain
  /// A write's causal context is treated as covering every version that the coordinator has.
  case contextCoversUnseen
  /// An update supersedes all earlier versions that its coordinator assigned to the key,
  /// including versions that the client has not seen.
  case claimCoversUnseen
  /// A merge ignores the sender's stable time, up to which the sender has seen every write. Old
  /// values that the sender has deleted or overwritten therefore survive.
  case floorNotSeen
  /// A message reports a newer stable time (up to which all replicas agree), but the receiver
  /// processes the message without adopting that time first.
  case commitNotTakenFirst
  /// A merge receives only the last sibling of a record but treats it as the whole record.
  case pieceMergedAsWhole
  /// A `quorum` write is assigned its version without first querying the other replicas' clocks.
  case writeWithoutClocks
  /// A write at `all` is assigned its version after only a majority has reported its clocks.
  case allWithQuorumClocks
  /// A read returns before its result has been written back to a majority.
  case readWithoutWriteBack
  /// A scan returns before its page has been written back to a majority.
  case scanWithoutWriteBack
  /// A read does not wait for writes that were acknowledged but are not yet applied.
  case readBeforeApplied
  /// If a replica never acknowledges an update, the update's bytes are counted as in flight
  /// forever.
  case updateCountedForever
  /// A client's clock is accepted no matter how far in the future it is.
  case futureClockAccepted
  /// A hybrid clock that is ahead of the wall clock waits for the wall clock to catch up.
  case versionTimeStalls

  // Replica moves.

  /// A new replica installs a snapshot that was taken before the replica joined the group. The
  /// snapshot lists an earlier replica on the same node, and after a restart the new replica
  /// wrongly adopts that earlier replica's ID.
  case replicaTakenForAnother
  /// After a crash, a node creates and removes replicas according to a possibly stale cluster
  /// map.
  case staleMapObeyed
  /// Replicas accept requests from coordinators that use an outdated replica set.
  case epochIgnored
  /// The old replicas leave before the new replica has copied their data.
  case joinerNotFilled
  /// A restarted node does not recover the cluster map whose epoch its ap replicas have joined.
  case joinedMapNotReplayed
  /// A record that exceeds the size of a message is never sent to another replica.
  case oversizedRecordNotSent
  /// A node with a replacement disk recreates the lost disk's replicas, empty and under their old
  /// IDs.
  case lostReplicasMadeAnew
  /// Elections use the last applied configuration instead of the last appended one.
  case configurationAtApply
  /// A removed replica is still asked for its vote, and the vote counts.
  case removedReplicaVotes
  /// Members that gossip reports as down are left out of the replica sets of ap partitions.
  case gossipDecidesOwnership
  /// Cluster IDs are not compared, so a node of another cluster at a member's address is
  /// accepted.
  case clustersMerged
  /// While ap replicas are moving, operations need quorums of both the old and the new replicas.
  /// With this fault, a quorum of the old replicas is enough.
  case jointQuorumIgnored

  // Sagas.

  /// A new leader of a saga coordinator partition tells participants which sagas have ended
  /// before it has loaded the list of running sagas.
  case sagasJudgedEarly
  /// A participant does not remember which saga steps it has already executed.
  case sagaStepRepeated

  // The saga rules, which are checked against a model without a cluster.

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
  /// A new leader adds the time before its election to the group's elapsed time.
  case elapsedCountedTwice
  /// A saga ID can start a second saga once the first one has been purged.
  case idStartsAnew

  // Upgrades.

  /// The meta group's leader raises the cluster version although another node holds the upgrade.
  case upgradeHoldIgnored

  // Backups.

  /// A cut is accepted although a group committed other entries between its hold and its release.
  case lateReleaseAccepted
  /// A cut is accepted with the ap views of fewer than a majority of a partition's replicas.
  case tooFewViewsAccepted

  // Transactions, expiry, leases and watches.

  /// A transaction keeps its earlier writes although a later operation has failed.
  case transactionTorn
  /// A transaction runs its first branch without evaluating its comparisons.
  case comparisonsIgnored
  /// A transaction writes a key without telling the sagas, whose compensation then overwrites it.
  case sagaNotToldOfWrite
  /// Deadlines are measured in log time, which jumps with a leader's wall clock.
  case expiryByLogTime
  /// A leader hides an overdue record from a read without waiting for its expiry entry.
  case overdueHiddenLocally
  /// A record expires at a deadline that a later write has replaced.
  case oldDeadlineObeyed
  /// A lease can be renewed after its deadline, and a renewal is confirmed after its end.
  case endedLeaseRenewed
  /// A watch continues from the oldest change that a node has, although its cursor is older.
  case watchSkipsGap
  /// A watch delivers the changes at its cursor again.
  case watchRepeatsChange
  /// A waiter takes a lock without checking that its own key still exists.
  case lockTakenWithoutKey
  /// A fenced write does not compare its fencing token.
  case fencingTokenIgnored

  // Access control.

  /// An open connection keeps the permissions that its user had when it was opened.
  case revocationIgnored
  /// Different users can use the same client session, and get its cached results.
  case sessionSharedByUsers
  /// Only the first step of a saga is authorized.
  case sagaStepsUnchecked

  // The driver.

  /// The driver starts every client read from disk at once, however many are already running.
  case diskReadsUnbounded
  /// The driver looks up the records that entries wait for regardless of the memory limit.
  case lookupsUnbounded
  /// An apply batch takes further entries regardless of its size limit.
  case batchesUnbounded
  /// The unanswered cp reads of one connection may exceed their memory limit.
  case heldReadsUnbounded

  // The record cache and the write buffer.

  /// The record cache keeps a value that has been replaced or deleted.
  case recordCacheStale
  /// A flush of the state store omits the writes that are still buffered.
  case flushSkipsDeferred
}
