package import KVBase
internal import KVQuorum

/// Asks a replica for the next step of comparing all that the replicas of a partition hold of an ap
/// keyspace. The request's group names the partition.
package struct RepairCommand: Hashable, Sendable {
  package var keyspace: KeyspaceID
  /// Where the last step ended; `nil`: this is the first one.
  package var after: Bytes?
  /// Nothing is changed.
  package var isDryRun: Bool

  /// What is said where it is asked for in a cp keyspace.
  package static let refusalWithConsensus =
    "the replicas of a cp keyspace are equal by their log: a repair is for ap keyspaces"

  package init(keyspace: KeyspaceID, after: Bytes?, isDryRun: Bool) {
    self.keyspace = keyspace
    self.after = after
    self.isDryRun = isDryRun
  }

  /// u32 keyspace, optional key, u8 dry run.
  func encode(into writer: inout ByteWriter) {
    writer.append(keyspace.rawValue)
    writer.append(optionalKey: after)
    writer.append(isDryRun)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    keyspace = KeyspaceID(try reader.read(UInt32.self))
    after = try reader.readOptionalKey()
    isDryRun = try reader.readBool()
  }
}

/// A record of which some replicas hold a value from before the stable time that others do not
/// have, while nothing later explains that: lost here, or deleted and kept there.
package struct UndecidedRecord: Hashable, Sendable {
  /// As `holders` have it.
  package var held: FoundKey
  package var holders: [NodeID]
  /// They hold nothing of it, or something older.
  package var others: [NodeID]

  package init(_ held: FoundKey, holders: [NodeID], others: [NodeID]) {
    self.held = held
    self.holders = holders
    self.others = others
  }
}

/// What a step of a repair has found and done.
package struct RepairStep: Hashable, Sendable {
  package var compared: UInt64 = 0
  package var differing: UInt64 = 0
  /// Merged, and given to those that lacked anything of them.
  package var repaired: UInt64 = 0
  /// Of those that differ: left as they are, since a merge might delete them.
  package var undecided: UInt64 = 0
  /// Of sums, keys and records that replicas sent each other.
  package var bytes: UInt64 = 0
  /// The first ones of `undecided`.
  package private(set) var records: [UndecidedRecord] = []
  /// Those that took part, and those that were not reached.
  package var replicas: [NodeID] = []
  package var absent: [NodeID] = []
  /// The latest clock of the replica that compared.
  package var clock = HybridTime.zero
  /// Where the next step begins; `nil`: this was the last one.
  package var next: Bytes?

  package init(next: Bytes? = nil) { self.next = next }

  package mutating func add(_ record: UndecidedRecord) {
    undecided += 1
    let bytes = (records + [record]).reduce(0) {
      $0 + $1.held.found.values.reduce(0) { $0 + ($1.value?.count ?? 0) }
    }
    guard records.count < Limits.undecidedRecords, records.isEmpty || bytes <= Limits.pageBytes
    else { return }
    records.append(record)
  }

  /// u64 compared, differing, repaired, undecided, bytes and clock; nodes that took part, nodes
  /// that did not; optional next key; list of records: short key, found, nodes that hold it, other
  /// nodes. Nodes are a u8 count, and u32 each.
  func encode(into writer: inout ByteWriter) {
    for count in [compared, differing, repaired, undecided, bytes] { writer.append(count) }
    writer.append(clock.rawValue)
    writer.append(nodes: replicas)
    writer.append(nodes: absent)
    writer.append(optionalKey: next)
    writer.append(UInt32(records.count))
    for record in records {
      writer.append(short: record.held.key)
      record.held.found.encode(into: &writer)
      writer.append(nodes: record.holders)
      writer.append(nodes: record.others)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    compared = try reader.read(UInt64.self)
    differing = try reader.read(UInt64.self)
    repaired = try reader.read(UInt64.self)
    undecided = try reader.read(UInt64.self)
    bytes = try reader.read(UInt64.self)
    clock = HybridTime(try reader.read(UInt64.self))
    replicas = try reader.readNodes()
    absent = try reader.readNodes()
    next = try reader.readOptionalKey()
    let count = try reader.readCount(
      limit: Limits.undecidedRecords, minimumSize: 8, what: "undecided records")
    for _ in 0..<count {
      let key = try reader.readShort(limit: Limits.keyBytes, what: "key")
      let found = try FoundValues(from: &reader)
      let holders = try reader.readNodes()
      records.append(
        UndecidedRecord(
          FoundKey(key: key, found: found), holders: holders, others: try reader.readNodes()))
    }
  }
}

extension ByteWriter {
  /// u8 count, u32 each.
  mutating func append(nodes: [NodeID]) {
    append(UInt8(clamping: nodes.count))
    for node in nodes.prefix(255) { append(node.rawValue) }
  }
}

extension ByteReader {
  mutating func readNodes() throws(WireError) -> [NodeID] {
    var nodes: [NodeID] = []
    for _ in 0..<(try read(UInt8.self)) { nodes.append(NodeID(try read(UInt32.self))) }
    return nodes
  }
}
