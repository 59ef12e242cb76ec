internal import KVBase
internal import KVCommand
internal import KVWire

/// A reference to a call in the `CallTable`. A reused slot has a new generation, so a reference to
/// a finished call never matches a later call.
struct CallRef: Hashable, Sendable {
  var slot: Int32
  var generation: UInt32
}

/// The operation that a call performs. It does not include the keyspace ID, which is resolved once
/// the cluster map is available.
enum Work: Sendable {
  case mutate(key: Bytes, KeyMutation)
  case meta(MetaCommand)
  case get(key: Bytes)
  /// One part of a multi-get. `positions` holds the index of each key in the original key list.
  case gets(keys: [Bytes], positions: [Int32])
  /// One part of a scan: a page from a single partition.
  case page(ScanCommand, partition: Int)
  /// This case and the next two are composite calls, which send nothing and wait for their parts.
  case multiGet([Bytes])
  case scan(ScanQuery)
  case endSessions
  /// One part of `endSessions`.
  case endSession(ClientID, group: Int)
  case map
  case status(NodeID)
  case health(NodeID)
  case statusAt(endpoint: String)
  case repair(PartitionID, after: Bytes?, isDryRun: Bool)

  var isMutation: Bool {
    switch self {
    case .mutate, .meta: true
    case .get, .gets, .page, .multiGet, .scan, .endSessions, .endSession, .map, .status, .statusAt,
      .health, .repair:
      false
    }
  }

  /// Whether the request can be slow even on a healthy node, and so gets a longer attempt timeout.
  var isLong: Bool {
    switch self {
    case .gets, .page, .repair: true
    default: false
    }
  }

  /// The name of the operation in error messages.
  var name: String {
    switch self {
    case .mutate(_, let mutation): mutation.name
    case .meta(.createKeyspace): "create keyspace"
    case .meta(.dropKeyspace): "drop keyspace"
    case .meta: "membership change"
    case .get: "get"
    case .gets, .multiGet: "multi-get"
    case .page, .scan: "scan"
    case .endSessions, .endSession: "end session"
    case .map: "cluster map request"
    case .status, .statusAt: "status request"
    case .health: "health check"
    case .repair: "repair"
    }
  }
}

/// The set of peers to which a call may be sent.
enum Route: Hashable, Sendable {
  /// The route has not been determined yet. Most routes need the cluster map.
  case unresolved
  case group(Int)
  /// Any peer. Used to fetch the cluster map.
  case anyone
  case peer(Int)
}

/// The state of a call. `ClientCore` documents the transitions.
enum CallState: Hashable, Sendable {
  case free
  /// The call is in the `CallTable`'s ready queue and advances before the current input returns.
  case ready
  case waitingForMap
  /// The mutation is queued because the session window of its group is full.
  case waitingForSession
  case waitingForConnection(peer: Int)
  case sent(peer: Int, stream: UInt32)
  case backingOff
  /// A composite call whose parts are in progress.
  case waitingForParts
}

/// One pass of a call over its candidate peers. Each bit mask has one bit per candidate, in route
/// order.
struct RetryRound: Sendable {
  private(set) var number: UInt32 = 0
  /// The `RouteTable.version` to which the bit masks refer.
  private(set) var routesVersion: UInt32 = 0
  private(set) var tried: UInt64 = 0
  /// The candidates that were tried and were unreachable or had no quorum.
  var blocked: UInt64 = 0
  /// The candidates that reported that they have no quorum.
  var withoutQuorum: UInt64 = 0
  /// The number of leader hints in this round that led back to a candidate already tried.
  private var hops: UInt8 = 0

  /// Clears the bit masks if the routes have changed, because the bit positions are then
  /// meaningless.
  mutating func adopt(routesVersion version: UInt32) {
    guard routesVersion != version else { return }
    routesVersion = version
    tried = 0
    blocked = 0
    withoutQuorum = 0
  }

  mutating func begin() {
    number += 1
    tried = 0
    blocked = 0
    withoutQuorum = 0
    hops = 0
  }

  mutating func markTried(_ position: Int) { tried |= 1 << UInt64(position) }

  /// Allows another attempt at a candidate that already responded in this round and has since been
  /// named as the leader. At most three such redirects are followed, because two nodes may name
  /// each other.
  mutating func retry(_ mask: UInt64) {
    guard tried & mask != 0, blocked & mask == 0, hops < 3 else { return }
    hops += 1
    tried &= ~mask
  }
}

/// Counts the attempts (requests sent) of a call. While any attempt is uncertain, a failure of the
/// call has the outcome `unknown`.
struct Attempts: Sendable {
  private(set) var count: UInt32 = 0
  /// The number of attempts that await a response on an open connection.
  private(set) var outstanding: UInt32 = 0
  /// The number of attempts whose effect is not known.
  private(set) var uncertain: UInt32 = 0
  private(set) var lastSentAt: Instant = .zero
  /// For a mutation, the stream of each outstanding attempt that has timed out, keyed by peer.
  /// Never iterated, because dictionary order is not deterministic.
  var overdue: [Int: UInt32] = [:]

  mutating func begin(_ now: Instant) {
    count += 1
    outstanding += 1
    uncertain += 1
    lastSentAt = now
  }

  /// Ends an attempt because its response arrived or its connection closed. `isCertain` is `true`
  /// if the attempt's effect is now known.
  mutating func end(at peer: Int, stream: UInt32, isCertain: Bool) {
    if overdue[peer] == stream { overdue[peer] = nil }
    outstanding -= 1
    if isCertain { uncertain -= 1 }
  }

  /// Makes an attempt uncertain again because its response turned out to be invalid.
  mutating func distrustResponse() { uncertain += 1 }
}

/// The state of one call in progress: an application call, a part of one, or a map fetch.
struct Call: Sendable {
  var generation: UInt32 = 0
  var state: CallState = .free
  /// The application's ID for the call. `nil` for an internal call or a part of a composite call.
  var id: CallID?
  var parent: CallRef?
  var work: Work = .map
  var options = CallOptions()
  var began: Instant = .zero
  var deadline: Instant = .distantFuture
  var keyspace: KeyspaceID = .system
  /// The mode of the call's keyspace.
  var mode = KeyspaceMode.cp
  var keyspaceMisses: UInt8 = 0
  var route: Route = .unresolved
  var round = RetryRound()
  var attempts = Attempts()
  /// For a mutation, its sequence number and slot in the session window.
  var ticket: SessionTicket?
  var renewals: UInt8 = 0
  /// The most recent error that a node returned for this call.
  var lastFailure: Failure?
  /// For a composite call, its slot in `Composites`; otherwise -1.
  var composite: Int32 = -1

  var preference: Preference {
    if mode == .ap { return .first }
    switch options.consistency {
    case .session, .stale: return work.isMutation ? .leader : .any
    default: return .leader
    }
  }

  /// Whether a call that no node can serve has waited long enough to fail before its deadline. The
  /// wait is at least 1/20 of the call's timeout, because a node may only be stalled and a caller
  /// with a long timeout is willing to wait.
  func mayFailEarly(after timeout: TimeAmount, _ now: Instant) -> Bool {
    now - began >= max(timeout, TimeAmount(nanoseconds: options.timeout.nanoseconds / 20))
  }

  /// Whether the call may be resent while an earlier attempt is uncertain. An ap keyspace does not
  /// deduplicate retries, so a resent write would be a separate write with a later version.
  var mayResend: Bool { !work.isMutation || mode == .cp && options.retriesUnknown }
}
