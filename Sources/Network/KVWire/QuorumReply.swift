package import KVBase
package import KVQuorum

/// What an answer from an ap keyspace says of how it came about.
package struct QuorumReceipt: Hashable, Sendable {
  /// As it was served: `one`, `quorum`, `all`, or `session`.
  package var level: Consistency
  /// Who coordinated it.
  package var node: NodeID
  package var partition: PartitionID
  /// A write: the version it was given. A read: the latest one found; where the key is absent, the
  /// time through which the replica is stable.
  package var version: Version
  /// The coordinator's clock; a client gives the latest it has seen with its next request.
  package var clock: HybridTime
  /// Replicas that answered, the coordinator's own first.
  package var answered: [NodeID]
  /// Replicas that a read brought up to date before it was answered.
  package var repaired: [NodeID]
  /// False: acknowledged before it was synced.
  package var isSynced: Bool

  package init(
    level: Consistency, node: NodeID, partition: PartitionID, version: Version, clock: HybridTime,
    answered: [NodeID], repaired: [NodeID] = [], isSynced: Bool = true
  ) {
    self.level = level
    self.node = node
    self.partition = partition
    self.version = version
    self.clock = clock
    self.answered = answered
    self.repaired = repaired
    self.isSynced = isSynced
  }

  /// u8 level, u32 node, u16 partition, version, u64 clock, u8 whether synced; answered and
  /// repaired: u8 count, u32 nodes.
  package func encode(into writer: inout ByteWriter) {
    writer.append(level.rawValue)
    writer.append(node.rawValue)
    writer.append(partition.rawValue)
    version.encode(into: &writer)
    writer.append(clock.rawValue)
    writer.append(isSynced)
    writer.append(nodes: answered)
    writer.append(nodes: repaired)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let raw = try reader.read(UInt8.self)
    guard let level = Consistency(rawValue: raw) else {
      throw .unknownValue(what: "consistency", value: UInt64(raw))
    }
    self.level = level
    node = NodeID(try reader.read(UInt32.self))
    partition = PartitionID(try reader.read(UInt16.self))
    version = try Version(from: &reader)
    clock = HybridTime(try reader.read(UInt64.self))
    isSynced = try reader.readBool()
    answered = try reader.readNodes()
    repaired = try reader.readNodes()
  }
}

/// The values of a key in an ap keyspace: none, one, or, with conflict policy `siblings`, several.
package struct FoundValues: Hashable, Sendable {
  /// By version.
  package var values: [VersionedValue]
  /// For a write that supersedes them: a `VersionContext`.
  package var context: Bytes

  package init(values: [VersionedValue], context: Bytes) {
    self.values = values
    self.context = context
  }

  /// Bytes as encoded.
  package var encodedSize: Int {
    values.reduce(4 + context.count) { $0 + Version.encodedSize + 12 + ($1.value?.count ?? 0) }
  }

  /// u16 count; version, u64 expiry, sized value; then the short context.
  package func encode(into writer: inout ByteWriter) {
    writer.append(UInt16(values.count))
    for value in values {
      value.version.encode(into: &writer)
      writer.append(value.expiry.rawValue)
      writer.append(sized: value.value ?? Bytes())
    }
    writer.append(short: context)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    values = []
    for _ in 0..<(try reader.read(UInt16.self)) {
      let version = try Version(from: &reader)
      let expiry = HybridTime(try reader.read(UInt64.self))
      let value = try reader.readSized(limit: Limits.valueBytes, what: "value")
      values.append(VersionedValue(version, value, expiry: expiry))
    }
    context = try reader.readShort(limit: Limits.contextBytes, what: "context")
  }
}

/// A key of a scan, with its values.
package struct FoundKey: Hashable, Sendable {
  package var key: Bytes
  package var found: FoundValues

  package init(key: Bytes, found: FoundValues) {
    self.key = key
    self.found = found
  }
}

/// What a request to an ap keyspace may say beside its level.
package struct QuorumTerms: Hashable, Sendable {
  /// What the write supersedes, as a read gave it.
  package var context: Bytes?
  /// A put: how long the value lives.
  package var timeToLive: TimeAmount?
  /// The latest clock that the client was told.
  package var clock: HybridTime?
  /// A `session` read: the latest version of the key that the client has written or read.
  package var seen: Version?

  package init(
    context: Bytes? = nil, timeToLive: TimeAmount? = nil, clock: HybridTime? = nil,
    seen: Version? = nil
  ) {
    self.context = context
    self.timeToLive = timeToLive
    self.clock = clock
    self.seen = seen
  }

  package static let none = QuorumTerms()
}
