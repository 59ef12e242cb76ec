package import KVBase
package import KVLeaderless

/// Describes how a request to an ap keyspace was served. Included in the reply.
package struct APReceipt: Hashable, Sendable {
  /// The level at which the request was served: `one`, `quorum`, `all` or `session`.
  package var level: Consistency
  /// The node that coordinated the request.
  package var node: NodeID
  package var partition: PartitionID
  /// For a write, the version assigned to it. For a single-key read, the latest version found. If
  /// there is none, the version holds the replica's stable time, which is the time up to which all
  /// replicas agree. Zero for a scan or a read of several keys.
  package var version: Version
  /// The coordinator's hybrid clock. A client sends the latest clock that it has seen with its next
  /// request.
  package var clock: HybridTime
  /// The replicas that answered the read or had stored the write at the time of the reply.
  /// Empty for a held write.
  package var responders: [NodeID]
  /// For a single-key read, the replicas to which read repair sent the merged record.
  package var repaired: [NodeID]
  /// False for a write to a keyspace that acknowledges writes without waiting for a disk sync.
  package var isSynced: Bool

  /// For an increment, the counter's new value as the coordinator sees it. For another write to a
  /// counter or a set, 1 if its read has found the counter or the member, and otherwise 0.
  package var result: Int64?

  /// Whether a write is only on its holder so far.
  package var isHeld: Bool { responders.isEmpty }

  package init(
    level: Consistency, node: NodeID, partition: PartitionID, version: Version, clock: HybridTime,
    responders: [NodeID], repaired: [NodeID] = [], isSynced: Bool = true
  ) {
    self.level = level
    self.node = node
    self.partition = partition
    self.version = version
    self.clock = clock
    self.responders = responders
    self.repaired = repaired
    self.isSynced = isSynced
  }

  /// Encoding: u8 level, u32 node, u16 partition, version, u64 clock, u8 flags (1 synced, 2 an i64
  /// result follows); then the responding and the repaired nodes, each as u8 count, u32 nodes.
  package func encode(into writer: inout ByteWriter) {
    writer.append(level.rawValue)
    writer.append(node.rawValue)
    writer.append(partition.rawValue)
    version.encode(into: &writer)
    writer.append(clock.rawValue)
    writer.append(UInt8(isSynced ? 1 : 0) | (result == nil ? 0 : 2))
    if let result { writer.append(result) }
    writer.append(nodes: responders)
    writer.append(nodes: repaired)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let level: Consistency = try reader.readCase(what: "consistency")
    self.level = level
    node = NodeID(try reader.read(UInt32.self))
    partition = PartitionID(try reader.read(UInt16.self))
    version = try Version(from: &reader)
    clock = HybridTime(try reader.read(UInt64.self))
    let flags: UInt8 = try reader.read(UInt8.self)
    guard flags < 4 else { throw .unknownValue(what: "receipt flags", value: UInt64(flags)) }
    isSynced = flags & 1 != 0
    if flags & 2 != 0 { result = try reader.read(Int64.self) }
    responders = try reader.readNodes()
    repaired = try reader.readNodes()
  }
}

/// The values of a key in an ap keyspace. There is at most one, unless the conflict policy is
/// `siblings`.
package struct FoundValues: Hashable, Sendable {
  /// Sorted by version.
  package var values: [VersionedValue]
  /// An encoded `VersionContext`, or empty unless the conflict policy is `siblings`. A write that
  /// passes a context supersedes these values.
  package var context: Bytes

  package init(values: [VersionedValue], context: Bytes) {
    self.values = values
    self.context = context
  }

  /// Encoded size in bytes.
  package var encodedSize: Int {
    values.reduce(4 + context.count) { $0 + Version.encodedSize + 12 + ($1.value?.count ?? 0) }
  }

  /// Encoding: u16 count; for each value: version, u64 expiry, value (u32 length, bytes); then the
  /// context (u16 length, bytes).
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
    context = try reader.readShort(limit: LeaderlessLimits.contextBytes, what: "context")
  }
}

/// A key returned by a scan, with its values.
package struct FoundKey: Hashable, Sendable {
  package var key: Bytes
  package var found: FoundValues

  package init(key: Bytes, found: FoundValues) {
    self.key = key
    self.found = found
  }

  /// Presents the row of a set as the set's key with the member as its value.
  package var asMember: FoundKey {
    guard let (set, member) = SetRow.parts(of: key) else { return self }
    var shown = FoundKey(key: set, found: found)
    for at in found.values.indices { shown.found.values[at].value = member }
    return shown
  }
}

/// The options of a request to an ap keyspace, other than its consistency level.
package struct APRequestOptions: Hashable, Sendable {
  /// The context returned by a read. It identifies the values that this write supersedes.
  package var context: Bytes?
  /// For a put, how long until the value expires.
  package var timeToLive: TimeAmount?
  /// The latest hybrid clock that the client has received.
  package var clock: HybridTime?
  /// For a `session` read, the latest version of the key that the client has written or read. For
  /// a `quorum` read, a time up to which it must also find the versions that only a minority has.
  package var seen: Version?
  /// Whether a node may hold this write, if its level is `one` and its keyspace is sloppy.
  package var mayHold = false

  package init(
    context: Bytes? = nil, timeToLive: TimeAmount? = nil, clock: HybridTime? = nil,
    seen: Version? = nil
  ) {
    self.context = context
    self.timeToLive = timeToLive
    self.clock = clock
    self.seen = seen
  }

  package static let none = APRequestOptions()
}
