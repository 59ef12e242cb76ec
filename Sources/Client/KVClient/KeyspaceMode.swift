internal import KVBase
internal import KVCommand

/// Which answer to the CAP question a keyspace gives. Fixed when it is created.
///
///     try await client.createKeyspace("accounts")
///     try await client.createKeyspace("carts", mode: .ap(conflict: .siblings))
public enum KeyspaceMode: Hashable, Sendable {
  /// Linearizable; a minority of the nodes refuses.
  case cp
  /// Quorums of replicas: it goes on wherever as many are reached as the level of a call asks for,
  /// and the replicas converge. `level` is that of calls that name none.
  case ap(
    conflict: ConflictPolicy = .lastWriteWins, level: QuorumLevel = .quorum,
    durability: Durability = .synced)

  var core: KVCommand.KeyspaceMode { self == .cp ? .cp : .ap }

  /// Of a keyspace in mode `ap`.
  var quorum: QuorumSettings {
    guard case .ap(let conflict, let level, let durability) = self else { return QuorumSettings() }
    return QuorumSettings(
      conflict: conflict == .siblings ? .siblings : .lastWriteWins, level: level.core,
      isPeriodic: durability == .periodic)
  }

  init(_ descriptor: KeyspaceDescriptor) {
    guard descriptor.mode == .ap else {
      self = .cp
      return
    }
    let level: QuorumLevel =
      switch descriptor.quorum.level {
      case .one: .one
      case .quorum: .quorum
      case .all: .all
      }
    self = .ap(
      conflict: descriptor.quorum.conflict == .siblings ? .siblings : .lastWriteWins,
      level: level, durability: descriptor.quorum.isPeriodic ? .periodic : .synced)
  }
}

/// What becomes of concurrent writes of a key in an ap keyspace.
public enum ConflictPolicy: Hashable, Sendable {
  /// The one with the latest version stays. The default.
  case lastWriteWins
  /// All stay, as siblings, until a write has the `ReadContext` of a read that saw them.
  case siblings
}

/// How many replicas of a key take part in a call to an ap keyspace.
public enum QuorumLevel: Hashable, Sendable {
  /// Whichever one is reached.
  case one
  /// A majority.
  case quorum
  /// All: refused where one is down.
  case all

  var core: KVBase.QuorumLevel {
    switch self {
    case .one: .one
    case .quorum: .quorum
    case .all: .all
    }
  }
}

/// When a write to an ap keyspace is acknowledged.
public enum Durability: Hashable, Sendable {
  /// Once it is on the disks of as many replicas as its level asks for. The default.
  case synced
  /// Before that: disks are synced every 10 ms, and a loss of power may take what came since. For
  /// `lastWriteWins` only.
  case periodic
}
