package import KVBase

/// Comparisons and two lists of operations in a cp keyspace. If all comparisons hold, the first
/// list runs, and otherwise the second. Requires a `TransactionPlan` if it spans partitions. See
/// Sources/Storage/KVState/Transactions/README.md.
package struct Transaction: Hashable, Sendable {
  package var keyspace: KeyspaceID
  package var comparisons: [Comparison]
  package var then: [TransactionOperation]
  package var otherwise: [TransactionOperation]
  /// It is encoded by the `Command`. With a key, an empty transaction is a *claim*, which only
  /// stores the key in the partition that the key hashes to.
  package var idempotencyKey: IdempotencyKey?

  /// The client's core replaces `keyspace` by that of the call.
  package init(
    keyspace: KeyspaceID = .default, comparisons: [Comparison] = [], then: [TransactionOperation],
    otherwise: [TransactionOperation] = []
  ) {
    self.keyspace = keyspace
    self.comparisons = comparisons
    self.then = then
    self.otherwise = otherwise
  }

  package var isEmpty: Bool { comparisons.isEmpty && then.isEmpty && otherwise.isEmpty }

  package var isReadOnly: Bool {
    idempotencyKey == nil && then.allSatisfy(\.isRead) && otherwise.allSatisfy(\.isRead)
  }

  /// Returns a copy of a read-only transaction that shares no storage with a receive buffer.
  package func detached() -> Transaction {
    var writer = ByteWriter()
    encode(into: &writer)
    var reader = ByteReader(writer.take())
    return (try? Transaction(from: &reader)) ?? self
  }

  /// Whether this only renews or revokes leases. It may also look up the first key of a lock.
  package var onlyMaintainsLeases: Bool {
    func isUpkeep(_ operation: TransactionOperation) -> Bool {
      switch operation {
      case .renewLease, .revokeLease, .readLease: true
      case .range(_, let limit, _, let keysOnly): limit == 1 && keysOnly
      case .get, .mutate, .deleteRange, .setLifetime, .grantLease: false
      }
    }
    return then.allSatisfy(isUpkeep) && otherwise.allSatisfy(isUpkeep) && !isReadOnly
      && idempotencyKey == nil
  }

  /// Whether an operation can write or delete a key.
  package var changesKeys: Bool {
    [then, otherwise].joined().contains {
      if case .renewLease = $0 { false } else { !$0.isRead }
    }
  }

  package var requiredVersion: ClusterVersion {
    comparesDecimals || setsAbsoluteDeadline ? .sixth : .oldestServed
  }

  package var comparesDecimals: Bool {
    comparisons.contains { if case .decimal = $0.operand { true } else { false } }
  }

  private var setsAbsoluteDeadline: Bool {
    func isAbsolute(_ operation: TransactionOperation) -> Bool {
      switch operation {
      case .mutate(_, _, .until), .setLifetime(_, .until): true
      default: false
      }
    }
    return then.contains(where: isAbsolute) || otherwise.contains(where: isAbsolute)
  }

  /// The keys, lease anchors and ranges of the comparisons and of both branches. They select
  /// the partition.
  package var footprint: (keys: [Bytes], ranges: [KeyRange]) {
    if isEmpty, let idempotencyKey { return ([idempotencyKey.key], []) }
    var keys = comparisons.map(\.key)
    var ranges = [KeyRange]()
    for operation in [then, otherwise].joined() {
      switch operation {
      case .get(let key), .grantLease(let key, _, nil): keys.append(key)
      case .mutate(let key, _, let lifetime), .setLifetime(let key, let lifetime):
        keys.append(key)
        if case .lease(let lease) = lifetime { keys.append(lease.anchor) }
      case .range(let range, _, _, _), .deleteRange(let range): ranges.append(range)
      case .grantLease(let anchor, _, _?): ranges.append(KeyRange(prefix: anchor))
      case .renewLease(let lease), .revokeLease(let lease), .readLease(let lease):
        keys.append(lease.anchor)
      }
    }
    return (keys, ranges)
  }

  /// Encoding: u32 keyspace, then the comparisons and the two branches, each with a u32 count.
  package func encode(into writer: inout ByteWriter) {
    writer.append(keyspace.rawValue)
    writer.append(UInt32(comparisons.count))
    for comparison in comparisons { comparison.encode(into: &writer) }
    for branch in [then, otherwise] {
      writer.append(UInt32(branch.count))
      for operation in branch { operation.encode(into: &writer) }
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let before = reader.remaining
    keyspace = KeyspaceID(try reader.read(UInt32.self))
    guard !keyspace.isInternal else { throw .invalid("transaction: its keyspace is internal") }
    comparisons = []
    let count = try reader.readCount(
      limit: TransactionLimits.operations, minimumSize: 9, what: "comparisons")
    for _ in 0..<count { comparisons.append(try Comparison(from: &reader)) }
    then = try Self.branch(from: &reader)
    otherwise = try Self.branch(from: &reader)
    let size = before - reader.remaining
    let limit = TransactionLimits.encodedBytes
    guard size <= limit else { throw .tooLong(what: "transaction", length: size, limit: limit) }
  }

  private static func branch(from reader: inout ByteReader) throws(WireError)
    -> [TransactionOperation]
  {
    let count = try reader.readCount(
      limit: TransactionLimits.operations, minimumSize: 4, what: "operations")
    var operations: [TransactionOperation] = []
    operations.reserveCapacity(count)
    for _ in 0..<count { operations.append(try TransactionOperation(from: &reader)) }
    guard operations.count(where: { if case .grantLease = $0 { true } else { false } }) < 2 else {
      throw .invalid("transaction: a branch can grant only one lease")
    }
    return operations
  }
}
