package import KVBase

/// A condition on all selected records. If there are none, it applies to the empty stamp, and a
/// condition on the value is false.
package struct RevisionComparison: Hashable, Sendable {
  package enum Relation: UInt8, Sendable, CaseIterable { case equal, greater, less, notEqual }

  package var keys: KeySelector
  package var field: RecordField
  package var relation: Relation
  /// The operand for a field of the stamp, and for the key or the value.
  package var number: Int64
  package var bytes: Bytes

  package init(
    _ keys: KeySelector, _ field: RecordField, _ relation: Relation, number: Int64 = 0,
    bytes: Bytes = Bytes()
  ) {
    self.keys = keys
    self.field = field
    self.relation = relation
    self.number = number
    self.bytes = bytes
  }

  package func holds(for record: RevisionedRecord?) -> Bool {
    guard record != nil || field != .value else { return false }
    let stamp = RevisionStamp(
      created: Revision(number), modified: Revision(number), writes: number,
      lease: HistoryLeaseID(number))
    let order = field.order(
      record ?? RevisionedRecord(key: Bytes(), value: Bytes(), stamp: RevisionStamp()),
      RevisionedRecord(key: bytes, value: bytes, stamp: stamp))
    return switch relation {
    case .equal: order == 0
    case .greater: order > 0
    case .less: order < 0
    case .notEqual: order != 0
    }
  }

  /// Encoding: `KeySelector`, u8 field, u8 relation, i64 number, bytes (u32 length).
  func encode(into writer: inout ByteWriter) {
    keys.encode(into: &writer)
    writer.append(field.rawValue)
    writer.append(relation.rawValue)
    writer.append(number)
    writer.append(sized: bytes)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    keys = try KeySelector(from: &reader)
    field = try reader.readCase(what: "field")
    relation = try reader.readCase(what: "relation")
    number = try reader.read()
    bytes = try reader.readStoredValue()
  }
}

/// A read, a write or a transaction in a history keyspace, with etcd's semantics. All comparisons,
/// including nested ones, see the state before the request. Operations see earlier ones, and all
/// changes share one revision.
package enum RevisionOperation: Hashable, Sendable {
  case range(RangeQuery)
  /// A `nil` value or lease keeps the current one, and requires that the key exists. The lease 0 is
  /// no lease.
  case put(key: Bytes, value: Bytes?, lease: HistoryLeaseID?, returnsPrevious: Bool)
  case delete(KeySelector, returnsPrevious: Bool)
  case transaction([RevisionComparison], then: [RevisionOperation], otherwise: [RevisionOperation])

  /// Whether the condition holds for this operation and for all that it contains, in any branch.
  package func allSatisfy(_ condition: (RevisionOperation) -> Bool) -> Bool {
    guard condition(self) else { return false }
    guard case .transaction(_, let then, let otherwise) = self else { return true }
    return then.allSatisfy { $0.allSatisfy(condition) }
      && otherwise.allSatisfy { $0.allSatisfy(condition) }
  }

  package var isReadOnly: Bool {
    allSatisfy {
      switch $0 {
      case .range, .transaction: true
      case .put, .delete: false
      }
    }
  }

  /// The reason why the operation is refused in any state: `tooManyOperations` or `duplicateKey`.
  package var refusal: HistoryRefusal? {
    guard isWithinLimits else { return .tooManyOperations }
    return WriteSet.hasConflict(in: self) ? .duplicateKey : nil
  }

  package var isWithinLimits: Bool {
    var total = 0
    return fits(in: HistoryLimits.operations, depth: 0, &total)
  }

  private func fits(in limit: Int, depth: Int, _ total: inout Int) -> Bool {
    guard case .transaction(let comparisons, let then, let otherwise) = self else { return true }
    let rest = limit - max(comparisons.count, then.count, otherwise.count)
    total += comparisons.count + then.count + otherwise.count
    return rest >= 0 && depth < HistoryLimits.depth && total <= HistoryLimits.totalOperations
      && then.allSatisfy { $0.fits(in: rest, depth: depth + 1, &total) }
      && otherwise.allSatisfy { $0.fits(in: rest, depth: depth + 1, &total) }
  }

  /// Encoding: u8 kind, from 0 in the order of the cases, and the associated values. An optional
  /// value follows a u8 that tells whether it is present, and a list follows its u32 count.
  func encode(into writer: inout ByteWriter) {
    switch self {
    case .range(let query):
      writer.append(UInt8(0))
      query.encode(into: &writer)
    case .put(let key, let value, let lease, let returnsPrevious):
      writer.append(UInt8(1))
      writer.append(short: key)
      writer.append(value != nil)
      if let value { writer.append(sized: value) }
      writer.append(lease != nil)
      if let lease { writer.append(lease) }
      writer.append(returnsPrevious)
    case .delete(let keys, let returnsPrevious):
      writer.append(UInt8(2))
      keys.encode(into: &writer)
      writer.append(returnsPrevious)
    case .transaction(let comparisons, let then, let otherwise):
      writer.append(UInt8(3))
      writer.append(list: comparisons) { $0.encode(into: &$1) }
      writer.append(list: then) { $0.encode(into: &$1) }
      writer.append(list: otherwise) { $0.encode(into: &$1) }
    }
  }

  init(from reader: inout ByteReader, depth: Int) throws(WireError) {
    func nested(_ reader: inout ByteReader) throws(WireError) -> Self {
      try Self(from: &reader, depth: depth + 1)
    }
    switch try reader.read(UInt8.self) {
    case 0: self = .range(try RangeQuery(from: &reader))
    case 1:
      self = .put(
        key: try reader.readKey(),
        value: try reader.readBool() ? try reader.readStoredValue() : nil,
        lease: try reader.readBool() ? try reader.readHistoryLeaseID() : nil,
        returnsPrevious: try reader.readBool())
    case 2: self = .delete(try KeySelector(from: &reader), returnsPrevious: try reader.readBool())
    case 3:
      guard depth < HistoryLimits.depth else { throw .invalid("transaction: nested too deeply") }
      let limit = HistoryLimits.operations
      self = .transaction(
        try reader.readList(limit: limit, RevisionComparison.init(from:)),
        then: try reader.readList(limit: limit, nested),
        otherwise: try reader.readList(limit: limit, nested))
    case let kind: throw .unknownValue(what: "operation", value: UInt64(kind))
    }
  }
}

/// The result of a `RevisionOperation` of the same name.
package enum RevisionResult: Hashable, Sendable {
  case range(RangePage)
  case put(previous: RevisionedRecord?)
  case delete(count: Int64, previous: [RevisionedRecord])
  case transaction(succeeded: Bool, [RevisionResult])

  /// An upper bound on the size of the encoding.
  package var encodedSize: Int {
    switch self {
    case .range(let page): page.records.reduce(14) { $0 + $1.encodedSize }
    case .put(let previous): 2 + (previous?.encodedSize ?? 0)
    case .delete(_, let previous): previous.reduce(13) { $0 + $1.encodedSize }
    case .transaction(_, let results): results.reduce(6) { $0 + $1.encodedSize }
    }
  }

  /// The encoding follows the rules of `RevisionOperation`.
  func encode(into writer: inout ByteWriter) {
    switch self {
    case .range(let page):
      writer.append(UInt8(0))
      // A buffer that doubles until it holds a large page copies that page again.
      let size = encodedSize
      if size > writer.count { writer.bytes.reserveCapacity(writer.count + size + 64) }
      writer.append(UInt32(page.records.count))
      for at in page.records.indices { page.records[at].encode(into: &writer) }
      writer.append(page.count)
      writer.append(page.more)
    case .put(let previous):
      writer.append(UInt8(1))
      writer.append(previous != nil)
      previous?.encode(into: &writer)
    case .delete(let count, let previous):
      writer.append(UInt8(2))
      writer.append(count)
      writer.append(list: previous) { $0.encode(into: &$1) }
    case .transaction(let succeeded, let results):
      writer.append(UInt8(3))
      writer.append(succeeded)
      writer.append(list: results) { $0.encode(into: &$1) }
    }
  }

  init(from reader: inout ByteReader, depth: Int) throws(WireError) {
    func nested(_ reader: inout ByteReader) throws(WireError) -> Self {
      try Self(from: &reader, depth: depth + 1)
    }
    switch try reader.read(UInt8.self) {
    case 0:
      let count = try reader.readCount(
        limit: .max, minimumSize: RevisionStamp.encodedSize, what: "list")
      var records: [RevisionedRecord] = []
      records.reserveCapacity(count)
      for _ in 0..<count { records.append(try RevisionedRecord(from: &reader)) }
      self = .range(
        RangePage(records: records, count: try reader.read(), more: try reader.readBool()))
    case 1: self = .put(previous: try reader.readBool() ? try RevisionedRecord(from: &reader) : nil)
    case 2:
      self = .delete(
        count: try reader.read(), previous: try reader.readList(RevisionedRecord.init(from:)))
    case 3:
      guard depth < HistoryLimits.depth else { throw .invalid("result: nested too deeply") }
      self = .transaction(
        succeeded: try reader.readBool(),
        try reader.readList(limit: HistoryLimits.operations, nested))
    case let kind: throw .unknownValue(what: "operation result", value: UInt64(kind))
    }
  }
}
