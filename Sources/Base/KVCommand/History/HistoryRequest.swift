package import KVBase

/// A request to a history keyspace. Each case names the `HistoryReply.Body` of its reply. See
/// Sources/Storage/KVState/History/README.md.
package enum HistoryRequest: Hashable, Sendable {
  /// Replies with `result`.
  case operation(RevisionOperation)
  /// Replies with `done`, which has the revision and the floor like every reply.
  case head
  /// Replies with `size`.
  case size
  /// Replies with `events`: a bounded number of the changes from a position on, oldest first. A
  /// position below the floor is refused as `compacted`, and a future one has no changes.
  case changes(KeyRange, from: RevisionPosition, withPrevious: Bool)
  /// Replies with `events`: the retained changes of a key up to a revision, newest first, and
  /// without previous records. They include the put that was current at the floor. The next page
  /// is that through `next.revision`, which is 0 if there is none.
  case versions(key: Bytes, through: Revision, limit: UInt32)
  /// Raises the floor to this revision. Replies with `done`.
  case compact(Revision)
  /// Replies with `done`.
  case grant(HistoryLease)
  /// Replies with `leases`: those that were renewed. The others have ended.
  case renew([HistoryLeaseID])
  /// Ends a lease and deletes its keys. Replies with `done`. Every key must start with one of the
  /// prefixes, for which the caller needs write permission.
  case revoke(HistoryLeaseID, prefixes: [Bytes])
  /// Replies with `lease`. With prefixes, the reply lists the keys. Every key must then start with
  /// one of the prefixes, for which the caller needs read permission.
  case lease(HistoryLeaseID, prefixes: [Bytes]?)
  /// Replies with `leases`: at most `HistoryLimits.leases`, in the order of their IDs as unsigned
  /// numbers. The first page is that after 0.
  case leases(after: HistoryLeaseID)
  /// Sets the revision and the floor of a keyspace that was never written. Until `finishImport`,
  /// the keyspace refuses everything but `load`. These three requests reply with `done`.
  case beginImport(revision: Revision)
  /// Adds records and leases, each only once. A lease starts with its full time to live, so leases
  /// must follow all records.
  case load([RevisionedRecord], [HistoryLease])
  case finishImport

  package var isReadOnly: Bool {
    switch self {
    case .operation(let operation): operation.isReadOnly
    case .head, .size, .changes, .versions, .lease, .leases: true
    case .compact, .grant, .renew, .revoke, .beginImport, .load, .finishImport: false
    }
  }

  /// Whether this renews or revokes leases. Such a request must pass an overload.
  package var onlyMaintainsLeases: Bool {
    switch self {
    case .renew, .revoke: true
    default: false
    }
  }

  /// Whether the fields are within their limits. Other requests cannot be encoded or decoded.
  package var isValid: Bool {
    func fits(_ keys: KeySelector, _ value: Bytes?) -> Bool {
      keys.isValid && (value?.count ?? 0) <= HistoryLimits.valueBytes
    }
    return switch self {
    case .operation(let operation):
      operation.allSatisfy {
        switch $0 {
        case .range(let query): query.keys.isValid
        case .put(let key, let value, _, _): fits(.key(key), value)
        case .delete(let keys, _): keys.isValid
        case .transaction(let all, _, _): all.allSatisfy { fits($0.keys, $0.bytes) }
        }
      }
    case .changes(let range, let from, _): fits(.range(range), nil) && from.revision >= 0
    case .versions(let key, let through, let limit):
      fits(.key(key), nil) && through > 0 && limit > 0
    case .grant(let lease): lease.isValid
    case .renew(let ids): ids.count <= HistoryLimits.leases
    case .revoke(_, let prefixes), .lease(_, let prefixes?):
      prefixes.count <= HistoryLimits.prefixes
        && prefixes.allSatisfy { $0.count <= Limits.keyBytes }
    case .beginImport(let revision): (1...HistoryLimits.revision).contains(revision)
    case .load(let records, let leases):
      records.allSatisfy { fits(.key($0.key), $0.value) && $0.stamp.isValid }
        && records.allSatisfy { $0.stamp.writes <= HistoryLimits.revision.rawValue }
        && leases.count <= HistoryLimits.leases && leases.allSatisfy(\.isValid)
    case .head, .size, .compact, .lease(_, nil), .leases, .finishImport: true
    }
  }

  /// Whether the request may have to scan rows, which takes longer than reading single keys.
  package var scans: Bool {
    switch self {
    case .operation(let operation):
      !operation.allSatisfy {
        switch $0 {
        case .range(let query): query.keys.isKey
        case .put: true
        case .delete(let keys, _): keys.isKey
        case .transaction(let comparisons, _, _): comparisons.allSatisfy { $0.keys.isKey }
        }
      }
    case .changes, .versions, .revoke, .lease, .leases, .load, .size: true
    case .head, .compact, .grant, .renew, .beginImport, .finishImport: false
    }
  }

  /// Whether a valid request is within `HistoryLimits.requestBytes`.
  package var isWithinSizeLimit: Bool {
    // Most requests are so small that a rough bound saves their encoding.
    var bound = 0
    let perPart = 3 * Limits.keyBytes
    guard case .operation(let operation) = self else {
      return encoded.count <= HistoryLimits.requestBytes
    }
    let isSmall = operation.allSatisfy {
      bound += perPart
      if case .put(_, let value?, _, _) = $0 { bound += value.count }
      if case .transaction(let all, _, _) = $0 {
        for each in all { bound += perPart + each.bytes.count }
      }
      return bound <= HistoryLimits.requestBytes
    }
    return isSmall || encoded.count <= HistoryLimits.requestBytes
  }

  package var encoded: Bytes {
    var writer = ByteWriter(capacity: 128)
    encode(into: &writer)
    return writer.take()
  }

  /// The encoding follows the rules of `RevisionOperation`.
  package func encode(into writer: inout ByteWriter) {
    func append(_ kind: UInt8, _ number: Int64? = nil) {
      writer.append(kind)
      if let number { writer.append(number) }
    }
    switch self {
    case .operation(let operation):
      append(0)
      operation.encode(into: &writer)
    case .head: append(1)
    case .size: append(2)
    case .changes(let range, let from, let withPrevious):
      append(3)
      range.encode(into: &writer)
      from.encode(into: &writer)
      writer.append(withPrevious)
    case .versions(let key, let through, let limit):
      append(4)
      writer.append(short: key)
      writer.append(through)
      writer.append(limit)
    case .compact(let revision): append(5, revision.rawValue)
    case .grant(let lease):
      append(6)
      lease.encode(into: &writer)
    case .renew(let ids):
      append(7)
      writer.append(list: ids) { $1.append($0) }
    case .revoke(let id, let prefixes):
      append(8, id.rawValue)
      writer.append(list: prefixes) { $1.append(short: $0) }
    case .lease(let id, let prefixes):
      append(9, id.rawValue)
      writer.append(prefixes != nil)
      if let prefixes { writer.append(list: prefixes) { $1.append(short: $0) } }
    case .leases(let after): append(10, after.rawValue)
    case .beginImport(let revision): append(11, revision.rawValue)
    case .load(let records, let leases):
      append(12)
      writer.append(list: records) { $0.encode(into: &$1) }
      writer.append(list: leases) { $0.encode(into: &$1) }
    case .finishImport: append(13)
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    func prefixes() throws(WireError) -> [Bytes] {
      try reader.readList(limit: HistoryLimits.prefixes) { (reader) throws(WireError) in
        try reader.readShort(limit: Limits.keyBytes, what: "prefix")
      }
    }
    // A request is always the last part of its message.
    let size = reader.remaining
    let limit = HistoryLimits.requestBytes
    guard size <= limit else { throw .tooLong(what: "request", length: size, limit: limit) }
    switch try reader.read(UInt8.self) {
    case 0: self = .operation(try RevisionOperation(from: &reader, depth: 0))
    case 1: self = .head
    case 2: self = .size
    case 3:
      self = .changes(
        try KeyRange(from: &reader), from: try RevisionPosition(from: &reader),
        withPrevious: try reader.readBool())
    case 4:
      let key = try reader.readKey()
      self = .versions(key: key, through: try reader.readRevision(), limit: try reader.read())
    case 5: self = .compact(try reader.readRevision())
    case 6: self = .grant(try HistoryLease(from: &reader))
    case 7:
      self = .renew(
        try reader.readList { (reader) throws(WireError) in try reader.readHistoryLeaseID() })
    case 8: self = .revoke(try reader.readHistoryLeaseID(), prefixes: try prefixes())
    case 9:
      let id = try reader.readHistoryLeaseID()
      self = .lease(id, prefixes: try reader.readBool() ? try prefixes() : nil)
    case 10: self = .leases(after: try reader.readHistoryLeaseID())
    case 11: self = .beginImport(revision: try reader.readRevision())
    case 12:
      let records = try reader.readList(RevisionedRecord.init(from:))
      self = .load(records, try reader.readList(HistoryLease.init(from:)))
    case 13: self = .finishImport
    case let kind: throw .unknownValue(what: "history request", value: UInt64(kind))
    }
    // The decoder of an operation has already checked its fields.
    if case .operation(let operation) = self {
      guard operation.isWithinLimits else { throw .invalid("transaction: too many operations") }
      return
    }
    guard isValid else { throw .invalid("history request: a field is out of range") }
  }
}
