package import KVBase
package import KVClientCore
package import KVCommand
internal import KVWire

/// The consistency level of a call. The level determines how fresh a read is and, in an ap
/// keyspace, how many replicas must acknowledge a write.
///
/// A level that the keyspace does not support fails with `invalidArgument`. The error message lists
/// the supported levels.
public enum Consistency: Hashable, Sendable {
  /// Reads the newest value. The leader confirms its leadership by ReadIndex or by a lease,
  /// depending on the node's configuration. Only cp keyspaces support this level, and it is their
  /// default.
  case linearizable
  /// Involves a majority of the replicas. In a cp keyspace, a read always contacts a majority and
  /// returns the newest value. In an ap keyspace, a read returns the newest value if all writes and
  /// reads of the key use `quorum` or `all`.
  case quorum
  /// Reads from any replica that has caught up with the writes and reads that the session token
  /// tracks. For ap keyspaces, a token that has used more than 256 keys reads all but the latest
  /// ones from a majority or from all replicas. This level is for reads only.
  case session(SessionToken)
  /// Reads from any replica, which may return an old value. With `maximumAge`, the replica may lag
  /// by at most that duration, and the read is linearizable if no replica is that recent. For reads
  /// in cp keyspaces only.
  case stale(maximumAge: Duration? = nil)
  /// Uses any one reachable replica. This is the most available level, but a read may return an old
  /// value. In a sloppy keyspace, a write needs only one reachable node. For ap keyspaces only.
  case one
  /// Uses all replicas, and fails if any replica is down. For ap keyspaces only.
  case all

  /// Creates a session consistency level from a single receipt, so that a client can read its own
  /// write.
  ///
  /// A receipt covers only its own partition in a cp keyspace, and only its own key in an ap
  /// keyspace. For other keys, any replica may serve the read.
  ///
  /// - Parameter receipt: The receipt of an earlier write or read.
  /// - Returns: A level that reads from any replica that is at least as up to date as `receipt`.
  public static func session(after receipt: Receipt) -> Consistency {
    .session(SessionToken(receipt))
  }
}

/// A precondition for a write. The condition is evaluated when the write is applied, so the check
/// and the write are atomic.
public enum Condition: Hashable, Sendable {
  /// The write is unconditional.
  case always
  /// The record must not exist.
  case absent
  /// The record must exist.
  case present
  /// The record must have this version.
  case version(UInt64)
  /// The record must have this value.
  case value([UInt8])

  package var core: KVCommand.Condition {
    switch self {
    case .always: .always
    case .absent: .ifAbsent
    case .present: .ifPresent
    case .version(let version): .ifVersion(LogIndex(version))
    case .value(let bytes): .ifValue(Bytes(bytes))
    }
  }
}

/// A named set of keys.
public struct Keyspace: Hashable, Sendable {
  /// The keyspace ID. IDs are never reused, even after a keyspace is dropped.
  public var id: UInt32
  /// The name, which is unique among the existing keyspaces.
  public var name: String
  /// The consistency mode, which was fixed when the keyspace was created.
  public var mode: KeyspaceMode
  /// Whether all keys are in one partition. See `Client.createPinnedKeyspace`.
  public var isPinned = false
  /// Whether any node accepts writes at level `one`. See `Client.createSloppyKeyspace`.
  public var isSloppy = false
  /// `nil` unless this is a history keyspace. See `Client.createHistoryKeyspace`.
  public var retention: KeyspaceHistory.Retention?

  /// Creates a description of a keyspace, for example in a test double.
  public init(id: UInt32, name: String, mode: KeyspaceMode = .cp) {
    self.id = id
    self.name = name
    self.mode = mode
  }

  package init(_ descriptor: KeyspaceDescriptor) {
    id = descriptor.id.rawValue
    name = descriptor.name
    mode = KeyspaceMode(descriptor)
    isPinned = descriptor.pinnedPartition != nil
    isSloppy = descriptor.apSettings.isSloppy
    retention = (descriptor.history?.retentionSeconds).map { $0 == 0 ? .forever : .seconds($0) }
  }
}

/// A node's report on whether it is ready to serve requests.
public struct NodeHealth: Hashable, Sendable {
  /// The node ID.
  public var node: UInt32
  /// The number of the node's Raft groups that have a known leader. 0 until the node has joined the
  /// cluster, and while a restore is unfinished.
  public var groupsWithLeader: Int
  /// The number of Raft groups in which the node has a replica.
  public var groups: Int
  /// Whether the node can serve requests. A node is ready if it has joined the cluster, has at
  /// least one Raft group, knows the leader of each of its groups, and is not shutting down. No
  /// node is ready while a restore is unfinished.
  public var isReady: Bool

  /// Creates a report, for example in a test double.
  public init(node: UInt32, groupsWithLeader: Int, groups: Int, isReady: Bool) {
    self.node = node
    self.groupsWithLeader = groupsWithLeader
    self.groups = groups
    self.isReady = isReady
  }
}

/// Options for a single call.
public struct Options: Hashable, Sendable {
  /// The name of the keyspace to access.
  public var keyspace: String
  /// The time limit for the call, including retries. If the partition has no quorum, the call can
  /// fail before this limit. The client first retries for 1/20 of the limit or 0.6 s, whichever is
  /// longer. In an ap keyspace, 0.25 s replaces the 0.6 s, and a write with an unknown outcome is
  /// not retried.
  public var timeout: Duration
  /// A session token that orders writes to ap keyspaces. Each write gets a later version than all
  /// writes and reads in the token, even if another client made them. No token is needed to order a
  /// write after the earlier successful calls of the same `Client`.
  public var session: SessionToken?
  /// Whether reads in cp keyspaces also return uncommitted values, which unfinished sagas have
  /// written to the records that they have locked. Such values may still be rolled back.
  public var includesPending = false
  /// The value of a W3C `traceparent` header, which makes the call part of that trace. If its
  /// sampled flag is set, nodes that have a collector export a span for each request of the call.
  /// An invalid value is ignored.
  public var traceparent: String?

  /// Creates options for a call.
  ///
  /// - Parameters:
  ///   - keyspace: The name of the keyspace to access.
  ///   - timeout: The time limit for the call, including retries. Must be greater than zero.
  ///   - session: A session token after which writes to ap keyspaces are ordered, or `nil`.
  public init(
    keyspace: String = "default", timeout: Duration = .seconds(5), session: SessionToken? = nil
  ) {
    self.keyspace = keyspace
    self.timeout = timeout
    self.session = session
  }

  /// Creates options for a call that is part of a trace.
  ///
  /// - Parameters:
  ///   - keyspace: The name of the keyspace to access.
  ///   - timeout: The time limit for the call, including retries. Must be greater than zero.
  ///   - session: A session token after which writes to ap keyspaces are ordered, or `nil`.
  ///   - traceparent: The value of a W3C `traceparent` header, or `nil`.
  public init(
    keyspace: String = "default", timeout: Duration = .seconds(5), session: SessionToken? = nil,
    traceparent: String?
  ) {
    self.init(keyspace: keyspace, timeout: timeout, session: session)
    self.traceparent = traceparent
  }

  package func core(_ consistency: Consistency? = nil) -> CallOptions {
    var options = CallOptions(keyspace: keyspace, timeout: TimeAmount(timeout))
    options.session = session?.memory
    options.includesPending = includesPending
    options.traceparent = traceparent.flatMap { TraceParent(Bytes($0)) }
    switch consistency {
    case nil: break
    case .linearizable: options.consistency = .linearizable
    case .quorum: options.consistency = .quorum
    case .one: options.consistency = .one
    case .all: options.consistency = .all
    case .session(let token):
      options.consistency = .session
      options.session = token.memory
    case .stale(let age):
      options.consistency = .stale
      options.maximumAge = age.map { TimeAmount($0) }
    }
    return options
  }
}

extension TimeAmount {
  /// Converts a `Duration`. Negative durations become zero, and whole seconds are capped at 100
  /// years.
  package init(_ duration: Duration) {
    let (seconds, attoseconds) = duration.components
    guard seconds >= 0, attoseconds >= 0 else {
      self = .zero
      return
    }
    let whole = UInt64(min(seconds, 3_155_760_000)) * 1_000_000_000
    self.init(nanoseconds: whole + UInt64(attoseconds / 1_000_000_000))
  }
}
