/// Every planted fault, with the runs that should catch it. Some faults need a coincidence that
/// only the simulator produces often enough. The others are also caught on real processes.
enum SelfTestCatalogue {
  static let all: [SelfTestFault] =
    elections + commit + disk + members + reads + state + links
    + quorums + moves + sagas

  private static let elections = [
    SelfTestFault(
      "voteBeforePersist", "a vote is given before it is durable",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "voteForgottenOnRestart", "a node that starts again has forgotten its vote",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "voteWithoutComparingLogs", "a vote is given however short the candidate's log is",
      [.simulation(profile: "network")]),
    SelfTestFault(
      "electionWithoutMajority", "a candidate leads with its own vote alone",
      [.simulation(profile: "lease")]),
    SelfTestFault(
      "votesTwice", "a replica votes twice in a term",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "campaignsOnce", "a replica that asked for votes in vain does not ask again",
      [.simulation(profile: "network")]),
    SelfTestFault(
      "campaignsBeforeDurable", "a replica campaigns while its last vote waits for the disk",
      [.simulation(profile: "disk-queue")]),
  ]

  private static let commit = [
    SelfTestFault(
      "countLeaderBeforeDurable", "a leader counts its own copy before it is durable",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "commitOldTermByCounting", "entries of older terms are committed by counting copies",
      [.simulation(profile: "figure-8")]),
    SelfTestFault(
      "commitAtHighestMatch", "what one replica holds is committed, not what a majority does",
      [
        .simulation(profile: "network"),
        .run(workload: "register", nemesis: "isolate-leader"),
      ]),
    SelfTestFault(
      "acknowledgeBeforeCommit", "a write is acknowledged when it has only been proposed",
      [
        .simulation(profile: "network"),
        .run(workload: "register", nemesis: "isolate-leader"),
      ]),
    SelfTestFault(
      "acknowledgeBeforeDurable", "a follower acknowledges entries before they are durable",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "truncateOnEveryAppend", "a follower truncates its log after every append",
      [.simulation(profile: "network")]),
    SelfTestFault(
      "leaderRewritesEntry", "a leader writes an entry of its log a second time",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "lostAppendNotRepeated", "appends that got lost are not sent again",
      [.simulation(profile: "network")]),
    SelfTestFault(
      "appliedBeforeDurable", "entries are applied before the node's log has them",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "backlogUnbounded", "a follower that can't apply goes on taking entries",
      [.simulation(profile: "pressure")]),
  ]

  private static let disk = [
    SelfTestFault(
      "skippedSync", "the log never syncs",
      [
        .simulation(profile: "crash-votes"),
        .run(workload: "register", nemesis: "power-loss-all"),
      ]),
    SelfTestFault(
      "failedSyncIgnored", "a failed sync is taken for a good one",
      [.simulation(profile: "disk")]),
    SelfTestFault(
      "persistedBeforeSync", "writes are reported durable before they are",
      [.simulation(profile: "crash-votes")]),
    SelfTestFault(
      "neededSegmentRecycled", "a segment of the log that a replica needs is recycled",
      [.simulation(profile: "disk")]),
    SelfTestFault(
      "rewriteCutShort", "entries that are rewritten at the log's end lose their tail",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "compactedPastFlush", "the log forgets what is applied, and not durable in the state",
      [.simulation(profile: "snapshot")]),
    SelfTestFault(
      "installBeforeDurable", "an installed snapshot is used before it is durable",
      [.simulation(profile: "snapshot")]),
  ]

  private static let members = [
    SelfTestFault(
      "lostDiskAdmitted", "a node that has lost its disk is let in under its id",
      [.simulation(profile: "disk")]),
    SelfTestFault(
      "copyJudgedByStartCount", "a data directory is judged by the number of its starts alone",
      [.simulation(profile: "restored")]),
    SelfTestFault(
      "positionsForgotten", "a node forgets at a restart how far the logs of others had come",
      [.simulation(profile: "restored")]),
    SelfTestFault(
      "formsWithoutAsking", "a blank node takes part without asking anybody",
      [.simulation(profile: "disk")]),
    SelfTestFault(
      "snapshotLacksVoter", "a snapshot names one voter too few",
      [.simulation(profile: "snapshot")]),
  ]

  private static let reads = [
    SelfTestFault(
      "leaseReadAfterLease", "lease reads are served after the lease has run out",
      [.simulation(profile: "lease")]),
    SelfTestFault(
      "readWithoutMajority", "reads are served without asking a majority",
      [
        .simulation(profile: "lease"),
        .run(workload: "register", nemesis: "clock-rate-beyond"),
      ]),
    SelfTestFault(
      "readBeforeOwnTermCommit", "a new leader reads before it has committed in its term",
      [.simulation(profile: "lease")]),
    SelfTestFault(
      "readFromFollower", "a follower serves linearizable reads",
      [
        .simulation(profile: "lease"),
        .run(workload: "register", nemesis: "isolate-leader"),
      ]),
    SelfTestFault(
      "sessionReadTooEarly", "a session's read is served before what it has seen is applied",
      [.simulation(profile: "cp")]),
    SelfTestFault(
      "ageFromArrival", "a follower counts its age from when its leader's word arrives",
      [.simulation(profile: "stale")]),
    SelfTestFault(
      "echoBeforeConfirmation", "a leader gives stamps back before a majority has confirmed it",
      [.simulation(profile: "succession")]),
  ]

  private static let state = [
    SelfTestFault(
      "conditionIgnored", "a condition of a write is not looked at",
      [
        .simulation(profile: "cp"),
        .run(workload: "register", nemesis: "none"),
      ]),
    SelfTestFault(
      "sessionsIgnored", "a retry is carried out again",
      [
        .simulation(profile: "sessions"),
        .run(workload: "counter", nemesis: "reset-connections"),
      ]),
    SelfTestFault(
      "evictedWithoutFloor", "a session is evicted and its client taken for a new one",
      [.simulation(profile: "sessions")]),
    SelfTestFault(
      "lastUseForgotten", "a restart forgets when sessions were last used",
      [.simulation(profile: "sessions")]),
    SelfTestFault(
      "creationTimeUnchecked", "a leader proposes whatever creation time a client names",
      [.simulation(profile: "sessions")]),
    SelfTestFault(
      "fingerprintIgnored", "another command under a used number gets the first one's result",
      [.simulation(profile: "sessions")]),
    SelfTestFault(
      "forgetSessionsInSnapshot", "a snapshot is made without the sessions",
      [.simulation(profile: "snapshot")]),
    SelfTestFault(
      "snapshotMissesRecords", "a snapshot lacks some of the records",
      [.simulation(profile: "snapshot")]),
    SelfTestFault(
      "snapshotsMixed", "a snapshot goes on from a part of another one",
      [.simulation(profile: "snapshot")]),
    SelfTestFault(
      "appliedTwice", "some entries are carried out twice",
      [
        .simulation(profile: "cp"),
        .run(workload: "counter", nemesis: "none"),
      ]),
    SelfTestFault(
      "entrySkippedOnOneReplica", "one replica leaves the effect of some entries out",
      [
        .simulation(profile: "cp"),
        .run(workload: "register", nemesis: "none"),
      ]),
    SelfTestFault(
      "oneEffectLost", "one replica leaves the effect of exactly one entry out",
      [.simulation(profile: "cp")]),
    SelfTestFault(
      "deleteLostOnRestart", "deletes are passed over when a node replays its log",
      [
        .simulation(profile: "disk"),
        .run(workload: "register", nemesis: "kill-all"),
      ]),
  ]

  private static let links = [
    SelfTestFault(
      "linkNeverReconnects", "a link that has failed once is never dialed again",
      [.simulation(profile: "links")]),
    SelfTestFault(
      "linkWithoutBackoff", "a link that fails is dialed again at once, every time",
      [.simulation(profile: "links")]),
    SelfTestFault(
      "silentPeerUnnoticed", "a link on which nothing is heard any more is kept",
      [.simulation(profile: "links")]),
    SelfTestFault(
      "helloAwaitedTooLong", "a link waits for HELLO longer than it may",
      [.simulation(profile: "links")]),
    SelfTestFault(
      "helloInsteadOfPing", "a node says HELLO again instead of PING",
      [.simulation(profile: "links")]),
  ]

  private static let quorums = [
    SelfTestFault(
      "hintCountedAsCopy", "a replica that is owed a write counts as one that has it",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "deletionForgottenByAge", "deletions are forgotten when they are two seconds old",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "committedBeforeExchange", "a stable time is committed before all have what came before it",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "fenceIgnored", "a replica takes updates first-hand behind its fence",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "fencedBeforeDurable", "a replica says that it keeps a fence before that is durable",
      [.simulation(profile: "ap")]),
    SelfTestFault(
      "fenceJudgedAtReplay", "what the log holds is judged again at a start",
      [.simulation(profile: "ap-clocks")]),
    SelfTestFault(
      "markAboveOpenWrite", "a mark lies above versions that are on their way",
      [.simulation(profile: "ap")]),
    SelfTestFault(
      "exchangeDeletes", "what a round gives deletes what it does not have",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "versionGivenAgain", "a clock begins anew after a start",
      [.simulation(profile: "ap")]),
    SelfTestFault(
      "contextCoversUnseen", "a context covers all that its coordinator has",
      [
        .simulation(profile: "ap-siblings"),
        .run(
          workload: "set", nemesis: "isolate-follower",
          extra: ["--mode", "ap", "--level", "one", "--conflict", "siblings"]),
      ]),
    SelfTestFault(
      "claimCoversUnseen", "an update claims all that its coordinator ever gave the key",
      [
        .simulation(profile: "ap-siblings"),
        .run(
          workload: "set", nemesis: "none",
          extra: ["--mode", "ap", "--level", "one", "--conflict", "siblings"]),
      ]),
    SelfTestFault(
      "floorNotSeen", "what lies below a sender's stable time does not count as seen",
      [.simulation(profile: "ap-siblings")]),
    SelfTestFault(
      "commitNotTakenFirst", "records are merged as of a stable time that is not taken over",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "pieceMergedAsWhole", "a piece of a record is merged as if it were the whole",
      [.simulation(profile: "ap-siblings")]),
    SelfTestFault(
      "writeWithoutClocks", "a write at 'quorum' does not ask for clocks",
      [.simulation(profile: "ap")]),
    SelfTestFault(
      "readWithoutWriteBack", "a read is answered before a majority holds what it found",
      [
        .simulation(profile: "ap"),
        .run(workload: "register", nemesis: "flapping", extra: ["--mode", "ap"]),
      ]),
    SelfTestFault(
      "readBeforeApplied", "a read does not wait for what was acknowledged before it",
      [.simulation(profile: "ap-periodic")]),
    SelfTestFault(
      "updateCountedForever", "updates that a replica never answered stay counted for ever",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "futureClockAccepted", "times are taken however far they are ahead",
      [.simulation(profile: "ap-clocks")]),
  ]

  private static let moves = [
    SelfTestFault(
      "replicaTakenForAnother", "a new replica takes itself for the lost one before it",
      [.simulation(profile: "replaced")]),
    SelfTestFault(
      "staleMapObeyed", "replicas are made and removed by the map of before a crash",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "epochIgnored", "replicas heed coordinators that do not know who the others are by now",
      [.simulation(profile: "ap-members")]),
    SelfTestFault(
      "joinerNotFilled", "replicas go before the new one has what they hold",
      [.simulation(profile: "ap-members")]),
    SelfTestFault(
      "lostReplicasMadeAnew", "a new disk makes the replicas that the lost one had",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "configurationAtApply", "elections go by the configuration that was last applied",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "removedReplicaVotes", "the vote of a removed replica counts",
      [.simulation(profile: "members")]),
    SelfTestFault(
      "gossipDecidesOwnership", "members that gossip reports down are left out of quorums",
      [.simulation(profile: "ap-away")]),
    SelfTestFault(
      "clustersMerged", "a node of another cluster at a member's address is let in",
      [.simulation(profile: "addresses")]),
    SelfTestFault(
      "jointQuorumIgnored", "a quorum of the old ap replicas is enough in the joint phase",
      [.simulation(profile: "ap-members")]),
  ]

  private static let sagas = [
    SelfTestFault(
      "sagasJudgedEarly", "a home's leader says which sagas have ended before it knows all",
      [.simulation(profile: "sagas")]),
    SelfTestFault(
      "sagaStepRepeated", "a group forgets which steps of sagas it has carried out",
      [.simulation(profile: "sagas")]),
    SelfTestFault(
      "undoneTwice", "a compensation takes effect each time that it comes",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "fenceForgotten", "a step takes effect that was given up before it came",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "lockLeftBehind", "a lock stays when its saga has ended",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "pivotNotAwaited", "the step after the pivot is sent before the pivot is done",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "rowRemovedEarly",
      "what is remembered of a step goes with its run, and copies are on their way",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "silenceTakenForRefusal", "a step that was not answered is taken for one that was refused",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "pendingShown", "readers find what was written under a lock",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "watermarkPassesLive", "a home says of a saga that it has ended while it goes on",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "ageForgotten", "a saga that begins anew is as young as its last run",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "reservationForgotten", "nobody remembers who has waited for a key for the longest",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "markOfSaga", "a late end of one run takes the mark of the next",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "diedWithoutRow", "a step that was turned away leaves nothing behind",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "undoOverwrites", "what was there before a step comes back, whoever has written since",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "lockShared", "others add to a record that is locked",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "abortForgetsLastStep",
      "who gives a saga up undoes what was answered, and not what is on its way",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "pivotTakenForRefused", "a pivot that was not answered is taken for one that was refused",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "versionGivenAnew", "a step in an ap keyspace is written with a new version each time",
      [.simulation(profile: "saga-rules")]),
    SelfTestFault(
      "idStartsAnew", "an id starts a saga again when the first one is forgotten",
      [.simulation(profile: "saga-rules")]),
  ]
}
