package import KVBase
package import KVClientCore
package import KVCommand
internal import KVWire

/// Which answer a read may give, and, in an ap keyspace, how many replicas a write waits for. A
/// level that a keyspace does not have is refused as `invalidArgument`, with those that it has.
public enum Consistency: Hashable, Sendable {
  /// The newest value, confirmed by a majority as the node is set up to. The default of cp
  /// keyspaces, which alone have it.
  case linearizable
  /// By a majority of the replicas. In a cp keyspace the newest value, always by asking them. In an
  /// ap keyspace the same, where all writes and reads of the key are at `quorum` or `all`.
  case quorum
  /// From any replica that has at least what the session has seen.
  case session(SessionToken)
  /// Whatever any replica has; with `maximumAge`, not further behind than that. In cp keyspaces
  /// only.
  case stale(maximumAge: Duration? = nil)
  /// By whichever replica is reached: always on, and perhaps old. In ap keyspaces only.
  case one
  /// By all replicas: refused where one is down. In ap keyspaces only.
  case all

  /// From any replica that has at least what this receipt speaks of: a client that reads after its
  /// own write sees it. Of a key of another partition, or in an ap keyspace of another key, the
  /// receipt says nothing, and any replica answers.
  public static func session(after receipt: Receipt) -> Consistency {
    .session(SessionToken(receipt))
  }
}

/// When a write takes effect; judged where it is applied, so nothing comes in between.
public enum Condition: Hashable, Sendable {
  case always
  case absent
  case present
  /// The record's version is this.
  case version(UInt64)
  /// The record's value is this.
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
  /// Never reused, not even after a drop.
  public var id: UInt32
  /// Unique among the keyspaces that exist.
  public var name: String
  /// Fixed when it was created.
  public var mode: KeyspaceMode

  package init(_ descriptor: KeyspaceDescriptor) {
    id = descriptor.id.rawValue
    name = descriptor.name
    mode = KeyspaceMode(descriptor)
  }
}

/// Whether a node can serve.
public struct NodeHealth: Hashable, Sendable {
  /// The node's id.
  public var node: UInt32
  /// Groups of the node that know a leader.
  public var groupsWithLeader: Int
  /// All groups of the node.
  public var groups: Int
  /// Every group knows a leader, and the node is not shutting down.
  public var isReady: Bool
}

/// What can be said with a call.
public struct Options: Hashable, Sendable {
  /// The keyspace's name.
  public var keyspace: String
  /// How long the call may take, retries included. Where its partition has no quorum it fails
  /// sooner: after a twentieth of this, and at least 0.6 s (ap keyspaces: 0.25 s).
  public var timeout: Duration
  /// A write to an ap keyspace is given a later version than all that this session has seen, also
  /// by another client. What the same client has seen, it heeds without.
  public var session: SessionToken?
  /// Reads in cp keyspaces find what sagas have written under their locks, too. It may yet be
  /// undone.
  public var includesPending = false

  /// The keyspace `default` and 5 seconds, unless told otherwise.
  public init(
    keyspace: String = "default", timeout: Duration = .seconds(5), session: SessionToken? = nil
  ) {
    self.keyspace = keyspace
    self.timeout = timeout
    self.session = session
  }

  package func core(_ consistency: Consistency? = nil) -> CallOptions {
    var options = CallOptions(keyspace: keyspace, timeout: TimeAmount(timeout))
    options.session = session?.memory
    options.includesPending = includesPending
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
  /// A negative one is zero; one beyond a century is a century.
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
