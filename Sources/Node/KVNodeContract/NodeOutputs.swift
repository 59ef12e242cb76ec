package import KVBase
package import KVCommand
package import KVLeaderless
package import KVLog
package import KVState
package import KVWire

/// The actions that a `NodeCore` requests from its driver. Results come back as `NodeInput`s.
///
/// The driver executes the actions in this order:
/// 1. Persists.
/// 2. Link frames, peer frames and replies (never reordered within a connection), then connection
///    actions.
/// 3. Removals, then creations, then snapshots. This order ensures that a group starts empty if it
///    is removed and added again in one event loop iteration. A newly created or installed copy of
///    a group's state must also exist before step 4 uses it.
/// 4. Applies, then reads and leader jobs.
/// 5. Everything else, in any order.
package struct NodeOutputs: Sendable {
  /// Append these records to the log as one batch, sync, then report `persisted(number)`. Several
  /// persists may share one sync. Numbers are consecutive.
  package struct Persist: Sendable {
    package var number: UInt64
    package var records: [LogRecord]
    /// The encoded size of the records. At most `LogLimits.writeBytes`, unless there is only one
    /// record.
    package var bytes: Int

    package init(number: UInt64, records: [LogRecord], bytes: Int) {
      self.number = number
      self.records = records
      self.bytes = bytes
    }
  }

  /// A link-level control frame, such as HELLO, PING, PONG or GOAWAY.
  package struct LinkFrame: Sendable {
    package var connection: ConnectionID
    package var type: FrameType
    package var stream: UInt32
    package var payload: Bytes

    package init(connection: ConnectionID, type: FrameType, stream: UInt32, payload: Bytes) {
      self.connection = connection
      self.type = type
      self.stream = stream
      self.payload = payload
    }
  }

  /// A UDP datagram to send. Delivery is not guaranteed.
  package struct Datagram: Sendable {
    package var to: NodeID
    /// The destination as `host:port`.
    package var address: String
    package var payload: Bytes

    package init(to: NodeID, address: String, payload: Bytes) {
      self.to = to
      self.address = address
      self.payload = payload
    }
  }

  /// An action on a connection. After the core closes a connection, the driver reports no further
  /// events for it.
  package enum ConnectionAction: Sendable {
    /// Connect to `host:port`. Report `opened` on success and `closed` on failure.
    case open(ConnectionID, address: String)
    /// Close the connection, or cancel the attempt to open it.
    case close(ConnectionID)
    /// Close the connection after its pending output has been sent, or after a short timeout.
    case closeWhenSent(ConnectionID)
  }

  /// Create the empty state of a new replica. The driver sends no response.
  package struct Creation: Sendable {
    package var group: GroupID
    package var generation: Generation
    package var configuration: GroupConfiguration
    /// The initial cluster map if this is the meta group, otherwise `nil`.
    package var map: ClusterMap?

    package init(
      group: GroupID, generation: Generation, configuration: GroupConfiguration, map: ClusterMap?
    ) {
      self.group = group
      self.generation = generation
      self.configuration = configuration
      self.map = map
    }
  }

  /// Read from the group's state, then report `readDone(number, …)`.
  package struct Read: Sendable {
    package var number: UInt64
    package var group: GroupID
    package var command: ReadCommand
    /// After this time, the driver may report `readStopped` instead of a result.
    package var deadline: Instant
    /// The request that waits for the result, or `nil` for a part of an atomic read.
    package var caller: Caller?
    package var clock: ReadClock
    package var cut: CutRequest.Shared?
    /// False once the driver has waited in vain for a prepared part within the cut.
    package var waitsForParts = true

    package init(
      number: UInt64, group: GroupID, command: ReadCommand, caller: Caller?,
      deadline: Instant = .distantFuture, clock: ReadClock = ReadClock(),
      cut: CutRequest.Shared? = nil
    ) {
      self.cut = cut
      self.clock = clock
      self.deadline = deadline
      self.number = number
      self.group = group
      self.command = command
      self.caller = caller
    }
  }

  /// Query the state of an ap replica, then report `apRead(number, …)`.
  package struct APRead: Sendable {
    package var number: UInt64
    package var partition: PartitionID
    package var query: APQuery
    /// Set if the query is part of a client's read that this node coordinates.
    package var client: ReadingClient?

    package init(number: UInt64, partition: PartitionID, query: APQuery, client: ReadingClient?) {
      self.number = number
      self.partition = partition
      self.query = query
      self.client = client
    }
  }

  /// The client that waits for the result of an ap state query.
  package struct ReadingClient: Sendable {
    package var caller: Caller
    /// After this time, the driver may report `apReadStopped` instead of a result.
    package var deadline: Instant
    /// Whether the query is subject to the driver's memory limit. True for a read's first queries
    /// if it needs several replicas, because their results are held until those replicas respond.
    package var isHeld: Bool
    /// The page that the client merges from this query and those of the other partitions.
    package var mergedPage: MergedPage?

    package init(caller: Caller, deadline: Instant, isHeld: Bool) {
      self.caller = caller
      self.deadline = deadline
      self.isHeld = isHeld
    }
  }

  /// Read entries from the log, then report `logRead(number, …)`.
  package struct LogRead: Sendable {
    package var number: UInt64
    package var group: GroupID
    package var from: LogIndex
    package var through: LogIndex
    package var maxBytes: Int

    package init(number: UInt64, group: GroupID, from: LogIndex, through: LogIndex, maxBytes: Int) {
      self.number = number
      self.group = group
      self.from = from
      self.through = through
      self.maxBytes = maxBytes
    }
  }

  /// A snapshot operation. The driver reports its result as a `SnapshotStep`.
  package enum Snapshot: Sendable {
    /// Open a snapshot of the group's state. Response: `opened`.
    case open(TransferID, GroupID)
    /// Read one chunk of the snapshot. Response: `chunk`.
    case read(TransferID, cursor: Bytes, maxBytes: Int)
    /// Release the snapshot. No response.
    case close(TransferID)
    /// Start installing a snapshot. Response: `stepDone`.
    case beginInstall(TransferID, GroupID, Generation)
    /// Install one chunk. Response: `stepDone`.
    case installChunk(TransferID, GroupID, Generation, Bytes)
    /// Verify that the snapshot is complete and make it durable. Response: `installed`.
    case finishInstall(TransferID, GroupID, Generation)
    /// Replace the group's state with the installed snapshot from now on. No response.
    case activate(GroupID, Generation)
    /// Abort the installation of a snapshot and delete its partial data. No response.
    case abandonInstall(GroupID, Generation)
    /// Delete the current state to make room for the snapshot. No response.
    case discardState(GroupID)
    /// Save the rows of a quarantined replica from `cursor` on. With an empty cursor, flush the
    /// state first. Response: `rowsSaved`, or `stepDone` after the last row or a failure.
    case saveRows(TransferID, GroupID, cursor: Bytes)
  }

  /// An operation on the view of a group's state that the driver took at a digest entry.
  package enum Digest: Hashable, Sendable {
    /// Read about `maxBytes` more of the view, then report `digested`.
    case read(GroupID, LogIndex, maxBytes: Int)
    /// Release the view. No response.
    case close(GroupID, LogIndex)
  }

  /// A client's request about the views of a backup. The driver replies to it.
  package struct Backup: Sendable {
    package var caller: Caller
    package var request: BackupRequest
    /// The content of the reply `BackupReply.replicas`, as of now.
    package var epochs: [Epoch?]

    package init(caller: Caller, request: BackupRequest, epochs: [Epoch?]) {
      self.caller = caller
      self.request = request
      self.epochs = epochs
    }
  }

  package var persists: [Persist] = []
  /// Replies to clients. The transport encodes them in the protocol that each client speaks.
  package var replies: [(caller: Caller, reply: Reply)] = []
  /// The approximate encoded size of `replies`. See `DriverLimits.turnReplyBytes`.
  package var replyBytes = 0
  package var frames: [LinkFrame] = []
  package var connections: [ConnectionAction] = []
  package var datagrams: [Datagram] = []
  /// The payloads of PEER frames.
  package var peerFrames = PeerFrames()
  /// Pass these to the front ends. No response.
  package var portMessages: [PortMessage] = []
  package var creations: [Creation] = []
  /// Delete the state of these groups, whose replicas were removed from this node. No response.
  package var removals: [GroupID] = []
  /// Apply these entries, then report `applied`.
  package var applies: [ApplyRequest] = []
  package var reads: [Read] = []
  /// Run each list of scans on one view of the state, then report all of their results at once.
  package var sharedScans: [[Read]] = []
  /// Pass these to the `JobRunner`, then report `executed`.
  package var jobs: [LeaderJob] = []
  /// Apply these entries to the ap replicas, then report `apApplied`.
  package var apApplies: [APApplyRequest] = []
  package var apReads: [APRead] = []
  /// Stop the reads of these requests, and report `readStopped` or `apReadStopped` for each.
  package var abandoned: AbandonedRequests?
  package var logReads: [LogRead] = []
  package var snapshots: [Snapshot] = []
  package var digests: [Digest] = []
  package var backups: [Backup] = []
  package var usage: [UsageRequest] = []
  /// Compact each group's log through the given index.
  package var compactions: [(group: GroupID, through: LogIndex)] = []
  /// These groups must keep old entries, which prevents reuse of the shared log's segments. After
  /// the compactions, copy those entries to the end of the log (`LogStore.rewrite`). No response.
  package var rewrites: [GroupID] = []
  /// Seal the log by appending empty batches that record the last write as durable. Skip this if
  /// more has been written in the meantime. No response.
  package var sealsLog = false
  /// After the compactions, recycle the log's unneeded segments (`LogStore.recycle`). No response.
  package var recyclesLog = false
  /// Flush the state store, then report `stateFlushed`.
  package var flushState = false
  /// Write these values to the identity file, then report `identitySaved`.
  package var identity: DirectoryIdentity?
  /// Durably set or release the upgrade hold, then report `upgradeHoldSaved`.
  package var upgradeHold: Bool?
  /// Make this gossip incarnation number durable, then report `gossipNumberSaved`. It becomes
  /// `NodeConfiguration.incarnation` at the next start.
  package var incarnation: UInt64?
  /// Save this rollback detection data durably, then report `lineageSaved`. It becomes
  /// `NodeConfiguration.lineage` when the node next starts.
  package var lineage: DirectoryLineage?
  package var events: [NodeEvent] = []
  /// Append these records to the audit log. No response.
  package var audits: [AuditRecord] = []
  /// If set, the node must stop. The text gives the reason and any remedy.
  package var fatal: String?
  /// The requests that arrived and the client connections that ended. They are for metrics and
  /// request no action, so `isEmpty` ignores them.
  package var arrivals: [RequestArrival] = []
  package var endedClients: [ConnectionID] = []

  package init() {}

  package mutating func reply(_ caller: Caller, _ reply: consuming Reply) {
    replyBytes += reply.approximateSize
    replies.append((caller, reply))
  }

  package mutating func fail(_ caller: Caller, _ failure: Failure) {
    reply(caller, .failed(failure))
  }

  /// Fails a request that could not be decoded.
  package mutating func reject(_ caller: Caller, _ failure: Failure, now: Instant) {
    arrivals.append(RequestArrival(from: caller, at: now))
    fail(caller, failure)
  }

  package var isEmpty: Bool {
    guard frames.isEmpty, peerFrames.isEmpty, datagrams.isEmpty, portMessages.isEmpty else {
      return false
    }
    return onlySendsMessages
  }

  /// Whether there is no action other than messages between nodes, which an idle node has too.
  package var onlySendsMessages: Bool {
    // An unoptimized build would copy the whole value for each `&&`.
    guard persists.isEmpty, replies.isEmpty, connections.isEmpty, creations.isEmpty,
      removals.isEmpty, applies.isEmpty, reads.isEmpty, apApplies.isEmpty, apReads.isEmpty,
      logReads.isEmpty, snapshots.isEmpty, compactions.isEmpty, rewrites.isEmpty,
      digests.isEmpty, backups.isEmpty, !sealsLog, !recyclesLog, !flushState,
      incarnation == nil, identity == nil, events.isEmpty,
      upgradeHold == nil, lineage == nil, fatal == nil, audits.isEmpty,
      jobs.isEmpty, usage.isEmpty, sharedScans.isEmpty, abandoned == nil
    else { return false }
    return true
  }

  package mutating func removeAll() {
    persists.empty()
    replies.empty()
    replyBytes = 0
    frames.empty()
    connections.empty()
    datagrams.empty()
    peerFrames.removeAll()
    portMessages.empty()
    creations.empty()
    removals.empty()
    applies.empty()
    reads.empty()
    sharedScans.empty()
    jobs.empty()
    apApplies.empty()
    apReads.empty()
    abandoned = nil
    logReads.empty()
    snapshots.empty()
    digests.empty()
    backups.empty()
    usage.empty()
    compactions.empty()
    rewrites.empty()
    sealsLog = false
    recyclesLog = false
    flushState = false
    identity = nil
    upgradeHold = nil
    incarnation = nil
    lineage = nil
    events.empty()
    audits.empty()
    fatal = nil
    arrivals.empty()
    endedClients.empty()
  }
}

/// The part of the identity file that a node learns from the cluster map.
package struct DirectoryIdentity: Hashable, Sendable {
  package var clusterID: UInt64
  package var version: ClusterVersion

  package init(clusterID: UInt64, version: ClusterVersion) {
    self.clusterID = clusterID
    self.version = version
  }
}
