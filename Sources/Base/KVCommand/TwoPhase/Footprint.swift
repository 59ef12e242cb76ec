package import KVBase

/// The keys that a request uses in one partition, including absent ones. Two footprints conflict if
/// one writes a key that the other uses.
package struct Footprint: Hashable, Sendable {
  package let keyspace: KeyspaceID
  /// Both lists are sorted by their lower bounds, and have no empty range.
  package let reads: [KeyRange]
  package let writes: [KeyRange]

  package init(_ keyspace: KeyspaceID, reads: [KeyRange] = [], writes: [KeyRange] = []) {
    func sorted(_ ranges: [KeyRange]) -> [KeyRange] {
      if ranges.count < 2, ranges.allSatisfy({ $0.contains($0.from) }) { return ranges }
      return ranges.filter { $0.contains($0.from) }.sorted { $0.from < $1.from }
    }
    self.keyspace = keyspace
    self.reads = sorted(reads)
    self.writes = sorted(writes)
  }

  package init(_ keyspace: KeyspaceID, writing key: Bytes) {
    self.init(keyspace, writes: [KeyRange(key: key)])
  }

  /// Covers both branches. The keys of a lease are known only when the transaction runs.
  package init(_ transaction: Transaction) {
    var reads = transaction.comparisons.map { KeyRange(key: $0.key) }
    var writes: [KeyRange] = []
    func add(_ operation: TransactionOperation) {
      guard let keys = operation.keys else { return }
      if operation.isRead { reads.append(keys) } else { writes.append(keys) }
    }
    for operation in transaction.then { add(operation) }
    for operation in transaction.otherwise { add(operation) }
    if TwoPhaseFault.comparedKeysUnlocked.isPlanted, !transaction.comparisons.isEmpty { reads = [] }
    self.init(transaction.keyspace, reads: reads, writes: writes)
  }

  /// The keys on which the result of a read depends. A full page ends at its last record.
  package init(_ read: ReadCommand, _ result: ReadResult) {
    switch read {
    case .get(let id, let key): self.init(id, reads: [KeyRange(key: key)])
    case .multiGet(let id, let keys): self.init(id, reads: keys.map(KeyRange.init(key:)))
    case .scan(let scan):
      var range = KeyRange(from: scan.from, to: scan.to)
      if case .page(let records, more: true) = result {
        range.end(after: records, descending: scan.descending)
      }
      self.init(scan.keyspace, reads: [range])
    case .pending(let plain): self.init(plain, result)
    case .transaction(let transaction): self.init(transaction)
    // A history keyspace has one partition, and therefore no locks.
    case .history(let id, _, _): self.init(id)
    }
  }

  /// The keys on which the results of reading operations depend. A full page ends at its last
  /// record.
  package init(
    _ keyspace: KeyspaceID, comparing comparisons: [Comparison],
    reading operations: [(TransactionOperation, OperationResult)]
  ) {
    var reads: [KeyRange] = comparisons.map { KeyRange(key: $0.key) }
    for (operation, result) in operations {
      guard var keys: KeyRange = operation.keys else { continue }
      if case .range(_, _, let descending, _) = operation,
        case .page(let records, more: true) = result
      {
        keys.end(after: records, descending: descending)
      }
      reads.append(keys)
    }
    self.init(keyspace, reads: reads)
  }

  /// The size of all bounds.
  package var bytes: Int { Self.bytes(of: reads) + Self.bytes(of: writes) }

  private static func bytes(of ranges: [KeyRange]) -> Int {
    ranges.reduce(0) { $0 + $1.from.count + ($1.to?.count ?? 0) }
  }

  package func conflicts(with other: Footprint) -> Bool {
    keyspace == other.keyspace
      && (Self.overlap(writes, other.writes) || Self.overlap(writes, other.reads)
        || Self.overlap(reads, other.writes))
  }

  private static func overlap(_ first: [KeyRange], _ second: [KeyRange]) -> Bool {
    var a = 0
    var b = 0
    while a < first.count, b < second.count {
      if let end = first[a].to, end <= second[b].from {
        a += 1
      } else if let end = second[b].to, end <= first[a].from {
        b += 1
      } else {
        return true
      }
    }
    return false
  }

  /// Encoding: u32 keyspace, and then the read and the written ranges, each with a u32 count.
  package func encode(into writer: inout ByteWriter) {
    writer.append(keyspace.rawValue)
    for ranges in [reads, writes] { writer.append(list: ranges) { $0.encode(into: &$1) } }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    self.init(
      KeyspaceID(try reader.read(UInt32.self)), reads: try reader.readList(KeyRange.init(from:)),
      writes: try reader.readList(KeyRange.init(from:)))
  }
}

extension KeyRange {
  fileprivate mutating func end(after page: [ScannedRecord], descending: Bool) {
    guard let last: Bytes = page.last?.key.detached() else { return }
    if descending { from = last } else { to = KeyOrder.successor(of: last) }
  }
}

extension TransactionOperation {
  /// `nil` for an operation on a lease.
  var keys: KeyRange? {
    switch self {
    case .get(let key), .mutate(let key, _, _), .setLifetime(let key, _): KeyRange(key: key)
    case .range(let range, _, _, _), .deleteRange(let range): range
    case .grantLease, .renewLease, .revokeLease, .readLease: nil
    }
  }
}
