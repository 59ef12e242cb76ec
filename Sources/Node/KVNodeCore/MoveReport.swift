package import KVBase

/// How far an ap replica is with a move, for the leader of the meta group.
package struct QuorumStanding: Hashable, Sendable {
  /// It heeds nobody any more who knows of less than this version of the replicas.
  package var joined: Epoch
  /// No version that it took from such a coordinator before is later.
  package var since: HybridTime
  package var stable: HybridTime

  package init(joined: Epoch, since: HybridTime, stable: HybridTime) {
    self.joined = joined
    self.since = since
    self.stable = stable
  }
}

/// What replicas tell the leader of the meta group of a move, until the map says so.
package struct MoveReport: Hashable, Sendable {
  package enum Fact: Hashable, Sendable {
    /// The group's Raft configuration is that of the move.
    case concluded
    /// An ap replica.
    case standing(QuorumStanding)
  }

  /// Of an ap replica its id, else only the node counts.
  package var from: ReplicaID
  package var to: ReplicaID
  package var group: GroupID
  package var number: UInt32
  package var fact: Fact

  package init(
    from: ReplicaID, to: ReplicaID, group: GroupID, number: UInt32, _ fact: Fact
  ) {
    self.from = from
    self.to = to
    self.group = group
    self.number = number
    self.fact = fact
  }

  /// u8 kind (1: concluded, 2: standing), u32 group, u32 number of the move; of a standing, u64
  /// joined epoch, u64 since, u64 stable time.
  func encode(into writer: inout ByteWriter) {
    func head(_ kind: UInt8) {
      writer.append(kind)
      writer.append(group.rawValue)
      writer.append(number)
    }
    switch fact {
    case .concluded: head(1)
    case .standing(let standing):
      head(2)
      writer.append(standing.joined.rawValue)
      writer.append(standing.since.rawValue)
      writer.append(standing.stable.rawValue)
    }
  }

  init(from reader: inout ByteReader, between envelope: PeerEnvelope) throws(WireError) {
    from = envelope.from
    to = envelope.to
    let kind = try reader.read(UInt8.self)
    group = GroupID(try reader.read(UInt32.self))
    number = try reader.read(UInt32.self)
    switch kind {
    case 1: fact = .concluded
    case 2:
      fact = .standing(
        QuorumStanding(
          joined: Epoch(try reader.read(UInt64.self)),
          since: HybridTime(try reader.read(UInt64.self)),
          stable: HybridTime(try reader.read(UInt64.self))))
    default: throw .unknownValue(what: "move report", value: UInt64(kind))
    }
  }
}
