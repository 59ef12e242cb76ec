/// What becomes of concurrent writes of a key in an ap keyspace.
package enum ConflictPolicy: UInt8, Sendable, CaseIterable {
  /// The one with the latest version wins.
  case lastWriteWins = 1
  /// All are kept, until a write says that it has seen them.
  case siblings = 2

  /// As commands say it.
  package var name: String {
    switch self {
    case .lastWriteWins: "lww"
    case .siblings: "siblings"
    }
  }
}

/// How many replicas take part in a read or a write of an ap keyspace.
package enum QuorumLevel: UInt8, Sendable, CaseIterable {
  /// Whichever one is reached.
  case one = 1
  /// A majority.
  case quorum = 2
  case all = 3

  /// As commands say it.
  package var name: String { "\(self)" }

  /// Of so many replicas.
  package func count(of replicas: Int) -> Int {
    switch self {
    case .one: min(1, replicas)
    case .quorum: replicas / 2 + 1
    case .all: replicas
    }
  }
}

/// What an ap keyspace is created with, and keeps.
package struct QuorumSettings: Hashable, Sendable {
  package var conflict: ConflictPolicy
  /// Where a request names no level.
  package var level: QuorumLevel
  /// Writes are acknowledged before they are synced; `lastWriteWins` only.
  package var isPeriodic: Bool

  package init(
    conflict: ConflictPolicy = .lastWriteWins, level: QuorumLevel = .quorum,
    isPeriodic: Bool = false
  ) {
    self.conflict = conflict
    self.level = level
    self.isPeriodic = isPeriodic
  }

  /// Why no keyspace can have them: a sentence, or `nil`.
  package var problem: String? {
    guard isPeriodic, conflict != .lastWriteWins else { return nil }
    return "durability 'periodic' is for keyspaces with conflict 'lww' only"
  }

  /// u8 conflict, u8 level, u8 whether periodic.
  package func encode(into writer: inout ByteWriter) {
    writer.append(conflict.rawValue)
    writer.append(level.rawValue)
    writer.append(isPeriodic)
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
    self.init(conflict: conflict, level: level, isPeriodic: try reader.readBool())
  }
}
