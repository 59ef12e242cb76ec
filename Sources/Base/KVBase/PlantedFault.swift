#if PlantedFaults
  /// A fault that is built in on purpose (package trait `PlantedFaults`), so that a check can prove
  /// that it would catch it. Each is of a kind that a real system had. At most one at a time; never
  /// part of a release build.
  package enum PlantedFault: String, Sendable, CaseIterable {
    // Elections.

    /// A vote is given before it is durable: after a crash the replica may vote twice in one term.
    case voteBeforePersist
    /// A node that starts again knows the term, and not whom it voted for in it.
    case voteForgottenOnRestart
    /// A vote is given to whoever asks, however short its log is.
    case voteWithoutComparingLogs
    /// A candidate leads as soon as it has its own vote.
    case electionWithoutMajority
    /// A replica votes again in a term, for whoever asks next.
    case votesTwice
    /// A replica that has asked for pre-votes in vain does not ask again.
    case campaignsOnce
    /// A replica campaigns, and says that it would vote, while its last vote waits for the disk.
    case campaignsBeforeDurable

    // Commit.

    /// A leader counts an entry as its own copy before it is durable.
    case countLeaderBeforeDurable
    /// A leader commits entries of earlier terms by counting copies (Raft paper figure 8).
    case commitOldTermByCounting
    /// A leader commits what the furthest replica holds, not what a majority does.
    case commitAtHighestMatch
    /// A client is told that its write is done when it has only been proposed.
    case acknowledgeBeforeCommit
    /// A follower says that it holds entries before they are durable there.
    case acknowledgeBeforeDurable
    /// A follower truncates its log after every append, not only where there is a conflict.
    case truncateOnEveryAppend
    /// A leader writes the last entry before a new one to its log a second time.
    case leaderRewritesEntry
    /// Appends that got lost on their way to a follower are not sent again.
    case lostAppendNotRepeated
    /// What is committed is applied before it is durable in the node's own log.
    case appliedBeforeDurable
    /// A follower that can't apply goes on taking entries.
    case backlogUnbounded

    // Disk.

    /// The log reports what it wrote as durable, and never syncs.
    case skippedSync
    /// A failed sync of the log is taken for a good one.
    case failedSyncIgnored
    /// The interpreter says that writes are durable before they are.
    case persistedBeforeSync
    /// A segment of the log is recycled although a replica still needs a position in it: recycling
    /// goes by the furthest of the replicas, not by the one furthest back.
    case neededSegmentRecycled
    /// Only the first record of a group's entries is rewritten at the log's end.
    case rewriteCutShort
    /// The log forgets what is applied, although the state is not durable that far.
    case compactedPastFlush
    /// An installed snapshot becomes a replica's state before it is durable.
    case installBeforeDurable

    // Members.

    /// Nobody compares incarnations: a node that has lost its disk is let in under its id.
    case lostDiskAdmitted
    /// A data directory is judged by the number of its starts alone.
    case copyJudgedByStartCount
    /// A node forgets at a restart how far the logs of others had come.
    case positionsForgotten
    /// A blank node takes part without asking anybody.
    case formsWithoutAsking
    /// A snapshot names one voter too few.
    case snapshotLacksVoter

    // Reads.

    /// A leader serves lease reads although its lease has run out.
    case leaseReadAfterLease
    /// Whoever thinks that it leads serves reads without asking a majority.
    case readWithoutMajority
    /// A new leader serves reads before an entry of its own term is committed.
    case readBeforeOwnTermCommit
    /// A follower serves linearizable reads from what it has.
    case readFromFollower
    /// A replica serves a session's read before it has applied what the session has seen.
    case sessionReadTooEarly
    /// A follower takes what its leader says for as fresh as when it came.
    case ageFromArrival
    /// A leader gives stamps back at once: nobody has confirmed that it still leads, and that it
    /// knows what was committed.
    case echoBeforeConfirmation

    // State.

    /// A condition of a write is not looked at.
    case conditionIgnored
    /// A retry is carried out again: sessions are kept, and not looked at.
    case sessionsIgnored
    /// A session is evicted and the floor stays: its client is taken for a new one.
    case evictedWithoutFloor
    /// When a session was last used is forgotten in a restart: replicas evict different ones.
    case lastUseForgotten
    /// A leader proposes whatever creation time a client names.
    case creationTimeUnchecked
    /// A retry is known by its sequence number alone: another command gets the first one's result.
    case fingerprintIgnored
    /// A snapshot is made without the sessions: a retry after it takes effect twice.
    case forgetSessionsInSnapshot
    /// A snapshot lacks some of the records.
    case snapshotMissesRecords
    /// A transfer goes on from what was received of an earlier one, whichever image that was of:
    /// nobody compares indexes or digests.
    case snapshotsMixed
    /// Every eighth entry is carried out twice.
    case appliedTwice
    /// One replica leaves the effect of some entries out.
    case entrySkippedOnOneReplica
    /// One replica leaves the effect of exactly one entry out: see `PlantedEntry`.
    case oneEffectLost
    /// Deletes that a node carries out again after its start are passed over.
    case deleteLostOnRestart

    // Links.

    /// A link that has failed once is never dialed again.
    case linkNeverReconnects
    /// A link that fails is dialed again at once, every time.
    case linkWithoutBackoff
    /// A link on which nothing is heard any more is kept.
    case silentPeerUnnoticed
    /// A link waits for HELLO much longer than its settings say.
    case helloAwaitedTooLong
    /// A node says HELLO again where it should send PING.
    case helloInsteadOfPing

    // Ap keyspaces.

    /// A replica that is owed a write counts as one that has it.
    case hintCountedAsCopy
    /// Deletions are forgotten when they are two seconds old, whoever has not heard of them.
    case deletionForgottenByAge
    /// A stable time is committed while replicas still lack what the exchange gives them.
    case committedBeforeExchange
    /// A replica takes updates first-hand at or below its fence.
    case fenceIgnored
    /// A replica says that it keeps a fence before that is durable.
    case fencedBeforeDurable
    /// What the log holds is judged again at a start, against the last fence.
    case fenceJudgedAtReplay
    /// A mark lies above versions that are on their way.
    case markAboveOpenWrite
    /// What a round gives says that all up to the new stable time was seen: what one lacks is gone.
    case exchangeDeletes
    /// A clock begins anew after a start, and gives times that no ceiling covers.
    case versionGivenAgain
    /// A context counts as having seen all that its coordinator has.
    case contextCoversUnseen
    /// An update claims all versions that its coordinator ever gave the key.
    case claimCoversUnseen
    /// What lies below a sender's stable time does not count as seen.
    case floorNotSeen
    /// A higher stable time that is heard of is not taken over before what came with it.
    case commitNotTakenFirst
    /// The last value of a record is merged as if it were the whole record.
    case pieceMergedAsWhole
    /// A write at `quorum` takes its version without asking for clocks.
    case writeWithoutClocks
    /// A read is answered before a majority holds what it found.
    case readWithoutWriteBack
    /// A read does not wait for what was acknowledged before it was applied.
    case readBeforeApplied
    /// What was counted of an update that a replica never answered is counted for ever.
    case updateCountedForever
    /// Clocks and versions are taken however far they are ahead.
    case futureClockAccepted
    // Moves.

    /// A replica that got a snapshot from before it joined takes itself for the one before it.
    case replicaTakenForAnother
    /// Replicas are made and removed by whatever map a node has after a crash.
    case staleMapObeyed
    /// Replicas heed coordinators that do not know who replicates the partition by now.
    case epochIgnored
    /// The replicas from before go before the new one has what they hold.
    case joinerNotFilled
    /// A new disk makes the replicas that the lost one had.
    case lostReplicasMadeAnew
    /// Elections go by the last configuration that was applied, not the last one appended.
    case configurationAtApply
    /// A replica that was removed is still asked for its vote, and the vote counts.
    case removedReplicaVotes
    /// Members that gossip reports as down are left out of the replica sets of ap partitions.
    case gossipDecidesOwnership
    /// Nobody compares cluster ids: a node of another cluster at a member's address is let in.
    case clustersMerged
    /// While ap replicas move, a quorum of the old replicas is enough in the joint phase.
    case jointQuorumIgnored

    // Sagas.

    /// A home's leader says which sagas have ended before it knows all of them.
    case sagasJudgedEarly
    /// The group of a key does not remember which steps of sagas it has carried out.
    case sagaStepRepeated

    /// Whether nodes compare their starts. Other faults are left to their own checks: a log that
    /// loses what was acknowledged would be refused as an older copy first.
    package var comparesStarts: Bool {
      self == .copyJudgedByStartCount || self == .positionsForgotten
    }

    /// Whether a node is to have it: a divergence needs one that differs from the others.
    package func isPlanted(in node: NodeID) -> Bool {
      switch self {
      case .entrySkippedOnOneReplica, .oneEffectLost: node.rawValue == 2
      default: true
      }
    }
  }

  /// The entry that a fault of one entry is about.
  package struct PlantedEntry: Hashable, Sendable {
    package var group: GroupID
    package var index: LogIndex

    package init(group: GroupID = GroupID(1), index: LogIndex = LogIndex(20)) {
      self.group = group
      self.index = index
    }
  }
#endif
