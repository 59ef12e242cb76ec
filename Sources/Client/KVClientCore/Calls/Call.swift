internal import KVBase
internal import KVCommand
internal import KVWire

/// A reference to a call in the `CallTable`. `slot` is the call's index in the table. `generation`
/// increases each time that index is reused, so a reference to a finished call never matches a
/// later call.
struct CallRef: Hashable, Sendable {
  var slot: Int32
  var generation: UInt32
}

/// The operation that a call performs. It does not include the keyspace ID, which is resolved once
/// the cluster map is available.
enum Work: Sendable {
  case mutate(key: Bytes, KeyMutation)
  case meta(MetaCommand)
  /// A transaction that can write.
  indirect case transaction(Transaction)
  indirect case readTransaction(Transaction)
  indirect case history(HistoryRequest, writes: Bool)
  indirect case routed(RoutedRequest, writes: Bool)
  indirect case watch(NodeID, WatchRequest)
  case get(key: Bytes)
  /// The keys of a multi-get that are sent in one request. `positions` holds the index of each key
  /// in the caller's key list.
  case gets(keys: [Bytes], positions: [Int32])
  /// A request for one page of records from a single partition, on behalf of a scan.
  case page(ScanCommand, partition: Int)
  /// This case and the next three send no request themselves. They wait for their sub-calls.
  case multiGet([Bytes])
  case scan(ScanQuery)
  indirect case cut(CutWork)
  case endSessions
  /// Ends the client's session in one Raft group, on behalf of `endSessions`.
  case endSession(ClientID, group: Int)
  case map

  var isMutation: Bool {
    switch self {
    case .mutate, .meta, .transaction: true
    case .history(_, let writes), .routed(_, let writes): writes
    case .get, .gets, .page, .multiGet, .scan, .endSessions, .endSession, .map, .readTransaction,
      .watch, .cut:
      false
    }
  }

  var maintainsLeases: Bool {
    switch self {
    case .transaction(let transaction): transaction.onlyMaintainsLeases
    case .history(let request, _): request.onlyMaintainsLeases
    default: false
    }
  }

  /// Whether `ConcurrencyLimit` applies. It must not delay lease renewals, which are transactions.
  var isSingleKey: Bool {
    switch self {
    case .mutate, .get: true
    default: false
    }
  }

  /// Whether the node holds the request until it has a change or a task.
  var isPoll: Bool {
    if case .routed(let request, _) = self { return request.isPoll }
    return if case .watch = self { true } else { false }
  }

  var isRouted: Bool { if case .routed = self { true } else { false } }

  /// Whether an unanswered request is worth a CANCEL. A parked poll counts against the node's limit
  /// on watches, and the others can occupy a read thread or wait for one.
  var isCancellable: Bool {
    switch self {
    case .watch, .gets, .page, .readTransaction, .history(_, writes: false): true
    case .history(let request, writes: true): request.scans
    case .routed(let request, _): request.isPoll
    default: false
    }
  }

  /// Whether the request can be slow even on a healthy node, and so gets a longer attempt timeout.
  var isLong: Bool {
    switch self {
    case .gets, .page: true
    case .routed(let request, _): request.isSlow
    case .history(let request, _): request.scans
    default: false
    }
  }

  /// The advice for a mutation whose outcome is unknown. Retries are deduplicated only within one
  /// call, so repeating the call could apply the mutation twice.
  var adviceIfUnknown: String {
    switch self {
    case .mutate: "read the key before repeating the write, or it may be applied twice"
    case .transaction(let transaction) where transaction.idempotencyKey != nil:
      "repeat it with the same idempotency key"
    case .transaction: "read its keys before repeating the transaction, or it may be applied twice"
    case .history, .routed: "check whether it took effect before repeating it"
    case .meta(.access):
      "before repeating the request, list the users or roles to see if it took effect"
    default: "before repeating the request, list the keyspaces or members to see if it took effect"
    }
  }

  /// The name of the operation in error messages.
  var name: String {
    switch self {
    case .mutate(_, let mutation): mutation.name
    case .transaction, .readTransaction: "transaction"
    case .history: "history request"
    case .routed(let request, _): request.name
    case .watch: "watch"
    case .meta(.createKeyspace), .meta(.createPinnedKeyspace), .meta(.createHistoryKeyspace):
      "create keyspace"
    case .meta(.dropKeyspace): "drop keyspace"
    case .meta(.setSloppy): "change of the setting sloppy"
    case .meta(.setDefaultLevel): "change of the default level"
    case .meta(.recordBackup): "recording of the backup"
    case .meta(.access): "change of users and roles"
    case .meta: "membership change"
    case .get: "get"
    case .gets, .multiGet: "multi-get"
    case .page, .scan, .cut: "scan"
    case .endSessions, .endSession: "end session"
    case .map: "cluster map request"
    }
  }
}

/// The set of peers to which a call may be sent.
enum Route: Hashable, Sendable {
  /// The route has not been determined yet. Most routes need the cluster map.
  case unresolved
  case group(Int)
  /// Any member, but the group's replicas first. Used for a write that a node may hold.
  case holders(group: Int)
  /// Any peer. Used to fetch the cluster map.
  case anyone
  case peer(Int)

  var group: Int? {
    switch self {
    case .group(let group), .holders(let group): group
    case .unresolved, .anyone, .peer: nil
    }
  }

  var mayHold: Bool { if case .holders = self { true } else { false } }
}

/// The state of a call. `ClientCore` documents the transitions.
enum CallState: Hashable, Sendable {
  case free
  /// The call waits in the queue of `ConcurrencyLimit`.
  case queued
  /// The call is queued to advance. `ClientCore` empties that queue before it returns to the
  /// driver.
  case ready
  case waitingForMap
  /// The mutation is queued because too many of this client's mutations to the same Raft group are
  /// in flight.
  case waitingForSession
  case waitingForConnection(peer: Int)
  /// The call is held until the endpoints have been compared (see `EndpointComparison`).
  case waitingForComparison
  case sent(peer: Int, stream: UInt32)
  case backingOff
  /// The call was split into sub-calls and is waiting for them to finish.
  case waitingForParts
}

/// One pass of a call over its candidates, which are the nodes that could serve it. Bit masks
/// record what happened at each node: bit i stands for the route's i-th candidate.
struct RetryRound: Sendable {
  private(set) var number: UInt32 = 0
  /// The version of the routing table (`RouteTable.version`) for which the bit masks are valid.
  private(set) var routesVersion: UInt32 = 0
  private(set) var tried: UInt64 = 0
  /// A bit mask of the nodes that could not serve the call, for example because they were
  /// unreachable or had no quorum.
  var blocked: UInt64 = 0
  /// A bit mask of the nodes that reported that they have no quorum.
  var withoutQuorum: UInt64 = 0
  /// The number of nodes that denied permission for the request.
  var denials: UInt8 = 0
  /// The number of leader redirects followed in this round to a node that was already tried.
  private var redirects: UInt8 = 0

  /// Clears the bit masks if the routing table has changed, because each bit may now stand for a
  /// different node.
  mutating func adopt(routesVersion version: UInt32) {
    guard routesVersion != version else { return }
    routesVersion = version
    tried = 0
    blocked = 0
    withoutQuorum = 0
    denials = 0
  }

  mutating func begin() {
    number += 1
    tried = 0
    blocked = 0
    withoutQuorum = 0
    denials = 0
    redirects = 0
  }

  /// Whether the route has candidates, and none of them could serve the call.
  func isBlocked(candidates count: Int) -> Bool {
    let all: UInt64 = count >= 64 ? .max : (1 << UInt64(count)) - 1
    return count > 0 && blocked & all == all
  }

  mutating func markTried(_ position: Int) { tried |= 1 << UInt64(position) }

  /// Allows the call to try a node again in this round, because another node has named it as the
  /// leader. Does nothing if the node is `blocked`. At most three such redirects are followed,
  /// because two nodes may name each other.
  mutating func retry(_ mask: UInt64) {
    guard tried & mask != 0, blocked & mask == 0, redirects < 3 else { return }
    redirects += 1
    tried &= ~mask
  }
}

/// Counts the attempts (requests sent) of a call. If the call fails while the effect of any attempt
/// is not known, its outcome is `unknown`.
struct Attempts: Sendable {
  private(set) var count: UInt32 = 0
  /// The number of attempts that await a response on an open connection.
  private(set) var outstanding: UInt32 = 0
  /// The number of attempts whose effect is not known.
  private(set) var uncertain: UInt32 = 0
  private(set) var lastSentAt: Instant = .zero
  /// The attempts of a resendable mutation or a cancellable read that have timed out but may still
  /// get a response. Maps each peer to the stream ID of its attempt. Dictionary order is not
  /// deterministic, so sort the keys before iterating.
  var overdue: [Int: UInt32] = [:]
  /// The peer that has answered pings while its pending attempt was overdue.
  var busyPeer: Int?

  mutating func begin(_ now: Instant) {
    count += 1
    outstanding += 1
    uncertain += 1
    lastSentAt = now
  }

  /// Ends an attempt because its response arrived or its connection closed. `isCertain` is `true`
  /// if the attempt's effect is now known.
  mutating func end(at peer: Int, stream: UInt32, isCertain: Bool) {
    if !overdue.isEmpty, overdue[peer] == stream {
      overdue[peer] = nil
      if busyPeer == peer { busyPeer = nil }
    }
    outstanding -= 1
    if isCertain { uncertain -= 1 }
  }

  /// Counts an attempt's effect as unknown again, because its response is invalid or incomplete.
  mutating func distrustResponse() { uncertain += 1 }
}

/// The state of one call in progress: an application call, one of its sub-calls, or a fetch of the
/// cluster map.
///
/// Some members that change nothing are `mutating`. Swift then calls them on the call in its table,
/// and otherwise on a copy.
struct Call: Sendable {
  var generation: UInt32 = 0
  var state: CallState = .free
  /// The application's ID for the call. `nil` for an internal call or a sub-call.
  var id: CallID?
  var parent: CallRef?
  var work: Work = .map
  var options = CallOptions()
  var began: Instant = .zero
  var deadline: Instant = .distantFuture
  var keyspace: KeyspaceID = .system
  /// The mode of the call's keyspace; `.cp` if the keyspace is unresolved or the call has none.
  var mode = KeyspaceMode.cp
  /// The number of cluster maps that lacked the call's keyspace or cluster version.
  var mapMisses: UInt8 = 0
  /// Whether the call has waited for a cluster map, or is waiting for one.
  var hasAwaitedMap = false
  /// Whether the call awaits or fetches a cluster map to learn if a keyspace has become sloppy. If
  /// it has not, a write that has a `lastFailure` ends with it.
  var checksSloppy = false
  /// Whether this is a transaction across partitions, which only a leader serves at any level.
  var spansPartitions = false
  /// See `Request.hasAlternative`.
  var hasAlternative: Bool = false
  var route: Route = .unresolved
  var round = RetryRound()
  var attempts = Attempts()
  /// For a mutation in a cp keyspace or the meta group, the client ID and sequence number under
  /// which its retries are deduplicated. `nil` until the mutation is admitted.
  var ticket: SessionTicket?
  var renewals: UInt8 = 0
  /// Whether `ConcurrencyLimit` counts the call as in flight.
  var isCounted = false
  /// The most recent error that a node returned for this call. Late errors for earlier attempts may
  /// be ignored.
  var lastFailure: Failure?
  /// If the call was split into sub-calls, the index in `Composites` at which their results are
  /// collected. Otherwise -1.
  var composite: Int32 = -1
  /// A sub-call's `Request.cut`.
  var cut: CutRequest.Shared?
  /// The node to which a sub-call must go, because it has the claims of the cut.
  var holder: NodeID?

  /// Marks the call's slot as free, and releases the buffers that the call holds.
  mutating func end() {
    generation &+= 1
    state = .free
    id = nil
    work = .map
    options.session = nil
    options.context = nil
    options.set = nil
    options.cut = nil
    cut = nil
  }

  /// Whether this is the client's own fetch of the cluster map (see `MapFetch`).
  var isMapFetch: Bool { id == nil && parent == nil }

  var keyspaceDropped: Failure {
    Failure(
      .notFound, .unknownKeyspace, notStarted: true, "keyspace '\(options.keyspace)' was dropped")
  }

  /// Returns `rejected` if every attempt is known to have had no effect, and `unknown` otherwise. A
  /// refused retry proves nothing about earlier attempts.
  func outcome(failingWith failure: Failure) -> Outcome {
    var failure = failure
    failure.notStarted = attempts.uncertain == 0
    if failure.notStarted { return .rejected(failure) }
    if work.isMutation {
      failure.message +=
        "; an earlier attempt may have taken effect or may still do so; \(work.adviceIfUnknown)"
    }
    return .unknown(failure)
  }

  var preference: Preference {
    mutating get {
      if mode == .ap { return attempts.count == 0 ? .local : .nearest }
      if checksSloppy { return .local }
      switch options.consistency {
      case .session, .stale:
        if work.isMutation || spansPartitions { return .leader }
        return options.rotatesReplicas ? .rotating : .localOrRotating
      default: return .leader
      }
    }
  }

  /// Whether this is an ap write at level `one`, given the default level of its keyspace.
  mutating func isWriteAtOne(default level: QuorumLevel) -> Bool {
    guard mode == .ap, case .mutate = work else { return false }
    return options.consistency == .one || options.consistency == nil && level == .one
  }

  /// Whether the call must outlast temporary failures, because an attempt may have had an effect
  /// whose result cannot be read again.
  var awaitsOutcome: Bool {
    options.timeoutIfUnknown != nil && attempts.uncertain > 0
  }

  /// Whether the call has waited long enough to fail before its deadline when no node can serve it.
  /// The required wait is the `timeout` argument or 1/20 of `options.timeout`, whichever is longer.
  /// A node may only be stalled, and a caller that set a long `options.timeout` is willing to wait
  /// for that node.
  func mayFailEarly(after timeout: TimeAmount, _ now: Instant) -> Bool {
    guard !awaitsOutcome else { return false }
    return now - began >= max(timeout, TimeAmount(nanoseconds: options.timeout.nanoseconds / 20))
  }

  /// Whether the call should end with its last refusal. A busy node holds a request until shortly
  /// before its deadline, so a later attempt might turn the refusal into an unknown outcome.
  mutating func isTooLateToRetry(at time: Instant) -> Bool {
    guard lastFailure?.reason == .overloaded, attempts.uncertain == 0 else { return false }
    let quarter = TimeAmount(nanoseconds: options.timeout.nanoseconds / 4)
    return latestDeadline - time < min(ClientLimits.shortestRetryTime, quarter)
  }

  /// Postpones a deadline that has passed, if `options.timeoutIfDistant` allows that.
  mutating func allowForDistance(in cluster: borrowing KnownCluster, now: Instant) -> Bool {
    guard now >= deadline, let limit = options.timeoutIfDistant else { return false }
    // TCP, TLS, HELLO and the request each take a round trip.
    var end: Instant = began + options.timeout + cluster.peers.longestRoundTrip * 4
    let candidates: [Int32] =
      route == .unresolved ? cluster.peers.usable : cluster.routes.candidates(of: route)
    if cluster.peers.awaitsFirstConnection(among: candidates) { end = now + .milliseconds(100) }
    deadline = max(deadline, min(end, began + limit))
    return now < deadline
  }

  /// Returns whether the call's time is up. It may extend the deadline instead.
  mutating func isOverdue(_ now: Instant) -> Bool {
    if now >= deadline, attempts.uncertain > 0, let longer = options.timeoutIfUnknown {
      deadline = min(began + longer, now + options.timeout)
    }
    if now >= deadline, attempts.busyPeer != nil { extendDeadline(to: now + .seconds(1)) }
    return now >= deadline
  }

  /// A read that any replica can serve tries another one instead.
  var awaitsBusyLeader: Bool {
    options.timeoutIfBusy != nil && options.consistency != .stale && options.consistency != .session
  }

  /// Postpones the deadline as far as `options.timeoutIfBusy` allows.
  mutating func extendDeadline(to instant: Instant) {
    deadline = min(max(deadline, instant), latestDeadline)
  }

  var latestDeadline: Instant {
    mutating get { max(deadline, began + (options.timeoutIfBusy ?? .zero)) }
  }

  /// A request with `timeoutIfBusy` would otherwise stay queued long after its call has ended.
  var isCancellable: Bool { work.isCancellable || options.timeoutIfBusy != nil }

  /// Whether the call may be resent if the effect of an earlier attempt is not known. An ap
  /// keyspace does not deduplicate retries, so a resent write would be a separate write with a
  /// later version.
  var mayResend: Bool {
    work.isMutation ? mode == .cp && options.retriesUnknown : !work.isPoll
  }

  /// Whether an attempt may have changed data.
  var mayHaveWritten: Bool { work.isMutation && attempts.uncertain > 0 }

  /// The lifetime that `options.timeToLive` gives to a mutation in a cp keyspace. Such a mutation
  /// is sent as a transaction with one operation.
  var lifetime: Lifetime? {
    guard let time = options.timeToLive, mode == .cp, case .mutate(_, let mutation) = work else {
      return nil
    }
    let milliseconds = time.millisecondsRoundedUp
    guard case .put = mutation else { return .timeToLiveIfNone(milliseconds: milliseconds) }
    guard let expiry: UInt64 = options.expiryMilliseconds,
      TransactionLimits.timeToLive.contains(milliseconds)
    else { return .timeToLive(milliseconds: milliseconds) }
    return .until(wallMilliseconds: expiry)
  }

  var requiredVersion: ClusterVersion {
    switch work {
    case .transaction(let transaction): transaction.requiredVersion
    case .readTransaction(let transaction): transaction.requiredVersion
    case .meta(.createKeyspace(_, _, let settings)): settings.requiredVersion
    default: .oldestServed
    }
  }

  /// Returns the result that the caller expects. For a mutation that was sent as a transaction,
  /// that is the result of its only operation. Returns `nil` unless the call is a mutation or a
  /// transaction.
  mutating func expected(_ result: CommandResult) -> CommandResult? {
    switch work {
    case .mutate: break
    case .meta, .transaction, .readTransaction, .history: return result
    case .routed(let request, _): return request.isCommand ? result : nil
    default: return nil
    }
    switch result {
    case .transactionFailed(_, _, let cause): return cause
    case .transaction(let whole):
      guard case .mutated(let only)? = whole.results?.first else { return result }
      return only
    default: return result
    }
  }
}
