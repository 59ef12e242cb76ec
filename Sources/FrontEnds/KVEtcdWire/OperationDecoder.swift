package import KVBase
package import KVCommand
internal import KVWire

/// Decodes and validates a request of the KV service. If a request has several defects, it reports
/// the same one as etcd. `Schema` has the names of the field numbers.
package struct OperationDecoder {
  /// The raw values are the field numbers in an operation of a transaction.
  package enum Kind: Int { case range = 1, put, delete, transaction }

  private static let sortFields: [RecordField] = [.key, .writes, .created, .modified, .value]
  private static let comparedFields: [RecordField] = [.writes, .created, .modified, .value, .lease]

  private var operations = 0
  private var depth = 0
  /// Whether all ranges are serializable, or `nil` if there are none.
  private var isSerializable: Bool?

  package static func decode(_ kind: Kind, from bytes: Bytes) throws(EtcdError) -> (
    operation: RevisionOperation, isSerializable: Bool
  ) {
    var decoder = Self()
    let operation = try decoder.read(kind, ProtoMessage(bytes), room: HistoryLimits.operations)
    guard bytes.count <= HistoryLimits.valueBytes else { throw .tooLarge }
    return (operation, decoder.isSerializable == true && operation.isReadOnly)
  }

  private mutating func read(_ kind: Kind, _ request: ProtoMessage, room: Int) throws(EtcdError)
    -> RevisionOperation
  {
    switch kind {
    case .range: .range(try range(request))
    case .put: try Self.put(request)
    case .delete:
      .delete(
        try KeySelector(request.bytes(1), end: request.bytes(2)), returnsPrevious: request.flag(3))
    case .transaction: try transaction(request, room: room)
    }
  }

  private mutating func range(_ request: ProtoMessage) throws(EtcdError) -> RangeQuery {
    var query = RangeQuery(
      try KeySelector(request.bytes(1), end: request.bytes(2)),
      revision: Revision(request.integer(4)),
      limit: request.integer(3))
    let order = request.integer(5)
    let field = Int(request.integer(6))
    guard (0...2).contains(order), Self.sortFields.indices.contains(field) else {
      throw EtcdError(.invalidArgument, server: "invalid sort option")
    }
    query.sortField = Self.sortFields[field]
    query.descending = order == 2
    isSerializable = isSerializable != false && request.flag(7)
    query.content = request.flag(9) ? .countOnly : request.flag(8) ? .keysOnly : .records
    query.minimumModified = Revision(request.integer(10))
    query.maximumModified = Revision(request.integer(11))
    query.minimumCreated = Revision(request.integer(12))
    query.maximumCreated = Revision(request.integer(13))
    return query
  }

  private static func put(_ request: ProtoMessage) throws(EtcdError) -> RevisionOperation {
    let key = request.bytes(1)
    let value = request.bytes(2)
    let lease = HistoryLeaseID(request.integer(3))
    let keepsValue = request.flag(5)
    let keepsLease = request.flag(6)
    if key.isEmpty { throw .emptyKey }
    if keepsValue, !value.isEmpty { throw EtcdError(.invalidArgument, server: "value is provided") }
    if keepsLease, lease != 0 { throw EtcdError(.invalidArgument, server: "lease is provided") }
    guard key.count <= Limits.keyBytes else {
      throw EtcdError(
        .invalidArgument, "key too long: \(key.count) bytes exceed the limit of \(Limits.keyBytes)")
    }
    return .put(
      key: key, value: keepsValue ? nil : value, lease: keepsLease ? nil : lease,
      returnsPrevious: request.flag(4))
  }

  private mutating func transaction(_ request: ProtoMessage, room: Int) throws(EtcdError)
    -> RevisionOperation
  {
    let comparisons = request.list(1, limit: room + 1)
    let then = request.list(2, limit: room + 1)
    let otherwise = request.list(3, limit: room + 1)
    let rest = room - max(comparisons.count, then.count, otherwise.count)
    operations += comparisons.count + then.count + otherwise.count
    guard rest >= 0, depth < HistoryLimits.depth, operations <= HistoryLimits.totalOperations else {
      throw EtcdError(.tooManyOperations)
    }
    depth += 1
    defer { depth -= 1 }
    func nested(_ bytes: Bytes) throws(EtcdError) -> RevisionOperation {
      let choice = try ProtoMessage(bytes)
      for number in 1...4 {
        guard let kind = Kind(rawValue: number), let body = try choice.message(number) else {
          continue
        }
        return try read(kind, body, room: rest)
      }
      throw EtcdError(.keyNotFound)
    }
    return .transaction(
      try comparisons.map(Self.comparison), then: try then.map(nested),
      otherwise: try otherwise.map(nested))
  }

  private static func comparison(_ bytes: Bytes) throws(EtcdError) -> RevisionComparison {
    let request = try ProtoMessage(bytes)
    let keys = try KeySelector(request.bytes(3), end: request.bytes(64))
    let target = Int(request.integer(2))
    guard comparedFields.indices.contains(target), let raw = UInt8(exactly: request.integer(1)),
      let relation = RevisionComparison.Relation(rawValue: raw)
    else { throw EtcdError(.invalidArgument, "unknown target or result of a comparison") }
    // Each target has its own field for the operand.
    return RevisionComparison(
      keys, comparedFields[target], relation, number: request.integer(4 + target),
      bytes: request.bytes(4 + target))
  }
}

extension KeySelector {
  /// Interprets etcd's `key` and `range_end`, which may be longer than any stored key.
  package init(_ key: Bytes, end: Bytes = Bytes()) throws(EtcdError) {
    /// The first possible key that is not below `bound`.
    func ceiling(_ bound: Bytes) -> Bytes? {
      bound.count <= Limits.keyBytes ? bound : KeyOrder.end(ofPrefix: bound[0..<Limits.keyBytes])
    }
    guard !key.isEmpty else { throw .emptyKey }
    if end.isEmpty, key.count <= Limits.keyBytes {
      self = .key(key)
    } else if !end.isEmpty, let from = ceiling(key) {
      self = .range(KeyRange(from: from, to: end == "\0" ? nil : ceiling(end)))
    } else {
      self = .range(KeyRange(from: key[0..<Limits.keyBytes], to: key[0..<Limits.keyBytes]))
    }
  }
}
