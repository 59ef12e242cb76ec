package import KVBase

/// One key or a range of keys. One key is read without a scan.
package enum KeySelector: Hashable, Sendable {
  case key(Bytes)
  /// The range is empty if its end is not after its start.
  case range(KeyRange)

  package var range: KeyRange {
    switch self {
    case .key(let key): KeyRange(key: key)
    case .range(let range): range
    }
  }

  package func contains(_ other: Bytes) -> Bool {
    switch self {
    case .key(let key): key == other
    case .range(let range): range.contains(other)
    }
  }

  var isKey: Bool { if case .key = self { true } else { false } }

  var isValid: Bool {
    switch self {
    case .key(let key): (1...Limits.keyBytes).contains(key.count)
    case .range(let range): max(range.from.count, range.to?.count ?? 0) <= Limits.keyBytes
    }
  }

  /// Encoding: u8 0 and a key, or u8 1 and a `KeyRange`.
  func encode(into writer: inout ByteWriter) {
    switch self {
    case .key(let key):
      writer.append(false)
      writer.append(short: key)
    case .range(let range):
      writer.append(true)
      range.encode(into: &writer)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    self = try reader.readBool() ? .range(try KeyRange(from: &reader)) : .key(try reader.readKey())
  }
}

/// A field of a `RevisionedRecord`, for sorting and for comparisons.
package enum RecordField: UInt8, Sendable, CaseIterable {
  case key, writes, created, modified, value, lease

  /// Returns -1, 0 or 1 if the field of `a` is below, equal to or above that of `b`.
  package func order(_ a: RevisionedRecord, _ b: RevisionedRecord) -> Int {
    func order<Value: Comparable>(_ a: Value, _ b: Value) -> Int { a < b ? -1 : a == b ? 0 : 1 }
    return switch self {
    case .key: order(a.key, b.key)
    case .writes: order(a.stamp.writes, b.stamp.writes)
    case .created: order(a.stamp.created, b.stamp.created)
    case .modified: order(a.stamp.modified, b.stamp.modified)
    case .value: order(a.value, b.value)
    case .lease: order(a.stamp.lease, b.stamp.lease)
    }
  }
}

/// A read of a history keyspace, with the options of etcd's `RangeRequest`.
package struct RangeQuery: Hashable, Sendable {
  package enum Content: UInt8, Sendable { case records, keysOnly, countOnly }

  package var keys: KeySelector
  /// 0 or less means the current state.
  package var revision: Revision
  /// 0 or less means no limit.
  package var limit: Int64
  package var content = Content.records
  /// Whether the reply needs `RangePage.count`, which can take a scan of all keys of the range.
  package var counts = true
  package var sortField = RecordField.key
  package var descending = false
  /// Inclusive bounds on the revisions of the returned records. 0 means no bound.
  package var minimumModified: Revision = 0
  package var maximumModified: Revision = 0
  package var minimumCreated: Revision = 0
  package var maximumCreated: Revision = 0

  package init(_ keys: KeySelector, revision: Revision = 0, limit: Int64 = 0) {
    self.keys = keys
    self.revision = revision
    self.limit = limit
  }

  package func admits(_ stamp: RevisionStamp) -> Bool {
    stamp.modified >= minimumModified && (maximumModified == 0 || stamp.modified <= maximumModified)
      && stamp.created >= minimumCreated && (maximumCreated == 0 || stamp.created <= maximumCreated)
  }

  /// The order of the reply. Records with equal fields are in ascending order of their keys.
  package func precedes(_ a: RevisionedRecord, _ b: RevisionedRecord) -> Bool {
    let order = sortField.order(a, b)
    return order == 0 ? a.key < b.key : (order > 0) == descending
  }

  /// Encoding: the fields in the order of their declarations, as i64 or u8.
  func encode(into writer: inout ByteWriter) {
    keys.encode(into: &writer)
    writer.append(revision)
    writer.append(limit)
    writer.append(content.rawValue)
    writer.append(counts)
    writer.append(sortField.rawValue)
    writer.append(descending)
    writer.append(minimumModified)
    writer.append(maximumModified)
    writer.append(minimumCreated)
    writer.append(maximumCreated)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    keys = try KeySelector(from: &reader)
    revision = try reader.readRevision()
    limit = try reader.read()
    content = try reader.readCase(what: "content")
    counts = try reader.readBool()
    sortField = try reader.readCase(what: "field")
    descending = try reader.readBool()
    minimumModified = try reader.readRevision()
    maximumModified = try reader.readRevision()
    minimumCreated = try reader.readRevision()
    maximumCreated = try reader.readRevision()
  }
}

/// The result of a `RangeQuery`.
package struct RangePage: Hashable, Sendable {
  package var records: [RevisionedRecord]
  /// The number of keys in the range, regardless of the limit and the bounds on revisions. It is 0
  /// unless the query `counts`.
  package var count: Int64
  /// Whether further records match. A query that is a whole request and is sorted by key ends after
  /// `Limits.pageBytes`, so this can be true for fewer records than the limit.
  package var more: Bool

  package init(records: [RevisionedRecord] = [], count: Int64 = 0, more: Bool = false) {
    self.records = records
    self.count = count
    self.more = more
  }
}
