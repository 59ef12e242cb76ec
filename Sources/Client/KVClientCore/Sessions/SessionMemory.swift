package import KVBase
package import KVCommand
package import KVWire

/// The state behind session consistency: a summary of a session's writes and reads, which keeps
/// later reads from returning older data. It can be serialized and passed to another process.
///
/// For cp keyspaces, it holds the highest log index seen in each group. For ap keyspaces, it holds
/// the latest hybrid timestamp, and the latest version of each of the `ClientLimits.sessionKeys`
/// most recently used keys. Once it has dropped one, it reads all other keys at `quorum`. That
/// misses a version which only a minority has, so it also keeps the latest time of such a version
/// in each partition. See Sources/Node/KVAPEngine/README.md#session-tokens.
package struct SessionMemory: Hashable, Sendable {
  private struct Group: Hashable, Sendable {
    var group: GroupID
    var index: LogIndex
  }

  private struct Key: Hashable, Sendable {
    /// A hash of the keyspace name and the key.
    var digest: UInt64
    var version: Version
  }

  /// A hybrid timestamp in `groups`, under an ID that no group has. A port of release 0.6.0
  /// therefore accepts the token during an upgrade, and keeps its marks.
  private enum Mark {
    /// The latest version that was dropped.
    case dropped
    /// The clock up to which the other marks are complete. Release 0.6.0 does not raise it.
    case complete
    /// The latest version that a majority may lack, in one partition or in an unknown one.
    case minority(PartitionID?)

    var id: GroupID {
      switch self {
      case .dropped: GroupID(UInt32.max)
      case .complete: GroupID(UInt32.max - 1)
      case .minority(let partition): GroupID(1 << 31 | UInt32(partition?.rawValue ?? .max))
      }
    }
  }

  /// The latest hybrid timestamp that the session has seen. It is sent with each write to an ap
  /// keyspace, so that the write gets a later version.
  private(set) var clock: HybridTime = .zero
  /// Sorted by group ID.
  private var groups: [Group] = []
  /// Ordered from least to most recently used.
  private var keys: [Key] = []

  private var capacity: Int = ClientLimits.sessionKeys

  package init() {}

  /// The simulator lowers the number of keys.
  package init(capacity: Int) { self.capacity = capacity }

  // MARK: Recording responses

  /// Records the log index of a response from a cp keyspace.
  package mutating func add(index: LogIndex, of group: GroupID) {
    let at = groups.firstIndex { $0.group >= group } ?? groups.count
    if at < groups.count, groups[at].group == group {
      groups[at].index = max(groups[at].index, index)
    } else {
      groups.insert(Group(group: group, index: index), at: at)
    }
  }

  /// Records the `indexes` of a transaction across partitions.
  package mutating func add(_ indexes: [PartitionMark]) {
    for mark in indexes { add(index: mark.position, of: GroupID(partition: mark.partition)) }
  }

  /// Records a response about `key` from an ap keyspace.
  package mutating func add(_ receipt: APReceipt, keyspace: String, key: Bytes) {
    advanceClock(to: receipt.clock)
    // Replica ID 0 means that the key was absent. The receipt then holds the time up to which the
    // replicas agree, not the version of a write, so nothing is recorded for the key.
    guard receipt.version.replica.rawValue != 0 else { return }
    add(receipt.version, at: receipt.level, in: receipt.partition, keyspace: keyspace, key: key)
  }

  /// Records a version of `key` in an ap keyspace, which was written or read at `level`.
  package mutating func add(
    _ version: Version, at level: Consistency?, in partition: PartitionID? = nil, keyspace: String,
    key: Bytes
  ) {
    advanceClock(to: version.time)
    let digest: UInt64 = Self.digest(keyspace, key)
    let earlier: Version? = keys.lastIndex { $0.digest == digest }.map {
      keys.remove(at: $0).version
    }
    if level != .quorum, level != .all, version != earlier {
      raise(.minority(partition), to: version.time)
    }
    // The token may have dropped a later version of this key.
    guard earlier != nil || version.time > time(of: .dropped) else { return }
    keys.append(Key(digest: digest, version: max(version, earlier ?? version)))
    if keys.count > capacity { raise(.dropped, to: keys.removeFirst().version.time) }
  }

  private mutating func advanceClock(to time: HybridTime) {
    clock = max(clock, time)
    raise(.complete, to: clock)
  }

  private mutating func raise(_ mark: Mark, to time: HybridTime) {
    add(index: LogIndex(time.rawValue), of: mark.id)
  }

  private func time(of mark: Mark) -> HybridTime { HybridTime(index(of: mark.id)?.rawValue ?? 0) }

  // MARK: Lookups for session reads

  func index(of group: GroupID) -> LogIndex? { groups.first { $0.group == group }?.index }

  /// The level of a session read of an ap key.
  package func level(of key: Bytes, in keyspace: String) -> Consistency {
    guard time(of: .dropped) > .zero, !SessionFault.droppedKeyForgotten.isPlanted else {
      return .session
    }
    return version(of: key, in: keyspace) == nil ? .quorum : .session
  }

  /// The `APRequestOptions.seen` of a session read.
  func seen(_ key: Bytes, in keyspace: String, _ partition: PartitionID?) -> Version? {
    guard level(of: key, in: keyspace) == .quorum else { return version(of: key, in: keyspace) }
    let minority: HybridTime = max(time(of: .minority(nil)), time(of: .minority(partition)))
    guard minority > .zero, !SessionFault.minorityWriteForgotten.isPlanted else { return nil }
    return Version(time: min(minority, time(of: .dropped)), replica: ReplicaID(rawValue: 0))
  }

  private func version(of key: Bytes, in keyspace: String) -> Version? {
    guard !keys.isEmpty else { return nil }
    let digest = Self.digest(keyspace, key)
    return keys.last { $0.digest == digest }?.version
  }

  private static func digest(_ keyspace: String, _ key: Bytes) -> UInt64 {
    var writer = ByteWriter(capacity: key.count + keyspace.utf8.count + 2)
    writer.append(short: keyspace)
    writer.append(raw: key)
    return writer.checksum(from: 0)
  }

  // MARK: Encoding

  /// Encoding: u8 format (1), u64 clock, u32 group count, the groups (u32 group, u64 index), u32
  /// key count, the keys (u64 digest, version), u64 checksum of the preceding bytes.
  package var encoded: Bytes {
    var writer = ByteWriter(capacity: 32 + groups.count * 12 + keys.count * 24)
    writer.append(UInt8(1))
    writer.append(clock.rawValue)
    writer.append(UInt32(groups.count))
    for group in groups {
      writer.append(group.group.rawValue)
      writer.append(group.index.rawValue)
    }
    writer.append(UInt32(keys.count))
    for key in keys {
      writer.append(key.digest)
      key.version.encode(into: &writer)
    }
    writer.append(writer.checksum(from: 0))
    return writer.take()
  }

  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    let format = try reader.read(UInt8.self)
    guard format == 1 else { throw .unknownValue(what: "session format", value: UInt64(format)) }
    clock = HybridTime(try reader.read(UInt64.self))
    let groupCount = try reader.readCount(
      limit: 2 * Limits.partitions + 4, minimumSize: 12, what: "groups")
    for _ in 0..<groupCount {
      let group = GroupID(try reader.read(UInt32.self))
      groups.append(Group(group: group, index: LogIndex(try reader.read(UInt64.self))))
    }
    let keyCount = try reader.readCount(
      limit: ClientLimits.sessionKeys, minimumSize: 24, what: "keys")
    for _ in 0..<keyCount {
      let digest = try reader.read(UInt64.self)
      keys.append(Key(digest: digest, version: try Version(from: &reader)))
    }
    let expected = XXH3.hash(bytes[0..<reader.offset])
    let found = try reader.read(UInt64.self)
    guard expected == found else { throw .checksum(expected: expected, found: found) }
    try reader.finish()
    guard time(of: .complete) < clock else { return }
    // Release 0.6.0 has recorded neither the levels nor the keys that it dropped.
    raise(.minority(nil), to: clock)
    if keys.count == capacity { raise(.dropped, to: clock) }
    raise(.complete, to: clock)
  }
}
