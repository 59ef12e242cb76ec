internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVState
internal import KVWire

/// The reason for a state query, which determines how its result is handled.
enum QueryPurpose: Sendable {
  /// A read coordinated by this replica or by another one.
  case read(operation: UInt64, to: ReplicaID, known: Version)
  case page(operation: UInt64, to: ReplicaID)
  /// Counts a key's existing siblings before a write that may add one.
  case siblings(operation: UInt64)
  case sums(round: UInt64, to: ReplicaID)
  case outlines(round: UInt64, to: ReplicaID)
  case records(round: UInt64, to: ReplicaID)
  case digests(scrub: UInt64, to: ReplicaID)
  case hints(ReplicaID)
  case hintRecords(ReplicaID, [KeyName])

  /// Whether this kind of query is used by client reads and writes. Such queries are limited by
  /// `NodeLimits.readQueries`.
  fileprivate var isRead: Bool {
    switch self {
    case .read, .page, .siblings: true
    case .sums, .outlines, .records, .digests, .hints, .hintRecords: false
    }
  }
}

/// State shared by all ap replicas of a worker: the hybrid clock, the clock queries to other nodes,
/// pending state queries and backpressure counters.
struct APSharedState: Sendable {
  struct Query: Sendable {
    var partition: PartitionID
    var purpose: QueryPurpose
  }

  var limits = ReplicaLimits()
  /// Assigns the timestamps of new versions. Writes are refused while `offsets` shows that the wall
  /// clock is too far from the cluster median.
  var clock: HybridClock
  var offsets = ClockOffsets()
  /// The last uncorrected reading of this node's wall clock and monotonic clock.
  private(set) var rawNow = Now(instant: .zero, wallMilliseconds: 0)
  private(set) var wallClockSteps = WallClockSteps()
  /// The wall clock of `rawNow` after correction, in milliseconds.
  private var correctedWall: UInt64 = 0
  var expiryClock = ExpiryClock(hold: .zero, hasOlderData: false)
  /// Whether the cluster version has separated expiry from the hybrid clock.
  var usesExpiryClock: Bool { clock.mayRunAhead }
  private var validator: ClockValidator
  /// IDs of the ap keyspaces, sorted.
  var keyspaces: [KeyspaceID] = []
  /// Whether this is the only node in the cluster.
  var isAlone = false
  var clockRounds: ClockRounds
  private(set) var queries: PendingTable<Query>
  /// Bytes of unacknowledged updates in flight to each node. Above the limit, a new write stores a
  /// hint for that node, or waits if its consistency level needs the node.
  private(set) var outstanding: [(node: NodeID, bytes: Int)] = []
  /// The partition whose replicas are being fully compared (scrubbed). Only one partition is
  /// scrubbed at a time. The reservation expires at `until`, in case the partition's local replica
  /// is removed during the scrub.
  private var scrub: (partition: PartitionID, until: Instant)?
  /// Bytes of durable entries that are not yet applied, summed over all local replicas.
  var backlogBytes = 0
  /// Resources held by pending reads, summed over all local replicas.
  var reads = ReadUsage()
  /// Bytes of writes that are waiting for a timestamp, summed over all local replicas.
  var waitingBytes = 0
  /// Set when a write was delayed because too few replicas could accept it.
  var hasBlockedWrite = false
  /// Messages that local replicas have sent to themselves, awaiting delivery.
  var localMessages: [APMessage] = []
  var fragments = MessageFragments()
  /// Replies to saga steps, which `APEngine` turns into responses to their coordinators.
  var sagaReplies: [(step: UInt32, reply: Reply)] = []

  init(ceiling: HybridTime, latest: HybridTime, _ random: inout SeededRandom) {
    queries = PendingTable(&random)
    clockRounds = ClockRounds(&random)
    clock = HybridClock(ceiling: ceiling, latest: latest)
    validator = ClockValidator(referenceTime: max(ceiling, latest))
  }

  var isIdle: Bool { queries.isEmpty }

  /// Whether there is capacity for the queries of one more client request. Each key of a multi-get
  /// needs one query, and each undelivered local message may need one too.
  var hasRoomForReads: Bool {
    queries.count + reads.unrequestedKeys + localMessages.count + Limits.multiGetKeys
      <= NodeLimits.clientQueries
  }

  /// Queues a state query. Returns false and drops the query if too many are pending.
  ///
  /// A dropped query has the same effect as a lost message: reads try another replica, and
  /// anti-entropy rounds restart. Hinted handoff restarts only after the caller has ended the
  /// lookup with `HintDelivery.endLookup`.
  @discardableResult
  mutating func submit(
    _ query: APQuery, _ partition: PartitionID, for purpose: QueryPurpose,
    of client: NodeOutputs.ReadingClient? = nil, _ outputs: inout NodeOutputs
  ) -> Bool {
    let limit = purpose.isRead ? NodeLimits.readQueries : NodeLimits.queries
    guard queries.count < limit else { return false }
    let number = queries.insert(Query(partition: partition, purpose: purpose))
    outputs.apReads.append(
      NodeOutputs.APRead(
        number: number, partition: partition, query: query, client: client))
    return true
  }

  mutating func finish(_ number: UInt64) -> Query? { queries.remove(number) }

  mutating func reply(_ requester: Requester, _ reply: Reply, _ outputs: inout NodeOutputs) {
    switch requester {
    case .client(let caller): outputs.reply(caller, reply)
    case .sagaStep(let step): sagaReplies.append((step, reply))
    }
  }

  mutating func fail(_ requester: Requester, _ failure: Failure, _ outputs: inout NodeOutputs) {
    reply(requester, .failed(failure), &outputs)
  }

  // MARK: Wall clock

  /// Returns `now`, with its wall clock reading corrected if the local clock is too far ahead of
  /// the other nodes' clocks.
  mutating func corrected(_ now: Now) -> Now {
    rawNow = now
    wallClockSteps.observe(now)
    expiryClock.start(at: now.instant)
    let judgement = validator.correct(now, offsets, isAlone: isAlone)
    clock.followsPhysical = validator.isTrusted
    clock.keepPace(now: judgement)
    correctedWall = judgement.wallMilliseconds
    return judgement
  }

  /// Version time as of the last input. The ages of writes and hints are measured against it.
  var versionTime: HybridTime { clock.current(physical: correctedWall) }

  /// Returns the reason why the node's clocks prevent it from coordinating writes, if they do.
  var clockProblem: String? {
    if let reason = offsets.quarantineReason(now: rawNow) { return reason }
    guard !clock.mayRunAhead, clock.time.isFarAhead(of: correctedWall) else { return nil }
    return "this node's clock is \(clock.time.milliseconds - correctedWall) ms behind timestamps "
      + "that it has already used; correct the clock, or finish the upgrade (kvctl upgrade)"
  }

  // MARK: Expiry

  /// Returns the time from which a time to live counts, and by which values have expired.
  mutating func expiryTime(_ now: Now) -> HybridTime {
    usesExpiryClock ? expiryClock.read(now) : clock.read(physical: now.wallMilliseconds)
  }

  /// Whether values that have expired by `expiryTime` may be removed permanently.
  var trustsExpiryTime: Bool { expiryClock.isTrusted(wallClockSteps, now: rawNow.instant) }

  // MARK: Scrubs

  private static let scrubTimeout = TimeAmount.seconds(10)

  /// Reserves this node's single scrub (full comparison of replicas) for `partition`. Returns false
  /// if another partition holds the reservation.
  mutating func beginScrub(of partition: PartitionID, now: Instant) -> Bool {
    if let scrub, scrub.partition != partition, now < scrub.until { return false }
    scrub = (partition, now + Self.scrubTimeout)
    return true
  }

  mutating func endScrub(of partition: PartitionID) {
    if scrub?.partition == partition { scrub = nil }
  }

  /// Describes the resource counters that are not zero, or is `nil` if all are zero. When no
  /// operation is in progress, a nonzero counter is a leak that would permanently lower a limit.
  var leakedResources: String? {
    let counts = [
      ("bytes of waiting writes", waitingBytes), ("bytes held by reads", reads.heldBytes),
      ("unrequested multi-get keys", reads.unrequestedKeys),
      ("bytes of unapplied entries", backlogBytes),
      ("bytes of unacknowledged updates", outstanding.reduce(0) { $0 + $1.bytes }),
    ]
    let left = counts.filter { $0.1 != 0 }
    return left.isEmpty ? nil : left.map { "\($0.0): \($0.1)" }.joined(separator: ", ")
  }

  // MARK: Backpressure

  /// Returns the apply backlog limit for one replica, in bytes. This is `limit`, or less if the
  /// combined backlog of all local replicas is too large.
  func backlogLimit(perReplica limit: Int) -> Int {
    backlogBytes > NodeLimits.nodeBacklogBytes ? min(NodeLimits.smallBacklogBytes, limit) : limit
  }

  func isBusy(_ node: NodeID) -> Bool {
    outstanding.contains { $0.node == node && $0.bytes > limits.outstandingUpdateBytes }
  }

  mutating func sent(_ bytes: Int, to node: NodeID) {
    guard let at = outstanding.firstIndex(where: { $0.node == node }) else {
      outstanding.append((node, bytes))
      return
    }
    outstanding[at].bytes += bytes
  }

  mutating func acknowledged(_ bytes: Int, by node: NodeID) {
    guard let at = outstanding.firstIndex(where: { $0.node == node }) else { return }
    outstanding[at].bytes = max(0, outstanding[at].bytes - bytes)
  }
}
