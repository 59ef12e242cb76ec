package import KVBase

/// What a node says of its replicas in the ap plane, all partitions together.
package struct QuorumReport: Hashable, Sendable {
  /// What another node is owed.
  package struct Hints: Hashable, Sendable {
    package var node: NodeID
    package var keys: UInt64
    /// Of their records, approximately.
    package var bytes: UInt64
    /// Since the first of them.
    package var ageMilliseconds: UInt64

    package init(node: NodeID, keys: UInt64, bytes: UInt64, ageMilliseconds: UInt64) {
      self.node = node
      self.keys = keys
      self.bytes = bytes
      self.ageMilliseconds = ageMilliseconds
    }
  }

  /// How far the stable time is behind, of the partition where it is furthest; 0: nothing was
  /// written that is not stable.
  package var stableLagMilliseconds: UInt64
  /// Deletions that are remembered until all replicas have them.
  package var deletions: UInt64
  /// By node.
  package var hints: [Hints]
  /// Findings that want a person: replicas that can't be brought together by themselves.
  package var alarms: UInt64
  /// Why this node coordinates no writes; empty: it does.
  package var quarantine: String

  package init(
    stableLagMilliseconds: UInt64 = 0, deletions: UInt64 = 0, hints: [Hints] = [],
    alarms: UInt64 = 0, quarantine: String = ""
  ) {
    self.stableLagMilliseconds = stableLagMilliseconds
    self.deletions = deletions
    self.hints = hints
    self.alarms = alarms
    self.quarantine = quarantine
  }

  /// u64 lag, u64 deletions, u64 alarms, u32 count of hints (u32 node, u64 keys, u64 bytes, u64
  /// age), short message.
  package func encode(into writer: inout ByteWriter) {
    writer.append(stableLagMilliseconds)
    writer.append(deletions)
    writer.append(alarms)
    writer.append(UInt32(hints.count))
    for hint in hints {
      writer.append(hint.node.rawValue)
      writer.append(hint.keys)
      writer.append(hint.bytes)
      writer.append(hint.ageMilliseconds)
    }
    writer.append(message: quarantine)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    stableLagMilliseconds = try reader.read(UInt64.self)
    deletions = try reader.read(UInt64.self)
    alarms = try reader.read(UInt64.self)
    hints = []
    for _ in 0..<(try reader.readCount(limit: Limits.nodes, minimumSize: 28, what: "hints")) {
      let node = NodeID(try reader.read(UInt32.self))
      let keys = try reader.read(UInt64.self)
      let bytes = try reader.read(UInt64.self)
      hints.append(
        Hints(node: node, keys: keys, bytes: bytes, ageMilliseconds: try reader.read(UInt64.self)))
    }
    quarantine = try reader.readMessage()
  }
}
