package import KVBase

/// A transaction across partitions, with the partition of each comparison and operation. No
/// operation uses another key's value, so the transaction divides into one *part* per partition.
package struct TransactionPlan: Hashable, Sendable {
  package let transaction: Transaction
  /// The partitions with a part, in ascending order. The first is the coordinator.
  package let participants: [PartitionID]
  /// For the comparisons and then both branches. A range with `nil` is in every part.
  private let homes: [PartitionID?]

  /// `home` returns `nil` if a range can have keys in any of the cluster's `partitions`.
  package init(_ transaction: Transaction, partitions: Int, home: (KeyRange) -> PartitionID?) {
    let homes =
      transaction.comparisons.map { home(KeyRange(key: $0.key)) }
      + (transaction.then + transaction.otherwise).map { $0.keys.flatMap(home) }
    self.transaction = transaction
    self.homes = homes
    participants =
      homes.contains(nil)
      ? (0..<partitions).map { PartitionID(UInt16($0)) } : Self.distinct(homes)
  }

  private static func distinct(_ homes: [PartitionID?]) -> [PartitionID] {
    var sorted: [PartitionID] = []
    for case let home? in homes where !sorted.contains(home) { sorted.append(home) }
    sorted.sort()
    return sorted
  }

  package var coordinator: GroupID { GroupID(partition: participants[0]) }

  /// The reason why no node would accept the transaction, or `nil` if it is valid.
  package var problem: String? {
    let remedy = "give keys the same hash tag, as in '{user1}/a' and '{user1}/b'"
    guard !participants.isEmpty else { return "a transaction needs a comparison or an operation" }
    guard !(transaction.then + transaction.otherwise).contains(where: \.usesLease) else {
      return "the keys of a transaction that uses a lease must be in one partition: \(remedy), "
        + "or use a keyspace created with --pinned"
    }
    let limit = transaction.isReadOnly ? TwoPhaseLimits.readPartitions : TwoPhaseLimits.partitions
    guard participants.count > limit else { return nil }
    return "too many partitions in a transaction: \(participants.count) (limit \(limit)); a range "
      + "without a hash tag uses all of them; \(remedy), or split the transaction"
  }

  package func operations(succeeded: Bool) -> [TransactionOperation] {
    succeeded ? transaction.then : transaction.otherwise
  }

  /// The positions in a branch of the operations that belong to a partition's part.
  package func positions(in partition: PartitionID, succeeded: Bool) -> [Int] {
    let first = transaction.comparisons.count + (succeeded ? 0 : transaction.then.count)
    return operations(succeeded: succeeded).indices.filter {
      homes[first + $0] == nil || homes[first + $0] == partition
    }
  }

  package func comparisons(in partition: PartitionID) -> [Comparison] {
    zip(transaction.comparisons, homes).compactMap { $1 == partition ? $0 : nil }
  }

  package func part(in partition: PartitionID) -> Transaction {
    Transaction(
      keyspace: transaction.keyspace, comparisons: comparisons(in: partition),
      then: positions(in: partition, succeeded: true).map { transaction.then[$0] },
      otherwise: positions(in: partition, succeeded: false).map { transaction.otherwise[$0] })
  }

  /// Encoding: u8 whether an idempotency key follows, that key, the transaction, the u16
  /// participants with a u32 count, and each home as a u16, where 65,535 stands for all.
  func encode(into writer: inout ByteWriter) {
    writer.append(transaction.idempotencyKey != nil)
    transaction.idempotencyKey?.encode(into: &writer)
    transaction.encode(into: &writer)
    writer.append(list: participants) { $1.append($0.rawValue) }
    for home in homes { writer.append(home?.rawValue ?? .max) }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    let key = try reader.readBool() ? try IdempotencyKey(from: &reader) : nil
    var transaction = try Transaction(from: &reader)
    transaction.idempotencyKey = key
    let participants = try reader.readList(limit: Limits.partitions, PartitionID.init(from:))
    var homes: [PartitionID?] = []
    for _ in 0..<transaction.comparisons.count + transaction.then.count
      + transaction.otherwise.count
    {
      let home = PartitionID(try reader.read(UInt16.self))
      guard home.rawValue == .max || participants.contains(home) else {
        throw .invalid("transaction: a key is outside its partitions")
      }
      homes.append(home.rawValue == .max ? nil : home)
    }
    guard !participants.isEmpty else { throw .invalid("transaction: it has no partition") }
    self.transaction = transaction
    self.participants = participants
    self.homes = homes
  }
}

extension TransactionOperation {
  fileprivate var usesLease: Bool {
    switch self {
    case .mutate(_, _, .lease), .setLifetime(_, .lease): true
    case .grantLease, .renewLease, .revokeLease, .readLease: true
    case .get, .range, .mutate, .deleteRange, .setLifetime: false
    }
  }
}

extension PartitionID {
  package init(from reader: inout ByteReader) throws(WireError) {
    self.init(try reader.read(UInt16.self))
    guard rawValue < Limits.partitions else { throw .invalid("partition") }
  }
}
