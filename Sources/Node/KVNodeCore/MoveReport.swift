package import KVAPEngine
package import KVBase
package import KVNodeContract

/// A progress report on a replica move. Replicas resend it to the leader of the meta group until
/// the cluster map reflects it.
package struct MoveReport: PeerEncodable, Hashable, Sendable {
  package enum Fact: Hashable, Sendable {
    /// The Raft group has reached the move's target configuration.
    case concluded
    /// The progress of an ap replica.
    case apProgress(APMoveProgress)
  }

  /// The sender. If an ap replica sends the report, this is its replica ID. Otherwise only
  /// `from.node` is meaningful.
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

  package var envelope: PeerEnvelope { PeerEnvelope(service: .move, from: from, to: to) }

  /// Encoding: u8 kind (1: concluded, 2: ap progress), u32 group, u32 move number. Kind 2 continues
  /// with the three fields of `APMoveProgress` as u64.
  package func encode(into writer: inout ByteWriter) {
    func head(_ kind: UInt8) {
      writer.append(kind)
      writer.append(group.rawValue)
      writer.append(number)
    }
    switch fact {
    case .concluded: head(1)
    case .apProgress(let progress):
      head(2)
      writer.append(progress.joined.rawValue)
      writer.append(progress.since.rawValue)
      writer.append(progress.stable.rawValue)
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
      fact = .apProgress(
        APMoveProgress(
          joined: Epoch(try reader.read(UInt64.self)),
          since: HybridTime(try reader.read(UInt64.self)),
          stable: HybridTime(try reader.read(UInt64.self))))
    default: throw .unknownValue(what: "move report", value: UInt64(kind))
    }
  }
}
