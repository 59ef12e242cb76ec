internal import KVBase
internal import KVCommand

/// Whether a keyspace favours consistency (cp) or availability (ap) during a network partition. The
/// mode is fixed when the keyspace is created.
///
///     try await client.createKeyspace("accounts")
///     try await client.createKeyspace("carts", mode: .ap(conflict: .set))
public enum KeyspaceMode: Hashable, Sendable {
  /// Linearizable, replicated with Raft. Nodes that are cut off from the majority refuse writes and
  /// linearizable reads.
  case cp
  /// Leaderless, Dynamo-style replication. A call needs to reach only as many replicas as its
  /// consistency level requires, and the replicas converge eventually. `level` is the default for
  /// calls that do not specify a level.
  case ap(
    conflict: ConflictPolicy = .lastWriteWins, level: QuorumLevel = .quorum,
    durability: Durability = .synced)

  /// The name of the mode, `cp` or `ap`. It does not include the settings of an ap mode.
  public var rawValue: String { core == .cp ? "cp" : "ap" }

  var core: KVCommand.KeyspaceMode { if case .cp = self { .cp } else { .ap } }

  /// The conflict policy, default consistency level and durability of an ap keyspace. For a cp
  /// keyspace, returns the default values.
  var apSettings: APSettings {
    guard case .ap(let conflict, let level, let durability) = self else { return APSettings() }
    return APSettings(
      conflict: conflict.core, level: level.core,
      isPeriodic: durability == .periodic)
  }

  init(_ descriptor: KeyspaceDescriptor) {
    guard descriptor.mode == .ap else {
      self = .cp
      return
    }
    let level: QuorumLevel =
      switch descriptor.apSettings.level {
      case .one: .one
      case .quorum: .quorum
      case .all: .all
      }
    self = .ap(
      conflict: ConflictPolicy(descriptor.apSettings.conflict),
      level: level, durability: descriptor.apSettings.isPeriodic ? .periodic : .synced)
  }
}

/// How an ap keyspace resolves concurrent writes to the same key.
public enum ConflictPolicy: Hashable, Sendable {
  /// The write with the latest version wins. This is the default.
  case lastWriteWins
  /// All concurrent values are kept as siblings. To replace them, read the key and pass the read's
  /// `ReadContext` to a write.
  case siblings
  /// Each key is a counter. Use `Client.add`, `Client.get` and `Client.delete`. Concurrent
  /// increments add up, also across a network partition.
  case counter
  /// Each key is a set. Use `Client.set`. An addition survives a removal that has not seen it.
  case set

  var core: KVBase.ConflictPolicy {
    switch self {
    case .lastWriteWins: .lastWriteWins
    case .siblings: .siblings
    case .counter: .counter
    case .set: .set
    }
  }

  init(_ core: KVBase.ConflictPolicy) {
    self =
      switch core {
      case .lastWriteWins: .lastWriteWins
      case .siblings: .siblings
      case .counter: .counter
      case .set: .set
      }
  }
}

/// The number of replicas that must respond to a call in an ap keyspace.
public enum QuorumLevel: Hashable, Sendable {
  /// Any one replica.
  case one
  /// A majority of the replicas.
  case quorum
  /// All replicas. The call fails if any replica is down.
  case all

  var core: KVBase.QuorumLevel {
    switch self {
    case .one: .one
    case .quorum: .quorum
    case .all: .all
    }
  }
}

/// Whether a write to an ap keyspace is synced to disk before it is acknowledged.
public enum Durability: Hashable, Sendable {
  /// The write is acknowledged once it is on disk on as many replicas as its consistency level
  /// requires. This is the default.
  case synced
  /// The write is acknowledged before it is synced. Replicas sync every 10 ms, so a power failure
  /// can lose the writes since the last sync. Requires `lastWriteWins`.
  case periodic
}
