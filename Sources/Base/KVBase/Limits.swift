/// All fixed limits of the system. Each comment gives the limited quantity, its unit, and the
/// behavior at the limit. Durations carry their unit in the value.
@usableFromInline
package enum Limits {
  // Maximum bytes of a key and of a value. A request that exceeds either gets INVALID_ARGUMENT.
  @inlinable package static var keyBytes: Int { 4096 }
  @inlinable package static var valueBytes: Int { 1 << 20 }
  /// Maximum bytes of a command (key, value, expected value, headers); more fails to decode.
  @inlinable package static var commandBytes: Int { 2 * valueBytes + keyBytes + 1024 }
  /// Maximum bytes of a keyspace name. A longer name is rejected.
  @inlinable package static var keyspaceNameBytes: Int { 64 }
  /// Maximum number of keyspaces. Creating another fails with RESOURCE_EXHAUSTED.
  @inlinable package static var keyspaces: Int { 1024 }
  /// Maximum number of ID ranges in a group's set of dropped keyspaces. A drop that needs another
  /// gets RESOURCE_EXHAUSTED. Each keyspace that is not yet deleted locally can split a range.
  @inlinable package static var droppedKeyspaceRanges: Int { 65_536 }
  /// Maximum number of keyspace deletions that a group's leader has in flight. The rest wait.
  @inlinable package static var dropsInFlight: Int { 64 }
  /// Maximum number of nodes in a cluster. Adding another member is rejected.
  @inlinable package static var nodes: Int { 64 }
  /// Maximum bytes of a node's address or zone name. A longer one is rejected.
  @inlinable package static var addressBytes: Int { 256 }
  /// Maximum number of replicas listed for one group. A longer list fails to decode.
  @inlinable package static var replicasPerGroup: Int { 64 }
  /// Maximum number of replaced disks recorded per member. The oldest record is dropped.
  @inlinable package static var replacedDisksPerMember: Int { 32 }
  /// Maximum number of partitions. A larger number is rejected.
  @inlinable package static var partitions: Int { 4096 }
  /// Maximum number of voters in the meta group. Additional nodes are learners.
  @inlinable package static var metaVoters: Int { 5 }
  /// Default maximum number of concurrent partition moves; the rest wait unless they replace a lost
  /// replica. A cluster that has had an ap keyspace uses `stagedMovesAtOnce`, because ap moves
  /// mostly wait between their stages.
  @inlinable package static var movesAtOnce: Int { 4 }
  @inlinable package static var stagedMovesAtOnce: Int { 12 }
  /// Range to which a node clamps its configured transfer rate limit, in bytes per second.
  @inlinable package static var transferRates: ClosedRange<Int> { (1 << 20)...(1 << 32) }
  /// A partition move is aborted if its target node is unreachable for this long, unless a current
  /// voter is lost. The move starts again when the node returns.
  @inlinable package static var moveTargetTimeout: TimeAmount { .seconds(30) }

  // Maximum bytes of a frame. A larger frame closes the connection with a GOAWAY that explains why.
  @inlinable package static var frameBytes: Int { 4 << 20 }
  /// Maximum bytes of a frame on an inbound connection before HELLO. A larger frame closes it.
  @inlinable package static var helloFrameBytes: Int { 4096 }
  /// Maximum time to wait for HELLO on an inbound connection. The connection is then closed.
  @inlinable package static var helloTimeout: TimeAmount { .seconds(10) }
  /// When the connection limit is reached, the oldest connection that has not sent HELLO is closed
  /// to make room for a new one, provided that it has been open for at least this long.
  @inlinable package static var helloTimeoutWhenFull: TimeAmount { .milliseconds(200) }
  /// Connections reserved for other nodes. A client is sent GOAWAY if only these are left.
  @inlinable package static var connectionsForNodes: Int { 64 }
  /// Maximum bytes queued for another node. Above this, the connection is closed and reopened.
  @inlinable package static var peerOutputBytes: Int { 64 << 20 }
  /// Maximum time a thread waits for room in a full event loop queue. The post then fails.
  @inlinable package static var postTimeout: TimeAmount { .seconds(5) }
  /// Ping interval on a connection to a peer, and the maximum silence before the node reconnects.
  @inlinable package static var peerPingInterval: TimeAmount { .milliseconds(500) }
  @inlinable package static var peerSilenceLimit: TimeAmount { .seconds(3) }
  /// Number of recent process starts that a node lists in HELLO for rollback detection. If a peer
  /// last saw an older start, it can check only that the node's log has not become shorter.
  @inlinable package static var rememberedStarts: Int { 64 }
  /// Maximum number of peer data directories that a node remembers for rollback detection. At the
  /// limit, the node forgets the directory whose last HELLO is oldest.
  @inlinable package static var rememberedDirectories: Int { 2 * nodes }
  /// Maximum number of keys in one multi-get request to one node. A request with more is rejected.
  @inlinable package static var multiGetKeys: Int { 1024 }
  /// Maximum bytes of values in one multi-get reply from a node. More gets RESOURCE_EXHAUSTED.
  @inlinable package static var multiGetBytes: Int { 3 << 20 }
  /// Maximum number of reads in progress on a node. Further reads get RESOURCE_EXHAUSTED.
  @inlinable package static var openReads: Int { 32_768 }
  /// Maximum bytes held by unanswered reads, per node and per connection. Further reads get
  /// RESOURCE_EXHAUSTED. The per-connection limit does not apply to a connection's only read.
  @inlinable package static var heldReadBytes: Int { 64 << 20 }
  @inlinable package static var connectionReadBytes: Int { 8 << 20 }
  /// Maximum bytes of a PING payload. A larger PING is a protocol violation.
  @inlinable package static var pingBytes: Int { 64 }
  /// Maximum records and bytes of a scan page. The first record is included regardless of its size.
  @inlinable package static var pageRecords: Int { 1024 }
  @inlinable package static var pageBytes: Int { 1 << 20 }
  /// Maximum bytes of a request's metadata value, except a causal context. More is rejected.
  @inlinable package static var metadataBytes: Int { 4096 }
  /// Maximum bytes of an error message on the wire. A longer message is truncated.
  @inlinable package static var errorMessageBytes: Int { 1024 }

  // Client sessions.
  /// Maximum number of results kept per client and partition. Further mutations are rejected.
  @inlinable package static var resultsPerSession: Int { 1024 }
  /// Maximum number of results kept by all client sessions of a group. Above this, the least
  /// recently used sessions are evicted.
  @inlinable package static var resultsPerGroup: Int { 1 << 18 }
  /// Maximum number of client sessions per partition. At the limit, an ended session is evicted, or
  /// the least recently used one if none has ended. Clients created ahead of the log's clock are
  /// spared. A client without a session is then rejected unless it is newer than the evicted one.
  @inlinable package static var sessionsPerGroup: Int { 4096 }
  /// Maximum number of a partition's client sessions whose client ID has a timestamp later than the
  /// log's clock. Further such clients are rejected without effect and sent a timestamp to use.
  @inlinable package static func sessionsAhead(of sessions: Int) -> Int { max(1, sessions / 4) }
  /// Maximum milliseconds by which a client ID's timestamp may be ahead of both the leader's clock
  /// and the log's. Beyond this, the leader proposes nothing and sends a timestamp to use instead.
  @inlinable package static var creationAheadMilliseconds: UInt64 { 10_000 }

  // Raft.
  /// Maximum number of terms by which a message may be ahead of a replica's own term. Elections
  /// never advance that far, so a higher term is a protocol violation and is not adopted.
  @inlinable package static var termJump: UInt64 { 1 << 32 }
  /// Highest term that a replica adopts from a message, so that a next term always exists. A
  /// message with a higher term is a protocol violation.
  @inlinable package static var highestTerm: UInt64 { 1 << 63 }
  /// Maximum bytes of entries in one append message, unless it has one entry. The rest follow.
  @inlinable package static var appendBytes: Int { 1 << 20 }
  /// Unacknowledged bytes of entries per follower at which replication to that follower pauses.
  @inlinable package static var inflightBytes: Int { 4 << 20 }
  /// Maximum number of unacknowledged appends per follower. Replication to it then pauses.
  @inlinable package static var inflightAppends: Int { 1024 }
  /// Maximum number of in-flight log writes that a replica tracks individually. At the limit, the
  /// newest writes are merged, so the durable index advances in coarser steps.
  @inlinable package static var openPersists: Int { 4096 }
  /// Maximum number of unapplied proposals whose sizes a leader tracks individually. The bytes of
  /// further proposals are counted together.
  @inlinable package static var unappliedProposals: Int { 4096 }
  /// Maximum number of unconfirmed ReadIndex rounds. Further reads wait for a later round.
  @inlinable package static var openReadRounds: Int { 1024 }
  /// Maximum bytes of applied entries that a group caches. Older entries are read from disk.
  @inlinable package static var logTailBytes: Int { 1 << 20 }
  /// Maximum bytes of proposed but unapplied entries per group. More gets RESOURCE_EXHAUSTED.
  @inlinable package static var uncommittedBytes: Int { 16 << 20 }
  /// Maximum bytes of proposed but unapplied entries per node. More gets RESOURCE_EXHAUSTED.
  @inlinable package static var nodeUncommittedBytes: Int { 128 << 20 }
  /// Maximum bytes of a node's log that are not yet durable. Above this, the node accepts no
  /// entries from other leaders, which resend them later.
  @inlinable package static var undurableBytes: Int { 64 << 20 }
  /// Bytes of applied entries that a node's groups may cache; older ones are read from disk. Each
  /// group gets an equal share, clamped to `minimumTailBytes...logTailBytes`.
  @inlinable package static var nodeTailBytes: Int { 64 << 20 }
  @inlinable package static var minimumTailBytes: Int { 64 << 10 }
  /// Maximum bytes of committed but unapplied entries on a follower, which then accepts no entries
  /// until half are applied. An ap replica accepts no writes while its backlog is larger.
  @inlinable package static var backlogBytes: Int { 8 << 20 }
  /// Maximum bytes waiting to be applied on a node, counted separately for cp and ap. Above this, a
  /// replica with at least `smallBacklogBytes` waiting accepts no more entries.
  @inlinable package static var nodeBacklogBytes: Int { 64 << 20 }
  @inlinable package static var smallBacklogBytes: Int { 256 << 10 }
  /// Maximum number of unapplied appends whose sizes a follower tracks individually. The bytes of
  /// further appends are counted together.
  @inlinable package static var backlogRuns: Int { 1024 }
  /// Maximum number of proposals with waiting callers per group. More get RESOURCE_EXHAUSTED.
  @inlinable package static var pendingProposals: Int { 65_536 }
  /// Maximum number of messages per replica that wait for a log write. Further ones are dropped.
  @inlinable package static var heldMessages: Int { 16_384 }
  /// Maximum bytes and number of gossip updates per datagram, chosen to fit the smallest common
  /// packet size. Further updates go in the next datagram.
  @inlinable package static var datagramUpdateBytes: Int { 1280 }
  @inlinable package static var updatesPerDatagram: Int { 64 }
  /// Maximum bytes of a gossip datagram. A larger datagram is ignored.
  @inlinable package static var datagramBytes: Int { 1400 }
  /// An update that raises a member's known incarnation number by this much or more is ignored.
  @inlinable package static var incarnationJump: UInt64 { 1 << 32 }
  /// Maximum number of unanswered gossip pings. At the limit, no further member is probed.
  @inlinable package static var openProbes: Int { 256 }
  /// Payload bytes above which messages to a node are split into several frames.
  @inlinable package static var peerFrameBytes: Int { 1 << 20 }
  /// Maximum number of snapshots that a node sends concurrently. Further transfers wait.
  @inlinable package static var outgoingSnapshots: Int { 4 }
  /// Maximum number of paused snapshots that a node keeps open so that their transfers can resume
  /// in a later term. Any further snapshot is released, and its transfer restarts.
  @inlinable package static var pausedSnapshots: Int { 4 }
  /// Default maximum rate at which a node sends and receives snapshots and copies of ap replicas,
  /// in bytes per second. Transfers wait when they reach it.
  @inlinable package static var transferBytesPerSecond: Int { 50 << 20 }
  /// Lower bound for throttling a busy node's transfers, in bytes per second. The bound rises to an
  /// eighth of the configured rate limit if that is higher, and never exceeds that limit.
  @inlinable package static var busyTransferBytesPerSecond: Int { 8 << 20 }
  /// Maximum number of log writes in flight per node. Further records wait until one completes.
  @inlinable package static var persistsInFlight: Int { 64 }
  /// Maximum number of waiting reads per group. Further reads get RESOURCE_EXHAUSTED.
  @inlinable package static var waitingReads: Int { 16_384 }
  /// Maximum bytes of a group's apply batch, unless it has one entry. The rest go in later batches.
  @inlinable package static var applyBytes: Int { 256 << 10 }
  /// Bytes of entries after which a node's groups apply no more in one event loop iteration. The
  /// rest wait, so that the backlog from a stall does not delay heartbeats.
  @inlinable package static var applyTurnBytes: Int { 512 << 10 }
  /// When entries need records from disk before they can be applied: the maximum number of records
  /// fetched per group at a time, and the bytes after which a read job stops. The rest follow.
  @inlinable package static var applyLookups: Int { 64 }
  @inlinable package static var applyLookupBytes: Int { 256 << 10 }
  /// Maximum groups that fetch records from disk at once, and total bytes fetched. Others wait.
  @inlinable package static var applyLookupGroups: Int { 8 }
  @inlinable package static var nodeLookupBytes: Int { 16 << 20 }
  /// Number of threads per pool for state store reads, and for scans. Further jobs are queued.
  @inlinable package static var readThreads: Int { 4 }
  @inlinable package static var scanThreads: Int { 2 }
  /// Maximum number of events queued for the `--events` file. Further events are dropped.
  @inlinable package static var waitingEvents: Int { 65_536 }
  /// Maximum number of lines queued for standard error. Further lines are dropped.
  @inlinable package static var waitingReports: Int { 1024 }
  /// Approximate bytes of one snapshot chunk. A single large record can exceed this.
  @inlinable package static var snapshotChunkBytes: Int { 256 << 10 }

  // Leaderless replication (ap keyspaces).
  /// Maximum number of reads, and of writes not yet answered by all replicas, that one replica
  /// coordinates. Further requests get RESOURCE_EXHAUSTED.
  @inlinable package static var apOperations: Int { 32_768 }
  /// Maximum bytes of a node's unsent ap writes that wait for peers. More gets RESOURCE_EXHAUSTED.
  @inlinable package static var waitingWriteBytes: Int { 64 << 20 }
  /// Limits on a node's pending ap storage queries. Near `clientQueries`, clients get
  /// RESOURCE_EXHAUSTED. At `readQueries`, reads from other nodes are dropped, so those nodes try
  /// another replica. At `queries`, hint delivery and anti-entropy rounds have to restart.
  @inlinable package static var clientQueries: Int { 32_768 }
  @inlinable package static var readQueries: Int { 49_152 }
  @inlinable package static var queries: Int { 65_536 }
  /// Maximum bytes of unacknowledged updates sent to one node. Further updates become hints.
  @inlinable package static var outstandingUpdateBytes: Int { 8 << 20 }
  /// Maximum number of siblings of one key, including writes in progress. A write that would add
  /// another is rejected, unless it shrinks an oversized record. A merge never rejects siblings.
  @inlinable package static var siblings: Int { 100 }
  /// Maximum bytes of a key's siblings. Writes are checked against `siblingBytes(ofReplicas:)`.
  @inlinable package static var siblingBytes: Int { 1 << 20 }
  /// Maximum bytes of a key's siblings after all replicas have merged them. Replicas that are cut
  /// off from each other accept writes independently, so each may accept only an equal share.
  @inlinable package static var mergedSiblingBytes: Int { 3 << 20 }
  @inlinable package static func siblingBytes(ofReplicas count: Int) -> Int {
    min(siblingBytes, mergedSiblingBytes / count)
  }
  /// Maximum bytes of an ap record (siblings, versions, causal context), so that it fits in a frame
  /// and a log record with its key and headers. A larger record is never sent, so no log holds it.
  /// The node raises an alarm, and clients see part of the record.
  @inlinable package static var recordBytes: Int { min(frameBytes, logDataBytes) - 64 << 10 }
  /// Maximum number of recently changed keys that a node tracks in memory for anti-entropy, split
  /// equally among its ap replicas. A replica that exceeds its share drops its list. Anti-entropy
  /// then scans that replica until all replicas are known to agree on those changes.
  @inlinable package static var recentKeys: Int { 1 << 20 }
  /// Maximum number of tombstones and expired values that one background step selects for purging.
  /// The next apply purges them, and a later step selects the rest.
  @inlinable package static var dueRows: Int { 1024 }
  /// Records or bytes after which one step of a background scan or scrub stops. The rest follow.
  @inlinable package static var scannedRecords: Int { 8192 }
  @inlinable package static var scannedBytes: Int { 4 << 20 }
  /// Maximum rate of a scrub (a full comparison of a partition's replicas): records hashed per
  /// replica and bytes exchanged between replicas, per second. The scrub pauses to stay below both.
  @inlinable package static var scrubRecordsPerSecond: UInt64 { 200_000 }
  @inlinable package static var scrubBytesPerSecond: UInt64 { 32 << 20 }
  /// Maximum number of unresolved differences listed in a repair reply. The rest are only counted.
  @inlinable package static var undecidedRecords: Int { 64 }
  /// Default maximum bytes of hints kept for one node, and their maximum age in milliseconds. Above
  /// either, all hints for an affected replica are dropped, and anti-entropy repairs that replica.
  @inlinable package static var hintBytes: Int { 1 << 30 }
  @inlinable package static var hintAgeMilliseconds: UInt64 { 3 * 3_600_000 }
  /// Maximum bytes of the causal context returned by a read. A larger context omits versions.
  @inlinable package static var contextBytes: Int { 16 << 10 }
  /// Maximum milliseconds by which a received clock or version may be ahead of the node's physical
  /// clock. A message that is further ahead is rejected.
  @inlinable package static var clockAheadMilliseconds: UInt64 { 1000 }
  /// Maximum offset of a node's clock from the median of the nodes' clocks. Beyond this offset, the
  /// node assigns no versions.
  @inlinable package static var clockOffset: TimeAmount { .milliseconds(250) }
  /// Maximum number of keys for which a replica remembers the last version that it assigned. The
  /// least recently written keys are forgotten, so their next write supersedes fewer old versions.
  @inlinable package static var assignedVersions: Int { 16_384 }

  // The node's log.
  /// After this long without writes, the log is sealed once: empty batches are appended that record
  /// the last write as durable, so that recovery can tell later damage from a torn write.
  @inlinable package static var logSealDelay: TimeAmount { .milliseconds(500) }
  /// Maximum bytes of log kept for a follower that is receiving or has just received a snapshot,
  /// even if the limit for other followers is lower. Without this log, the entries that follow the
  /// snapshot could be gone once it is installed, and the follower would need another snapshot.
  @inlinable package static var transferLogBytes: Int { 1 << 30 }
  /// Maximum bytes of one log batch. A larger batch is a bug in the caller and stops the node.
  @inlinable package static var logBatchBytes: Int { 1 << 30 }
  /// A Raft group without a leader cannot compact its entries, so they may be copied to the end of
  /// the shared log to free old segments. A group with more bytes than this is not copied, and
  /// keeps its segments in use until it has a leader again.
  @inlinable package static var logRewriteBytes: Int { 64 << 20 }
  /// Maximum bytes of one log write, unless it is a single record. More is split into several.
  @inlinable package static var logWriteBytes: Int { 4 << 20 }
  /// Unsynced bytes in the log after which a sync is forced, even if more writes are queued. The
  /// limit is small so that a busy disk is not mistaken for a stalled disk.
  @inlinable package static var logSyncBytes: Int { 4 << 20 }
  /// Maximum payload bytes of a data record. A larger one is a caller bug and stops the node.
  @inlinable package static var logDataBytes: Int { 4 << 20 }
  /// Maximum number of records visited by one log read or replay. The result is then partial.
  @inlinable package static var logReadRecords: Int { 4096 }

  // Client library.
  /// Maximum number of times that one call renews its client session. The call then fails.
  @inlinable package static var sessionRenewals: UInt8 { 8 }
  /// Maximum time a closing client spends ending its sessions. A partition that was not reached
  /// keeps the session until it is evicted as least recently used.
  @inlinable package static var sessionEndTimeout: TimeAmount { .milliseconds(500) }
  /// Maximum number of calls in progress per client. Further calls get RESOURCE_EXHAUSTED.
  @inlinable package static var clientCalls: Int { 65_536 }
  /// Maximum number of a client's mutations queued for one group while `resultsPerSession` are in
  /// flight. Further mutations get RESOURCE_EXHAUSTED.
  @inlinable package static var clientWaitingMutations: Int { 8192 }
  /// Maximum number of unanswered requests per connection. The node is then treated as busy.
  @inlinable package static var streamsPerConnection: Int { 16_384 }
  /// Maximum number of keys in one multi-get call, over all groups. More gets INVALID_ARGUMENT.
  @inlinable package static var clientMultiGetKeys: Int { 16_384 }
  /// Maximum number of page requests that one scan has in flight. Further requests wait.
  @inlinable package static var scanFanOut: Int { 64 }
  /// Maximum number of ap keys tracked for session consistency. The least recently used is dropped.
  @inlinable package static var sessionKeys: Int { 256 }
  /// Maximum number of nodes and endpoints per client. A map or route that adds more is not used.
  @inlinable package static var clientPeers: Int { 192 }
  /// Maximum number of endpoints that a client is created with. More gets INVALID_ARGUMENT.
  @inlinable package static var clientEndpoints: Int { 64 }

  // Sagas.
  /// Maximum number of steps of a saga, and bytes of its definition. A larger saga is rejected.
  @inlinable package static var sagaSteps: Int { 32 }
  @inlinable package static var sagaDefinitionBytes: Int { 64 << 10 }
  /// Maximum bytes of a saga with its inputs filled in, and of its ID. Larger ones are rejected.
  @inlinable package static var sagaPlanBytes: Int { 128 << 10 }
  @inlinable package static var sagaIDBytes: Int { 128 }
  /// Maximum bytes of one entry between saga coordinator and participant. More fails to decode.
  @inlinable package static var sagaEntryBytes: Int { 512 << 10 }
  /// Maximum bytes of an existing value that a saga may change, because the old value is kept until
  /// the saga ends. A step that would change a larger value is rejected.
  @inlinable package static var sagaValueBytes: Int { 64 << 10 }
  /// Maximum bytes of old values that a partition keeps for sagas. New compensatable steps then
  /// wait.
  @inlinable package static var sagaSavedValueBytes: Int { 16 << 20 }
  /// Maximum number of running sagas per partition; further sagas are rejected. Stuck sagas, which
  /// wait for an operator, do not count, but the total is capped at twice this number.
  @inlinable package static var liveSagas: Int { 1024 }
  /// Maximum number and age (in milliseconds) of finished sagas that a partition remembers. The
  /// oldest are then purged. Submitting a remembered ID does not start a new saga.
  @inlinable package static var keptSagas: Int { 10_000 }
  @inlinable package static var keptSagaMilliseconds: UInt64 { 7 * 86_400_000 }
  /// Maximum number of finished sagas that one log entry purges. Later entries purge the rest.
  @inlinable package static var sagasPurgedAtOnce: Int { 16 }
  /// Maximum number of ap saga steps that a node coordinates at once. Others are retried later.
  @inlinable package static var sagaWrites: Int { 1024 }
  /// Maximum number of events in a saga's history. The oldest event is dropped.
  @inlinable package static var sagaEvents: Int { 64 }
  /// Maximum total bytes of a partition's unfinished sagas. Further sagas are rejected.
  @inlinable package static var liveSagaBytes: Int { 16 << 20 }
  /// Maximum number of sagas that add to one record concurrently. Others wait.
  @inlinable package static var sagaIntentsPerKey: Int { 64 }
  /// A saga coordinator tells participants "all sagas up to X have ended, except these". This is
  /// the maximum number of exceptions. If there are more, X is lowered to the last one listed.
  @inlinable package static var unfinishedSagasNamed: Int { 128 }
  /// Maximum attempts of a saga that keeps conflicting with others. It then ends as compensated.
  @inlinable package static var sagaAttempts: Int { 100 }

  // Event loop and connections.
  /// Maximum bytes of one socket read. The remaining data is read by the next call.
  @inlinable package static var readBytes: Int { 256 << 10 }
  /// Maximum number of closures queued for an event loop by other threads. `post` then fails.
  @inlinable package static var loopPosts: Int { 65_536 }
  /// Maximum number of passes over the job queue per event loop iteration. Remaining jobs wait
  /// until the sockets have been polled.
  @inlinable package static var jobRoundsPerTurn: Int { 64 }
  /// Output bytes above which a connection is flushed before the event loop iteration ends.
  @inlinable package static var flushBytes: Int { 256 << 10 }
  /// Maximum bytes of output buffer that an idle connection keeps. A larger buffer is released.
  @inlinable package static var idleOutputBytes: Int { 64 << 10 }
  /// Maximum unsent bytes before a connection counts as congested. The node stops reading from a
  /// congested inbound connection until half of these bytes have been sent.
  @inlinable package static var congestedBytes: Int { 1 << 20 }
  /// Maximum unsent bytes of a connection. Above this, the connection is closed.
  @inlinable package static var connectionOutputBytes: Int { 64 << 20 }
  /// Maximum number of connections waiting to be accepted. The kernel turns further ones away.
  @inlinable package static var listenBacklog: Int { 1024 }
  /// Number of file descriptors kept free of clients, for files, logs and peers. A connection with
  /// no room is accepted and closed immediately, at most once every `refusalPauseMilliseconds`.
  @inlinable package static var reservedFileDescriptors: Int { 256 }
  @inlinable package static var refusalPauseMilliseconds: UInt64 { 10 }
  /// Default maximum time to establish a connection. The attempt then fails with `timedOut`.
  @inlinable package static var connectTimeout: TimeAmount { .seconds(5) }
  /// Default time that a closing connection has to send its remaining output before it closes.
  @inlinable package static var closeFlushTimeout: TimeAmount { .seconds(2) }
  /// TCP keepalive: idle seconds before the first probe, seconds between probes, and the maximum
  /// number of unanswered probes. The connection then fails, after 30 s in total.
  @inlinable package static var keepAliveIdleSeconds: Int32 { 15 }
  @inlinable package static var keepAliveIntervalSeconds: Int32 { 5 }
  @inlinable package static var keepAliveProbes: Int32 { 3 }
  /// Maximum milliseconds that sent data may remain unacknowledged. The connection then fails.
  @inlinable package static var acknowledgementMilliseconds: Int32 { 30_000 }
  /// Maximum number of resolved addresses tried for one host name. The rest are ignored.
  @inlinable package static var addressesPerName: Int { 8 }
}
