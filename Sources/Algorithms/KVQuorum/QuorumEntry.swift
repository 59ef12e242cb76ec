package import KVBase

/// One change of a replica in the ap plane. A replica's state is a function of its entries in the
/// order of the node's log: what was judged when an entry was appended is not judged again when it
/// is applied or replayed.
package enum QuorumEntry: Hashable, Sendable {
  /// What a coordinator has sent to all replicas. `floor`: the stable time that its client's
  /// context had seen. `hints`: replicas that were out of reach then, and are owed the record;
  /// noted by the coordinator alone.
  case update(KeyedRecord, floor: HybridTime, hints: [ReplicaID])
  /// Records as other replicas held them, whose stable time was `floor`: of hints, write-backs and
  /// rounds.
  case merge([KeyedRecord], floor: HybridTime)
  /// From here on no update at or below this time is taken first-hand.
  case fence(HybridTime)
  /// The replica is stable through this time, which is at or below its fence.
  case commit(HybridTime)
  /// No version above this time has been given. Durable before a version up to it is sent.
  case ceiling(HybridTime)
  /// The replica is owed these records.
  case hint(ReplicaID, [KeyName])
  /// The replica has these records, as they are here now.
  case hintsDone(ReplicaID, [KeyName])
  /// What was owed to this replica is left to a round.
  case dropHints(ReplicaID)
  /// The keyspace is gone, and its records with it.
  case dropKeyspace(KeyspaceID)
  /// The replica heeds no coordinator any more that knows of less than this version of the
  /// partition's replicas.
  case join(Epoch)
  /// All records and hints are gone, and the stable time is zero: the replica is to be filled, or
  /// has left the partition.
  case clear
}

/// What one turn appended for a replica: the payload of a data record of the node's log.
package struct QuorumEntries: Hashable, Sendable {
  /// Rises by one with each data record of the replica. A state that has applied this one passes it
  /// over in a replay.
  package var sequence: UInt64
  package var entries: [QuorumEntry]

  package init(sequence: UInt64, entries: [QuorumEntry]) {
    self.sequence = sequence
    self.entries = entries
  }
}

/// u8 format 1, u64 sequence, then the entries to the end: u8 kind, and what the kind has.
extension QuorumEntries {
  private static let formatVersion: UInt8 = 1

  private enum Kind: UInt8 {
    case update = 1
    case merge = 2
    case fence = 3
    case commit = 4
    case ceiling = 5
    case hint = 6
    case hintsDone = 7
    case dropHints = 8
    case dropKeyspace = 9
    case join = 10
    case clear = 11
  }

  /// What comes before the entries, which `QuorumEntry.encode` appends.
  package static func encodeHead(sequence: UInt64, into writer: inout ByteWriter) {
    writer.append(formatVersion)
    writer.append(sequence)
  }

  package func encode(into writer: inout ByteWriter) {
    Self.encodeHead(sequence: sequence, into: &writer)
    for entry in entries { Self.encode(entry, into: &writer) }
  }

  package static func encode(_ entry: QuorumEntry, into writer: inout ByteWriter) {
    func time(_ kind: Kind, _ time: HybridTime) {
      writer.append(kind.rawValue)
      writer.append(time.rawValue)
    }
    func names(_ kind: Kind, _ replica: ReplicaID, _ names: [KeyName]) {
      writer.append(kind.rawValue)
      writer.append(replica.rawValue)
      writer.append(UInt32(names.count))
      for name in names { name.encode(into: &writer) }
    }
    switch entry {
    case .update(let record, let floor, let hints):
      time(.update, floor)
      writer.append(UInt8(hints.count))
      for hint in hints { writer.append(hint.rawValue) }
      record.encode(into: &writer)
    case .merge(let records, let floor):
      time(.merge, floor)
      writer.append(UInt32(records.count))
      for record in records { record.encode(into: &writer) }
    case .fence(let through): time(.fence, through)
    case .commit(let through): time(.commit, through)
    case .ceiling(let through): time(.ceiling, through)
    case .hint(let replica, let keys): names(.hint, replica, keys)
    case .hintsDone(let replica, let keys): names(.hintsDone, replica, keys)
    case .dropHints(let replica):
      writer.append(Kind.dropHints.rawValue)
      writer.append(replica.rawValue)
    case .dropKeyspace(let keyspace):
      writer.append(Kind.dropKeyspace.rawValue)
      writer.append(keyspace.rawValue)
    case .join(let epoch):
      writer.append(Kind.join.rawValue)
      writer.append(epoch.rawValue)
    case .clear: writer.append(Kind.clear.rawValue)
    }
  }

  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    let format = try reader.read(UInt8.self)
    guard format == Self.formatVersion else {
      throw .unknownValue(what: "format of ap entries", value: UInt64(format))
    }
    sequence = try reader.read(UInt64.self)
    entries = []
    while !reader.isAtEnd { entries.append(try Self.entry(from: &reader)) }
  }

  private static func entry(from reader: inout ByteReader) throws(WireError) -> QuorumEntry {
    let raw = try reader.read(UInt8.self)
    guard let kind = Kind(rawValue: raw) else {
      throw .unknownValue(what: "kind of ap entry", value: UInt64(raw))
    }
    switch kind {
    case .update:
      let floor = HybridTime(try reader.read(UInt64.self))
      var hints: [ReplicaID] = []
      for _ in 0..<(try reader.read(UInt8.self)) {
        hints.append(ReplicaID(rawValue: try reader.read(UInt64.self)))
      }
      return .update(try KeyedRecord(from: &reader), floor: floor, hints: hints)
    case .merge:
      let floor = HybridTime(try reader.read(UInt64.self))
      let count = try reader.readCount(
        limit: Limits.logDataBytes, minimumSize: 12, what: "records")
      var records: [KeyedRecord] = []
      records.reserveCapacity(count)
      for _ in 0..<count { records.append(try KeyedRecord(from: &reader)) }
      return .merge(records, floor: floor)
    case .fence: return .fence(HybridTime(try reader.read(UInt64.self)))
    case .commit: return .commit(HybridTime(try reader.read(UInt64.self)))
    case .ceiling: return .ceiling(HybridTime(try reader.read(UInt64.self)))
    case .hint, .hintsDone:
      let replica = ReplicaID(rawValue: try reader.read(UInt64.self))
      let count = try reader.readCount(limit: Limits.logDataBytes, minimumSize: 7, what: "keys")
      var names: [KeyName] = []
      for _ in 0..<count { names.append(try KeyName(from: &reader)) }
      return kind == .hint ? .hint(replica, names) : .hintsDone(replica, names)
    case .dropHints: return .dropHints(ReplicaID(rawValue: try reader.read(UInt64.self)))
    case .dropKeyspace: return .dropKeyspace(KeyspaceID(try reader.read(UInt32.self)))
    case .join: return .join(Epoch(try reader.read(UInt64.self)))
    case .clear: return .clear
    }
  }
}
