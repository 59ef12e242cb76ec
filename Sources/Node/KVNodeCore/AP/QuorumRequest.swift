internal import KVBase
internal import KVCommand
internal import KVQuorum
internal import KVWire

/// What a client asks of a partition in the ap plane, checked against the map.
struct QuorumRequest: Sendable {
  enum Body: Sendable {
    /// `nil`: a deletion.
    case write(KeyName, Bytes?)
    case read(KeyName)
    case readSeveral([KeyName])
    case scan(RecordRange, keysOnly: Bool)
    case repair(RepairCommand)
  }

  var body: Body
  var settings: QuorumSettings
  /// `one`, `quorum`, `all`, or, for reads, `session`.
  var level: Consistency
  /// When waiting is given up.
  var deadline: Instant
  var terms: QuorumTerms
  var versioning = Versioning.own

  /// Where the version of a write comes from.
  enum Versioning: Sendable {
    /// The coordinator gives one, and sends the write.
    case own
    /// The coordinator gives one and names it, and nothing is sent yet.
    case reserved
    /// It was reserved before, perhaps by another coordinator. The write may have been sent before.
    case given(Version)
  }
}

extension Consistency {
  /// Replicas that must take part, of so many.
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
