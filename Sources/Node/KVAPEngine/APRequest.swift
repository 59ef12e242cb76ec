package import KVBase
package import KVCommand
package import KVLeaderless
package import KVNodeContract
package import KVWire

/// The origin of a request, which determines where its reply goes.
enum Requester: Equatable, Sendable {
  case client(Caller)
  /// A saga step, by its number in `SagaWrites`.
  case sagaStep(UInt32)
  /// The holder that has assigned this version.
  indirect case holder(Version)

  /// Describes the client to the driver, which schedules state queries by connection and user.
  func readingClient(until deadline: Instant, isHeld: Bool) -> NodeOutputs.ReadingClient? {
    guard case .client(let caller) = self else { return nil }
    return NodeOutputs.ReadingClient(caller: caller, deadline: deadline, isHeld: isHeld)
  }

  var isSagaStep: Bool { if case .sagaStep = self { true } else { false } }
  var user: UserID { if case .client(let caller) = self { caller.user } else { .anonymous } }
}

/// A client's call to one partition.
package struct APCall: Sendable {
  let caller: Caller
  let partition: PartitionID

  package init(from caller: Caller, to partition: PartitionID) {
    self.caller = caller
    self.partition = partition
  }
}

/// A client request for an ap partition, already validated against the cluster map.
package struct APRequest: Sendable {
  package enum Body: Sendable {
    /// A put, or a delete if the value is `nil`. An increment has an empty value and an `amount`.
    case write(KeyName, Bytes?)
    case read(KeyName)
    case multiGet([KeyName])
    case scan(RecordRange, keysOnly: Bool, merged: MergedPage? = nil)
    case repair(RepairCommand)
  }

  var body: Body
  var settings: APSettings
  /// The consistency level: `one`, `quorum`, `all`, or `session` (reads only).
  package var level: Consistency
  /// The time at which the request times out.
  var deadline: Instant
  var terms: APRequestOptions
  var versioning = Versioning.assign
  package var amount: Int64 = 0

  package init(
    body: Body, settings: APSettings, level: Consistency, deadline: Instant, terms: APRequestOptions
  ) {
    self.body = body
    self.settings = settings
    self.level = level
    self.deadline = deadline
    self.terms = terms
  }

  /// Creates the request with which a replica coordinates a held write. It is synced even in a
  /// periodic keyspace, because the holder then deletes the only other copy.
  init(delivering write: HeldWrite, mayRefuse: Bool, now: Instant) {
    let settings = APSettings(
      conflict: write.record.record.policy, isPeriodic: HolderFault.deliveryUnsynced.isPlanted)
    self.init(
      body: .write(write.record.name, write.value), settings: settings, level: .one,
      deadline: now + WriteOperation.acknowledgementTimeout, terms: .none)
    if !HolderFault.deliveryGetsNewVersion.isPlanted {
      versioning = .held(write, mayRefuse: mayRefuse)
    }
  }

  var isIncrement: Bool {
    if settings.conflict == .counter, case .write(_, _?) = body { true } else { false }
  }

  /// The read with which a write to a set or a counter's delete starts. The write supersedes the
  /// writes that it finds.
  var precedingRead: APRequest? {
    guard settings.conflict.isMergeable, !isIncrement, case .write(let name, _) = body else {
      return nil
    }
    var read: APRequest = self
    read.body = .read(name)
    return read
  }

  /// Whether a node without a replica may hold this request.
  package var mayBeHeld: Bool { terms.mayHold && settings.isSloppy && level == .one }

  /// Returns the expiry of a put whose time to live counts from `start`, or zero if it has none.
  func expiry(from start: HybridTime) -> HybridTime {
    terms.timeToLive.map { start.adding(milliseconds: $0.milliseconds) } ?? .zero
  }

  /// How a write gets its version.
  enum Versioning: Sendable {
    /// The coordinator assigns a version and sends the write.
    case assign
    /// The coordinator assigns a version and returns it to the caller without sending the write.
    case reserve
    /// The write uses a version that was reserved earlier, possibly by another coordinator. The
    /// write may already have been sent once.
    case preassigned(Version)
    /// A holder delivers a finished record, possibly not for the first time.
    indirect case held(HeldWrite, mayRefuse: Bool)

    /// The version, unless the coordinator has to assign it.
    var given: Version? {
      switch self {
      case .assign, .reserve: nil
      case .preassigned(let version): version
      case .held(let write, _): write.version
      }
    }
  }
}

extension Consistency {
  /// Returns how many of `replicas` replicas must respond at this consistency level.
  package func needed(of replicas: Int) -> Int {
    switch self {
    case .quorum, .linearizable: QuorumLevel.quorum.count(of: replicas)
    case .all: QuorumLevel.all.count(of: replicas)
    case .one, .session, .stale: QuorumLevel.one.count(of: replicas)
    }
  }
}

extension QuorumLevel {
  package var consistency: Consistency {
    switch self {
    case .one: .one
    case .quorum: .quorum
    case .all: .all
    }
  }
}
