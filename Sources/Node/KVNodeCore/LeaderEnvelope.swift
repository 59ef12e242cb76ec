package import KVBase
package import KVNodeContract
package import KVWire

/// Carries a saga log entry, a `TwoPhaseMessage` or an `AtomicReadMessage` to the current leader of
/// a group, or a step in an ap keyspace to one of the group's replicas. Delivery is unreliable, so
/// the sender retries.
package struct LeaderEnvelope: PeerEncodable, Hashable, Sendable {
  package enum Kind: UInt8, Sendable { case saga = 1, transaction, atomicRead }

  package var kind = Kind.saga
  package var from: ReplicaID
  package var to: ReplicaID
  package var group: GroupID
  /// The number of times that this envelope has been forwarded.
  var hops: UInt8
  package var entry: Bytes

  static let maximumHops: UInt8 = 3

  init(from: NodeID, to: NodeID, group: GroupID, hops: UInt8, entry: Bytes) {
    self.from = ReplicaID(node: from)
    self.to = ReplicaID(node: to)
    self.group = group
    self.hops = hops
    self.entry = entry
  }

  package var priority: PeerPriority { .data }
  package var envelope: PeerEnvelope { PeerEnvelope(service: .saga, from: from, to: to) }

  /// Encoding: u8 kind, u32 group, u8 hops, then the entry with a u32 length.
  package func encode(into writer: inout ByteWriter) {
    writer.append(kind.rawValue)
    writer.append(group.rawValue)
    writer.append(hops)
    writer.append(sized: entry)
  }

  init(from reader: inout ByteReader, between envelope: PeerEnvelope) throws(WireError) {
    from = envelope.from
    to = envelope.to
    kind = try reader.readCase(what: "saga envelope kind")
    let limit = kind == .saga ? Limits.sagaEntryBytes : Limits.entryBytes
    group = GroupID(try reader.read(UInt32.self))
    hops = try reader.read(UInt8.self)
    entry = try reader.readSized(limit: limit, what: "saga entry").detached()
  }
}
