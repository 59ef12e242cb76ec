internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVWire

/// A client request for an ap partition, already validated against the cluster map.
struct APRequest: Sendable {
  enum Body: Sendable {
    /// A put, or a delete if the value is `nil`.
    case write(KeyName, Bytes?)
    case read(KeyName)
    case multiGet([KeyName])
    case scan(RecordRange, keysOnly: Bool)
    case repair(RepairCommand)
  }

  var body: Body
  var settings: APSettings
  /// The consistency level: `one`, `quorum`, `all`, or `session` (reads only).
  var level: Consistency
  /// The time at which the request times out.
  var deadline: Instant
  var terms: APRequestOptions
  var versioning = Versioning.assign

  /// How a write gets its version.
  enum Versioning: Sendable {
    /// The coordinator assigns a version and sends the write.
    case assign
    /// The coordinator assigns a version and returns it to the caller without sending the write.
    case reserve
    /// The write uses a version that was reserved earlier, possibly by another coordinator. The
    /// write may already have been sent once.
    case preassigned(Version)
  }
}

extension Consistency {
  /// Returns how many of `replicas` replicas must respond at this consistency level.
  func needed(of replicas: Int) -> Int {
    switch self {
    case .quorum, .linearizable: QuorumLevel.quorum.count(of: replicas)
    case .all: QuorumLevel.all.count(of: replicas)
    case .one, .session, .stale: QuorumLevel.one.count(of: replicas)
    }
  }
}

extension QuorumLevel {
  var consistency: Consistency {
    switch self {
    case .one: .one
    case .quorum: .quorum
    case .all: .all
    }
  }
}
