package import KVBase
internal import KVLeaderless

/// Builds and parses the keys of the state store (format 1). A key with its value is called a row.
/// All integers are big-endian, so that byte order matches numeric order:
///
/// | bytes | field |
/// | --- | --- |
/// | 1 | plane: `c` or `a` |
/// | 4 | group |
/// | 4 | generation |
/// | 1 | kind: 1 meta, 2 session, 3 record, 4 hint, 5 due, 6 held (`HolderRows`) |
/// | 1–2 | meta: row, plus the slot for a cp replica's progress row |
/// | 16 | session: u64 created, u64 random |
/// | 4 + … | record: u32 keyspace, user key |
/// | 8, or 12 + … | hint: u64 replica; for a hinted key also u32 keyspace, user key |
/// | 12 + … | due: u32 keyspace, u64 time, user key |
///
/// The plane is `c` for a cp replica and `a` for an ap replica. Each installed copy of a replica's
/// state has its own generation number. A row of kind `due` schedules the purge of a record. An ap
/// replica uses its partition's group ID and a single generation, and has the rows of
/// `antiEntropy` in place of sessions. A cp replica has no `hint` rows and no `due` rows.
///
/// Each replica's state is one contiguous key range. The part of a key after the generation is its
/// suffix. Snapshots contain only suffixes, because generations differ between nodes. The plane
/// letter also serves as the format version: a new layout must use a new letter.
package struct StateKey: Hashable, Sendable {
  /// Size in bytes of the key prefix, which identifies the replica and the copy of its state.
  package static let prefixSize = 9
  /// Maximum size of a record's key without the prefix.
  package static let longestSuffix = 5 + Limits.rowKeyBytes

  package enum Kind: UInt8, Sendable {
    case meta = 1
    case session = 2
    case record = 3
    case hint = 4
    case due = 5
    case held = 6
  }

  /// The kinds of metadata that a replica stores. `GroupMetaFormat` and `APRowFormat` encode the
  /// values.
  package enum MetaRow: UInt8, Sendable, CaseIterable {
    case progress = 1
    case configuration = 2
    case droppedKeyspaces = 3
    case map = 4
  }

  package let plane: Plane
  package let group: GroupID
  package let generation: Generation

  /// Creates the key builder for a cp replica.
  package init(_ group: GroupID, _ generation: Generation) {
    plane = .cp
    self.group = group
    self.generation = generation
  }

  /// Creates the key builder for an ap replica.
  package init(_ partition: PartitionID) {
    plane = .ap
    group = GroupID(partition: partition)
    generation = Generation(1)
  }

  /// The bytes that all keys of this copy of the replica's state start with: plane (cp or ap),
  /// group and generation.
  package var prefix: [UInt8] {
    var writer = ByteWriter(capacity: Self.prefixSize)
    unsafe writer.append(fixed: Self.prefixSize) { unsafe storePrefix(in: $0) }
    return writer.bytes
  }

  private func storePrefix(in bytes: UnsafeMutableRawBufferPointer) {
    unsafe bytes.storeBytes(of: plane.rawValue, as: UInt8.self)
    unsafe bytes.storeBytes(of: group.rawValue.bigEndian, toByteOffset: 1, as: UInt32.self)
    unsafe bytes.storeBytes(of: generation.rawValue.bigEndian, toByteOffset: 5, as: UInt32.self)
  }

  /// Parses the prefix of a store key that belongs to a cp replica.
  package init(cpRow row: Bytes) throws(WireError) {
    var reader = ByteReader(row)
    guard try reader.read(UInt8.self) == Plane.cp.rawValue else {
      throw .invalid("state key: expected the key prefix of a cp group")
    }
    self.init(GroupID(try reader.read(UInt32.self)), Generation(try reader.read(UInt32.self)))
  }

  /// The key range of all data of a cp group, including every copy (generation) of its state.
  package static func range(of group: GroupID) -> (from: Bytes, to: Bytes) {
    (
      Bytes(StateKey(group, Generation(0)).prefix),
      Bytes(StateKey(group, Generation(.max)).prefix + [0xFF])
    )
  }

  /// The key ranges of a partition's cp data and ap data.
  package static func ranges(of partition: PartitionID) -> [(from: Bytes, to: Bytes)] {
    [range(of: GroupID(partition: partition)), StateKey(partition).range]
  }

  /// The range of all keys with this prefix, which hold one copy of a replica's state.
  package var range: (from: Bytes, to: Bytes) { (Bytes(prefix), end) }

  /// A key that sorts after all keys with this prefix.
  package var end: Bytes { Bytes(prefix + [0xFF]) }

  /// A key that sorts before all of the replica's keys of `kind`.
  package func start(of kind: Kind) -> Bytes { Bytes(prefix + [kind.rawValue]) }

  package func meta(_ row: MetaRow) -> Bytes {
    Bytes(prefix + [Kind.meta.rawValue, row.rawValue])
  }

  /// A key under which a batch stores the applied index. Successive batches rotate through the
  /// `slot` numbers (see `SessionJournal`).
  package func progress(slot: UInt8) -> Bytes {
    var writer = ByteWriter(capacity: Self.prefixSize + 3)
    appendProgress(slot: slot, to: &writer)
    return writer.take()
  }

  /// Like `progress(slot:)`, but appends the key to a reusable writer, because every batch needs
  /// it.
  func appendProgress(slot: UInt8, to writer: inout ByteWriter) {
    unsafe writer.append(fixed: Self.prefixSize + 3) { bytes in
      unsafe storePrefix(in: bytes)
      unsafe bytes.storeBytes(of: Kind.meta.rawValue, toByteOffset: 9, as: UInt8.self)
      unsafe bytes.storeBytes(of: MetaRow.progress.rawValue, toByteOffset: 10, as: UInt8.self)
      unsafe bytes.storeBytes(of: slot, toByteOffset: 11, as: UInt8.self)
    }
  }

  package func session(_ client: ClientID) -> Bytes {
    var writer = ByteWriter(capacity: Self.prefixSize + 17)
    writer.append(raw: prefix)
    writer.append(Kind.session.rawValue)
    writer.append(client.createdMilliseconds)
    writer.append(client.random)
    return writer.take()
  }

  package func record(_ keyspace: KeyspaceID, _ key: Bytes) -> Bytes {
    var writer = ByteWriter(capacity: Self.prefixSize + 5 + key.count)
    appendRecord(keyspace, key, to: &writer)
    return writer.take()
  }

  /// Appends a record's key to a reusable writer. Used on the hot path of a put.
  func appendRecord(_ keyspace: KeyspaceID, _ key: Bytes, to writer: inout ByteWriter) {
    unsafe writer.append(fixed: Self.prefixSize + 5) { bytes in
      unsafe storePrefix(in: bytes)
      unsafe bytes.storeBytes(of: Kind.record.rawValue, toByteOffset: 9, as: UInt8.self)
      unsafe bytes.storeBytes(
        of: keyspace.rawValue.bigEndian, toByteOffset: 10, as: UInt32.self)
    }
    writer.append(raw: key)
  }

  /// The key range of all records of a keyspace.
  package func records(of keyspace: KeyspaceID) -> (from: Bytes, to: Bytes) {
    let from = record(keyspace, Bytes())
    guard keyspace.rawValue < .max else {
      return (from, Bytes(prefix + [Kind.record.rawValue + 1]))
    }
    return (from, record(KeyspaceID(keyspace.rawValue + 1), Bytes()))
  }

  // MARK: Keys of ap replicas

  /// The key of the `ScrubCursor`, and the prefix of each `JournalRow`. Like sessions, these rows
  /// are short-lived and bounded, so deleting them starts no compaction.
  var antiEntropy: Bytes { start(of: .session) }

  /// Extracts the keyspace and user key from a key of kind `record`.
  static func recordName(in key: Bytes) throws(StorageError) -> KeyName {
    let start = prefixSize + 1
    guard key.count >= start + 4 else { throw .damaged("record key too short: \(key.count) bytes") }
    return KeyName(KeyspaceID(key.load(UInt32.self, at: start)), userKey(in: key))
  }

  /// Whether `key` is that of an idempotency key, a saga's receipt or a row of a parked saga. Each
  /// request has a new one, so caching them would only displace the records.
  package static func isOfRequestID(_ key: Bytes) -> Bool {
    guard key.count >= prefixSize + 5, key[prefixSize] == Kind.record.rawValue else { return false }
    let keyspace = KeyspaceID(key.load(UInt32.self, at: prefixSize + 1))
    return keyspace == .idempotencyKeys || keyspace.isInternal && keyspace <= .sagaArchive
  }

  /// The key that stores the time since which `replica` has had pending hints. It sorts before the
  /// keys of the hints themselves.
  package func hints(for replica: ReplicaID) -> Bytes {
    var writer = ByteWriter(capacity: Self.prefixSize + 9)
    appendHint(replica, to: &writer)
    return writer.take()
  }

  package func hint(_ replica: ReplicaID, _ keyspace: KeyspaceID, _ key: Bytes) -> Bytes {
    var writer = ByteWriter(capacity: Self.prefixSize + 13 + key.count)
    appendHint(replica, to: &writer)
    writer.append(keyspace.rawValue)
    writer.append(raw: key)
    return writer.take()
  }

  /// The key range of all hints for `replica`.
  package func hints(of replica: ReplicaID) -> (from: Bytes, to: Bytes) {
    let from = hints(for: replica)
    return (from, Self.end(ofRowsWith: from))
  }

  func hints(of replica: ReplicaID, _ keyspace: KeyspaceID) -> (from: Bytes, to: Bytes) {
    let from = hint(replica, keyspace, Bytes())
    return (from, Self.end(ofRowsWith: from))
  }

  /// Returns a key that sorts after all keys with the given `prefix`. The prefix must start like
  /// every store key, with the letter `c` or `a`.
  private static func end(ofRowsWith prefix: Bytes) -> Bytes {
    var end = prefix.array
    while end.last == .max { end.removeLast() }
    end[end.count - 1] += 1
    return Bytes(end)
  }

  private func appendHint(_ replica: ReplicaID, to writer: inout ByteWriter) {
    writer.append(raw: prefix)
    writer.append(Kind.hint.rawValue)
    writer.append(replica.rawValue)
  }

  /// Parses the key of a hint, given without its prefix. Returns the replica that the hint is for,
  /// and the hinted key. The hinted key is `nil` if `suffix` is the key from `hints(for:)`, which
  /// stores a time instead of a hint.
  static func hint(inSuffix suffix: Bytes) throws(WireError) -> (ReplicaID, KeyName?) {
    var reader = ByteReader(suffix)
    let kind = try reader.read(UInt8.self)
    guard kind == Kind.hint.rawValue else {
      throw .unknownValue(what: "hint key", value: UInt64(kind))
    }
    let replica = ReplicaID(rawValue: try reader.read(UInt64.self))
    guard !reader.isAtEnd else { return (replica, nil) }
    let keyspace = KeyspaceID(try reader.read(UInt32.self))
    return (replica, KeyName(keyspace, reader.readRest()))
  }

  /// The key that schedules an ap record for purging. The record becomes empty once the replica's
  /// stable time reaches `time`. The stable time is the time up to which all replicas agree.
  package func due(_ keyspace: KeyspaceID, _ time: HybridTime, _ key: Bytes) -> Bytes {
    var writer = ByteWriter(capacity: Self.prefixSize + 13 + key.count)
    writer.append(raw: prefix)
    writer.append(Kind.due.rawValue)
    writer.append(keyspace.rawValue)
    writer.append(time.rawValue)
    writer.append(raw: key)
    return writer.take()
  }

  /// The key range of all scheduled purges in a keyspace.
  package func due(_ keyspace: KeyspaceID) -> (from: Bytes, to: Bytes) {
    let from = due(keyspace, .zero, Bytes())
    return (from, Self.end(ofRowsWith: from[0..<Self.prefixSize + 5]))
  }

  static func due(inSuffix suffix: Bytes) throws(WireError) -> (KeyName, HybridTime) {
    var reader = ByteReader(suffix)
    let kind = try reader.read(UInt8.self)
    guard kind == Kind.due.rawValue else {
      throw .unknownValue(what: "kind in a scheduled purge's key", value: UInt64(kind))
    }
    let keyspace = KeyspaceID(try reader.read(UInt32.self))
    let time = HybridTime(try reader.read(UInt64.self))
    return (KeyName(keyspace, reader.readRest()), time)
  }

  /// Returns a store key without its node-local prefix. Snapshots contain keys in this form.
  package static func suffix(of key: Bytes) -> Bytes { key[min(prefixSize, key.count)..<key.count] }

  /// Extracts the user key from a key of kind `record`.
  package static func userKey(in key: Bytes) -> Bytes {
    key[min(prefixSize + 5, key.count)..<key.count]
  }

  /// Extracts the client ID from a session's key, given without its prefix.
  package static func client(inSuffix suffix: Bytes) throws(WireError) -> ClientID {
    var reader = ByteReader(suffix)
    let kind = try reader.read(UInt8.self)
    guard kind == Kind.session.rawValue else {
      throw .unknownValue(what: "session key", value: UInt64(kind))
    }
    let created = try reader.read(UInt64.self)
    let client = ClientID(createdMilliseconds: created, random: try reader.read(UInt64.self))
    try reader.finish()
    return client
  }

  /// Validates a store key, without its prefix, that another node sent. Throws unless it is a
  /// record's key of a valid length.
  package static func checkRecord(suffix: Bytes) throws(WireError) {
    var reader = ByteReader(suffix)
    let kind = try reader.read(UInt8.self)
    guard kind == Kind.record.rawValue else {
      throw .unknownValue(what: "record key", value: UInt64(kind))
    }
    _ = try reader.read(UInt32.self)
    guard reader.remaining > 0 else { throw .invalid("record key: must not be empty") }
    guard suffix.count <= longestSuffix else {
      throw .tooLong(what: "record key", length: suffix.count, limit: longestSuffix)
    }
  }
}
