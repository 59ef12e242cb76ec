package import KVBase

/// The metadata of a record in a history keyspace. All fields are 0 in other keyspaces.
package struct RevisionStamp: Hashable, Sendable {
  /// The revisions that created the key and that last wrote it.
  package var created: Revision
  package var modified: Revision
  /// The number of writes since the key was created, including that one. It is etcd's `version`.
  package var writes: Int64
  /// The ID of the `HistoryLease` whose end deletes the key, or 0.
  package var lease: HistoryLeaseID

  package init(
    created: Revision = 0, modified: Revision = 0, writes: Int64 = 0, lease: HistoryLeaseID = 0
  ) {
    self.created = created
    self.modified = modified
    self.writes = writes
    self.lease = lease
  }

  package static var encodedSize: Int { 32 }

  /// Returns the stamp after a put. An absent key has the empty stamp.
  package func written(at revision: Revision, lease: HistoryLeaseID) -> RevisionStamp {
    RevisionStamp(
      created: writes == 0 ? revision : created, modified: revision, writes: writes + 1,
      lease: lease)
  }

  /// Whether a stored record can have this stamp.
  package var isValid: Bool {
    created > 0 && created <= modified && writes > 0 && max(modified.rawValue, writes) < 1 << 62
  }

  /// Encoding: the four fields as i64.
  package func encode(into writer: inout ByteWriter) {
    writer.append(created)
    writer.append(modified)
    writer.append(writes)
    writer.append(lease)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    created = try reader.readRevision()
    modified = try reader.readRevision()
    writes = try reader.read()
    lease = try reader.readHistoryLeaseID()
  }
}

/// A key of a history keyspace as of some revision.
package struct RevisionedRecord: Hashable, Sendable {
  package var key: Bytes
  package var value: Bytes
  package var stamp: RevisionStamp

  package init(key: Bytes, value: Bytes, stamp: RevisionStamp) {
    self.key = key
    self.value = value
    self.stamp = stamp
  }

  package var encodedSize: Int { 6 + RevisionStamp.encodedSize + key.count + value.count }

  /// Encoding: key (u16 length, bytes), value (u32 length, bytes), stamp.
  @inline(__always) func encode(into writer: inout ByteWriter) {
    writer.append(short: key)
    writer.append(sized: value)
    stamp.encode(into: &writer)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    key = try reader.readKey()
    value = try reader.readStoredValue()
    stamp = try RevisionStamp(from: &reader)
  }
}

/// A change of one key. A revision changes a key at most once.
package struct RevisionEvent: Hashable, Sendable {
  package var kind: Change.Kind
  /// Unless the kind is `put`, the record has only its key and `stamp.modified`.
  package var record: RevisionedRecord
  /// The replaced record, if there was one and the request has asked for it.
  package var previous: RevisionedRecord?

  package init(_ kind: Change.Kind, _ record: RevisionedRecord, previous: RevisionedRecord?) {
    self.kind = kind
    self.record = record
    self.previous = previous
  }

  package var revision: Revision { record.stamp.modified }
  package var encodedSize: Int { 2 + record.encodedSize + (previous?.encodedSize ?? 0) }

  /// Encoding: u8 kind, record, u8 whether the previous record follows, previous record.
  package func encode(into writer: inout ByteWriter) {
    writer.append(kind.rawValue)
    record.encode(into: &writer)
    writer.append(previous != nil)
    previous?.encode(into: &writer)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    kind = try reader.readCase(what: "kind of change")
    record = try RevisionedRecord(from: &reader)
    previous = try reader.readBool() ? try RevisionedRecord(from: &reader) : nil
  }
}

/// A position among a keyspace's changes: before the change `ordinal` of a revision.
package struct RevisionPosition: Hashable, Sendable {
  package var revision: Revision
  package var ordinal: UInt32

  package init(_ revision: Revision, ordinal: UInt32 = 0) {
    self.revision = revision
    self.ordinal = ordinal
  }

  /// Encoding: i64 revision, u32 ordinal.
  package func encode(into writer: inout ByteWriter) {
    writer.append(revision)
    writer.append(ordinal)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    revision = try reader.readRevision()
    ordinal = try reader.read()
  }
}

/// A lease of a history keyspace. Unlike a `LeaseID`, it has no anchor and any number of keys.
package struct HistoryLease: Hashable, Sendable {
  /// Chosen by the client, and never 0.
  package var id: HistoryLeaseID
  /// The granted time to live.
  package var seconds: Int64

  package init(id: HistoryLeaseID, seconds: Int64) {
    self.id = id
    self.seconds = seconds
  }

  var isValid: Bool { id != 0 && HistoryLimits.leaseSeconds.contains(seconds) }

  /// Encoding: i64 ID, i64 seconds.
  func encode(into writer: inout ByteWriter) {
    writer.append(id)
    writer.append(seconds)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    id = try reader.readHistoryLeaseID()
    seconds = try reader.read()
  }
}

extension ByteReader {
  /// Reads a value (u32 length, bytes) that may come from a history keyspace.
  package mutating func readStoredValue() throws(WireError) -> Bytes {
    try readSized(limit: HistoryLimits.valueBytes, what: "value")
  }
}
