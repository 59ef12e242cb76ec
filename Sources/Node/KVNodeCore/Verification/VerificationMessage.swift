package import KVBase
package import KVCommand
package import KVNodeContract

/// A message between the leader that compares a group's replicas and one of those replicas.
package struct VerificationMessage: PeerEncodable, Hashable, Sendable {
  package enum Body: Hashable, Sendable {
    /// Asks for the digest at an index, and starts its computation. The leader repeats the query.
    case query(GroupID, LogIndex, isUrgent: Bool)
    case response(GroupID, LogIndex, DigestStatus)
    /// The result, from which every replica raises or clears its alarm.
    case concluded(StateComparison)
  }

  package enum DigestStatus: Hashable, Sendable {
    /// The digest is not ready. `progress` changes while the replica catches up or reads state.
    case pending(progress: UInt64)
    case done(UInt64)
    /// The replica is past the index and has no view of it, as after a snapshot or a restart.
    case unavailable
  }

  package var from: ReplicaID
  package var to: ReplicaID
  package var body: Body

  var group: GroupID {
    switch body {
    case .query(let group, _, _), .response(let group, _, _): group
    case .concluded(let comparison): comparison.group
    }
  }

  package var envelope: PeerEnvelope { PeerEnvelope(service: .verification, from: from, to: to) }

  /// Encoding: u8 kind. Kinds 1 to 4 continue with u32 group and u64 index, and then with u8
  /// urgency (1, query), u64 progress (2, pending), u64 digest (3, done) or nothing (4,
  /// unavailable). Kind 5 continues with a `StateComparison`.
  package func encode(into writer: inout ByteWriter) {
    func head(_ kind: UInt8, _ group: GroupID, _ index: LogIndex) {
      writer.append(kind)
      writer.append(group.rawValue)
      writer.append(index.rawValue)
    }
    switch body {
    case .query(let group, let index, let isUrgent):
      head(1, group, index)
      writer.append(isUrgent)
    case .response(let group, let index, .pending(let progress)):
      head(2, group, index)
      writer.append(progress)
    case .response(let group, let index, .done(let digest)):
      head(3, group, index)
      writer.append(digest)
    case .response(let group, let index, .unavailable): head(4, group, index)
    case .concluded(let comparison):
      writer.append(UInt8(5))
      comparison.encode(into: &writer)
    }
  }
}

extension VerificationMessage {
  init(from reader: inout ByteReader, between envelope: PeerEnvelope) throws(WireError) {
    from = envelope.from
    to = envelope.to
    let kind = try reader.read(UInt8.self)
    guard (1...5).contains(kind) else {
      throw .unknownValue(what: "verification message", value: UInt64(kind))
    }
    guard kind != 5 else {
      body = .concluded(try StateComparison(from: &reader))
      return
    }
    let group = GroupID(try reader.read(UInt32.self))
    let index = LogIndex(try reader.read(UInt64.self))
    switch kind {
    case 1: body = .query(group, index, isUrgent: try reader.readBool())
    case 2: body = .response(group, index, .pending(progress: try reader.read(UInt64.self)))
    case 3: body = .response(group, index, .done(try reader.read(UInt64.self)))
    default: body = .response(group, index, .unavailable)
    }
  }
}
