/// Every limit of the system that is not a setting, in one place. What happens at a limit is said
/// with it.
@usableFromInline
package enum Limits {
  // Keys and values: beyond these a request is INVALID_ARGUMENT.
  @inlinable package static var keyBytes: Int { 4096 }
  @inlinable package static var valueBytes: Int { 1 << 20 }
  /// A whole command: a key, a value, an expected value, and their headers.
  @inlinable package static var commandBytes: Int { 2 * valueBytes + keyBytes + 1024 }
  @inlinable package static var keyspaceNameBytes: Int { 64 }
  /// Keyspaces at one time; one more is RESOURCE_EXHAUSTED.
  @inlinable package static var keyspaces: Int { 1024 }
  /// Ranges of the ids of dropped keyspaces: one more than what lives between them, and in a group
  /// what it has not deleted yet. Beyond them a drop is RESOURCE_EXHAUSTED.
  @inlinable package static var droppedKeyspaceRanges: Int { 65_536 }
  /// Deletions of a dropped keyspace's records that a group's leader has proposed at one time.
  @inlinable package static var dropsInFlight: Int { 64 }
  @inlinable package static var nodes: Int { 64 }
  @inlinable package static var addressBytes: Int { 256 }
  @inlinable package static var replicasPerGroup: Int { 64 }
  /// Of one member: earlier ones are forgotten.
  @inlinable package static var replacedDisks: Int { 32 }
  @inlinable package static var partitions: Int { 4096 }
  /// Nodes that vote in the meta group; the others are learners.
  @inlinable package static var metaVoters: Int { 5 }
  /// Partitions that move at one time unless an operator sets a limit; others wait. Moves of ap
  /// replicas spend most of their time between stages, so there are more of those.
  @inlinable package static var movesAtOnce: Int { 4 }
  @inlinable package static var stagedMovesAtOnce: Int { 12 }
  /// Bytes a second to which an operator can limit a node's transfers; a limit outside is clamped.
  @inlinable package static var transferRates: ClosedRange<Int> { (1 << 20)...(1 << 32) }
  /// A move to a node that has been unreachable for this long is aborted, and begun again when the
  /// node is back.
  @inlinable package static var moveTargetTimeout: TimeAmount { .seconds(30) }

  // Frames: a longer one closes the connection with a GOAWAY that says so.
  @inlinable package static var frameBytes: Int { 4 << 20 }
  /// Before HELLO, a connection's frames are small.
  @inlinable package static var helloFrameBytes: Int { 4096 }
  /// A connection that has not said HELLO for this long is closed.
  @inlinable package static var helloTimeout: TimeAmount { .seconds(10) }
  /// Where there are as many connections as there may be, the oldest of those that have not said
  /// HELLO for this long is closed for a new one.
  @inlinable package static var helloTimeoutWhenFull: TimeAmount { .milliseconds(200) }
  /// Connections that clients leave to other nodes. A client beyond is told so by GOAWAY.
  @inlinable package static var connectionsForNodes: Int { 64 }
  /// Output waiting for another node; beyond it the connection is closed and made anew.
  @inlinable package static var peerOutputBytes: Int { 64 << 20 }
  /// How long a thread waits for room in the queue of an event loop that makes no progress.
  @inlinable package static var postTimeout: TimeAmount { .seconds(5) }
  /// How often a node asks for a sign of life on a connection to another, and how long it waits for
  /// one before it makes the connection anew.
  @inlinable package static var peerPingInterval: TimeAmount { .milliseconds(500) }
  @inlinable package static var peerSilenceLimit: TimeAmount { .seconds(3) }
  /// Starts of a data directory that HELLO lists. A peer that last saw an earlier one compares
  /// log positions only.
  @inlinable package static var rememberedStarts: Int { 64 }
  /// Data directories of other nodes whose log positions a node keeps; beyond them it forgets the
  /// one that said HELLO longest ago.
  @inlinable package static var rememberedDirectories: Int { 2 * nodes }
  /// Keys of one multi-get to one node.
  @inlinable package static var multiGetKeys: Int { 1024 }
  /// Values of one multi-get to one node; more is RESOURCE_EXHAUSTED.
  @inlinable package static var multiGetBytes: Int { 3 << 20 }
  /// Reads that a node has begun and not answered; one more is RESOURCE_EXHAUSTED.
  @inlinable package static var openReads: Int { 32_768 }
  /// What reads that are not answered yet hold in a node, and of one connection; one more is
  /// RESOURCE_EXHAUSTED, except the only one of its connection.
  @inlinable package static var heldReadBytes: Int { 64 << 20 }
  @inlinable package static var connectionReadBytes: Int { 8 << 20 }
  /// The payload of a PING.
  @inlinable package static var pingBytes: Int { 64 }
  /// Records and bytes of one scan page; the page ends early and its token goes on.
  @inlinable package static var pageRecords: Int { 1024 }
  @inlinable package static var pageBytes: Int { 1 << 20 }
  /// One metadata value of a request.
  @inlinable package static var metadataBytes: Int { 4096 }
  @inlinable package static var errorMessageBytes: Int { 1024 }

  // Sessions.
  /// Results kept for one client in one partition; a mutation beyond them is refused unapplied.
  @inlinable package static var resultsPerSession: Int { 1024 }
  /// Results that the sessions of a group keep together; beyond them those that were not used for
  /// longest go.
  @inlinable package static var resultsPerGroup: Int { 1 << 18 }
  /// Sessions of one partition; then one that has ended, else the one not used for longest, is
  /// evicted, and the floor raised to its creation time.
  @inlinable package static var sessionsPerGroup: Int { 4096 }
  /// Of a partition's sessions, the part whose creation times may be ahead of its log time: a
  /// quarter. One more is refused unapplied, and its client told which creation time to take.
  @inlinable package static func sessionsAhead(of sessions: Int) -> Int { max(1, sessions / 4) }
  /// How far a client's creation time may be ahead of the leader's clock. One further ahead is
  /// refused before it is proposed, and its client told which creation time to take.
  @inlinable package static var creationAheadMilliseconds: UInt64 { 10_000 }

  // Raft.
  /// How far above a replica's own a term may be that another names: no elections lead that far
  /// while a replica is away. A message of a higher one is a protocol violation, and enters
  /// nothing.
  @inlinable package static var termJump: UInt64 { 1 << 32 }
  /// No term above it is entered at another's word, so that there is always a next one.
  @inlinable package static var highestTerm: UInt64 { 1 << 63 }
  /// Entry bytes of one append message.
  @inlinable package static var appendBytes: Int { 1 << 20 }
  /// Entry bytes sent to a follower and not acknowledged; then replication to it waits.
  @inlinable package static var inflightBytes: Int { 4 << 20 }
  /// Append messages sent to a follower and not acknowledged; then replication to it waits.
  @inlinable package static var inflightAppends: Int { 1024 }
  /// Persists of a replica that were emitted and are not durable; beyond that, what is durable is
  /// known more coarsely.
  @inlinable package static var openPersists: Int { 4096 }
  /// Proposals of a leader that are not applied; beyond that, their bytes are counted together.
  @inlinable package static var unappliedProposals: Int { 4096 }
  /// Rounds of ReadIndex sent and not confirmed; further reads wait for a later round.
  @inlinable package static var openReadRounds: Int { 1024 }
  /// Entry bytes a group keeps in memory below what is applied; older ones are read back.
  @inlinable package static var logTailBytes: Int { 1 << 20 }
  /// Entry bytes proposed and not applied in one group; then RESOURCE_EXHAUSTED.
  @inlinable package static var uncommittedBytes: Int { 16 << 20 }
  /// The same in all groups of a node together; then RESOURCE_EXHAUSTED.
  @inlinable package static var nodeUncommittedBytes: Int { 128 << 20 }
  /// Log bytes of a node that are not durable; beyond them it takes no entries of other leaders,
  /// which send them again.
  @inlinable package static var undurableBytes: Int { 64 << 20 }
  /// Entry bytes that all groups of a node keep in memory below what is applied; each has an equal
  /// share, within these bounds.
  @inlinable package static var nodeTailBytes: Int { 64 << 20 }
  @inlinable package static var leastTailBytes: Int { 64 << 10 }
  /// Entry bytes that a follower of one group holds committed and not applied; then it takes no
  /// more entries until half of that is applied. An ap replica takes no writes while it has more.
  @inlinable package static var backlogBytes: Int { 8 << 20 }
  /// The same of all groups of a node together, and of all its ap replicas; beyond it a group takes
  /// no more that has at least `smallBacklogBytes`.
  @inlinable package static var nodeBacklogBytes: Int { 64 << 20 }
  @inlinable package static var smallBacklogBytes: Int { 256 << 10 }
  /// Appends to a follower that are not applied; beyond that, their bytes are counted together.
  @inlinable package static var backlogRuns: Int { 1024 }
  /// Proposals of one group whose callers wait; then RESOURCE_EXHAUSTED.
  @inlinable package static var pendingProposals: Int { 65_536 }
  /// Messages of one replica that wait for a persist; beyond them, messages are dropped.
  @inlinable package static var heldMessages: Int { 16_384 }
  /// Updates about members in one datagram, which has room for them in the smallest packet of usual
  /// networks; more go in the next.
  @inlinable package static var datagramUpdateBytes: Int { 1280 }
  @inlinable package static var updatesPerDatagram: Int { 64 }
  /// Bytes of a datagram; what is longer is not one of ours.
  @inlinable package static var datagramBytes: Int { 1400 }
  /// How far above the last one a member's announcement may be; one further above is nobody's.
  @inlinable package static var announcementJump: UInt64 { 1 << 32 }
  /// Pings of members that are not answered yet; beyond them nobody else is probed.
  @inlinable package static var openProbes: Int { 256 }
  /// Payload bytes of one frame between nodes; more is sent in several.
  @inlinable package static var peerFrameBytes: Int { 1 << 20 }
  /// Snapshots that a node sends at one time.
  @inlinable package static var outgoingSnapshots: Int { 4 }
  /// Images that a node keeps open beside those, so that a transfer can go on in a later term; one
  /// more is released, and its transfer begins anew.
  @inlinable package static var pausedSnapshots: Int { 4 }
  /// Bytes of snapshots and of copies of ap replicas that a node sends and receives in a second,
  /// unless an operator sets a limit; further ones wait.
  @inlinable package static var transferBytesPerSecond: Int { 50 << 20 }
  /// The same of a node that is busy.
  @inlinable package static var busyTransferBytesPerSecond: Int { 8 << 20 }
  /// Log writes of a node on their way; the turn after that many gathers until one is done.
  @inlinable package static var persistsInFlight: Int { 64 }
  /// Reads that wait in one group; then RESOURCE_EXHAUSTED.
  @inlinable package static var waitingReads: Int { 16_384 }
  /// Entry bytes handed to apply at one time for one group.
  @inlinable package static var applyBytes: Int { 256 << 10 }
  /// The same for all groups in one turn; the rest waits for the next one, so that what gathered
  /// during a stall holds back no heartbeat.
  @inlinable package static var applyTurnBytes: Int { 512 << 10 }
  /// Records that are read from files for one group before its entries go on to be applied, and
  /// their bytes in each of the parts in which they are read; the rest is read in another step.
  @inlinable package static var applyLookups: Int { 64 }
  @inlinable package static var applyLookupBytes: Int { 256 << 10 }
  /// Groups for which such records are read at one time, and what the records of all of them may
  /// take; others wait.
  @inlinable package static var applyLookupGroups: Int { 8 }
  @inlinable package static var nodeLookupBytes: Int { 16 << 20 }
  /// How long a node goes on with what its own outputs bring before sockets and timers have theirs.
  @inlinable package static var turnLength: TimeAmount { .milliseconds(5) }
  /// Threads that read the files of the state, and those that scan it.
  @inlinable package static var readThreads: Int { 4 }
  @inlinable package static var scanThreads: Int { 2 }
  /// Events that wait to be written to their file; one more is left out.
  @inlinable package static var waitingEvents: Int { 65_536 }
  /// Lines that wait to be written to standard error; one more is left out.
  @inlinable package static var waitingReports: Int { 1024 }
  /// A client that has taken nothing of much that it was sent for so long is cut off.
  @inlinable package static var longestCongestion: TimeAmount { .seconds(30) }
  /// Bytes of answers that one turn of a node gathers before what it still has to read waits for
  /// the next one.
  @inlinable package static var turnReplyBytes: Int { 4 << 20 }
  /// Reads of clients that files are read for at one time: single records, and scans and reads of
  /// several keys, whose answers may be a few megabytes each. Others wait.
  @inlinable package static var recordReads: Int { 32 }
  @inlinable package static var pageReads: Int { 8 }
  @inlinable package static var snapshotChunkBytes: Int { 256 << 10 }

  // Quorums (ap keyspaces).
  /// Writes that one replica coordinates and that not all replicas have answered, and reads; then
  /// RESOURCE_EXHAUSTED.
  @inlinable package static var quorumOperations: Int { 32_768 }
  /// Bytes of writes of a node's ap replicas that wait for other nodes before they are sent; then
  /// RESOURCE_EXHAUSTED.
  @inlinable package static var waitingWriteBytes: Int { 64 << 20 }
  /// Questions to the state of a node's ap replicas that have no answer yet. Beyond the first, a
  /// client's request is RESOURCE_EXHAUSTED; beyond the second, reads of other nodes have no
  /// answer, and they ask another replica; the rest is for hints and rounds, which begin anew.
  @inlinable package static var clientQueries: Int { 32_768 }
  @inlinable package static var readQueries: Int { 49_152 }
  @inlinable package static var queries: Int { 65_536 }
  /// Bytes of values that reads of a node's ap replicas hold until others have answered. Further
  /// reads wait: all of these may be answered in one turn, to one client.
  @inlinable package static var quorumReadBytes: Int { 16 << 20 }
  /// Bytes of updates sent to a node and not answered; beyond them it is owed what follows.
  @inlinable package static var outstandingUpdateBytes: Int { 8 << 20 }
  /// Values of one key that no write has superseded, with those of writes that are under way; a
  /// write that would add one more is refused where it is coordinated. A merge never refuses.
  @inlinable package static var siblings: Int { 100 }
  /// The same in bytes of values: `siblingBytes(ofReplicas:)`.
  @inlinable package static var siblingBytes: Int { 1 << 20 }
  /// Bytes of values that merges make of that: replicas that hear nothing of each other each take
  /// writes up to their bound, so all of these bounds together are this at most.
  @inlinable package static var mergedSiblingBytes: Int { 3 << 20 }
  @inlinable package static func siblingBytes(ofReplicas count: Int) -> Int {
    min(siblingBytes, mergedSiblingBytes / count)
  }
  /// A record with its siblings, their versions and what it has seen: with its key and every head
  /// it fits into a frame and into a record of the log. A longer one is sent to nobody, so that no
  /// log has it either; a person is told, and clients are shown a part of it.
  @inlinable package static var recordBytes: Int { min(frameBytes, logDataBytes) - 64 << 10 }
  /// Keys of a node that were changed above the stable times of its ap replicas, kept in memory in
  /// equal shares. A replica with more forgets them: until its stable time has passed them, what
  /// replicas hold is compared by scans.
  @inlinable package static var recentKeys: Int { 1 << 20 }
  /// Deletions and expired values of a replica that one step in the background finds, and the next
  /// apply removes; another step goes on.
  @inlinable package static var dueRows: Int { 1024 }
  /// Records and their bytes that one such step reads, and that one scrub sums up.
  @inlinable package static var scannedRecords: Int { 8192 }
  @inlinable package static var scannedBytes: Int { 4 << 20 }
  /// Of a replica that compares all records of its partition with the others: records that each
  /// sums up, and bytes that they send each other, in a second.
  @inlinable package static var scrubRecordsPerSecond: UInt64 { 200_000 }
  @inlinable package static var scrubBytesPerSecond: UInt64 { 32 << 20 }
  /// Records that an answer to a repair lists; others are counted.
  @inlinable package static var undecidedRecords: Int { 64 }
  /// What other replicas are owed; beyond either, all that one of them is owed of a partition is
  /// forgotten, and left to a round.
  @inlinable package static var hintBytes: Int { 1 << 30 }
  @inlinable package static var hintAgeMilliseconds: UInt64 { 3 * 3_600_000 }
  /// What a read gives a client for the write that follows it.
  @inlinable package static var contextBytes: Int { 16 << 10 }
  /// How far a clock or version of somebody else may be ahead of a node's physical clock; what
  /// comes with one further ahead is refused.
  @inlinable package static var clockAheadMilliseconds: UInt64 { 1000 }
  /// How far a node's clock may be from the median of the others'; beyond that it gives no
  /// versions.
  @inlinable package static var clockOffset: TimeAmount { .milliseconds(250) }
  /// Keys of a replica of which it knows the last version that it gave; beyond them it forgets
  /// those not written for longest, and what it writes of them claims less.
  @inlinable package static var givenVersions: Int { 16_384 }

  // The node's log.
  /// A log to which nothing was written for this long is closed with a cover, once.
  @inlinable package static var logCoverDelay: TimeAmount { .milliseconds(500) }
  /// Log kept for what follows a snapshot that is on its way or has arrived, whatever is kept for
  /// followers otherwise: else what follows it has gone when it arrives, and the next one begins.
  /// What lies further back is let go.
  @inlinable package static var transferLogBytes: Int { 1 << 30 }
  /// Bytes of one batch: what one turn persists for all groups. A larger one is refused as a fault
  /// of the caller, and the node stops.
  @inlinable package static var logBatchBytes: Int { 1 << 30 }
  /// Entry bytes of a group without a leader that are rewritten at the log's end; one that keeps
  /// more holds the log back until it has a leader again.
  @inlinable package static var logRewriteBytes: Int { 64 << 20 }
  /// Bytes of one log write of a node core; what is more is several writes. One record may be more.
  @inlinable package static var logWriteBytes: Int { 4 << 20 }
  /// Bytes that have gathered for the log beyond which a sync comes before all of it is written.
  /// Few, so that a disk that is busy is not taken for one that stands still.
  @inlinable package static var logSyncBytes: Int { 4 << 20 }
  /// Payload bytes of one data record. A larger one is refused as a fault of the caller, and the
  /// node stops.
  @inlinable package static var logDataBytes: Int { 4 << 20 }
  /// Records that one read or replay of a replica visits; it then answers with what it has.
  @inlinable package static var logReadRecords: Int { 4096 }

  // Client.
  /// How often one call renews its session, each time as the partition says how; then it fails.
  @inlinable package static var sessionRenewals: UInt8 { 8 }
  /// How long a client that closes tells the partitions that it leaves. Those that have not heard
  /// of it keep its session until it is the one not used for longest.
  @inlinable package static var sessionEndTimeout: TimeAmount { .milliseconds(500) }
  /// Calls that a client has begun and not completed; one more is RESOURCE_EXHAUSTED.
  @inlinable package static var clientCalls: Int { 65_536 }
  /// Mutations of one client to one group that wait while `resultsPerSession` are in flight; one
  /// more is RESOURCE_EXHAUSTED.
  @inlinable package static var clientWaitingMutations: Int { 8192 }
  /// Requests on one connection that have no answer yet; beyond them the node counts as busy.
  @inlinable package static var streamsPerConnection: Int { 16_384 }
  /// Keys of one multi-get call, over all groups; more is INVALID_ARGUMENT.
  @inlinable package static var clientMultiGetKeys: Int { 16_384 }
  /// Page requests that one scan has in flight.
  @inlinable package static var scanFanOut: Int { 64 }
  /// Keys of ap keyspaces that a session remembers; beyond them it forgets the one not used for
  /// longest.
  @inlinable package static var sessionKeys: Int { 256 }
  /// Nodes and endpoints that one client knows.
  @inlinable package static var clientPeers: Int { 192 }
  /// Endpoints that a client is started with; more is INVALID_ARGUMENT.
  @inlinable package static var clientEndpoints: Int { 64 }

  // Sagas.
  /// Steps of one saga, and bytes of its definition.
  @inlinable package static var sagaSteps: Int { 32 }
  @inlinable package static var sagaDefinitionBytes: Int { 64 << 10 }
  /// Bytes of a saga with its inputs filled in, and of its id.
  @inlinable package static var sagaPlanBytes: Int { 128 << 10 }
  @inlinable package static var sagaIDBytes: Int { 128 }
  /// What a home and the group of a key tell each other at one time.
  @inlinable package static var sagaEntryBytes: Int { 512 << 10 }
  /// The value of a record that a saga changes, since it is kept until the saga has ended.
  @inlinable package static var sagaValueBytes: Int { 64 << 10 }
  /// What one partition keeps of values that sagas have changed; beyond it their steps wait.
  @inlinable package static var sagaImageBytes: Int { 16 << 20 }
  /// Of one partition: sagas that have not ended. As many more may wait for a person.
  @inlinable package static var liveSagas: Int { 1024 }
  /// Ended sagas that a partition can still tell of, and for how long; their ids start nothing new.
  @inlinable package static var keptSagas: Int { 10_000 }
  @inlinable package static var keptSagaMilliseconds: UInt64 { 7 * 86_400_000 }
  /// Of those, how many one entry forgets.
  @inlinable package static var sagasForgottenAtOnce: Int { 16 }
  /// Steps of sagas in ap keyspaces that a node coordinates at a time; others come again.
  @inlinable package static var sagaWrites: Int { 1024 }
  /// What has happened to a saga, the last of it.
  @inlinable package static var sagaEvents: Int { 64 }
  /// What the sagas change that have not ended, all together.
  @inlinable package static var liveSagaBytes: Int { 16 << 20 }
  /// Sagas that may add to one record at a time; others wait.
  @inlinable package static var sagaMarks: Int { 64 }
  /// Unfinished sagas that a home names when it says which have ended.
  @inlinable package static var unfinishedSagasNamed: Int { 128 }
  /// How often a saga begins anew that others stand in the way of; then it ends undone.
  @inlinable package static var sagaRuns: Int { 100 }

  // Event loop and connections.
  /// One read of a socket.
  @inlinable package static var readBytes: Int { 256 << 10 }
  /// Closures posted to a loop by other threads and not yet run; `post` then answers false.
  @inlinable package static var loopPosts: Int { 65_536 }
  /// Rounds of jobs in one turn before sockets are looked at again.
  @inlinable package static var jobRoundsPerTurn: Int { 64 }
  /// Outgoing bytes of a connection above which it is flushed before the turn ends.
  @inlinable package static var flushBytes: Int { 256 << 10 }
  /// Memory for output that a connection keeps while it has nothing to send.
  @inlinable package static var idleOutputBytes: Int { 64 << 10 }
  /// Outgoing bytes that the socket did not take; above it the connection is congested: an accepted
  /// one is read no further until half has gone.
  @inlinable package static var congestedBytes: Int { 1 << 20 }
  /// Above this the connection is closed.
  @inlinable package static var connectionOutputBytes: Int { 64 << 20 }
  @inlinable package static var listenBacklog: Int { 1024 }
  /// File descriptors that connections leave to files, logs and peers; a connection beyond is
  /// accepted and closed at once, at most one every `refusalPauseMilliseconds`.
  @inlinable package static var reservedFileDescriptors: Int { 256 }
  @inlinable package static var refusalPauseMilliseconds: UInt64 { 10 }
  /// A connection that is not made within this is `timedOut`.
  @inlinable package static var connectTimeout: TimeAmount { .seconds(5) }
  /// A connection that closes sends what is left for this long; then it is closed in any case.
  @inlinable package static var closeFlushTimeout: TimeAmount { .seconds(2) }
  /// Probes of a connection on which nothing arrives: the first after so many seconds, then at this
  /// interval; after so many without an answer the connection has failed. Together 30 s.
  @inlinable package static var keepAliveIdleSeconds: Int32 { 15 }
  @inlinable package static var keepAliveIntervalSeconds: Int32 { 5 }
  @inlinable package static var keepAliveProbes: Int32 { 3 }
  /// Sent bytes that are not acknowledged for this long: the connection has failed.
  @inlinable package static var acknowledgementMilliseconds: Int32 { 30_000 }
  /// Addresses of one name that are tried.
  @inlinable package static var addressesPerName: Int { 8 }
}
