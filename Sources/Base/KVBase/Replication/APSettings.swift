/// How an ap keyspace resolves concurrent writes to a key.
@usableFromInline package enum ConflictPolicy: UInt8, Sendable, CaseIterable {
  /// The write with the latest version wins.
  case lastWriteWins = 1
  /// All concurrent values are kept until a later write's causal context covers them.
  case siblings = 2
  /// Each key is a counter, and concurrent increments add up. See `MergeableCounter`.
  case counter = 3
  /// Each key is a set, and an addition survives a removal that has not seen it. See `SetRow`.
  case set = 4

  /// Whether the replicas combine concurrent writes themselves. It needs `ClusterVersion.sixth`.
  package var isMergeable: Bool { self == .counter || self == .set }

  /// The policy's name on the command line.
  package var name: String {
    switch self {
    case .lastWriteWins: "lww"
    case .siblings: "siblings"
    case .counter: "counter"
    case .set: "set"
    }
  }
}

/// The consistency level of an ap read or write: how many replicas must respond.
package enum QuorumLevel: UInt8, Sendable, CaseIterable {
  /// Any one replica.
  case one = 1
  /// A majority of the replicas.
  case quorum = 2
  case all = 3

  /// The level's name on the command line.
  package var name: String { "\(self)" }

  /// Returns how many of `replicas` replicas must respond at this level.
  package func count(of replicas: Int) -> Int {
    switch self {
    case .one: min(1, replicas)
    case .quorum: replicas / 2 + 1
    case .all: replicas
    }
  }
}

/// The settings of an ap keyspace. Only `level` and `isSloppy` can change.
package struct APSettings: Hashable, Sendable {
  package var conflict: ConflictPolicy
  /// The default level for requests that do not specify one.
  package var level: QuorumLevel
  /// Whether writes are acknowledged before they are synced. Allowed only with `lastWriteWins`.
  package var isPeriodic: Bool
  /// Whether any node may hold a write at level `one`.
  package var isSloppy: Bool

  package init(
    conflict: ConflictPolicy = .lastWriteWins, level: QuorumLevel = .quorum,
    isPeriodic: Bool = false, isSloppy: Bool = false
  ) {
    self.conflict = conflict
    self.level = level
    self.isPeriodic = isPeriodic
    self.isSloppy = isSloppy
  }

  /// An error message if this combination of settings is invalid, otherwise `nil`.
  package var problem: String? {
    if isSloppy, conflict.isMergeable {
      return "a \(conflict.name) keyspace cannot be sloppy, because each write needs a replica's"
        + " record; use the level one, which needs only one replica"
    }
    guard isPeriodic, conflict != .lastWriteWins else { return nil }
    return "durability 'periodic' requires the conflict policy 'lww' (last write wins)"
  }

  /// Encoding: u8 conflict policy, u8 level, u8 flags (1 periodic, 2 sloppy).
  package func encode(into writer: inout ByteWriter) {
    writer.append(conflict.rawValue)
    writer.append(level.rawValue)
    writer.append(UInt8(isPeriodic ? 1 : 0) | (isSloppy ? 2 : 0))
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let rawConflict = try reader.read(UInt8.self)
    let rawLevel = try reader.read(UInt8.self)
    guard let conflict = ConflictPolicy(rawValue: rawConflict) else {
      throw .unknownValue(what: "conflict policy", value: UInt64(rawConflict))
    }
    guard let level = QuorumLevel(rawValue: rawLevel) else {
      throw .unknownValue(what: "quorum level", value: UInt64(rawLevel))
    }
    let flags = try reader.read(UInt8.self)
    guard flags < 4 else { throw .unknownValue(what: "keyspace flags", value: UInt64(flags)) }
    self.init(
      conflict: conflict, level: level, isPeriodic: flags & 1 != 0, isSloppy: flags & 2 != 0)
  }
}
