internal import KVBase
internal import KVCommand

/// The kinds of rows in the internal keyspace `history`. A row's key is the u32 user keyspace, the
/// u8 kind, and the fields below. Its value is a record.
///
/// | Kind | Key | Value of the record |
/// | --- | --- | --- |
/// | head | | `HistoryHead` |
/// | lease | i64 ID | i64 seconds; the record has the deadline, and a version if it is divided |
/// | attachment | i64 lease, key | |
/// | span | key | `KeySpan` |
/// | past | key (u16 length), i64 revision of its put | `PastRecord`; the record has the stamp |
/// | change | `RevisionPosition` | `ChangeRow` |
enum HistoryRow: UInt8 {
  case head, lease, attachment, span, past, change

  static var prefixSize: Int { 5 }

  /// Appends a row's key. `number` is its revision or its lease. Each kind ignores the arguments
  /// that its key does not have.
  func appendKey(
    _ keyspace: KeyspaceID, _ key: Bytes, _ number: Int64, ordinal: UInt32,
    to writer: inout ByteWriter
  ) {
    writer.append(keyspace.rawValue)
    writer.append(rawValue)
    if self == .past { writer.append(short: key) }
    if self != .head, self != .span { writer.append(number) }
    if self == .attachment || self == .span { writer.append(raw: key) }
    if self == .change { writer.append(ordinal) }
  }

  func key(
    _ keyspace: KeyspaceID, key: Bytes = Bytes(), _ revision: Revision = 0, ordinal: UInt32 = 0
  ) -> Bytes {
    var writer = ByteWriter(capacity: Self.prefixSize + 12 + key.count)
    appendKey(keyspace, key, revision.rawValue, ordinal: ordinal, to: &writer)
    return writer.take()
  }

  /// The key of a lease's row, or the prefix of its attachments.
  func key(_ keyspace: KeyspaceID, lease: HistoryLeaseID) -> Bytes {
    var writer = ByteWriter(capacity: Self.prefixSize + 8)
    appendKey(keyspace, Bytes(), lease.rawValue, ordinal: 0, to: &writer)
    return writer.take()
  }

  static func leaseID(in key: Bytes) -> HistoryLeaseID {
    HistoryLeaseID(key.load(Int64.self, at: prefixSize))
  }

  /// A key that sorts after all of the keyspace's rows of this kind.
  func end(_ keyspace: KeyspaceID) -> Bytes { Bytes(keyspace.rowPrefix.array + [rawValue + 1]) }

  /// Returns the part of a row's key after its kind and `count` further bytes.
  static func fields(of key: Bytes, after count: Int = 0) -> Bytes {
    key[min(prefixSize + count, key.count)..<key.count]
  }

  static func seconds(from reader: inout ByteReader) throws(WireError) -> Int64 {
    let seconds = try reader.read(Int64.self)
    guard HistoryLimits.leaseSeconds.contains(seconds) else { throw .invalid("row of a lease") }
    return seconds
  }

  /// Validates a row from a backup or a snapshot. Returns the head, if the row is one.
  static func check(_ key: Bytes, _ record: Record) throws(WireError) -> HistoryHead? {
    var name = ByteReader(key)
    var value = ByteReader(record.value)
    let keyspace = KeyspaceID(try name.read(UInt32.self))
    let kind: HistoryRow = try name.readCase(what: "history row")
    var isValid = !keyspace.isInternal && record.lease == 0
    var head: HistoryHead?
    switch kind {
    case .head:
      head = try HistoryHead(from: &value)
      isValid = isValid && head?.keyspace == keyspace
    case .lease: _ = (try name.read(Int64.self), try seconds(from: &value))
    case .attachment: _ = (try name.read(Int64.self), name.readRest())
    case .span: _ = (name.readRest(), try KeySpan(from: &value))
    case .past: _ = (try name.readKey(), try name.read(Int64.self), try PastRecord(from: &value))
    case .change: _ = (try RevisionPosition(from: &name), try ChangeRow(from: &value))
    }
    guard isValid, name.isAtEnd, value.isAtEnd, (kind == .lease) == (record.deadline != 0),
      (kind == .past) == record.hasStamp
    else { throw .invalid("history row") }
    return head
  }
}

/// The revisions that last created and deleted a key, as two i64. Counts scan these small rows, and
/// reads of old revisions find deleted keys through them.
struct KeySpan {
  var created: Revision
  /// 0 while the key exists.
  var deleted: Revision

  func encode(into writer: inout ByteWriter) {
    writer.append(created)
    writer.append(deleted)
  }
}

extension KeySpan {
  init(from reader: inout ByteReader) throws(WireError) {
    created = try reader.readRevision()
    deleted = try reader.readRevision()
  }
}

/// A value that was replaced or deleted: the i64 revision and the u8 kind of that change, and the
/// value.
struct PastRecord {
  static var headerSize: Int { 9 }

  var end: Revision
  var endedBy: Change.Kind
  var value: Bytes

  /// Returns the rest of the encoding, which is not copied.
  func encodeHeader(into writer: inout ByteWriter) -> Bytes {
    writer.append(end)
    writer.append(endedBy.rawValue)
    return value
  }
}

extension PastRecord {
  init(from reader: inout ByteReader) throws(WireError) {
    end = try reader.readRevision()
    endedBy = try reader.readCase(what: "kind of change")
    value = reader.readRest()
  }
}

/// One change: u8 kind, u64 elapsed time, the i64 revision of the replaced record or 0, and the key
/// (u16 length).
struct ChangeRow {
  var kind: Change.Kind
  var elapsedMilliseconds: UInt64
  var replaced: Revision
  var key: Bytes

  /// Returns the rest of the encoding, which is not copied.
  func encodeHeader(into writer: inout ByteWriter) -> Bytes {
    writer.append(kind.rawValue)
    writer.append(elapsedMilliseconds)
    writer.append(replaced)
    writer.append(UInt16(key.count))
    return key
  }
}

extension ChangeRow {
  init(from reader: inout ByteReader) throws(WireError) {
    kind = try reader.readCase(what: "kind of change")
    elapsedMilliseconds = try reader.read()
    replaced = try reader.readRevision()
    key = try reader.readKey()
  }
}

extension Record {
  var hasStamp: Bool { stamp.writes != 0 }

  func revisioned(_ key: Bytes) -> RevisionedRecord {
    RevisionedRecord(key: key, value: value, stamp: stamp)
  }
}

extension RevisionedRecord {
  /// The record of an event that deletes a key.
  init(deleted key: Bytes, at revision: Revision) {
    self.init(key: key, value: Bytes(), stamp: RevisionStamp(modified: revision))
  }
}
